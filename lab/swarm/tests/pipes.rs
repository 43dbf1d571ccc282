//! Whoever reads no more, as behind `| head` or `| true`, has seen enough: that is quiet.

use std::process::{Command, Stdio};

#[test]
fn commands_end_as_they_would_when_nobody_reads_them() {
    for (arguments, code) in [
        (&["run", "--seed", "3"][..], 0),
        (&["run", "--seed", "3", "--no", "loss", "--loss", "5%"], 2),
        (&["swarm", "--seeds", "1"], 0),
        (&["merge", "/nowhere"], 1),
        (&["fields", "moved"], 0),
        (&["crowd", "--nodes", "4", "--seconds", "1"], 0),
        (&["--help"], 0),
    ] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = Command::new(env!("CARGO_BIN_EXE_sim"));
        command.args(arguments).stdin(Stdio::null());
        command.stdout(writer.try_clone().unwrap()).stderr(writer);
        assert_eq!(command.status().unwrap().code(), Some(code), "{arguments:?}");
    }
}
