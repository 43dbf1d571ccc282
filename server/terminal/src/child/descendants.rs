//! Finds processes by their ancestry in `/proc`. A process can leave its group, as `timeout` and `setsid` do, but it
//! keeps its parent for as long as that parent runs.

use std::fs;

use nix::errno::Errno;
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::{Pid, getpgid, getsid};

/// A process with its parent and its process group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Process {
    id: Pid,
    parent: Pid,
    group: Pid,
    is_stopped: bool,
}

impl Process {
    fn read(id: Pid) -> Option<Self> {
        Self::parse(id, &fs::read(format!("/proc/{id}/stat")).ok()?)
    }

    /// Parses `/proc/PID/stat`, where the name of the process may contain blanks, brackets and invalid UTF-8.
    fn parse(id: Pid, stat: &[u8]) -> Option<Self> {
        let stat = String::from_utf8_lossy(stat);
        let (_, behind_name) = stat.rsplit_once(") ")?;
        let mut ids = behind_name.split(' ').skip(1).map(|id| id.parse().ok().map(Pid::from_raw));
        let is_stopped = behind_name.starts_with('T');
        Some(Self { id, parent: ids.next()??, group: ids.next()??, is_stopped })
    }
}

fn read_all() -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter_map(|id| Process::read(Pid::from_raw(id))).collect()
}

/// Returns the processes for which `is_root` returns true, and all their descendants.
fn find_trees(is_root: impl Fn(&Process) -> bool) -> Vec<Pid> {
    let (roots, mut others): (Vec<_>, Vec<_>) = read_all().into_iter().partition(is_root);
    let mut found: Vec<Pid> = roots.iter().map(|root| root.id).collect();
    let mut visited = 0;
    while let Some(&parent) = found.get(visited) {
        found.extend(others.extract_if(.., |other| other.parent == parent).map(|child| child.id));
        visited += 1;
    }
    found
}

/// Returns the descendants of this process, including those that have ended but are not yet reaped.
pub(super) fn of_this_process() -> Vec<Pid> {
    let own = Pid::this();
    find_trees(|process| process.parent == own)
}

/// Returns the members of a process group and their descendants.
pub(super) fn of_group(group: Pid) -> Vec<Pid> {
    find_trees(|process| process.group == group)
}

/// Reaps the children of this process that have ended, except for `spared`. If that child has ended, it may hide others
/// until the caller has reaped it.
pub(super) fn reap_children(spared: Option<Pid>) {
    let reap = |child| waitpid(child, Some(WaitPidFlag::WNOHANG));
    loop {
        match peek_at_children().map(|status| status.pid()) {
            Ok(Some(child)) if Some(child) != spared => _ = reap(child),
            // `nix` cannot describe a death by a real-time signal, so only a search finds that child.
            Err(Errno::EINVAL) => {
                let own = Pid::this();
                let is_due = |it: &Process| it.parent == own && Some(it.id) != spared;
                for child in read_all().into_iter().filter(is_due) {
                    let _ = reap(child.id);
                }
                return;
            }
            _ => return,
        }
    }
}

/// Returns the status of a child that has ended, without reaping it.
fn peek_at_children() -> nix::Result<WaitStatus> {
    waitid(Id::All, WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT)
}

/// Returns whether a member of a process group is stopped.
pub(super) fn has_stopped_member(group: Pid) -> bool {
    read_all().iter().any(|process| process.group == group && process.is_stopped)
}

/// Returns whether this process has a child, running or not yet reaped. Unlike a search of `/proc`, this takes one call.
pub(super) fn has_children() -> bool {
    peek_at_children() != Err(Errno::ECHILD)
}

/// Returns whether no shell could resume a process group, because no member has a parent in another group of the same
/// session. This process must be in that session, and does not count as such a parent.
#[must_use]
pub fn is_orphaned(group: Pid) -> bool {
    let (own, session) = (Pid::this(), getsid(None));
    // No shell with job control puts a job into the group of the session's leader.
    if session == Ok(group) {
        return true;
    }
    let has_shell = |Process { parent, group: its_group, .. }: Process| {
        // The id 0 stands for a parent outside the container.
        its_group == group
            && parent.as_raw() != 0
            && parent != own
            && getpgid(Some(parent)) != Ok(group)
            && getsid(Some(parent)) == session
    };
    // The group's leader is usually the shell's child, which saves the search.
    !Process::read(group).is_some_and(has_shell) && !read_all().into_iter().any(has_shell)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_names_may_contain_any_bytes() {
        let [id, parent, group] = [7, 3, 6].map(Pid::from_raw);
        let parsed = Process::parse(id, b"7 (sh\xc3) S 5 (x) R 3 6 7");
        assert_eq!(parsed, Some(Process { id, parent, group, is_stopped: false }));
        assert_eq!(Process::parse(id, b"7 (sh"), None);
    }
}
