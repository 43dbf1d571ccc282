//! The command below `kv-demo lock` and `kv-demo run`: its arguments, its signals and its orphans.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;

use crate::common::{Cell, Dir, Node, binary, wait_for};

/// Calls `check` for `lock` and for `run`, with a function that returns the wrapper without its command.
fn with_each_wrapper(test: &str, check: impl Fn(&Dir, &dyn Fn() -> Command)) {
    let dir = Dir::new(test);
    let (cell, node) = (Cell::start(&dir), Node::start(&dir, "n", &[]));
    for (name, http) in [("lock", cell.http), ("run", node.http)] {
        let dir = Dir::new(name);
        check(&dir, &|| {
            let mut wrapper = binary();
            wrapper.args([name, "job", "--http", &http.to_string(), "--"]).current_dir(dir.path());
            wrapper
        });
    }
}

#[test]
fn arguments_are_bytes_and_a_command_that_cannot_start_has_the_code_of_a_shell() {
    with_each_wrapper("job-arguments", |dir, wrapper| {
        let name = OsStr::from_bytes(b"caf\xe9");
        let output = wrapper().args(["printf", "%s"]).arg(name).output().unwrap();
        assert_eq!(output.stdout, name.as_bytes(), "{output:?}");
        assert_eq!(wrapper().arg("./missing").output().unwrap().status.code(), Some(127));
        let text = dir.file("text", "");
        assert_eq!(wrapper().arg(text).output().unwrap().status.code(), Some(126));
    });
}

#[test]
fn each_signal_reaches_the_command_once_whether_it_goes_to_the_group_or_to_the_wrapper() {
    const JOB: &str = "trap 'echo got >>log' USR1; trap 'echo end >>log' TERM; echo $$ >log; \
                       while [ ! -e stop ] && [ -e log ]; do sleep 0.01; done";
    with_each_wrapper("job-signals", |dir, wrapper| {
        let mut wrapper = wrapper();
        wrapper.args(["sh", "-c", JOB]).process_group(0).stdin(Stdio::null()).stderr(Stdio::null());
        let mut process = wrapper.spawn().unwrap();
        let id = Pid::from_raw(process.id().cast_signed());
        let log = || fs::read_to_string(dir.path().join("log")).unwrap_or_default();
        let wait_for_lines = |word: &str, count: usize| {
            wait_for(word, || (log().matches(word).count() >= count).then_some(()));
        };
        wait_for_lines("\n", 1);
        for (count, is_for_group) in (1..).zip([false, true, true, false, true]) {
            if is_for_group {
                // A stopped wrapper can forward the signal only after the command has handled its own, so the two cannot merge.
                kill(id, Signal::SIGSTOP).unwrap();
                killpg(id, Signal::SIGUSR1).unwrap();
                wait_for_lines("got", count);
                kill(id, Signal::SIGCONT).unwrap();
            } else {
                kill(id, Signal::SIGUSR1).unwrap();
            }
            // The wrapper handles signals in the order of their numbers, so a copy of the first would arrive before this one.
            kill(id, Signal::SIGTERM).unwrap();
            wait_for_lines("end", count);
            assert_eq!(log().matches("got").count(), count, "{}", log());
        }
        dir.file("stop", "");
        assert!(process.wait().unwrap().success());
    });
}

#[test]
fn a_signal_to_the_wrapper_and_to_its_other_children_reaches_the_command() {
    with_each_wrapper("job-bystanders", |dir, wrapper| {
        let mut wrapper = wrapper();
        wrapper.args(["sleep", "30"]).current_dir(dir.path()).stdin(Stdio::null());
        let mut process = wrapper.spawn().unwrap();
        let id = process.id();
        let idle = wait_for("the idle processes run", || {
            let children = fs::read_to_string(format!("/proc/{id}/task/{id}/children")).ok()?;
            let is_idle = |child: &&str| {
                fs::read_to_string(format!("/proc/{child}/comm")).is_ok_and(|name| name == "cat\n")
            };
            let idle =
                children.split_whitespace().filter(is_idle).map(|child| child.parse().unwrap());
            Some(idle.collect::<Vec<i32>>()).filter(|idle| idle.len() == 2)
        });
        for target in idle.into_iter().chain([id.cast_signed()]) {
            // The wrapper may have replaced its idle processes by now.
            let _ = kill(Pid::from_raw(target), Signal::SIGTERM);
        }
        assert!(!process.wait().unwrap().success());
    });
}

#[test]
fn orphans_are_reaped_without_a_search_of_all_processes() {
    // Each orphan ends after its parent, and the job waits until the keeper has reaped it. The last one dies by a real-time signal.
    const JOB: &str = r#"
        reads() { sed -n 's/^syscr: //p' /proc/$PPID/task/$PPID/io; }
        orphan() {
            id=$(sleep 60 >/dev/null & echo $!); kill -$1 $id
            for try in $(seq 3000); do [ -e /proc/$id ] || return 0; sleep 0.01; done; exit 1
        }
        orphan 9; before=$(reads); for i in 1 2 3 4 5 6 7 8 9 10; do orphan 9; done; echo $(($(reads) - before)); orphan 40"#;
    let dir = Dir::new("job-orphans");
    let cell = Cell::start(&dir);
    let words = ["lock", "job", "--http", &cell.http.to_string(), "--", "sh", "-c", JOB];
    let output = binary().args(words).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let reads: u32 = String::from_utf8(output.stdout).unwrap().trim().parse().unwrap();
    assert!(reads < 10, "{reads} reads for 10 orphans");
}

#[test]
fn the_keeper_releases_the_lock_if_the_wrapper_is_killed_while_a_worker_is_being_ended() {
    const JOB: &str = "trap 'exit' TERM; (trap '' TERM; touch up; while [ -e /proc/$$ ]; do sleep 0.01; done; \
                       sleep 0.2; touch down; exec sleep 30) & wait";
    let dir = Dir::new("job-worker");
    let cell = Cell::start(&dir);
    let lock = |flags: [&str; 2], job: &str| {
        let mut command = binary();
        command.args(["lock", "job", "--http", &cell.http.to_string()]).args(flags);
        command.args(["--", "sh", "-c", job]).current_dir(dir.path()).spawn().unwrap()
    };
    let mut holder = lock(["--ttl", "10m"], JOB);
    for (file, signal) in [("up", Signal::SIGTERM), ("down", Signal::SIGKILL)] {
        wait_for(file, || dir.path().join(file).exists().then_some(()));
        kill(Pid::from_raw(holder.id().cast_signed()), signal).unwrap();
    }
    holder.wait().unwrap();
    assert!(lock(["--wait", "60s"], "true").wait().unwrap().success());
}
