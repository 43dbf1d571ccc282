//! Answers that Consul's clients expect, and what outlives a restart.

use std::net::UdpSocket;

use serde_json::{Value, json};
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, QCLASS, QTYPE, Question, TYPE};

use super::{ask, found, put, put_below, three, wait_found};
use crate::common::{Dir, Node, free_ports, strict_http, wait_for};

#[track_caller]
fn change(node: &Node, path: &str, body: &Value) {
    let (status, why) = put(node, path, body);
    assert_eq!(status, 200, "{path}: {why}");
}

/// Status of each check of a node, by its ID.
fn checks(node: &Node) -> Value {
    let all = ask(node, "agent/checks");
    all.as_object()
        .unwrap()
        .iter()
        .map(|(id, check)| (id.clone(), check["Status"].clone()))
        .collect()
}

#[test]
fn ids_have_slashes_booleans_are_gos_and_unknown_parameters_are_ignored() {
    let dir = Dir::new("consul-spelling");
    let node = Node::start(&dir, "a", &[]);
    assert_eq!(ask(&node, "agent/self")["Config"]["Version"], "1.8.0");
    change(
        &node,
        "service/register",
        &json!({"ID": "batman/pg0", "Name": "batman", "Check": {"TTL": "1h"}}),
    );
    change(&node, "check/pass/service:batman/pg0?note=100%&ns=default", &Value::Null);
    let count = |query: &str| {
        ask(&node, &format!("health/service/batman?{query}")).as_array().unwrap().len()
    };
    assert_eq!(count("passing=True&index=&no-such-thing=1"), 1);
    assert_eq!(ask(&node, "agent/service/batman/pg0")["Service"], "batman");
    change(&node, "service/maintenance/batman%2Fpg0?enable=1", &Value::Null);
    assert_eq!([count("passing=T"), count("passing=False"), count("pasing")], [0, 1, 1]);
    assert!(node.log().contains("pasing"), "{}", node.log());
    assert_eq!(put(&node, "service/maintenance/batman/pg0?enable=", &Value::Null).0, 400);
    change(&node, "service/deregister/batman/pg0", &Value::Null);
    assert_eq!(count(""), 0);
}

#[test]
fn what_a_definition_says_is_answered_by_other_nodes() {
    let dir = Dir::new("consul-fields");
    let a = Node::start(&dir, "a", &[]);
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    let mut web = json!({
        "Name": "web", "EnableTagOverride": true, "Weights": {"Passing": 7, "Warning": 0},
        "TaggedAddresses": {"wan": {"Address": "192.0.2.1", "Port": 80}},
    });
    let fields = web.as_object().unwrap().clone();
    web["Check"] = json!({
        "TCP": a.http.to_string(), "Interval": 2_000_000_000, "Notes": "see the wiki",
        "DeregisterCriticalServiceAfter": "1s",
    });
    change(&a, "service/register", &web);
    wait_found(&b, "web", &["a"]);
    let entry = &ask(&b, "health/service/web")[0];
    for (name, value) in fields.iter().filter(|(name, _)| *name != "Name") {
        assert_eq!(&entry["Service"][name], value, "{name}");
    }
    assert_eq!(
        [&entry["Checks"][1]["Notes"], &entry["Checks"][1]["Interval"]],
        ["see the wiki", "2s"]
    );
    assert!(a.log().contains("below a minute"), "{}", a.log());
}

