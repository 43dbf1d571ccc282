//! `kv-demo lock`: a command that ends with its lock.

use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::common::{Cell, Dir, binary, signal_process, wait_for};

/// A TTL that is so long that no session expires in these tests.
const LONG: &str = "1h";

fn lock(cell: &Cell, script: &str) -> Command {
    let mut command = binary();
    let http = cell.http.to_string();
    command.args(["lock", "--http", &http, "--ttl", LONG, "job", "--", "sh", "-c", script]);
    command
}

fn run(cell: &Cell, script: &str) -> Option<i32> {
    lock(cell, script).status().unwrap().code()
}

/// Runs a script that starts a process in a separate session, writes both process ids to `pid_file`, and does not end.
fn begin(cell: &Cell, pid_file: &Path) -> Child {
    let file = pid_file.display();
    let script =
        format!("setsid sleep 600 & echo $! $$ >{file}.new; mv {file}.new {file}; exec sleep 600");
    let child = lock(cell, &script).stdin(Stdio::null()).spawn().unwrap();
    wait_for("the command runs", || pid_file.exists().then_some(()));
    child
}

/// Shell command that succeeds if no process in `pid_file` runs.
fn none_runs(pid_file: &Path) -> String {
    format!("for id in $(cat {}); do ! kill -0 $id 2>/dev/null || exit 9; done", pid_file.display())
}

#[test]
#[cfg(target_os = "linux")]
fn a_killed_client_blocks_nobody_and_a_holders_command_ends() {
    let dir = Dir::new("killed-lock");
    let (cell, pid_file) = (Cell::start(&dir), dir.path().join("told"));
    let mut holder = begin(&cell, &pid_file);
    let mut next = lock(&cell, "exit 1").spawn().unwrap();
    wait_for("somebody waits", || (cell.ask("locks")["Locks"][0]["Waiting"] == 1).then_some(()));
    for process in [&mut next, &mut holder] {
        process.kill().unwrap();
        process.wait().unwrap();
    }
    assert_eq!(run(&cell, &none_runs(&pid_file)), Some(0));
}

#[test]
#[cfg(target_os = "linux")]
fn a_command_ends_when_its_keeper_is_killed() {
    let dir = Dir::new("killed-keeper");
    let (cell, pid_file) = (Cell::start(&dir), dir.path().join("told"));
    let mut holder = begin(&cell, &pid_file);
    let keeper = format!("/proc/{0}/task/{0}/children", holder.id());
    let children = std::fs::read_to_string(keeper).unwrap();
    let keeper = children.split(' ').next().unwrap();
    assert!(Command::new("kill").args(["-9", keeper]).status().unwrap().success());
    assert_eq!(holder.wait().unwrap().signal(), Some(9));
    assert_eq!(run(&cell, &none_runs(&pid_file)), Some(0));
}

#[test]
fn a_lock_ends_as_its_command_does() {
    let dir = Dir::new("lock-codes");
    let (cell, pid_file) = (Cell::start(&dir), dir.path().join("told"));
    assert_eq!(run(&cell, "exit 7"), Some(7));
    assert_eq!(lock(&cell, "kill -9 $$").status().unwrap().signal(), Some(9));
    // Processes that a failed command leaves behind are killed, too.
    assert_eq!(
        run(&cell, &format!("sleep 600 & echo $! >{}; exit 1", pid_file.display())),
        Some(1)
    );
    assert_eq!(run(&cell, &none_runs(&pid_file)), Some(0));
    let http = cell.http.to_string();
    let said = binary().args(["lock", "--http", &http, "job", "--", "no-such-command"]).output();
    let said = String::from_utf8(said.unwrap().stderr).unwrap();
    assert!(said.starts_with("kv-demo: no-such-command: "), "{said}");
}

fn hold(cell: &Cell, time: &str, script: &str) -> Command {
    let mut command = binary();
    let http = cell.http.to_string();
    command.args(["lock", "--http", &http, "--hold", time, "job", "--", "sh", "-c", script]);
    command
}

#[test]
#[cfg(target_os = "linux")]
fn a_held_lock_outlasts_a_failed_command_and_others_skip_silently() {
    let dir = Dir::new("lock-hold");
    let (cell, runs) = (Cell::start(&dir), dir.path().join("runs"));
    let script = format!("echo run >>{}; exit 3", runs.display());
    let mut first = hold(&cell, LONG, &script).stdin(Stdio::null()).spawn().unwrap();
    let children = format!("/proc/{0}/task/{0}/children", first.id());
    wait_for("the command has ended", || {
        (runs.exists() && std::fs::read_to_string(&children).unwrap().is_empty()).then_some(())
    });
    let second = hold(&cell, LONG, &script).output().unwrap();
    assert_eq!((second.status.code(), &*second.stderr), (Some(75), &b""[..]));
    assert_eq!(std::fs::read_to_string(&runs).unwrap(), "run\n");

    // A signal releases the lock early, and the exit code is still the command's.
    signal_process(first.id(), "TERM");
    assert_eq!(first.wait().unwrap().code(), Some(3));
    // So does Ctrl-C while the command runs.
    assert_eq!(hold(&cell, LONG, "exit 130").status().unwrap().code(), Some(130));
    // The shell cannot kill itself if the test runs in the background, where it ignores that signal.
    let interrupted = hold(&cell, LONG, "kill -INT $$; exit 130").status().unwrap();
    assert!(interrupted.signal() == Some(2) || interrupted.code() == Some(130), "{interrupted}");
    let clock = rumormill_mio::Clock::start();
    assert_eq!(hold(&cell, "500ms", "true").status().unwrap().code(), Some(0));
    assert!(clock.now().as_micros() >= 500_000);
}
