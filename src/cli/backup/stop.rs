//! How long a stopping backup waits for its last point.

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use crate::backup::activity;
use crate::cli::{say, signals};

/// The longest wait without progress. It leaves time to retry a request that has timed out.
pub(super) const STALL_MAX: Duration = Duration::from_secs(40);

/// The longest wait for a first copy, which can take hours.
const FIRST_COPY_WAIT_MAX: Duration = Duration::from_secs(30);

const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Signals within this period count as one: `timeout` and closing terminals send two at once.
const DUPLICATE_SIGNAL_PERIOD: Duration = Duration::from_millis(200);

pub(super) const NOT_STORED: &str = "the latest changes may be missing from the backup; run `mini-broker backup` once more before you give up this data directory";

pub(super) const INTERRUPTED: &str = "a second signal has ended the backup";

/// Gets a message when `--follow` must stop, and ends the process if it should wait no longer.
///
/// A terminal and systemd signal the broker and its backup together. A supervised backup must
/// outlast the broker, so it ignores signals. The broker writes a byte to its input once it has
/// stopped, and the end of that input means that the broker has died. The backup then ends at
/// once, because someone may be about to remove the directory.
pub(super) fn requests(is_supervised: bool) -> io::Result<Receiver<()>> {
    let mut signals = signals::catch_stops()?;
    let (sender, receiver) = mpsc::channel();
    let begin_stop = move || {
        let _ = sender.send(());
        thread::spawn(watch_progress);
    };
    thread::spawn(move || {
        if is_supervised {
            if io::stdin().read_exact(&mut [0]).is_ok() {
                begin_stop();
                let _ = io::copy(&mut io::stdin(), &mut io::sink());
            }
            give_up("the broker has ended");
        } else if wait_for_two_signals(&mut signals, &begin_stop).is_ok() {
            give_up(INTERRUPTED);
        }
    });
    Ok(receiver)
}

/// `signals` comes from [`signals::catch_stops`].
pub(super) fn wait_for_two_signals(
    signals: &mut UnixStream,
    after_first: &dyn Fn(),
) -> io::Result<()> {
    signals.read_exact(&mut [0])?;
    after_first();
    thread::sleep(DUPLICATE_SIGNAL_PERIOD);
    signals.set_nonblocking(true)?;
    let _ = signals.read_to_end(&mut Vec::new());
    signals.set_nonblocking(false)?;
    signals.read_exact(&mut [0])
}

/// Its output also shows the supervisor that this process is alive.
fn watch_progress() {
    activity::note();
    let started = Instant::now();
    loop {
        thread::sleep(REPORT_INTERVAL);
        if activity::is_first_copy() && started.elapsed() >= FIRST_COPY_WAIT_MAX {
            say(
                "mini-broker: the first copy is incomplete, so nothing can be restored yet; keep this data directory, and the next start resumes the upload",
            );
            std::process::exit(1);
        }
        if activity::idle_time() >= STALL_MAX {
            give_up(&format!(
                "the backup has made no progress for {} s",
                STALL_MAX.as_secs()
            ));
        }
        super::print("waiting for the backup's last point; another SIGTERM or Ctrl-C abandons it");
    }
}

fn give_up(cause: &str) -> ! {
    say(&format!("mini-broker: {cause}, so {NOT_STORED}"));
    std::process::exit(1)
}
