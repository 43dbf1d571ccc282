//! Scripts and functions obey the rules of their caller, wherever they run.

use std::process::{Child, Stdio};

use super::super::AccessFiles;
use super::{Connection, SCRIPT_TIMEOUT, Server, audit_lines, free_addr, wait_until_served};
use crate::common::{Dir, binary, wait_for};

fn check_scripts(admin: &mut Connection, reader: &mut Connection, writer: &mut Connection) {
    admin.expect("set b/secret 1", "+OK");
    let set = "eval \"return redis.call('set', ARGV[1], 'a-value')\" 0";
    writer.expect(&format!("{set} a/undeclared"), "+OK");
    writer.expect_error(&format!("{set} b/undeclared"), "NOPERM");
    reader.expect_error(&format!("{set} a/undeclared"), "NOPERM");
    let digest = writer.say("script load \"return redis.call('get', ARGV[1])\"");
    reader.expect(&format!("evalsha {digest} 0 a/undeclared"), "a-value");
    reader.expect_error(&format!("evalsha_ro {digest} 0 b/secret"), "NOPERM");
    admin.expect(&format!("evalsha {digest} 0 b/secret"), "1");

    let replies = wait_for("no script times out", || {
        writer.expect("multi", "+OK");
        for line in ["keys *", &format!("{set} b/queued"), "eval return 1 a/declared"] {
            writer.expect(line, "+QUEUED");
        }
        Some(writer.say("exec")).filter(|replies| !replies.contains(SCRIPT_TIMEOUT))
    });
    assert!(replies.starts_with("a/undeclared -NOPERM "), "{replies}");
    admin.expect("exists b/undeclared b/queued", ":0");
}

fn assert_audited(files: &AccessFiles, last_key: &str, expected: &[&str]) {
    let lines = audit_lines(files, last_key);
    for line in expected {
        assert!(lines.iter().any(|found| found == line), "{line} is not in {lines:#?}");
    }
}

/// Lines of the server at which the scripts of [`check_scripts`] ran.
const CALLS: &[&str] = &[
    "allowed writer SET a/undeclared",
    "denied writer SET b/undeclared",
    "denied reader GET b/secret",
];
/// Lines of the server to which the clients were connected.
const SCRIPTS: &[&str] = &["allowed writer EVAL -", "allowed writer EVAL a/declared"];

#[test]
fn scripts_of_a_node_obey_their_caller() {
    let server = Server::node();
    let [mut admin, mut reader, mut writer] =
        ["admin", "reader", "writer"].map(|token| server.connect(token));
    check_scripts(&mut admin, &mut reader, &mut writer);
    assert_audited(&server.files, "a/declared", &[CALLS, SCRIPTS].concat());
}

/// A server of a cell, killed on drop.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn scripts_and_functions_obey_a_client_of_a_follower() {
    let (seed, sentinel) = (free_addr(), free_addr());
    let servers = ["a", "b", "c"].map(|name| {
        let (dir, resp) = (Dir::new("redis-follower"), free_addr());
        let (files, gossip) =
            (AccessFiles::new(&dir), if name == "a" { seed } else { free_addr() });
        let mut command = binary();
        command.args(["cell", "--name", name, "--expect", "3"]).args(files.flags());
        let addrs =
            [("--bind", gossip), ("--join", seed), ("--http", free_addr()), ("--resp", resp)];
        for (flag, addr) in
            addrs.into_iter().chain((name == "a").then_some(("--resp-sentinel", sentinel)))
        {
            command.args([flag, &addr.to_string()]);
        }
        command.arg("--data-dir").arg(dir.path().join("cell"));
        (
            Process(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()),
            resp,
            files,
            dir,
        )
    });
    servers.iter().for_each(|(_, addr, ..)| wait_until_served(*addr));
    let (_, addr, files, _) = wait_for("a server follows", || {
        let role = |addr| Connection::with_token(addr, "metrics").say("role");
        servers.iter().find(|(_, addr, ..)| role(*addr).starts_with("slave"))
    });
    let [mut admin, mut reader, mut writer] =
        ["admin", "reader", "writer"].map(|token| Connection::with_token(*addr, token));
    check_scripts(&mut admin, &mut reader, &mut writer);
    assert_audited(files, "a/declared", SCRIPTS);
    wait_for("a leader has audited the calls", || {
        let logs = servers.iter().map(|(_, _, files, _)| std::fs::read_to_string(&files.audit_log));
        let logs: String = logs.map(Result::unwrap).collect();
        logs.lines()
            .any(|line| line.contains("denied") && line.contains("b/undeclared"))
            .then_some(())
    });

    let code =
        "redis.register_function('read', function(_, args) return redis.call('get', args[1]) end)";
    let load = format!("function load \"#!lua name=keys\\n{code}\"");
    wait_for("the cell has functions", || (admin.say(&load) == "keys").then_some(()));
    reader.expect("fcall read 0 a/undeclared", "a-value");
    reader.expect_error("fcall read 0 b/secret", "NOPERM");

    let lookup = "sentinel get-master-addr-by-name mymaster";
    Connection::new(sentinel).expect_error(lookup, "NOAUTH");
    let mut monitor = Connection::with_token(sentinel, "metrics");
    wait_for("the leader is named", || monitor.say(lookup).starts_with("127.0.0.1 ").then_some(()));
    monitor.expect_error("get a/undeclared", "NOPERM");
}
