//! Experiments over several hosts, on one machine: a local launcher starts the agents.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::common::{Dir, binary, refusal, signal_process, wait_for};
use kv_lab::report::Results;
use kv_lab::trace::{self, Event};
use serde_json::Value;

/// Environment variable that marks every process of a test, with the test's folder as value.
const MARK: &str = "KV_DEMO_TEST_DIR";

/// The local launcher. The agent's environment contains the host's name.
fn launcher() -> String {
    format!("env KV_DEMO_TEST_HOST={{host}} '{}' agent", env!("CARGO_BIN_EXE_kv-demo"))
}

/// A small and fast experiment on two hosts, started by `launcher`.
fn small(dir: &Dir, launcher: &str, arguments: &[&str]) -> Command {
    let mut command = binary();
    command.args(["experiment", "--interval", "100ms", "--window", "500ms", "--spacing", "2ms"]);
    command.args(["--calibrate-rounds", "3", "--out"]).arg(dir.path().join("out"));
    command.args(["--hosts", "a=127.0.0.1,b=127.0.0.1", "--launcher", launcher]).args(arguments);
    command.stdin(Stdio::null()).env(MARK, dir.path()).env("TMPDIR", dir.path());
    command
}

/// Ids of the test's processes that run a subcommand on a host.
fn processes(dir: &Dir, subcommand: &str, host: &str) -> Vec<u32> {
    let has = |environment: &[u8], name: &str, value: &str| {
        let wanted = format!("{name}={value}");
        environment.split(|byte| *byte == 0).any(|entry| entry == wanted.as_bytes())
    };
    let dir = dir.path().to_str().unwrap();
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid| {
        let read = |file: &str| std::fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
        let environment = read("environ");
        has(&environment, MARK, dir)
            && (host.is_empty() || has(&environment, "KV_DEMO_TEST_HOST", host))
            && read("cmdline").split(|byte| *byte == 0).nth(1) == Some(subcommand.as_bytes())
    })
    .collect()
}

#[track_caller]
fn wait_no_orphans(dir: &Dir) {
    wait_for("no agent and no node is left", || {
        let left = ["agent", "child"].map(|what| processes(dir, what, "").len());
        (left == [0, 0]).then_some(())
    });
}

/// Starts a long experiment, and waits until nodes run on both hosts.
fn running_experiment(dir: &Dir) -> Child {
    // The check of UDP before the first run has two processes on each host, so the run must have more.
    let mut command = small(dir, &launcher(), &["--dim", "3", "--repeat", "100"]);
    let experiment = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    wait_for("nodes run on both hosts", || {
        let nodes = ["a", "b"].map(|host| processes(dir, "child", host).len());
        (nodes == [4, 4]).then_some(())
    });
    experiment
}

#[track_caller]
fn one_line_of_failure(experiment: Child) -> String {
    let output = experiment.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let text = String::from_utf8(output.stderr).unwrap();
    // Runs that were finished have their lines above.
    let line = text.lines().last().unwrap_or_default().to_owned();
    assert!(line.starts_with("kv-demo: "), "{text}");
    line
}

/// A launcher that is a shell script.
fn script(dir: &Dir, text: &str) -> String {
    let path = dir.file("launcher.sh", text);
    format!("sh '{}' {{host}}", path.display())
}

/// A launcher that runs `what` for host b, and an agent for host a.
fn launcher_with_b(dir: &Dir, what: &str) -> String {
    let agent = env!("CARGO_BIN_EXE_kv-demo");
    script(dir, &format!("if [ \"$1\" = b ]; then\n{what}\nfi\nexec '{agent}' agent\n"))
}

