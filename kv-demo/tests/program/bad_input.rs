//! Bad input: one line that names the fix, and an exit code that is not 0.

use std::net::{TcpListener, UdpSocket};

use crate::common::{Cell, Dir, Node, binary, misuse, refusal};

const GOOD: &str = "[nodes.Node1]\nbind = \"127.0.0.1:0\"\n[nodes.Node2]\nbind = \"127.0.0.1:0\"\n";

fn node_of(file: &std::path::Path, name: &str) -> String {
    refusal(binary().args(["node", "--config", file.to_str().unwrap(), "--name", name]))
}

#[test]
fn a_name_that_is_not_in_the_file() {
    let dir = Dir::new("no-name");
    let text = node_of(&dir.file("two.toml", GOOD), "Node9");
    assert!(text.contains("two.toml") && text.contains("Node9"), "{text}");
    assert!(text.contains("Node1"), "it lists the names that are there: {text}");
}

#[test]
fn a_file_that_is_not_there() {
    let text = node_of(std::path::Path::new("nowhere.toml"), "Node1");
    assert!(text.contains("nowhere.toml"), "{text}");
}

#[test]
fn malformed_files_are_named_with_their_line() {
    let dir = Dir::new("malformed");
    for (file, text) in [
        ("broken.toml", "[nodes.Node1]\nbind = \n"),
        ("port.toml", "[nodes.Node1]\nbind = \"127.0.0.1:99999\"\n"),
        ("key.toml", "[nodes.Node1]\nbnid = \"127.0.0.1:1\"\n"),
        ("broken.ini", "[Node1\nbindAddr=127.0.0.1\n"),
        ("port.ini", "[Node1]\nbindAddr=127.0.0.1\nbindPort=many\n"),
        ("missing.ini", "[Node1]\nbindAddr=127.0.0.1\n"),
    ] {
        let refused = node_of(&dir.file(file, text), "Node1");
        assert!(refused.contains(file), "{file}: {refused}");
        assert!(refused.contains(':'), "{file}: {refused}");
    }
}

#[test]
fn a_name_with_terminal_escapes() {
    let dir = Dir::new("steering");
    for (file, text) in [
        ("names.ini", "[\u{1b}[31mN\u{202e}]\nbindAddr=1\n"),
        ("names.toml", "[nodes.\"\\u001b[31mN\u{202e}\"]\nbind = \"1\"\n"),
    ] {
        let refused = node_of(&dir.file(file, text), "X");
        let refused = refused.trim_end_matches(", or add the table [nodes.X], which may be empty");
        assert!(refused.ends_with(r"choose \u{1b}[31mN\u{202e}"), "{refused}");
    }
    let steering = "\u{1b}]0;title\u{7}";
    let flag = misuse(binary().args(["node", "--mode", steering]));
    let variable = misuse(binary().arg("node").env("KV_DEMO_MODE", steering));
    for refused in [flag, variable] {
        assert!(refused.contains(r"'\u{1b}]0;title\u{7}'"), "{refused}");
    }
}

#[test]
fn an_ambiguous_address() {
    let dir = Dir::new("octal");
    let text = "[Node2]\nbindAddr=127.0.0.1\nbindPort=23001\nmemberlistAddr=127.000.000.010\n\
                memberlistPort=7946\nport=23501\n";
    let refused = node_of(&dir.file("node.ini", text), "Node2");
    assert!(refused.contains("node.ini:4: ") && refused.contains("write 127.0.0.10"), "{refused}");
    let text = misuse(binary().args(["node", "--join", "192.168.1"]));
    assert!(text.contains("four numbers"), "{text}");
}

#[test]
fn a_file_that_is_too_large() {
    let dir = Dir::new("large");
    let path = dir.file("large.toml", "");
    std::fs::File::options().write(true).open(&path).unwrap().set_len(3 << 30).unwrap();
    let refused = node_of(&path, "Node1");
    assert!(refused.contains("large.toml: is larger than"), "{refused}");
}

#[test]
fn a_file_without_the_name_of_a_node() {
    let dir = Dir::new("without-name");
    let text = misuse(binary().args(["node", "--config"]).arg(dir.file("two.toml", GOOD)));
    assert!(text.contains("two.toml") && text.contains("--name"), "{text}");
}

#[test]
fn a_gossip_port_that_is_taken() {
    let held = UdpSocket::bind("127.0.0.1:0").unwrap();
    let taken = held.local_addr().unwrap().to_string();
    let text = refusal(binary().args(["node", "--bind", &taken, "--http", "127.0.0.1:0"]));
    assert!(text.contains(&taken) && text.contains("bind another port"), "{text}");
}

#[test]
fn an_http_port_that_is_taken() {
    let held = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = held.local_addr().unwrap().to_string();
    let text = refusal(binary().args(["node", "--bind", "127.0.0.1:0", "--http", &taken]));
    assert!(text.contains(&taken) && text.contains("--http"), "{text}");
}

