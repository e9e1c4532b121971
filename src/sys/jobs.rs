//! Starting child processes apart from the terminal, and finding those that are stopped.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Makes the command the leader of a new session and process group. It has no controlling terminal that could stop or signal it.
pub(crate) fn in_new_session(command: &mut Command) -> &mut Command {
    // SAFETY: the closure makes one system call and does not allocate, so it may run between fork and exec.
    unsafe { command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?)) }
}

/// The process groups in which `root` or one of its descendants is stopped by a signal.
pub(crate) fn stopped_groups(root: i32) -> BTreeSet<i32> {
    let (mut groups, mut pending) = (BTreeSet::new(), vec![root]);
    while let Some(pid) = pending.pop() {
        // A process may end at any moment. Its name may hold any bytes, and is followed by state, parent and group.
        let stat = fs::read(format!("/proc/{pid}/stat")).unwrap_or_default();
        let stat = String::from_utf8_lossy(&stat);
        let mut fields = stat.rsplit(')').next().unwrap_or_default().split(' ');
        if fields.nth(1) == Some("T") {
            groups.extend(fields.nth(1).and_then(|group| group.parse::<i32>().ok()));
        }
        let threads = fs::read_dir(format!("/proc/{pid}/task"));
        for thread in threads.into_iter().flatten().flatten() {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            pending.extend(children.split_whitespace().flat_map(str::parse::<i32>));
        }
    }
    groups
}
