//! A closed pipe, as behind `| head` or `| true`, causes no error message.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use crate::common::{Dir, binary};

/// Runs `command` with both outputs in a pipe that is closed after `lines` lines. Returns the exit code.
fn code_of(mut command: Command, lines: usize) -> Option<i32> {
    let (reader, writer) = std::io::pipe().unwrap();
    command.stdin(Stdio::null()).stdout(writer.try_clone().unwrap()).stderr(writer);
    let mut child = command.spawn().unwrap();
    // The command holds the other end of the pipe.
    drop(command);
    let mut reader = BufReader::new(reader);
    for _ in 0..lines {
        reader.read_line(&mut String::new()).unwrap();
    }
    drop(reader);
    child.wait().unwrap().code()
}

#[test]
fn commands_end_well_when_nobody_reads_them() {
    let dir = Dir::new("pipes");
    let out = dir.path().to_str().unwrap();
    let experiment = ["experiment", "--runtime", "sim", "--quick", "--out", out];
    for arguments in [
        &experiment[..],
        &["report", out],
        &["report", out, "--format", "json"],
        &["--help"],
        &["experiment", "--help"],
        &["topology", "ring", "--dim", "12"],
        &["keygen"],
        &["experiment", "calibrate", "--dim", "1", "--repeat", "1"],
        &["experiment", "plumtree", "--nodes", "50", "--cycles", "1", "--deaths", "10"],
    ] {
        for lines in [0, 1] {
            let _ = std::fs::remove_dir_all(dir.path().join("runs"));
            if arguments[0] == "report" {
                assert!(binary().args(experiment).output().unwrap().status.success());
            }
            let mut command = binary();
            command.args(arguments);
            assert_eq!(code_of(command, lines), Some(0), "{arguments:?}, {lines} lines read");
        }
    }
}

#[test]
#[cfg(unix)]
fn a_node_exits_when_the_reader_of_its_log_does() {
    for lines in [0, 1] {
        let mut node = binary();
        node.args(["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        assert_eq!(code_of(node, lines), Some(0), "{lines} lines read");
    }
}

#[test]
fn a_token_whose_entry_or_secret_is_lost_is_a_failure() {
    for is_entry_lost in [true, false] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = binary();
        command.args(["token", "create", "ann", "--metrics"]);
        if is_entry_lost {
            command.stdout(writer)
        } else {
            command.stderr(writer)
        };
        let output = command.output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(output.stdout.is_empty(), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stderr).contains("create the token again"),
            is_entry_lost
        );
    }
}

#[test]
fn a_refusal_that_nobody_reads_keeps_its_exit_code() {
    for (arguments, code) in [
        (&["experiment", "--churn", "5%/min"][..], 2),
        (&["report", "/nowhere"], 1),
        (&["members", "--http", "127.0.0.1:1"], 1),
    ] {
        let mut command = binary();
        command.args(arguments);
        assert_eq!(code_of(command, 0), Some(code), "{arguments:?}");
    }
}
