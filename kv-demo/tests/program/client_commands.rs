//! Every client command at a node and at a cell's server, as text and as JSON. The commands come from the program's
//! help, so a new command fails this test until it has an expectation.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::{Command, Output, Stdio};

use serde_json::{Value, json};

use crate::common::redis::Client;
use crate::common::{Cell, Dir, Node, binary, free_ports, misuse, refusal, strict_http, wait_for};

/// What a command does at an address.
#[derive(Clone, Copy, Debug)]
enum Outcome {
    /// The command succeeds, and its JSON has this field. An empty name stands for a list.
    Prints(&'static str),
    /// Like `Prints`, but the command keeps running.
    Streams(&'static str),
    /// The command prints JSON, and its exit code reports the health of the cluster.
    Diagnoses,
    /// The command fails, and its error has the address of a node.
    NamesNode,
    /// The command fails with these words, which show that it has reached the server.
    Rejects(&'static str),
}

use Outcome::{Diagnoses, NamesNode, Prints, Rejects, Streams};

/// The command, its arguments, and its outcomes at a node and at a cell's server. The rows run in this order.
const EXPECTATIONS: &[(&str, &str, Outcome, Outcome)] = &[
    ("kv put", "color green", Prints("stored"), Prints("stored")),
    ("kv get", "color", Prints("value"), Prints("value")),
    ("kv get", "color --store cell", Prints("value"), Prints("value")),
    ("kv get", "color --store node", Prints("value"), NamesNode),
    ("kv list", "", Prints("keys"), Prints("keys")),
    ("kv watch", "color", Streams("value"), Streams("value")),
    ("kv delete", "other", Prints("deleted"), Prints("deleted")),
    ("members", "", Prints("members"), Prints("members")),
    ("watch", "", Streams("member"), Streams("member")),
    ("rtt", "a n", Prints("estimated_us"), Prints("estimated_us")),
    ("top", "", Prints("cluster"), Prints("servers")),
    ("doctor", "", Diagnoses, Diagnoses),
    ("leader", "", Prints("leader"), NamesNode),
    ("service add", "web", Prints("registered"), NamesNode),
    ("services", "", Prints(""), NamesNode),
    ("service remove", "web", Prints("deregistered"), NamesNode),
    ("run", "job -- echo {\"ran\":1}", Prints("ran"), NamesNode),
    ("lock", "job -- echo {\"ran\":1}", Prints("ran"), Prints("ran")),
    ("chat", "--group g", Prints("text"), Prints("text")),
    ("cell status", "", Prints("servers"), Prints("servers")),
    ("cell add", "a", Rejects("only a learner"), Rejects("only a learner")),
    ("cell transfer", "a", Prints("leader"), Prints("leader")),
    ("cell remove", "nobody", Rejects("has no server"), Rejects("has no server")),
    ("cell backup", "backup.json", Prints("keys"), Prints("keys")),
    ("cell restore", "backup.json --overwrite", Prints("keys"), Prints("keys")),
    ("backup", "backup.redb", Prints("bytes"), NamesNode),
    ("keys list", "", Prints("keys"), Prints("keys")),
    ("keys install", "spare.key", Prints("changed"), Prints("changed")),
    ("keys use", "PRIMARY", Prints("keys"), Prints("keys")),
    ("keys remove", "SPARE", Prints("changed"), Prints("changed")),
    ("join", "SEED", Prints("joined"), NamesNode),
    ("forget", "GUEST", Prints("forgotten"), NamesNode),
    ("leave", "", Prints("left"), NamesNode),
];

/// A cell of the server `a`, and the node `n` that has joined it.
struct Cluster {
    node: Node,
    cell: Cell,
    redis: SocketAddr,
    dir: Dir,
}

impl Cluster {
    fn start() -> Self {
        let dir = Dir::new("any-address");
        let new_key =
            || String::from_utf8(binary().arg("keygen").output().unwrap().stdout).unwrap();
        let key = new_key();
        dir.file("spare.key", &new_key());
        dir.file("guest.key", &key);
        let [for_cell, for_node] =
            ["a.key", "n.key"].map(|name| dir.file(name, &key).display().to_string());
        let redis = SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
        let cell = Cell::start_with(
            &dir,
            &["--encrypt-key-file", &for_cell, "--resp", &redis.to_string()],
        );
        Client::served(redis);
        let seed = format!("127.0.0.1:{}", cell.http.port() - 1);
        let data = dir.path().join("n").display().to_string();
        let node = Node::start(
            &dir,
            "n",
            &["--encrypt-key-file", &for_node, "--join", &seed, "--data-dir", &data],
        );
        wait_for("the node reaches the cell", || (node.get("/v1/kv/none").0 == 404).then_some(()));
        Self { node, cell, redis, dir }
    }

    /// Builds a command whose address comes from `KV_DEMO_ADDR`.
    fn command(&self, addr: impl Display, line: &str) -> Command {
        let mut command = binary();
        command
            .args(line.split_whitespace())
            .env("KV_DEMO_ADDR", format!("{addr}"))
            .current_dir(self.dir.path());
        command
    }

    #[track_caller]
    fn run(&self, addr: impl Display, line: &str) -> [String; 2] {
        let output = self.command(addr, line).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        texts(output)
    }

    #[track_caller]
    fn json(&self, addr: SocketAddr, line: &str) -> Value {
        serde_json::from_str(&self.run(addr, &format!("{line} --format json"))[0]).unwrap()
    }

    /// Starts another node, and waits until that node and `n` know each other.
    fn start_guest(&self, name: &str) -> Node {
        let key = self.dir.path().join("guest.key").display().to_string();
        let guest = Node::start(
            &self.dir,
            name,
            &["--encrypt-key-file", &key, "--join", &self.node.join()],
        );
        wait_for("the guest joins", || {
            (self.node.state_of(name)? == "alive" && guest.state_of("n")? == "alive").then_some(())
        });
        guest
    }

    /// Lets another node join and leave. A guest must not be killed before it has left: it would count as alive for some
    /// seconds, and the few datagrams that announce the next guest's leave might all go to such members.
    fn visit(&self, name: &str) -> Node {
        let guest = self.start_guest(name);
        guest.signal("TERM");
        wait_for("the guest leaves", || (self.node.state_of(name)? == "left").then_some(()));
        guest
    }

    /// Sets up what a row needs. Returns the address for the command, and the arguments without placeholders.
    fn prepare(
        &self,
        name: &str,
        arguments: &str,
        addr: SocketAddr,
        guests: &mut Vec<Node>,
    ) -> (SocketAddr, String) {
        let guest = format!("guest{}", guests.len());
        let fingerprint = |line, field| {
            self.json(addr, line).pointer(field).unwrap().as_str().unwrap().to_owned()
        };
        let arguments = match name {
            "keys use" => fingerprint("keys list", "/keys/0"),
            "keys remove" => fingerprint("keys install spare.key", "/changed"),
            "join" => format!("127.0.0.1:{}", self.cell.http.port() - 1),
            "service remove" => {
                self.run(self.node.http, "service add web");
                arguments.to_owned()
            }
            "rtt" => {
                wait_for("both have coordinates", || {
                    let output = self.command(addr, "rtt a n").output().unwrap();
                    (!texts(output)[1].contains("coordinate")).then_some(())
                });
                arguments.to_owned()
            }
            "forget" if addr == self.node.http => {
                guests.push(self.visit(&guest));
                guest
            }
            "leave" if addr == self.node.http => {
                guests.push(self.start_guest(&guest));
                return (guests[guests.len() - 1].http, String::new());
            }
            _ => arguments.to_owned(),
        };
        (addr, arguments)
    }

    /// Runs a command until its first line of output. Returns that line, or the error if the command exits.
    fn first_line(&self, mut command: Command, name: &str) -> Result<String, String> {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut out = BufReader::new(child.stdout.take().unwrap());
        let reader = std::thread::spawn(move || {
            let mut line = String::new();
            out.read_line(&mut line).unwrap();
            line
        });
        wait_for("the command prints a line", || {
            // `watch` prints only changes, and may have missed the previous guest.
            if name == "watch" && !reader.is_finished() {
                self.visit(&format!("seen{}", free_ports(1)));
            }
            reader.is_finished().then_some(())
        });
        child.kill().unwrap();
        let [_, error] = texts(child.wait_with_output().unwrap());
        Some(reader.join().unwrap()).filter(|line| !line.is_empty()).ok_or(error)
    }

    fn check(&self, name: &str, line: &str, outcome: Outcome, is_json: bool) -> Result<(), String> {
        // The flag must override the variable, at whose address nothing listens.
        let mut command = self.command("127.0.0.1:1", line);
        let printed = if let Streams(_) = outcome {
            self.first_line(command, name)?
        } else {
            let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
            let mut child = piped.spawn().unwrap();
            // Only the chat reads its input.
            let _ = child.stdin.take().unwrap().write_all(b"hello\n");
            let output = child.wait_with_output().unwrap();
            let code = output.status.code();
            let [printed, error] = texts(output);
            match (outcome, code) {
                (NamesNode, Some(1 | 69)) if error.contains("--http 127.0.0.1:30500") => {
                    return Ok(());
                }
                (Rejects(words), Some(1 | 69)) if error.contains(words) => return Ok(()),
                (Prints(_), Some(0)) => printed,
                (Diagnoses, Some(0 | 1))
                    if !printed.is_empty() && !error.contains("not a node") =>
                {
                    printed
                }
                _ => return Err(format!("exit code {code:?}, {error}")),
            }
        };
        if !is_json {
            return Ok(());
        }
        let values = serde_json::Deserializer::from_str(&printed)
            .into_iter()
            .collect::<Result<Vec<Value>, _>>();
        let values = values.map_err(|error| format!("{error}: {printed}"))?;
        let is_expected = |value: &Value| match outcome {
            Prints("") => value.is_array(),
            Prints(field) | Streams(field) => value.get(field).is_some(),
            _ => value.is_object() || value.is_array(),
        };
        (!values.is_empty() && values.iter().all(is_expected)).then_some(()).ok_or(printed)
    }
}

fn texts(output: Output) -> [String; 2] {
    [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap())
}

/// Collects the commands below `path` whose help has the flags of a client.
fn find_client_commands(path: &str, found: &mut BTreeSet<String>) {
    let [help, _] = texts(binary().args(path.split_whitespace()).arg("--help").output().unwrap());
    let (mut is_listing, mut has_subcommands) = (false, false);
    for line in help.lines() {
        if !line.is_empty() && !line.starts_with(' ') {
            // The main help groups its commands under headings of its own.
            is_listing =
                line == "Commands:" || path.is_empty() && line.ends_with(':') && line != "Options:";
        }
        let name =
            line.strip_prefix("  ").and_then(|rest| rest.split(' ').next()).unwrap_or_default();
        if is_listing && !["", "help"].contains(&name) {
            has_subcommands = true;
            find_client_commands(format!("{path} {name}").trim(), found);
        }
    }
    if !has_subcommands && help.contains("--client-cert <") {
        for flag in ["--token-file <", "--format <", "--http"] {
            assert!(help.contains(flag), "`{path}` lacks {flag}");
        }
        found.insert(path.to_owned());
    }
}

#[test]
fn every_client_command_works_at_both_kinds_of_address_or_names_the_right_one() {
    let mut commands = BTreeSet::new();
    find_client_commands("", &mut commands);
    let expected: BTreeSet<_> = EXPECTATIONS.iter().map(|(name, ..)| (*name).to_owned()).collect();
    let unmatched: Vec<_> = commands.symmetric_difference(&expected).collect();

    let (cluster, mut guests, mut failures) = (Cluster::start(), Vec::new(), Vec::new());
    for &(name, arguments, at_node, at_cell) in EXPECTATIONS {
        for (kind, addr, outcome) in
            [("node", cluster.node.http, at_node), ("cell", cluster.cell.http, at_cell)]
        {
            for format in ["table", "json"] {
                let (addr, arguments) = cluster.prepare(name, arguments, addr, &mut guests);
                let line = format!("{name} --http {addr} --format {format} {arguments}");
                if let Err(why) = cluster.check(name, &line, outcome, format == "json") {
                    failures.push(format!(
                        "{name} at a {kind} as {format}: not {outcome:?}: {}",
                        why.trim()
                    ));
                }
            }
        }
    }
    if !unmatched.is_empty() {
        failures.push(format!("each client command needs an expectation: {unmatched:?}"));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_key_in_another_store_is_named_with_the_command_that_reaches_it() {
    let cluster = Cluster::start();
    let (node, cell) = (cluster.node.http, cluster.cell.http);
    let missing = |addr: SocketAddr, line| refusal(&mut cluster.command(addr, line));
    cluster.run(cell, "kv put c/key 1");
    cluster.run(node, "kv put n/key 2");
    assert_eq!(Client::new(cluster.redis).say("set r/key 3"), "+OK");
    // A lookup that is slow finds nothing, so each hint is awaited.
    let hint = |addr: SocketAddr, line: &str, expected: &str| {
        wait_for(expected, || {
            let [printed, error] = texts(cluster.command(addr, line).output().unwrap());
            assert_eq!(printed, "");
            error.contains(expected).then_some(())
        });
    };
    hint(node, "kv get c/key", &format!("`kv-demo kv get --store cell --http {node} c/key`"));
    hint(node, "kv delete c/key", &format!("`kv-demo kv delete --store cell --http {node} c/key`"));
    hint(node, "kv list c/", &format!("`kv-demo kv list --store cell --http {node} c/`"));
    hint(node, "kv get n/key --store cell", "but the nodes' store has this key");
    hint(node, "kv list n/ --store cell", "but the nodes' store has keys");
    for addr in [node, cell] {
        hint(
            addr,
            "kv get r/key",
            &format!("`redis-cli -h 127.0.0.1 -p {} type r/key`", cluster.redis.port()),
        );
    }
    hint(cell, "service add web", "on the machine of a node, such as n.");
    assert!(missing(node, "kv get none").ends_with("shows the keys of the nodes' store"));
    assert!(missing(cell, "kv get n/key").contains("The nodes' store was not searched"));
    assert_eq!(cluster.run(node, "kv delete none"), ["", ""]);
    assert_eq!(
        cluster.json(node, "kv get c/key --store cell"),
        json!({"store": "cell", "key": "c/key", "value": "1"})
    );

    // A backup through a node includes the Redis data, which a client behind a proxy must not get without a token.
    cluster.run(node, "cell backup all.json");
    assert!(
        std::fs::read_to_string(cluster.dir.path().join("all.json")).unwrap().contains("\"redis\"")
    );
    let proxied = strict_http()
        .get(format!("http://{node}/v1/redis/data"))
        .header("x-forwarded-for", "192.0.2.1");
    assert!(matches!(proxied.call(), Err(ureq::Error::StatusCode(403))));

    // One list of addresses serves all commands, but a silent address never changes the store.
    let list = format!("127.0.0.1:{},{node}", free_ports(1));
    for line in ["members", "services", "kv get n/key --store node", "lock job -- true"] {
        cluster.run(&list, line);
    }
    assert!(
        refusal(&mut cluster.command(&list, "kv put n/key 4"))
            .contains("--store node or --store cell")
    );
    assert!(misuse(&mut cluster.command(&list, "leave")).contains("operates one member"));
    assert_eq!(cluster.run(node, "kv get n/key")[0], "2");
}

#[test]
fn a_node_that_joins_a_server_is_only_warned_if_it_finds_no_other_node() {
    let cluster = Cluster::start();
    let join = format!("join 127.0.0.1:{}", cluster.cell.http.port() - 1);
    let [alone, _] = cluster.run(cluster.node.http, &join);
    assert!(alone.contains("join a node, too"), "{alone}");
    assert!(cluster.node.log().contains("join a node, too"));

    let guest = cluster.start_guest("guest");
    let [accompanied, _] = cluster.run(guest.http, &join);
    assert!(accompanied.contains(": joined\n"), "{accompanied}");
    assert!(!guest.log().contains("join a node, too"));
}

/// Runs a shell script in a network namespace of its own, where the default ports are free. `$0` is the program.
#[cfg(target_os = "linux")]
fn run_in_namespace(name: &str, script: &str) -> [String; 2] {
    let dir = Dir::new(name);
    let mut command = Command::new("timeout");
    // `unshare` ignores SIGTERM while it waits for its child.
    command.args(["--signal=KILL", "60", "unshare", "-rn", "--pid", "--fork", "--kill-child"]);
    command.args(["sh", "-c", script]).arg(binary().get_program()).env("KV_DEMO_IN_MEMORY", "true");
    command.env("KV_DEMO_INSECURE", "gossip");
    texts(command.current_dir(dir.path()).output().unwrap())
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs unshare and ip"]
fn only_commands_that_show_members_switch_to_the_other_default_address() {
    const SCRIPT: &str = r#"ip link set lo up
        "$0" cell --expect 1 --bind 127.0.0.1:7946 --data-dir cell >/dev/null 2>&1 & server=$!
        "$0" cell status >/dev/null 2>&1
        "$0" top >/dev/null; echo "top: $?"
        "$0" top --http 127.0.0.1:30500; echo "explicit: $?"
        "$0" kv put a 1; echo "put: $?"
        "$0" kv list --http 127.0.0.1:8500 | wc -l
        for line in "service add web" services "run web -- true" "backup file" leader leave; do
            "$0" $line 2>&1
        done | grep -c "this command needs a node, but only a cell's server runs"
        kill $server; wait $server
        "$0" node --bind 127.0.0.1:7947 >/dev/null 2>&1 &
        until "$0" members >/dev/null 2>&1; do sleep 0.1; done
        "$0" lock job -- true 2>lock.log; wc -l <lock.log; cat lock.log >&2"#;
    let [printed, errors] = run_in_namespace("default-address", SCRIPT);
    assert_eq!(printed, "top: 0\nexplicit: 69\nput: 1\n0\n6\n1\n", "{errors}");
    for words in [
        "the view of the cell's server",
        "answers with --http 127.0.0.1:8500",
        "add --http 127.0.0.1:30500",
    ] {
        assert!(errors.contains(words), "{words}: {errors}");
    }
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs unshare and ip"]
fn a_node_with_the_default_addresses_starts_without_a_warning_and_its_loopback_api_is_explained() {
    const SCRIPT: &str = r#"ip link set lo up; ip link add eth0 type veth peer name eth1
        ip addr add 10.7.0.1/24 dev eth0; ip link set eth0 up; ip link set eth1 up
        "$0" node >node.log 2>&1 &
        until "$0" members >/dev/null 2>&1; do sleep 0.1; done
        cat node.log; "$0" services --http 10.7.0.1:30500"#;
    let [log, error] = run_in_namespace("default-node", SCRIPT);
    assert!(log.contains("gossip on 10.7.0.1:7946") && !log.contains("WARN"), "{log}");
    assert!(error.contains("only if its own --http is not a loopback address"), "{error}");
}