#[test]
fn two_hosts_reach_everybody_and_a_report_from_their_traces_says_the_same() {
    let dir = Dir::new("two-hosts");
    let arguments = ["--dim", "2", "--repeat", "1", "--format", "json"];
    let output = small(&dir, &launcher(), &arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let object: Value = serde_json::from_slice(&output.stdout).unwrap();
    let runs = object["runs"].as_array().unwrap();
    assert_eq!(runs.len(), 4);
    for run in runs {
        assert_eq!(run["convergence_rate"], 1.0, "{run}");
        assert!(run["error"].is_null(), "{run}");
    }
    let hosts = object["header"]["hosts"].as_array().unwrap();
    let named: Vec<_> = hosts.iter().map(|host| (&host["host"], &host["nodes"])).collect();
    assert_eq!(named, [(&Value::from("a"), &Value::from(2)), (&Value::from("b"), &Value::from(2))]);
    for host in hosts {
        let (offset, error) = (&host["offset_ns"], &host["error_ns"]);
        let (offset, error) = (offset.as_i64().unwrap(), error.as_u64().unwrap());
        assert!(offset.unsigned_abs() <= error, "one clock is not off against itself: {host}");
    }
    assert!(object["header"]["calibrate"][0]["median_ms"].as_f64().unwrap() > 0.0);
    wait_no_orphans(&dir);
    let left = std::fs::read_dir(dir.path()).unwrap().count();
    assert_eq!(left, 1, "agents remove their folders, and the results stay");

    let out = dir.path().join("out");
    let before = Results::read(&out.join("results.json")).unwrap();
    let table = binary().arg("report").arg(&out).output().unwrap();
    let table = String::from_utf8(table.stdout).unwrap();
    assert!(table.contains("\nClock of b (127.0.0.1): "), "{table}");
    assert_eq!(Results::read(&out.join("results.json")).unwrap(), before);
}

#[test]
fn the_result_names_the_hosts_of_the_nodes_and_the_copies_that_crossed_between_them() {
    let dir = Dir::new("crossings");
    let out = dir.path().join("out");
    let mut command = binary();
    command.args(["experiment", "--topology", "bus", "--nodes", "5", "--repeat", "1", "--out"]);
    command.arg(&out).args(["--hosts", "a=127.0.0.1,b=127.0.0.1", "--launcher", &launcher()]);
    // Without rings and repairs, each link of the bus carries exactly one copy, and one link joins the hosts.
    command.args(["--modes", "matching", "--floor", "off", "--repair", "off", "--window", "3s"]);
    let output = command.args(["--keep", "figures", "--format", "json"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let object: Value = serde_json::from_slice(&output.stdout).unwrap();
    let expected = serde_json::json!([{
        "topology": "bus",
        "nodes": 5,
        "hosts": [
            {"host": "a", "addr": "127.0.0.1", "first_node": 1, "last_node": 3},
            {"host": "b", "addr": "127.0.0.1", "first_node": 4, "last_node": 5},
        ],
        "crossings": [{"mode": "matching", "copies_between_hosts": 1.0, "copies": 4.0}],
    }]);
    assert_eq!(object["placements"], expected);

    let table = binary().arg("report").arg(&out).output().unwrap().stdout;
    let page = std::fs::read_to_string(out.join("report.html")).unwrap();
    let sentences = "a (127.0.0.1) ran Node1..Node3; b (127.0.0.1) ran Node4..Node5. Copies of a message that \
                     crossed between the hosts: matching 1 of 4.";
    assert!(String::from_utf8(table).unwrap().replace('\n', " ").contains(sentences));
    assert!(page.contains(sentences));
}

#[test]
fn times_of_a_host_are_corrected_by_its_clocks_offset() {
    let dir = Dir::new("offset");
    let arguments = ["--dim", "1", "--repeat", "1", "--modes", "matching"];
    assert!(small(&dir, &launcher(), &arguments).output().unwrap().status.success());
    let out = dir.path().join("out");
    let measured = |file: &Results| file.runs[0].convergence_ms.unwrap();
    let before = measured(&Results::read(&out.join("results.json")).unwrap());
    let path = out.join("runs/hypercube-1-matching-0/run.json");
    let mut run: Value = serde_json::from_str(&std::fs::read_to_string(&path).unwrap()).unwrap();
    let offset = run["hosts"][1]["offset_ns"].as_i64().unwrap();
    // A clock that is another second behind makes its receipts a second later.
    run["hosts"][1]["offset_ns"] = (offset - 1_000_000_000).into();
    std::fs::write(&path, run.to_string()).unwrap();
    assert!(binary().arg("report").arg(&out).output().unwrap().status.success());
    let after = measured(&Results::read(&out.join("results.json")).unwrap());
    assert!((after - before - 1_000.0).abs() < 1e-6, "{before} {after}");
}

#[test]
fn calibration_floods_between_hosts_too() {
    let dir = Dir::new("flood-hosts");
    let mut command = binary();
    command.args(["experiment", "calibrate", "--dim", "2", "--repeat", "5", "--format", "json"]);
    command.args(["--hosts", "a=127.0.0.1,b=127.0.0.2", "--launcher", &launcher()]);
    let output = command.env(MARK, dir.path()).env("TMPDIR", dir.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let object: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(object["rounds"], 5, "{object}");
    assert!(object["median_ms"].as_f64().unwrap() > 0.0, "{object}");
    wait_no_orphans(&dir);
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn a_host_with_another_version_is_named_with_both() {
    let dir = Dir::new("version");
    let hello = r#"echo '{"news":"hello","version":"0.0.1","protocol":7}'; exec cat >/dev/null"#;
    let text = refusal(&mut small(&dir, &launcher_with_b(&dir, hello), &[]));
    let own = env!("CARGO_PKG_VERSION");
    assert!(text.starts_with("host b: has kv-demo 0.0.1 (protocol 7)"), "{text}");
    assert!(text.contains(&format!("this is {own} (protocol 5)")), "{text}");
    wait_no_orphans(&dir);
}

#[test]
fn a_host_that_cannot_be_reached_is_named_with_the_launchers_last_words() {
    let dir = Dir::new("unreachable");
    let refused = "echo 'first words' >&2; echo 'ssh: connect to host b: refused' >&2; exit 255";
    let text = refusal(&mut small(&dir, &launcher_with_b(&dir, refused), &[]));
    assert_eq!(text, "host b: could not be reached: ssh: connect to host b: refused");
    let text = refusal(&mut small(&dir, &launcher_with_b(&dir, "exit 1"), &[]));
    let silent = "the launcher has ended (exit status: 1) and did not say why";
    assert_eq!(text, format!("host b: could not be reached: {silent}"));
    let text = refusal(&mut small(&dir, "no-such-launcher {host}", &[]));
    assert!(
        text.starts_with("host a: the launcher `no-such-launcher` cannot be started"),
        "{text}"
    );
    wait_no_orphans(&dir);
}

#[test]
fn a_host_that_prints_something_of_its_own_is_named_with_the_line() {
    let dir = Dir::new("motd");
    let text = refusal(&mut small(&dir, &launcher_with_b(&dir, "echo 'Welcome to b!'"), &[]));
    assert!(text.starts_with("host b: sent `Welcome to b!` instead of an agent's hello"), "{text}");
    let endless = "yes | tr -d '\\n'";
    let text = refusal(&mut small(&dir, &launcher_with_b(&dir, endless), &[]));
    assert!(text.starts_with("host b: sent `yyyy"), "{text}");
    wait_no_orphans(&dir);
}

#[test]
fn hosts_and_launchers_that_cannot_work_are_refused_before_anything_starts() {
    let dir = Dir::new("refused");
    let text = refusal(&mut small(&dir, "kv-demo agent", &[]));
    assert!(text.contains("put {host} where the host's name belongs"), "{text}");
    let mut command = small(&dir, &launcher(), &["--dim", "1"]);
    let text = refusal(command.args(["--hosts", "c=127.0.0.1"]));
    assert!(text.starts_with("3 hosts for 2 nodes"), "{text}");
    let mut command = small(&dir, &launcher(), &[]);
    let text = refusal(command.args(["--hosts", "no-such-host.invalid"]));
    assert!(text.starts_with("host no-such-host.invalid: its address is unknown"), "{text}");
    assert!(text.contains("write no-such-host.invalid=ADDR"), "{text}");
}

#[test]
fn a_node_reports_an_address_that_is_not_its_hosts() {
    let dir = Dir::new("not-here");
    let mut command = small(&dir, &launcher(), &["--dim", "2"]);
    let text = refusal(command.args(["--hosts", "c=192.0.2.99"]));
    assert!(text.contains(" on c has ended: "), "{text}");
    wait_no_orphans(&dir);
}

#[test]
fn an_agent_that_is_killed_in_mid_run_is_named_and_leaves_no_orphans() {
    let dir = Dir::new("killed-agent");
    let experiment = running_experiment(&dir);
    for agent in processes(&dir, "agent", "b") {
        signal_process(agent, "KILL");
    }
    let line = one_line_of_failure(experiment);
    assert!(line.contains("host b: its agent has ended: "), "{line}");
    assert!(line.contains("signal: 9"), "the launcher here is the agent itself: {line}");
    wait_no_orphans(&dir);
}

#[test]
fn a_silent_agent_times_out_and_is_named() {
    let dir = Dir::new("silent-agent");
    let experiment = running_experiment(&dir);
    let agents = processes(&dir, "agent", "b");
    for &agent in &agents {
        signal_process(agent, "STOP");
    }
    let line = one_line_of_failure(experiment);
    assert!(line.contains("host b: no answer for 10 s: the connection is lost"), "{line}");
    // The launcher, here the agent itself, was killed.
    wait_no_orphans(&dir);
}

#[test]
fn an_interrupt_leaves_no_agent_and_no_node_behind() {
    let dir = Dir::new("interrupt-hosts");
    let experiment = running_experiment(&dir);
    signal_process(experiment.id(), "INT");
    let output = experiment.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130), "{}", String::from_utf8_lossy(&output.stderr));
    wait_no_orphans(&dir);
}

#[test]
fn agents_and_nodes_exit_when_the_coordinator_is_killed() {
    let dir = Dir::new("killed-coordinator");
    let mut experiment = running_experiment(&dir);
    experiment.kill().unwrap();
    experiment.wait().unwrap();
    wait_no_orphans(&dir);
}

/// An agent process whose coordinator is the test.
struct Agent {
    process: Child,
    out: BufReader<std::process::ChildStdout>,
}

impl Agent {
    fn start(dir: &Path) -> Self {
        let mut command = binary();
        command.arg("agent").env(MARK, dir).env("TMPDIR", dir);
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let out = BufReader::new(process.stdout.take().unwrap());
        let mut agent = Self { process, out };
        assert_eq!(agent.receive()["news"], "hello");
        agent
    }

    fn send(&mut self, line: &str) {
        writeln!(self.process.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    fn receive(&mut self) -> Value {
        let mut line = String::new();
        self.out.read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap()
    }

    /// Receives the next message of a kind.
    fn receive_kind(&mut self, kind: &str) -> Value {
        loop {
            let news = self.receive();
            if news["news"] == kind {
                return news;
            }
        }
    }

    fn spawn_node(&mut self, index: u32) {
        self.send(&format!(
            r#"{{"wish":"spawn","index":{index},"bind":"127.0.0.1","job":{{"number":{},"task":{{"do":"node","mode":"matching","preset":"local","overrides":{{}},"trace_format":"json"}}}}}}"#,
            index + 1
        ));
        while self.receive_kind("report")["report"]["report"] != "bound" {}
    }
}

#[test]
fn the_end_of_its_input_ends_an_agent_and_its_children() {
    let dir = Dir::new("agent-eof");
    let mut agent = Agent::start(dir.path());
    agent.spawn_node(0);
    agent.spawn_node(1);
    assert_eq!(processes(&dir, "child", "").len(), 2);
    drop(agent.process.stdin.take());
    assert!(agent.process.wait().unwrap().success());
    assert_eq!(processes(&dir, "child", "").len(), 0, "children end before the agent does");
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "its folder is gone");
}

#[test]
fn an_agent_and_its_children_exit_when_the_coordinator_is_silent() {
    let dir = Dir::new("agent-silence");
    let mut agent = Agent::start(dir.path());
    agent.spawn_node(0);
    let status = wait_for("the agent gives up", || agent.process.try_wait().unwrap());
    assert_eq!(status.code(), Some(1));
    assert_eq!(processes(&dir, "child", "").len(), 0);
    let mut words = String::new();
    std::io::Read::read_to_string(agent.process.stderr.as_mut().unwrap(), &mut words).unwrap();
    assert!(words.contains("no message from the coordinator for 15 s"), "{words}");
}

#[test]
fn an_agent_refuses_an_invalid_message_and_goes_on() {
    let dir = Dir::new("agent-refuses");
    let mut agent = Agent::start(dir.path());
    for line in [
        "hello",
        r#"{"wish":"run","program":"sh"}"#,
        r#"{"wish":"spawn","index":0,"bind":"127.0.0.1","program":"sh","job":{"number":1,"task":{"do":"flood"}}}"#,
        r#"{"wish":"spawn","index":65536,"bind":"127.0.0.1","job":{"number":1,"task":{"do":"flood"}}}"#,
    ] {
        agent.send(line);
        assert_eq!(agent.receive()["news"], "refused", "{line}");
    }
    agent.send(&"x".repeat(1 << 20));
    assert_eq!(agent.receive()["news"], "refused");
    agent.send(r#"{"wish":"ping","t":7}"#);
    assert_eq!(agent.receive_kind("pong")["ping"], 7);
    agent.spawn_node(0);
    agent.send(
        r#"{"wish":"spawn","index":0,"bind":"127.0.0.1","job":{"number":1,"task":{"do":"flood"}}}"#,
    );
    let reason = agent.receive_kind("refused")["reason"].to_string();
    assert!(reason.contains("its index 0 is taken"), "{reason}");
    agent.send(r#"{"wish":"order","index":0,"order":{"order":"write","key":"k","value":"v"}}"#);
    while agent.receive_kind("report")["report"]["report"] != "written" {}
    agent.send(r#"{"wish":"dismiss"}"#);
    agent.receive_kind("dismissed");
    assert_eq!(processes(&dir, "child", "").len(), 0);
    drop(agent.process.stdin.take());
    assert!(agent.process.wait().unwrap().success());
}

#[test]
fn runs_over_hosts_and_runs_on_one_are_not_taken_for_each_other() {
    let dir = Dir::new("mixed-places");
    let flags = ["--dim", "2", "--repeat", "1", "--modes", "classic"];
    let output = small(&dir, &launcher(), &flags).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let alone = binary()
        .args(["experiment", "--interval", "100ms", "--window", "500ms", "--spacing", "2ms"])
        .args(["--calibrate-rounds", "0", "--resume", "--out"])
        .arg(dir.path().join("out"))
        .args(flags)
        .output()
        .unwrap();
    assert!(!alone.status.success());
    let error = String::from_utf8_lossy(&alone.stderr);
    assert!(error.contains("contains a run with other parameters"), "{error}");
}

#[test]
fn nodes_of_another_host_are_killed_too() {
    let dir = Dir::new("hosts-kill");
    let flags = ["--topology", "bus", "--dim", "3", "--modes", "matching", "--repeat", "1"];
    let mut command = small(&dir, &launcher(), &flags);
    command.args(["--kill", "50%", "--warm", "1", "--horizon", "1s", "--format", "json"]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let object: Value = serde_json::from_slice(&output.stdout).unwrap();
    let row = &object["runs"][0];
    assert_eq!(row["live"], 4, "{row}");
    assert!(row["error"].is_null(), "{row}");
    let run = dir.path().join("out/runs/bus-3-matching-0/run.json");
    let run: Value = serde_json::from_str(&std::fs::read_to_string(run).unwrap()).unwrap();
    let dead: Vec<u64> = run["outages"]
        .as_array()
        .unwrap()
        .iter()
        .map(|outage| outage["node"].as_u64().unwrap())
        .collect();
    assert!(dead.iter().any(|node| *node > 4), "the second host has Node5 to Node8: {dead:?}");
    wait_no_orphans(&dir);
}

/// Returns the length of a datagram with nothing but the rumour, from the writer's trace of a classic run.
fn smallest_datagram(dir: &Dir) -> u32 {
    let path = dir.path().join("out/runs/hypercube-1-classic-0/Node1.log");
    let events = trace::read(&path).unwrap().events;
    let lengths = events.iter().filter_map(|event| match event {
        Event::Send { bytes, .. } => Some(*bytes),
        _ => None,
    });
    // A mean would differ between runs, because a probe or an ack sometimes carries the rumour too.
    lengths.min().unwrap()
}

/// Runs an experiment with the given value of `KV_DEMO_INSECURE`. Returns the length of the writer's smallest
/// datagram, and the keys that the agents have received.
fn bytes_and_keys(variable: &str, flags: &[&str]) -> (u32, Vec<Value>) {
    let dir = Dir::new("keys");
    let (agent, input) = (env!("CARGO_BIN_EXE_kv-demo"), dir.path().join("input"));
    let launcher = script(&dir, &format!("tee -a '{}' | '{agent}' agent\n", input.display()));
    let arguments = ["--dim", "1", "--repeat", "1", "--modes", "classic", "--format", "json"];
    let mut command = small(&dir, &launcher, &[&arguments, flags].concat());
    let output = command.env("KV_DEMO_INSECURE", variable).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let run = &serde_json::from_slice::<Value>(&output.stdout).unwrap()["runs"][0];
    assert_eq!(run["convergence_rate"], 1.0, "{run}");
    let input = std::fs::read_to_string(input).unwrap();
    let messages = input.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let nodes = messages.filter(|message| message["job"]["task"]["do"] == "node");
    let keys: Vec<Value> = nodes.map(|spawn| spawn["key"].clone()).collect();
    if keys[0].is_array() {
        let key = keys[0].to_string();
        let search = Command::new("grep").args(["-rqF", &key]).arg(dir.path().join("out")).status();
        assert_eq!(search.unwrap().code(), Some(1), "the key is in no file of the results");
        assert!(!String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).contains(&key));
    }
    (smallest_datagram(&dir), keys)
}

#[test]
fn nodes_on_hosts_share_a_fresh_key_unless_the_user_waives_it() {
    let (encrypted, first) = bytes_and_keys("", &[]);
    assert!(first[0].is_array() && first[0] == first[1], "{first:?}");
    let (_, second) = bytes_and_keys("gossip", &["--insecure", "http,dns,loopback"]);
    assert!(second[0].is_array() && second[0] != first[0], "the flag wins, and the key is new");
    for (variable, flags) in
        [("", &["--insecure", "gossip"][..]), ("gossip,http,dns,loopback", &[])]
    {
        let (clear, keys) = bytes_and_keys(variable, flags);
        assert_eq!(keys, [Value::Null, Value::Null]);
        assert_eq!(encrypted, clear + 1 + 12 + 16, "encryption adds a version, a nonce and a tag");
    }
}
