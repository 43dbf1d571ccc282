//! The defaults that keep strangers out: which starts are refused, and what the refusal suggests.

use std::process::Command;

use crate::common::{Dir, Node, binary, misuse, refusal};

/// Returns the program as a user runs it, without the variables of the other tests.
fn closed(dir: &Dir, line: &str) -> Command {
    let mut program = binary();
    program.env_remove("KV_DEMO_INSECURE").env_remove("KV_DEMO_IN_MEMORY");
    program.current_dir(dir.path()).args(line.split_whitespace());
    program
}

fn dir_with_secrets(test: &str) -> Dir {
    let dir = Dir::new(test);
    dir.file("k", "AAAAAAAAAAAAAAAAAAAAAA==\n");
    dir.file("s", "s3cret\n");
    dir
}

/// Returns the commands in a refusal, which begin with the path of the program.
fn suggested_commands(refusal: &str) -> Vec<&str> {
    let commands = refusal.lines().map(str::trim);
    commands.filter(|line| line.contains(env!("CARGO_BIN_EXE_kv-demo"))).collect()
}

fn paste(dir: &Dir, command: &str) {
    let mut shell = Command::new("sh");
    let output = shell.args(["-c", command]).current_dir(dir.path()).output().unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
}

const NODE: &str = "node --data-dir data --bind 127.0.0.1:0";
const CELL: &str = "cell --data-dir data --bind 127.0.0.1:0";

#[test]
fn an_open_port_is_refused_by_the_start_and_by_the_check_before_any_data_exists() {
    let dir = dir_with_secrets("closed-ports");
    for (member, flags, remedy, waiver) in [
        ("node --data-dir data", "", "--encrypt-key-file", Some("gossip")),
        ("cell --data-dir data", "", "--encrypt-key-file", Some("gossip")),
        (CELL, "--peers 0.0.0.0:0", "--encrypt-key-file", Some("gossip")),
        (CELL, "--wan-bind 0.0.0.0:0", "--encrypt-key-file", None),
        (CELL, "--wan-bind 127.0.0.1:0 --wan-peers 0.0.0.0:0", "--encrypt-key-file", None),
        (NODE, "--http 0.0.0.0:0", "--http-token-file", Some("http")),
        (CELL, "--http 0.0.0.0:0", "--http-token-file", None),
        (NODE, "--resp 0.0.0.0:0", "--resp-password-file", None),
        (CELL, "--resp 0.0.0.0:0", "--resp-password-file", None),
        (CELL, "--resp 127.0.0.1:0 --resp-sentinel 0.0.0.0:0", "--resp-password-file", None),
        (NODE, "--dns 0.0.0.0:0", "127.0.0.1", Some("dns")),
        (NODE, "--http-token-file s", "--encrypt-key-file", Some("gossip")),
        (CELL, "--access-file s", "--encrypt-key-file", Some("gossip")),
        (
            NODE,
            "--encrypt-key-file k --http-token-file s --resp ::1",
            "--resp-password-file",
            Some("loopback"),
        ),
        (
            CELL,
            "--encrypt-key-file k --resp ::1 --resp-password-file s",
            "--http-token-file",
            Some("loopback"),
        ),
    ] {
        for check in ["", "--check"] {
            let line = format!("{member} {flags} {check}");
            let text = misuse(&mut closed(&dir, &line));
            assert!(text.contains(remedy) && !dir.path().join("data").exists(), "{line}: {text}");
            if waiver.is_none() {
                misuse(closed(&dir, &line).env("KV_DEMO_INSECURE", "gossip,http,dns,loopback"));
            }
        }
        // The file `s` is no access file, so that line fails later.
        if let Some(word) = waiver.filter(|_| !flags.contains("--access-file")) {
            let line = format!("{member} {flags} --check --insecure {word}");
            let output = closed(&dir, &line).output().unwrap();
            let printed = String::from_utf8_lossy(&output.stdout);
            assert!(output.status.success() && printed.contains(word), "{line}: {output:?}");
        }
    }
}