#[test]
fn maintenance_and_checks_of_a_node_concern_all_its_services() {
    let dir = Dir::new("consul-node-checks");
    let a = Node::start(&dir, "a", &[]);
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    change(&a, "service/register", &json!({"Name": "web"}));
    wait_found(&b, "web", &["a"]);
    change(&a, "maintenance?enable=true&reason=upgrade", &Value::Null);
    change(&a, "service/register", &json!({"Name": "db"}));
    wait_for("both are known", || ask(&b, "catalog/services").get("db").map(drop));
    assert_eq!([found(&b, "web").len(), found(&b, "db").len()], [0, 0]);
    let critical = ask(&b, "health/state/critical");
    let [check] = &critical.as_array().unwrap()[..] else { panic!("{critical}") };
    assert_eq!(
        [&check["CheckID"], &check["Notes"], &check["ServiceID"]],
        ["_node_maintenance", "upgrade", ""]
    );
    assert_eq!(ask(&b, "health/service/web")[0]["Checks"][1]["CheckID"], "_node_maintenance");
    change(&a, "maintenance?enable=false", &Value::Null);
    wait_found(&b, "db", &["a"]);

    change(&a, "check/register", &json!({"Name": "disk", "TTL": "1h"}));
    assert_eq!(
        (checks(&a), ask(&a, "agent/services").as_object().unwrap().len()),
        (json!({"disk": "critical"}), 2)
    );
    wait_found(&b, "web", &[]);
    change(&a, "check/update/disk", &json!({"status": "passing"}));
    wait_found(&b, "web", &["a"]);
    change(&a, "check/fail/disk", &Value::Null);
    wait_found(&b, "web", &[]);
    change(&a, "check/deregister/disk", &Value::Null);
    wait_found(&b, "web", &["a"]);
}

#[test]
fn what_was_said_last_outlives_a_crash_and_a_new_registration() {
    let (dir, files) = (Dir::new("consul-restart"), Dir::new("consul-restart-folder"));
    files.file("db.hcl", "service {\n name = \"db\"\n check { ttl = \"1h\" }\n}");
    let data = dir.path().join("data");
    let flags =
        ["--data-dir", data.to_str().unwrap(), "--services", files.path().to_str().unwrap()];
    let mut node = Node::start(&dir, "a", &flags);
    let vault = json!({"Name": "vault", "Check": {"TTL": "1h", "Status": "passing"}});
    for (path, body) in [
        ("service/register", vault.clone()),
        ("check/fail/service:vault", Value::Null),
        (
            "check/register",
            json!({"ID": "sealed", "CheckID": "sealed", "ServiceID": "vault", "TTL": "1h"}),
        ),
        ("check/warn/sealed?note=soon", Value::Null),
        ("check/register", json!({"Name": "backup", "ServiceID": "db", "TTL": "1h"})),
        ("check/pass/service:db", Value::Null),
        ("service/maintenance/db?enable=true", Value::Null),
        ("maintenance?enable=true", Value::Null),
        ("check/register", json!({"Name": "short", "TTL": "100ms", "Status": "passing"})),
        ("check/pass/short", Value::Null),
    ] {
        change(&node, path, &body);
    }
    let mut expected = json!({
        "service:vault": "critical", "sealed": "warning", "backup": "critical", "service:db": "passing",
        "_service_maintenance:db": "critical", "_node_maintenance": "critical", "short": "critical",
    });
    wait_for("the short report expires", || (checks(&node) == expected).then_some(()));
    node.kill();
    let node = Node::start(&dir, "a", &flags);
    assert_eq!(checks(&node), expected);
    change(&node, "service/register", &vault);
    assert_eq!(checks(&node), expected);
    assert_eq!(ask(&node, "agent/checks")["sealed"]["Output"], "soon");
    change(&node, "service/register?replace-existing-checks=true", &vault);
    expected.as_object_mut().unwrap().remove("sealed");
    assert_eq!(checks(&node), expected);
}

