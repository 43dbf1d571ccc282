//! Who runs what, and where: services come, are found at every node, and go.

mod consul_api;
mod folder;

use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::common::{
    Cell, Dir, Node, binary, lenient_http, refusal, signal_process, strict_http, wait_for,
};

/// What the node answers to a question in Consul's words.
fn ask(node: &Node, path: &str) -> Value {
    // It may still fetch what others have.
    let answer = || Some(node.get(&format!("/v1/{path}"))).filter(|(status, _)| *status != 503);
    let (status, body) = wait_for("the node answers", answer);
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

/// The nodes on which healthy services of a name run.
fn found(node: &Node, name: &str) -> Vec<String> {
    let all = ask(node, &format!("health/service/{name}?passing"));
    let nodes = all.as_array().unwrap().iter().map(|it| it["Node"]["Node"].as_str().unwrap());
    nodes.map(str::to_owned).collect()
}

#[track_caller]
fn wait_found(node: &Node, name: &str, nodes: &[&str]) {
    wait_for("the service is found there", || (found(node, name) == nodes).then_some(()));
}

/// `kv-demo WORDS --http NODE`, which must succeed.
fn command(node: &Node, words: &[&str]) -> String {
    let output = binary().args(words).args(["--http", &node.http.to_string()]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Starts three nodes that know each other.
fn three(dir: &Dir) -> [Node; 3] {
    let a = Node::start(dir, "a", &[]);
    let join = ["--join", &a.join()];
    let others = ["b", "c"].map(|name| Node::start(dir, name, &join));
    let [b, c] = others;
    [&a, &b, &c].into_iter().for_each(|node| node.wait_live(3));
    [a, b, c]
}

#[test]
fn a_service_is_found_at_every_node_and_is_gone_with_its_own() {
    let dir = Dir::new("services");
    let [a, b, mut c] = three(&dir);
    for node in [&a, &b, &c] {
        command(node, &["service", "add", "web", "--port", "8080", "--tag", "v2"]);
    }
    for node in [&a, &b, &c] {
        wait_found(node, "web", &["a", "b", "c"]);
    }
    let table = command(&b, &["services", "web"]);
    assert!(table.contains("127.0.0.1:8080") && table.contains("v2"), "{table}");
    c.kill();
    wait_found(&a, "web", &["a", "b"]);
    b.signal("TERM");
    wait_found(&a, "web", &["a"]);
    command(&a, &["service", "remove", "web"]);
    wait_found(&a, "web", &[]);
    let why = refusal(binary().args(["service", "remove", "web", "--http", &a.http.to_string()]));
    assert!(why.contains("/v1/agent/services"), "{why}");
}

#[test]
fn who_restarts_no_longer_offers_what_it_does_not_run() {
    let dir = Dir::new("services-restart");
    let [a, mut b, _c] = three(&dir);
    command(&b, &["service", "add", "web", "--port", "8080"]);
    wait_found(&a, "web", &["b"]);
    b.kill();
    let again = Node::start_with(
        &dir,
        "b",
        &["node", "--name", "b", "--bind", &b.join(), "--http", "127.0.0.1:0", "--join", &a.join()],
    );
    command(&again, &["service", "add", "db", "--port", "1"]);
    wait_found(&a, "db", &["b"]);
    wait_found(&a, "web", &[]);
}

/// Clients would drop services of which a node has not heard yet.
#[test]
fn who_has_just_started_never_says_that_there_are_no_services() {
    let dir = Dir::new("services-start");
    let a = Node::start(&dir, "a", &[]);
    command(&a, &["service", "add", "web", "--port", "8080"]);
    wait_found(&a, "web", &["a"]);
    for name in ["b", "c", "d"] {
        let newcomer = Node::start(&dir, name, &["--join", &a.join()]);
        assert_eq!(found(&newcomer, "web"), ["a"], "its first answer");
    }
    // It takes connections, and never says a word.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let join = ["--join", &silent.local_addr().unwrap().to_string(), "--preset", "lan"];
    let node_args = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--name", "e"];
    let node = Node::start_with(&dir, "e", &[&node_args[..], &join].concat());
    let (status, why) = node.get("/v1/health/service/web");
    assert_eq!((status, why.contains("does not know yet")), (503, true), "{why}");
    assert_eq!(node.get("/v1/agent/services").0, 200, "it knows its own");
}

/// A halted node is cut off from the others, and they from it.
#[test]
fn each_side_of_a_cut_answers_for_what_it_reaches_and_all_is_whole_again() {
    let dir = Dir::new("services-cut");
    let [a, b, c] = three(&dir);
    for node in [&a, &b, &c] {
        command(node, &["service", "add", "web", "--port", "8080"]);
    }
    wait_found(&a, "web", &["a", "b", "c"]);
    c.signal("STOP");
    wait_found(&a, "web", &["a", "b"]);
    command(&a, &["service", "add", "news", "--port", "1"]);
    c.signal("CONT");
    for node in [&a, &b, &c] {
        wait_found(node, "web", &["a", "b", "c"]);
        wait_found(node, "news", &["a"]);
    }
}

#[test]
fn a_service_that_does_not_answer_is_not_found() {
    let dir = Dir::new("services-checks");
    let node = Node::start(&dir, "a", &[]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    let health = format!("http://{}/healthz", node.http);
    let add = |name: &str, check: &str| {
        command(
            &node,
            &[
                "service",
                "add",
                name,
                "--check",
                check,
                "--interval",
                "100ms",
                "--meta",
                "owner=me",
            ],
        );
    };
    add("listens", &addr.to_string());
    add("answers", &health);
    add("refuses", &health.replace("healthz", "nothing"));
    add("reports", "1h");
    wait_found(&node, "listens", &["a"]);
    wait_found(&node, "answers", &["a"]);
    drop(listener);
    wait_found(&node, "listens", &[]);
    assert_eq!(found(&node, "reports"), [""; 0]);
    let report = format!("http://{}/v1/agent/check/pass/service%3Areports?note=well", node.http);
    strict_http().put(report).send_empty().unwrap();
    wait_found(&node, "reports", &["a"]);
    let ill = ask(&node, "health/state/critical");
    let ill: Vec<_> = ill.as_array().unwrap().iter().map(|it| &it["ServiceName"]).collect();
    assert_eq!(ill, ["listens", "refuses"]);
    let table = command(&node, &["services", "refuses"]);
    assert!(table.contains("404"), "{table}");
}

#[test]
fn services_are_read_from_files_and_follow_them() {
    let dir = Dir::new("services-files");
    let files = Dir::new("services-folder");
    let folder = files.path().to_str().unwrap();
    let web = files.file("web.json", r#"{"service": {"name": "web", "port": 80}}"#);
    files
        .file("more.toml", "[[services]]\nname = \"db\"\nport = 1\n[[services]]\nname = \"api\"\n");
    let node = Node::start(&dir, "a", &["--services", folder]);
    for name in ["web", "db", "api"] {
        wait_found(&node, name, &["a"]);
    }
    files.file("more.toml", "[service]\nname = \"db\"\n");
    wait_found(&node, "api", &[]);
    files.file("more.toml", "[service]\nnam = \"db\"\n");
    wait_for("the log names the file", || node.log().contains("more.toml").then_some(()));
    let why =
        refusal(binary().args(["service", "remove", "web", "--http", &node.http.to_string()]));
    assert!(why.contains("web.json: remove it there"), "{why}");
    std::fs::remove_file(web).unwrap();
    wait_found(&node, "web", &[]);
    assert_eq!(found(&node, "db"), ["a"], "the last good state counts");
    let node = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let why = refusal(binary().args(node).args(["--services", folder]));
    assert!(why.contains("more.toml") && why.contains("`nam`"), "{why}");
    files.file("more.toml", "[service]\nname = \"db\"\ncheck = { args = [\"true\"] }\n");
    let why = refusal(binary().args(node).args(["--services", folder]));
    assert!(why.contains("--script-checks"), "{why}");
}

/// Sends `PUT` to a path below `/v1/agent`. Returns the status and the body of the response.
fn put(node: &Node, path: &str, body: &Value) -> (u16, String) {
    put_below(node, &format!("agent/{path}"), body)
}

/// Sends `PUT` to a path below `/v1`.
fn put_below(node: &Node, path: &str, body: &Value) -> (u16, String) {
    let url = format!("http://{}/v1/{path}", node.http);
    let mut answer = lenient_http().put(url).send(body.to_string()).unwrap();
    (answer.status().as_u16(), answer.body_mut().read_to_string().unwrap())
}

#[test]
fn no_request_makes_a_node_run_a_command() {
    let dir = Dir::new("services-commands");
    let (files, data) = (Dir::new("services-commands-folder"), dir.path().join("data"));
    let mark = |name: &str| dir.path().join(name).display().to_string();
    let check = |name: &str| json!({"args": ["touch", mark(name)], "interval": "100ms"});
    let of_file = json!({"service": {"name": "of-file", "check": check("of-file")}});
    files.file("all.json", &of_file.to_string());
    // As a node saved it that was asked to run a command before this was refused.
    std::fs::create_dir_all(&data).unwrap();
    let saved = json!({"id": "old", "name": "old", "port": 7, "checks": [check("saved")]});
    let saved = json!({"format": 1, "services": [saved]}).to_string();
    std::fs::write(data.join("services.json"), saved).unwrap();
    let folder = files.path().to_str().unwrap();
    let flags = ["--services", folder, "--script-checks", "--data-dir", data.to_str().unwrap()];
    let node = Node::start(&dir, "a", &flags);
    wait_for("the file's command runs", || Path::new(&mark("of-file")).exists().then_some(()));
    let mut alone = check("alone");
    (alone["Name"], alone["ServiceID"]) = (json!("c"), json!("of-file"));
    for (path, body) in [
        ("service/register", json!({"Name": "a", "Check": check("check")})),
        ("service/register", json!({"Name": "a", "Checks": [{"TTL": "1h"}, check("checks")]})),
        ("service/register", json!({"ID": "of-file", "Name": "a", "Check": check("taken-over")})),
        ("check/register", alone),
    ] {
        let (status, why) = put(&node, path, &body);
        assert_eq!((status, why.contains("--script-checks")), (400, true), "{path}: {why}");
    }
    assert_eq!(ask(&node, "agent/services")["old"]["Port"], 7, "it is kept without its check");
    assert!(node.log().contains("service:old"), "{}", node.log());
    std::fs::remove_file(mark("of-file")).unwrap();
    wait_for("the file's command runs again", || {
        Path::new(&mark("of-file")).exists().then_some(())
    });
    for name in ["saved", "alone", "check", "checks", "taken-over"] {
        assert!(!Path::new(&mark(name)).exists(), "{name}");
    }
}

/// Its outcome then takes more bytes than there is room for.
#[test]
fn all_hear_that_the_largest_service_is_critical_or_out_of_use() {
    let dir = Dir::new("services-large");
    let [a, b, _c] = three(&dir);
    let web = |len: usize| {
        let meta: serde_json::Map<_, _> =
            (0..31).map(|it| (it.to_string(), json!("x".repeat(510)))).collect();
        let check = json!({"CheckID": "c", "TTL": "1h", "Status": "passing"});
        json!({"Name": "web", "Meta": meta, "Tags": ["y".repeat(len)], "Check": check})
    };
    let largest = (0..255).rev().find(|len| put(&a, "service/register", &web(*len)).0 == 200);
    assert!(largest.is_some_and(|len| len < 254), "the limit was met: {largest:?}");
    let wait_everywhere = |nodes: &[&str]| [&a, &b].map(|node| wait_found(node, "web", nodes));
    wait_everywhere(&["a"]);
    let says = |status: &str| json!({"Status": status, "Output": "the disk is gone ".repeat(30)});
    for (status, nodes) in [("critical", &[][..]), ("passing", &["a"])] {
        assert_eq!(put(&a, "check/update/c", &says(status)).0, 200);
        wait_everywhere(nodes);
    }
    for (is_out_of_use, nodes) in [(true, &[][..]), (false, &["a"])] {
        let path = format!("service/maintenance/web?enable={is_out_of_use}&reason=new+disk");
        assert_eq!(put(&a, &path, &Value::Null).0, 200);
        wait_everywhere(nodes);
    }
}

#[test]
fn what_was_added_outlives_a_node_with_a_folder() {
    let dir = Dir::new("services-kept");
    let data = dir.path().join("data");
    let flags = ["--data-dir", data.to_str().unwrap()];
    let mut node = Node::start(&dir, "a", &flags);
    command(&node, &["service", "add", "web", "--port", "80", "--check", "1h"]);
    node.kill();
    let node = Node::start(&dir, "a", &flags);
    wait_for("it is there again", || ask(&node, "agent/services").get("web").map(drop));
    command(&node, &["service", "remove", "web"]);
    drop(node);
    let node = Node::start(&dir, "a", &flags);
    assert_eq!(ask(&node, "agent/services"), json!({}));
}

#[test]
fn hundreds_of_services_of_a_node_are_known_to_all() {
    let dir = Dir::new("services-many");
    let [a, b, _c] = three(&dir);
    let services: Vec<_> = (0..400)
        .map(|number| json!({"id": format!("web-{number}"), "name": "web", "tags": ["x".repeat(200)]}))
        .collect();
    let files = Dir::new("services-many-folder");
    files.file("all.json", &json!({"services": services}).to_string());
    let flags = ["--join", &a.join(), "--services", files.path().to_str().unwrap()];
    let _d = Node::start(&dir, "d", &flags);
    for node in [&a, &b] {
        let count = || ask(node, "catalog/service/web").as_array().unwrap().len();
        wait_for("all are there", || (count() == 400).then_some(()));
    }
}

#[test]
fn a_command_is_a_service_while_it_runs() {
    let dir = Dir::new("services-run");
    let node = Node::start(&dir, "a", &[]);
    // It tells when it can be asked to end, and what it does then.
    let run = |mark: &str| {
        let mark = dir.path().join(mark).display().to_string();
        let script = format!(
            "trap 'touch {mark}-ended; kill $!; exit 7' TERM; touch {mark}; sleep 1000 & wait"
        );
        let mut command = binary();
        command.args(["run", "job", "--port", "1", "--http", &node.http.to_string()]);
        command.args(["--", "sh", "-c", &script]).stdin(Stdio::null());
        let process = command.spawn().unwrap();
        wait_for("it runs", || Path::new(&mark).exists().then_some(()));
        wait_found(&node, "job", &["a"]);
        process
    };
    let mut ends = run("first");
    signal_process(ends.id(), "TERM");
    assert_eq!(ends.wait().unwrap().code(), Some(7));
    wait_found(&node, "job", &[]);
    let mut killed = run("second");
    killed.kill().unwrap();
    killed.wait().unwrap();
    if cfg!(target_os = "linux") {
        wait_found(&node, "job", &[]);
        let ended = dir.path().join("second-ended");
        wait_for("the command was asked to end", || ended.exists().then_some(()));
    }
}

#[test]
fn a_service_stays_while_one_of_two_commands_with_its_id_runs() {
    let dir = Dir::new("services-run-twice");
    let node = Node::start(&dir, "a", &[]);
    let run = || {
        let mut command = binary();
        command.args(["run", "job", "--id", "job", "--http", &node.http.to_string(), "--", "cat"]);
        let process = command.stdin(Stdio::piped()).spawn().unwrap();
        let is_listed = || {
            ask(&node, "agent/checks")["run:job"]["Output"]
                .as_str()?
                .contains(&process.id().to_string())
                .then_some(())
        };
        wait_for("it has registered", is_listed);
        process
    };
    // Waiting closes the input, which ends `cat`.
    for (mut process, left) in [run(), run()].into_iter().zip([1, 0]) {
        assert!(process.wait().unwrap().success());
        assert_eq!(found(&node, "job").len(), left);
    }
}

#[test]
fn clients_wait_for_news_and_miss_none() {
    let dir = Dir::new("services-wait");
    let [a, b, _c] = three(&dir);
    let ask = |path: &str| {
        let mut answer = strict_http().get(format!("http://{}/v1/{path}", b.http)).call().unwrap();
        let index: u64 = answer.headers()["x-consul-index"].to_str().unwrap().parse().unwrap();
        let body: Value =
            serde_json::from_str(&answer.body_mut().read_to_string().unwrap()).unwrap();
        (index, body)
    };
    let (mut index, none) = ask("health/service/web");
    assert_eq!(none, json!([]));
    for port in ["1", "2", "3"] {
        command(&a, &["service", "add", "web", "--port", port]);
        let (next, found) = ask(&format!("health/service/web?index={index}&wait=60s"));
        assert!(next > index, "{next} > {index}");
        assert_eq!(found[0]["Service"]["Port"].to_string(), port);
        index = next;
    }
    let (same, _) = ask(&format!("health/service/web?index={index}&wait=10ms"));
    assert_eq!(same, index, "nothing has happened");
    let (_, chosen) = ask("health/service/web?filter=Service.Port%20%3D%3D%203&near=_agent");
    assert_eq!(chosen.as_array().unwrap().len(), 1);
    let (status, why) = b.get("/v1/health/service/web?filter=x");
    assert_eq!((status, why.contains("Service.Tags")), (400, true), "{why}");
}

#[test]
fn the_node_passes_keys_and_sessions_on_to_a_cell() {
    let dir = Dir::new("services-cell");
    let cell = Cell::start(&dir);
    let node = Node::start(&dir, "n", &["--cell", &cell.http.to_string()]);
    let key = format!("http://{}/v1/kv/color", node.http);
    wait_for("the cell serves", || strict_http().put(&key).send("green").ok());
    assert_eq!(
        strict_http()
            .get(format!("{key}?raw"))
            .call()
            .unwrap()
            .body_mut()
            .read_to_string()
            .unwrap(),
        "green"
    );
    let alone = Node::start(&dir, "alone", &[]);
    let (status, why) = alone.get("/v1/kv/color");
    assert_eq!((status, why.contains("kv-demo cell")), (500, true), "{why}");
}

#[test]
fn odd_definitions_are_refused_with_the_way_out_and_odd_names_stay_text() {
    let dir = Dir::new("services-odd");
    let node = Node::start(&dir, "a", &[]);
    let register = |definition: Value| put(&node, "service/register", &definition);
    for (definition, words) in [
        (json!({}), "name is empty"),
        (json!({"Name": "x".repeat(300)}), "255"),
        (json!({"Name": "web", "Prot": 1}), "`Prot`"),
        (json!({"Name": "web", "Tags": ["a\nb"]}), "line break"),
        (json!({"Name": "web", "Check": {"GRPC": "127.0.0.1:1"}}), "`GRPC` is not supported"),
    ] {
        let (status, why) = register(definition);
        assert_eq!((status, why.contains(words)), (400, true), "{why}");
    }
    let name = "grüne Äpfel.v1 <b>";
    assert_eq!(register(json!({"Name": name, "Meta": {"note": "\u{1b}[31mred"}})).0, 200);
    wait_for("it is listed", || ask(&node, "catalog/services").get(name).map(drop));
    let output = Command::new(env!("CARGO_BIN_EXE_kv-demo"))
        .args(["services", name, "--http", &node.http.to_string()])
        .output()
        .unwrap();
    assert!(String::from_utf8(output.stdout).unwrap().contains(name));
}
