//! The broker of `run` and `serve --temp`: its defaults and its directory.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use crate::cli::Failure;
use crate::testing::Temporary;

use super::plan::{Origin, Plan, Rank};

/// Outlives a killed broker and then deletes its directory.
const CLEANER: &str = r#"trap '' HUP INT QUIT TERM; read -r line; rm -rf -- "$0""#;

/// A data directory that is deleted with this process.
pub(super) struct TemporaryData {
    directory: Temporary,
    /// `None` on a system without a shell.
    cleaner: Option<Child>,
}

impl TemporaryData {
    pub(super) fn create() -> Result<Self, Failure> {
        let directory = Temporary::new().map_err(|error| {
            Failure::Failed(format!(
                "cannot create a directory in {}: {error}; set TMPDIR to another place",
                std::env::temp_dir().display()
            ))
        })?;
        let cleaner = Command::new("sh")
            .args(["-c", CLEANER])
            .arg(&directory.path)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .ok();
        Ok(Self { directory, cleaner })
    }

    /// Sets the directory, which no variable or file can change, and the defaults for tests.
    pub(super) fn apply(&self, plan: &mut Plan) {
        let origin = Origin::new(Rank::Flag, "temporary");
        plan.set("data-dir", [&self.directory.path], &origin);
        let origin = Origin::new(Rank::Image, "temporary");
        plan.set("listen", ["127.0.0.1:0"], &origin);
        plan.set("fsync", ["never"], &origin);
        plan.set("http-writes", ["true"], &origin);
    }
}

impl Drop for TemporaryData {
    fn drop(&mut self) {
        if let Some(cleaner) = &mut self.cleaner {
            // This closes its stdin first.
            let _ = cleaner.wait();
        }
    }
}