#[test]
fn a_machine_without_a_node_is_kept_by_the_node_that_was_told() {
    let dir = Dir::new("consul-external");
    let data = dir.path().join("data");
    let b = Node::start(&dir, "b", &[]);
    let flags = ["--join", &b.join(), "--data-dir", data.to_str().unwrap()];
    let mut a = Node::start(&dir, "a", &flags);
    let rds = json!({"Node": "rds", "Address": "db.example.org", "Service": {"Service": "db", "Port": 5432}});
    assert_eq!(put_below(&a, "catalog/register", &rds), (200, "true".to_owned()));
    wait_found(&b, "db", &["rds"]);
    let entry = &ask(&b, "health/service/db")[0];
    assert_eq!(
        (&entry["Node"]["Address"], &entry["Checks"]),
        (&json!("db.example.org"), &json!([]))
    );
    for (node, words) in [("rds", "at the node \"a\""), ("a", "is a member")] {
        let (status, why) = put_below(&b, "catalog/deregister", &json!({"Node": node}));
        assert_eq!((status, why.contains(words)), (409, true), "{why}");
    }
    a.signal("TERM");
    a.wait_end();
    wait_found(&b, "db", &[]);
    let a = Node::start(&dir, "a", &flags);
    wait_found(&b, "db", &["rds"]);
    assert_eq!(put_below(&a, "catalog/deregister", &json!({"Node": "rds"})).0, 200);
    wait_found(&b, "db", &[]);
}

#[test]
fn indexes_become_equal_at_all_nodes_and_rise_with_every_change() {
    const PATHS: [&str; 3] = ["health/service/web", "catalog/services", "health/state/any"];
    let dir = Dir::new("consul-index");
    let indexes = |node: &Node| {
        PATHS.map(|path| -> u64 {
            let answer =
                strict_http().get(format!("http://{}/v1/{path}", node.http)).call().unwrap();
            answer.headers()["x-consul-index"].to_str().unwrap().parse().unwrap()
        })
    };
    let mut last = [0; 3];
    let mut wait_higher = |nodes: &[&Node], instances: &[&str]| {
        nodes.iter().for_each(|node| wait_found(node, "web", instances));
        let equal = wait_for("the indexes are equal", || {
            let first = indexes(nodes[0]);
            nodes.iter().all(|node| indexes(node) == first).then_some(first)
        });
        assert!(
            equal.iter().zip(last).all(|(now, before)| *now > before),
            "{equal:?} after {last:?}"
        );
        last = equal;
    };
    let [a, b, mut c] = three(&dir);
    for node in [&a, &b, &c] {
        change(node, "service/register", &json!({"Name": "web"}));
    }
    wait_higher(&[&a, &b, &c], &["a", "b", "c"]);
    change(&b, "service/deregister/web", &Value::Null);
    wait_higher(&[&a, &b, &c], &["a", "c"]);
    c.kill();
    wait_higher(&[&a, &b], &["a"]);
    // The new node has seen none of that.
    let d = Node::start(&dir, "d", &["--join", &a.join()]);
    change(&d, "service/register", &json!({"Name": "web"}));
    wait_higher(&[&a, &b, &d], &["a", "d"]);
}

#[test]
fn with_dns_near_the_instance_on_the_clients_node_comes_first() {
    let dir = Dir::new("consul-near");
    let dns = format!("127.0.0.1:{}", free_ports(1));
    let a = Node::start(&dir, "a", &["--dns", &dns, "--dns-near"]);
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    change(&a, "service/register", &json!({"Name": "web", "Port": 1}));
    change(
        &b,
        "service/register",
        &json!({"Name": "web", "Port": 2, "Weights": {"Passing": 60_000}}),
    );
    wait_found(&a, "web", &["a", "b"]);
    let mut query = Packet::new_query(7);
    let (name, class) = (Name::new("web.service.consul").unwrap(), QCLASS::CLASS(CLASS::IN));
    query.questions.push(Question::new(name, QTYPE::TYPE(TYPE::SRV), class, false));
    let (socket, mut response) = (UdpSocket::bind("127.0.0.1:0").unwrap(), [0; 512]);
    socket.set_read_timeout(Some(std::time::Duration::from_secs(60))).unwrap();
    socket.send_to(&query.build_bytes_vec().unwrap(), &dns).unwrap();
    let len = socket.recv(&mut response).unwrap();
    let port = |data: &RData<'_>| if let RData::SRV(srv) = data { srv.port } else { 0 };
    let ports: Vec<_> =
        Packet::parse(&response[..len]).unwrap().answers.iter().map(|it| port(&it.rdata)).collect();
    assert_eq!(ports, [1, 2]);
}
