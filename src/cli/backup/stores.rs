//! What the commands that use an object store share.

use std::io::{self, Read};
use std::path::Path;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use crate::backup::objects::{Access, Location};
use crate::cli::failure::{Failure, failed};
use crate::cli::{say, signals};

/// The time for the last point. Docker kills a container 10 s after it has asked it to stop.
pub(super) const LAST_POINT_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Args)]
pub(super) struct AccessFlags {
    /// Allow an S3 endpoint on another machine without TLS
    #[arg(long)]
    pub(super) allow_http: bool,

    /// Get the keys for S3 from the metadata service of this EC2 instance, unless variables provide them
    #[arg(long)]
    pub(super) instance_role: bool,
}

impl From<AccessFlags> for Access {
    fn from(flags: AccessFlags) -> Self {
        Self {
            allow_http: flags.allow_http,
            instance_role: flags.instance_role,
        }
    }
}

/// `None` for a path that holds plain copies, or nothing yet.
pub(super) fn object_location(path: &Path) -> Result<Option<Location>, Failure> {
    Ok(match Location::parse(path).map_err(failed)? {
        Location::Path(path) if !(path.join("copies").is_dir() && path.join("blocks").is_dir()) => {
            None
        }
        location => Some(location),
    })
}

/// Gets a message when `--follow` must stop, and ends the process if that takes too long.
///
/// A terminal and systemd signal the broker and its backup together. A supervised backup must outlast the broker, so it waits for the end of its input instead.
pub(super) fn stop_requests(is_supervised: bool) -> io::Result<Receiver<()>> {
    let mut signals = signals::catch_stops()?;
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let _ = if is_supervised {
            io::stdin().read_exact(&mut [0])
        } else {
            signals.read_exact(&mut [0])
        };
        let _ = sender.send(());
        thread::sleep(LAST_POINT_TIMEOUT);
        say(&format!(
            "mini-broker: the latest changes were not stored within {} s; run `mini-broker backup` once more before you give up this data directory",
            LAST_POINT_TIMEOUT.as_secs()
        ));
        std::process::exit(1);
    });
    Ok(receiver)
}
