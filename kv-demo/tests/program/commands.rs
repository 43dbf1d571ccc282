//! Everyday commands: `kv`, `completion`, the help, variables, and the program's second name.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

use crate::common::redis::Client;
use crate::common::{Cell, Dir, Node, binary, free_ports, refusal};

/// Standard output of a command that must succeed.
#[track_caller]
fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn check_kv(addr: &str) {
    let kv = |words: &[&str]| {
        let mut command = binary();
        command.arg("kv").args(words).env("KV_DEMO_ADDR", addr);
        command
    };
    assert!(refusal(&mut kv(&["get", "a/b"])).starts_with("there is no key `a/b`"));
    assert_eq!(output(&mut kv(&["list"])), "");
    let mut watch = kv(&["watch", "a/b"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "");
    for (key, value) in [("a/bc", ""), ("a/ü ?&%+#", "-1"), ("b", "x"), ("a/b", "two\nlines")] {
        assert_eq!(output(&mut kv(&["put", key, value])), "");
        assert_eq!(output(&mut kv(&["get", key])), value);
    }
    assert_eq!(lines.next().unwrap(), r"two\nlines");
    assert_eq!(output(&mut kv(&["list", "a/"])), "a/b\na/bc\na/ü ?&%+#\n");
    output(&mut kv(&["delete", "a/b"]));
    assert_eq!(lines.next().unwrap(), "");
    watch.kill().unwrap();
    watch.wait().unwrap();
    assert_eq!(output(&mut kv(&["list"])), "a/bc\na/ü ?&%+#\nb\n");

    let bytes: Vec<u8> = (0..=255).collect();
    let mut put = kv(&["put", "a/bytes", "-"]).stdin(Stdio::piped()).spawn().unwrap();
    put.stdin.take().unwrap().write_all(&bytes).unwrap();
    assert!(put.wait().unwrap().success());
    assert_eq!(kv(&["get", "a/bytes"]).output().unwrap().stdout, bytes);
    output(&mut kv(&["delete", "--recurse", "a/"]));
    assert_eq!(output(&mut kv(&["list"])), "b\n");
}

#[test]
fn keys_are_written_read_listed_and_watched_at_a_node() {
    let dir = Dir::new("kv-node");
    let node = Node::start(&dir, "a", &[]);
    let addr = node.http.to_string();
    check_kv(&addr);
    // More keys than a node lists at once.
    let client = kv_admin::client::NodeClient::new(node.http);
    let keys: Vec<_> = (0..1_002).map(|number| format!("many/{number:04} +")).collect();
    keys.iter().for_each(|key| client.add(key, "").unwrap());
    let listed = output(binary().args(["kv", "list", "many/", "--http", &addr]));
    assert_eq!(listed.lines().collect::<Vec<_>>(), keys);
}

#[test]
fn keys_are_written_read_listed_and_watched_at_a_cell() {
    let dir = Dir::new("kv-cell");
    let cell = Cell::start(&dir);
    output(binary().args(["cell", "status"]).env("KV_DEMO_ADDR", cell.http.to_string()));
    // Nobody answers at the first address.
    check_kv(&format!("127.0.0.1:{},{}", free_ports(1), cell.http));
}

/// Starts a node with a Redis port, and returns a client of that port.
fn start_with_redis(dir: &Dir) -> (Node, Client) {
    let addr = std::net::SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
    (Node::start(dir, "a", &["--resp", &addr.to_string()]), Client::served(addr))
}

#[test]
fn a_waiting_read_sees_each_change_of_a_counter() {
    let dir = Dir::new("kv-counter");
    let (node, mut redis) = start_with_redis(&dir);
    let (url, mut version) = (format!("http://{}/kv/n?wait_ms=2000", node.http), "none".to_owned());
    for (command, value) in [("incr n", "1"), ("incr n", "2"), ("decrby n 5", "-3")] {
        redis.say(command);
        let mut answer = ureq::get(&url).header("kv-version", &version).call().unwrap();
        assert_eq!(answer.body_mut().read_to_string().unwrap(), value);
        version = answer.headers()["kv-version"].to_str().unwrap().to_owned();
    }
}

#[test]
fn deleting_a_prefix_removes_keys_of_every_type() {
    let dir = Dir::new("kv-prefix");
    let (node, mut redis) = start_with_redis(&dir);
    // The node deletes these strings in several batches.
    redis.send("set u/7 x\r\n");
    (0..1_200).for_each(|number| redis.send(&format!("set u/7/{number} x\r\n")));
    (0..=1_200).for_each(|_| assert_eq!(redis.line(), "+OK"));
    for command in
        ["hset u/7/h f v", "sadd u/7/s m", "zadd u/7/z 1 m", "pfadd u/7/p m", "hset u/70 f v"]
    {
        assert_eq!(redis.say(command), ":1");
    }
    // A script takes the code 1 for a missing key, and may then overwrite the hash.
    let get = binary().args(["kv", "get", "u/7/h", "--http", &node.http.to_string()]).output();
    assert_eq!(get.unwrap().status.code(), Some(69));
    for query in ["", "?prefix="] {
        let refused = ureq::delete(format!("http://{}/kv{query}", node.http)).call();
        assert!(matches!(refused, Err(ureq::Error::StatusCode(400))), "{refused:?}");
    }
    output(binary().args(["kv", "delete", "--recurse", "u/7/", "--http", &node.http.to_string()]));
    assert_eq!([redis.say("dbsize"), redis.say("exists u/7 u/70")], [":2", ":2"]);
}

#[test]
fn reading_commands_exit_with_1_only_for_a_negative_answer() {
    let dir = Dir::new("exit-codes");
    let mut node = Node::start(&dir, "a", &[]);
    let addr = node.http.to_string();
    let code = |line: &str| {
        let output = binary().args(line.split(' ')).env("KV_DEMO_ADDR", &addr).output().unwrap();
        output.status.code().unwrap()
    };
    assert_eq!(["kv get k", "rtt nobody"].map(code), [1, 1]);
    assert_eq!(code("kv get k --store cell"), 69, "the node has no cell");
    node.kill();
    for line in
        "kv get k,kv list,kv watch k,members,leader,watch,rtt a,top,services,keys list".split(',')
    {
        assert_eq!(code(line), 69, "{line}");
    }
    assert_eq!(code("kv put k v"), 1);
}

#[test]
fn a_misspelt_variable_is_named_in_the_log_and_the_node_runs() {
    let dir = Dir::new("misspelt");
    let flags = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let node = Node::start_in(&dir, "a", &[("KV_DEMO_JION", "s3cret")], &flags);
    let log = node.log();
    assert!(log.contains("KV_DEMO_JION is unknown") && log.contains("KV_DEMO_JOIN?"), "{log}");
    assert!(!log.contains("s3cret"), "{log}");
}

#[test]
#[cfg(unix)]
fn bash_completes_commands_and_flags() {
    for (typed, expected) in
        [("mem", "members\n"), ("node --data-", "--data-dir\n"), ("kv w", "watch\n")]
    {
        let script = format!(
            "source <(\"$0\" completion bash); COMP_WORDS=(kv-demo {typed}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
             $(complete -p kv-demo | sed 's/.*-F \\([^ ]*\\).*/\\1/') kv-demo \"${{COMP_WORDS[COMP_CWORD]}}\" \
             \"${{COMP_WORDS[COMP_CWORD - 1]}}\"; printf '%s\\n' \"${{COMPREPLY[@]}}\""
        );
        let mut bash = Command::new("bash");
        assert_eq!(output(bash.args(["-c", &script]).arg(binary().get_program())), expected);
    }
    assert!(output(binary().args(["completion", "zsh"])).starts_with("#compdef kv-demo"));
    assert!(output(binary().args(["completion", "fish"])).contains("complete -c kv-demo"));
}

#[test]
#[cfg(unix)]
fn started_as_rumormill_the_program_calls_itself_so() {
    let dir = Dir::new("name");
    let link = dir.path().join("rumormill");
    std::os::unix::fs::symlink(binary().get_program(), &link).unwrap();
    let mut node = Command::new(&link);
    node.args(["node", "--dev", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"])
        .env("KV_DEMO_ZZZ", "1");
    let node = Node::spawn(&dir, "a", &mut node);
    assert!(node.log().contains("`rumormill node --help`"), "{}", node.log());
    for (line, expected) in [
        ("--version", "NAME 0."),
        ("--help", "Usage: NAME <COMMAND>"),
        ("node -h", "  NAME members --watch"),
        ("node --help", "  NAME cell --config"),
        ("keys install --help", "`NAME keygen`"),
        ("nod", "Usage: NAME"),
        ("completion fish", "complete -c NAME"),
        ("kv get a", "NAME: there is no key `a`: `NAME kv list`"),
        // The node writes this message.
        ("rtt nobody", "see NAME members"),
        ("doctor", "NAME join HOST"),
        ("services", "`NAME service add"),
    ] {
        for (program, name, other) in [
            (link.as_os_str(), "rumormill", "kv-demo"),
            (binary().get_program(), "kv-demo", "rumormill"),
        ] {
            let mut command = Command::new(program);
            command.args(line.split(' ')).env("KV_DEMO_ADDR", node.http.to_string());
            let output = command.output().unwrap();
            let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert!(text.contains(&expected.replace("NAME", name)), "{name} {line}: {text}");
            assert!(!text.contains(&expected.replace("NAME", other)), "{name} {line}: {text}");
        }
    }
}

/// In a network namespace of its own, where 10.91.0.2 is this host and 10.91.0.1 another.
#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs unshare and ip"]
fn a_loopback_node_that_is_to_join_only_other_hosts_ends_with_the_reason() {
    const HOST: &str = "ip link set lo up && ip addr add 10.91.0.2/32 dev lo";
    let in_own_network = |script: &str| {
        let mut command = Command::new("unshare");
        command.args(["-rn", "--pid", "--fork", "--kill-child", "sh", "-c"]);
        command.arg(format!("{HOST} && {script}")).arg(binary().get_program());
        command.env("RUST_LOG", "off").env("KV_DEMO_INSECURE", "gossip");
        command
    };
    let has_namespaces = in_own_network("true").status().is_ok_and(|status| status.success());
    assert!(has_namespaces, "this needs unshare and ip, and the right to use them");
    let node =
        |flags: &str| in_own_network(&format!("exec timeout 60 \"$0\" node --in-memory {flags}"));
    for own in ["--bind 127.0.0.1", "--advertise 127.0.0.1"] {
        for seeds in ["10.91.0.1:7946", "10.91.0.1", "a/10.91.0.1,[fd00::1]:1"] {
            let said = refusal(&mut node(&format!("{own} --join '{seeds}'")));
            assert!(said.starts_with("10.91.0.1:7946 cannot be joined"), "{said}");
            assert!(said.contains("loopback") && said.contains("--advertise"), "{said}");
        }
    }
    // It runs while a seed is on its own host, or is a name that may lead there.
    let dir = Dir::new("loopback");
    for seeds in ["10.91.0.1,10.91.0.2", "10.91.0.1,localhost"] {
        Node::spawn(&dir, "a", &mut node(&format!("--bind 127.0.0.1 --join {seeds}")));
    }
}