#[test]
fn a_refusal_names_everything_that_is_missing_and_its_commands_work() {
    for (line, count) in [
        ("node", 2),
        ("cell --name it's", 2),
        ("node --http 0.0.0.0:1 --resp 127.0.0.1:2 --dns 0.0.0.0:3", 5),
        ("cell --bind 127.0.0.1 --resp 0.0.0.0:2", 4),
    ] {
        let dir = Dir::new("pasted");
        let text = misuse(&mut closed(&dir, line));
        assert_eq!(text.lines().filter(|line| line.starts_with("- ")).count(), count, "{text}");
        let commands = suggested_commands(&text);
        assert!(commands.len() >= 2, "{text}");
        assert_eq!(text.contains(" --expect 1 "), line.starts_with("cell"), "{text}");
        for command in commands {
            let check = if command.contains(" keygen ") { "" } else { " --check" };
            paste(&dir, &format!("{command}{check}"));
        }
        let again = misuse(&mut closed(&dir, line));
        assert!(!again.contains("keygen"), "the secrets must not be overwritten: {again}");
    }
}

#[test]
fn a_member_of_a_cluster_is_led_neither_to_a_trial_nor_to_a_new_key() {
    let dir = Dir::new("member");
    for (flags, offers_trial, offers_key) in
        [("", true, true), ("--data-dir data", false, true), ("--join 192.0.2.1", false, false)]
    {
        let text = misuse(&mut closed(&dir, &format!("node {flags}")));
        assert_eq!(text.contains("--dev"), offers_trial, "{text}");
        assert_eq!(text.contains("keygen > keys"), offers_key, "{text}");
        assert_eq!(text.contains("--bind 127.0.0.1"), offers_key, "{text}");
    }
}

#[test]
fn servers_that_join_each_other_are_told_to_share_their_secrets() {
    let line = "cell --http 0.0.0.0:1 --join 192.0.2.1";
    let text = misuse(&mut closed(&Dir::new("shared-secrets"), line));
    assert!(text.contains("keys, token") && !text.contains("keygen >"), "{text}");
    assert!(!text.contains("--expect"), "a second cell must not be founded: {text}");
}

#[test]
fn a_refusal_does_not_repeat_a_secret_that_was_given_for_its_file() {
    let dir = Dir::new("mistaken");
    for line in ["node --http-token-file hunter2", "cell --resp ::1 --resp-password-file hunter2"] {
        let text = refusal(&mut closed(&dir, line));
        assert!(!text.contains("hunter2"), "{text}");
    }
    let text =
        misuse(&mut closed(&dir, "node --http-tls-cert a --http-tls-key=-----BEGIN-hunter2"));
    assert!(!text.contains("hunter2"), "{text}");
}

#[test]
fn a_chat_needs_a_key_or_consent_beyond_loopback() {
    let dir = Dir::new("closed-chat");
    for flags in ["--bind 0.0.0.0", "--join 192.0.2.1"] {
        let line = format!("chat --group a {flags}");
        let text = misuse(closed(&dir, &line).env("KV_DEMO_INSECURE", "http, loopback"));
        assert!(
            text.contains("--encrypt-key-file") && text.contains("--insecure gossip"),
            "{text}"
        );
    }
}

#[test]
fn a_token_is_asked_of_local_clients_unless_the_operator_waives_that() {
    let dir = dir_with_secrets("local-token");
    let flags =
        "node --dev --bind 127.0.0.1:0 --http 127.0.0.1:0 --encrypt-key-file k --http-token-file s";
    for (more, status) in
        [("", 401), ("--insecure loopback", 200), ("--insecure loopback --require-token", 401)]
    {
        let node = Node::spawn(&dir, "a", &mut closed(&dir, &format!("{flags} {more}")));
        assert_eq!([node.get("/kv").0, node.get("/healthz").0], [status, 200], "{more}");
    }
}

#[test]
fn the_check_of_a_server_refuses_what_its_start_refuses() {
    let dir = dir_with_secrets("cell-check");
    let long = "x".repeat(253);
    for flags in [
        "--advertise [fe80::1]:1",
        "--resp 127.0.0.1:0 --resp-tls-cert s --resp-tls-key s",
        &format!("--wan-bind 127.0.0.1:0 --label {long}"),
        &format!("--name {long}{long}"),
        &format!(
            "--encrypt-key-file k --maxmemory 5gb --resp 127.0.0.1:0 --tag a={long},b={}",
            &long[..130]
        ),
    ] {
        let line = format!("{CELL} --http 127.0.0.1:0 {flags}");
        let checked = refusal(&mut closed(&dir, &format!("{line} --check")));
        let started = closed(&dir, &line).output().unwrap();
        assert!(
            String::from_utf8_lossy(&started.stderr).trim_end().ends_with(&checked),
            "{checked} {started:?}"
        );
    }
}
