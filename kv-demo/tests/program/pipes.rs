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
        (&["members", "--http", "127.0.0.1:1"], 69),
    ] {
        let mut command = binary();
        command.args(arguments);
        assert_eq!(code_of(command, 0), Some(code), "{arguments:?}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_file_that_goes_to_standard_output_by_any_name_has_that_stream_to_itself() {
    let dir = Dir::new("descriptors");
    let cell = crate::common::Cell::start(&dir);
    let out = dir.path().join("results");
    let experiment = ["experiment", "--runtime", "sim", "--quick", "--out"];
    assert!(binary().args(experiment).arg(&out).output().unwrap().status.success());
    let run = |script: &str| {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).arg(binary().get_program()).current_dir(dir.path());
        let output = shell.env("KV_DEMO_ADDR", cell.http.to_string()).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let backup = run(r#""$0" kv put color green; "$0" cell backup -; ln -s /dev/fd/1 link"#);
    let page = run(r#""$0" report results --html page.html >&2; cat page.html"#);
    for name in ["/dev/stdout", "/dev/fd/1", "/proc/self/fd/1", "/dev/fd/3 3>&1", "link"] {
        assert_eq!(run(&format!(r#""$0" cell backup {name}"#)), backup, "{name}");
    }
    assert!(run(r#""$0" report results --html /dev/fd/1"#) == page);
    let appended = run(r#"echo first > log; "$0" cell backup /dev/fd/1 >> log; cat log"#);
    assert_eq!(appended, format!("first\n{backup}"));
}