#[test]
fn an_address_of_another_host() {
    let text = refusal(binary().args(["node", "--bind", "192.0.2.1:1", "--http", "127.0.0.1:0"]));
    assert!(text.contains("192.0.2.1"), "{text}");
}

#[test]
fn numbers_that_do_not_fit() {
    let node_args = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    for command in [&node_args[..], &["experiment"]] {
        for (flag, number, fix) in [
            ("--fanout", "0", "use 1 to 64"),
            ("--fanout", "999", "use 1 to 64"),
            ("--retransmit", "4x", "write a whole number, such as 4"),
        ] {
            let text = misuse(binary().args(command).args([flag, number]));
            assert!(text.contains(flag) && text.contains(fix), "{text}");
        }
    }
}

#[test]
fn a_label_that_does_not_fit() {
    let node_args = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--label"];
    let text = refusal(binary().args(node_args).arg("x".repeat(256)));
    assert!(text.contains("label length is 256") && text.contains("255"), "{text}");
}

#[test]
fn key_files_without_a_keyring() {
    let dir = Dir::new("keys");
    let node = |file: &str| {
        let node_args = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];
        refusal(binary().args(node_args).args(["--encrypt-key-file", file]))
    };
    for (name, text, hint) in [
        ("base64", "# mine\nnot a key\n", "base64:2: not base64"),
        ("short", "c2VjcmV0\n", "this one has 6: copy the whole key again"),
        ("empty", "", "no key: put in the cluster's key"),
        ("comments", "# only\n\n", "no key"),
        ("binary", "\u{0}\u{1}", "binary:1: this is not text, but a key must be in base64"),
    ] {
        let refused = node(dir.file(name, text).to_str().unwrap());
        assert!(refused.contains(hint), "{name}: {refused}");
    }
    let refused = node(dir.path().join("missing").to_str().unwrap());
    assert!(refused.contains("no such file in ") && refused.contains("keygen"), "{refused}");
    let refused = node(dir.path().to_str().unwrap());
    assert!(refused.contains("cannot be read"), "{refused}");
    assert!(node("-").contains("name a file"));
}

#[test]
fn verifying_without_keys() {
    for flag in ["--verify-incoming", "--verify-outgoing"] {
        let text = refusal(binary().args(["node", "--bind", "127.0.0.1:0", flag, "on"]));
        assert!(text.contains("--encrypt-key-file"), "{text}");
    }
}

#[test]
fn a_leave_timeout_below_a_second() {
    let node = ["node", "--check", "--bind", "127.0.0.1:0", "--leave-timeout"];
    for (time, named) in [("3", "3ms"), ("999ms", "999ms")] {
        let text = misuse(binary().args(node).arg(time));
        assert!(text.contains(&format!("{named} is too short")), "{text}");
        assert!(text.contains("at least 1s"), "{text}");
    }
    let output = binary().args(node).arg("1s").output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn switches_that_no_chosen_mode_obeys() {
    for (modes, switch, fix) in [
        ("classic", ["--prune", "off"], "mode matching: choose that mode, or leave --prune out"),
        ("thesis-matching,thesis-classic", ["--immediate", "on"], "modes classic and matching"),
        ("thesis-classic", ["--repair", "off"], "mode matching"),
        ("thesis-matching", ["--floor", "off"], "mode matching"),
        ("matching", ["--dedup", "off"], "modes thesis-classic, thesis-matching and classic"),
        ("thesis-classic,classic", ["--overlay", "static"], "modes thesis-matching and matching"),
        ("matching", ["--retransmit", "3"], "and for matching with --prune off: choose one of"),
        ("matching", ["--piggyback", "off"], "or leave --piggyback out"),
    ] {
        let experiment = ["experiment", "--runtime", "sim", "--modes", modes];
        let text = refusal(binary().args(experiment).args(switch));
        assert!(
            text.contains(&format!("{} is for mode", switch[0])) && text.contains(fix),
            "{text}"
        );
        let mode = modes.split(',').next().unwrap();
        let node = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--mode", mode];
        assert_eq!(refusal(binary().args(node).args(switch)), text, "a node says the same");
    }
    let node = ["node", "--bind", "127.0.0.1:0", "--mode", "classic"];
    let text = refusal(binary().args(node).args(["--neighbor", "127.0.0.1:1"]));
    assert!(text.contains("--neighbor is for modes thesis-matching and matching"), "{text}");
}

#[test]
fn conflicting_flags_exit_like_invalid_values() {
    let experiment = |flags: &[&str]| misuse(binary().arg("experiment").args(flags));
    for (flags, fix) in [
        (&["--modes", "classic", "--prune", "off"][..], "mode matching: choose that mode"),
        (&["--runtime", "udp", "--loss", "5%"], "add --runtime sim"),
        (&["--topology", "hypercube", "--nodes", "10"], "hypercube"),
        (&["--churn", "400%/min"], "write it as 50%/min, from 0.0001% to 100%"),
        (&["--rate", "0.5"], "a whole number of messages per second, 1 to 100000"),
    ] {
        let text = experiment(flags);
        assert!(text.contains(fix), "{text}");
    }
    let node = ["node", "--bind", "127.0.0.1:0", "--mode", "classic", "--floor", "off"];
    assert!(misuse(binary().args(node)).contains("choose that mode"));
    // A bad file is not a usage error.
    let file = ["experiment", "--topology", "file:/nowhere/at/all"];
    let output = binary().args(file).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn keys_of_a_file_that_its_mode_does_not_obey() {
    let dir = Dir::new("unheeded");
    for (mode, key) in [("classic", "prune = false"), ("matching", "dedup = false")] {
        let text = format!("[defaults]\nmode = \"{mode}\"\n{key}\n{GOOD}");
        let refused = node_of(&dir.file("modes.toml", &text), "Node1");
        let name = key.split(' ').next().unwrap();
        assert!(refused.contains(&format!("modes.toml: {name} is for mode")), "{refused}");
    }
}

#[test]
fn joining_nobody() {
    let text = refusal(binary().arg("join"));
    assert!(text.contains("kv-demo join HOST[:PORT]"), "{text}");
    for (seed, hint) in [
        (":7946", "is not a seed"),
        ("host:80000", "is not a seed"),
        ("/host", "before the slash"),
        ("_a._udp.b:1", "leave the port out"),
        ("0.0.0.0:7946", "give a member's own, such as 127.0.0.1:7946"),
        ("\u{201c}127.0.0.1:7946\u{201d}", "leave the quotes out"),
    ] {
        let text = refusal(binary().args(["join", seed]));
        assert!(text.contains(hint), "{seed}: {text}");
    }
    for command in [&["join", "127.0.0.1"][..], &["leave"], &["keys", "list"]] {
        let text = refusal(binary().args(command).args(["--http", "127.0.0.1:1"]));
        assert!(text.contains("127.0.0.1:1") && text.contains("--http"), "{text}");
    }
}

#[test]
fn a_trace_that_cannot_be_written() {
    let node_args = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let text = refusal(binary().args(node_args).args(["--trace", "/nowhere/at/all.log"]));
    assert!(text.contains("/nowhere/at/all.log"), "{text}");
}

#[test]
fn no_node_at_the_address() {
    let text = refusal(binary().args(["members", "--http", "127.0.0.1:1"]));
    assert!(text.contains("127.0.0.1:1") && text.contains("--http"), "{text}");
}

#[test]
fn topologies_that_do_not_exist() {
    let text = refusal(binary().args(["topology", "ring", "--dim", "99"]));
    assert!(text.contains("99"), "{text}");
    let hosts = ["topology", "ring", "--dim", "1", "--hosts", "10.0.0.1,10.0.0.2,10.0.0.3"];
    assert!(!refusal(binary().args(hosts)).is_empty());
}

#[test]
fn a_folder_without_runs() {
    let dir = Dir::new("no-runs");
    let text = refusal(binary().args(["report", dir.path().to_str().unwrap()]));
    assert!(text.contains("no runs"), "{text}");
}

#[test]
#[cfg(target_os = "linux")]
fn an_endless_file_is_refused_before_it_fills_the_memory() {
    let dir = Dir::new("endless");
    let cell = Cell::start(&dir);
    for (line, words) in [
        ("members --ca-file /dev/zero --http https://$1", "larger than the limit"),
        ("cell restore /dev/zero --http $1", "not UTF-8"),
        ("cell restore /dev/urandom --http $1", "not UTF-8"),
        ("cell restore - --http $1 </dev/zero", "not UTF-8"),
    ] {
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", &format!("ulimit -d 2000000; exec \"$0\" {line}")]);
        let output = shell.arg(binary().get_program()).arg(cell.http.to_string()).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(words), "{line}: {error}");
    }
}

#[test]
fn a_key_that_fits_in_no_request_is_called_too_long() {
    let dir = Dir::new("long-key");
    let (node, cell, key) = (Node::start(&dir, "n", &[]), Cell::start(&dir), "k".repeat(70_000));
    let both = ["kv get KEY", "kv put KEY v", "kv list KEY", "kv delete --recurse KEY"];
    let at_node = both.into_iter().chain(["forget KEY", "service remove KEY", "services KEY"]);
    for (line, http) in at_node.map(|it| (it, node.http)).chain(both.map(|it| (it, cell.http))) {
        let words = line.replace("KEY", &key);
        let error = refusal(binary().args(words.split(' ')).args(["--http", &http.to_string()]));
        assert!(error.ends_with("too long for a request: shorten it"), "{line}: {error}");
    }
}
