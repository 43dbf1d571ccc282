//! Rules for services at a node: filtered lists, and ids that belong to another team.

use serde_json::json;

use super::{AccessFiles, TOKENS, request};
use crate::common::{Dir, Node, wait_for};

const REGISTER: &str = "PUT /v1/agent/service/register";

/// Starts a node at which two teams have each registered a service with a check.
fn start_with_services(dir: &Dir) -> Node {
    let files = AccessFiles::new(dir);
    files.write(&[&TOKENS[..], &[("capitals", "write_services = ['C-']")]].concat());
    let node = Node::start(dir, "n1", &files.flags());
    for (token, name, id) in [("writer", "a-web", "one"), ("other", "b-db", "two")] {
        let check = json!({"CheckID": format!("beat-{id}"), "TTL": "1h"});
        let service = json!({"Name": name, "ID": id, "Check": check}).to_string();
        assert_eq!(request(node.http, Some(token), REGISTER, &service).0, 200);
    }
    wait_for("the catalog has both services", || {
        let names = request(node.http, Some("admin"), "GET /v1/catalog/services", "").1;
        (names.contains("a-web") && names.contains("b-db")).then_some(())
    });
    node
}

#[test]
fn lists_and_their_cached_responses_show_each_token_only_its_services() {
    let dir = Dir::new("node-service-lists");
    let node = start_with_services(&dir);
    let shown = |token, path: &str| {
        let (status, response) = request(node.http, Some(token), &format!("GET {path}"), "");
        assert_eq!(status, 200, "{response}");
        ["a-web", "b-db"].map(|name| response.contains(name))
    };
    for path in [
        "/services",
        "/v1/catalog/services",
        "/v1/catalog/services?index=1&wait=1ms",
        "/v1/catalog/services?filter=ServiceName+!%3D+x",
        "/v1/catalog/node/n1",
        "/v1/catalog/node-services/n1",
        "/v1/health/node/n1",
        "/v1/health/state/any",
        "/v1/health/state/any?near=_agent",
        "/v1/agent/services",
        "/v1/agent/checks",
    ] {
        // The second round gets cached responses.
        for _ in 0..2 {
            let all = ["admin", "reader", "other", "capitals"].map(|token| shown(token, path));
            assert_eq!(all, [[true, true], [true, false], [false, true], [false, false]], "{path}");
        }
    }
    assert_eq!([shown("admin", "/status"), shown("metrics", "/status")], [[true; 2], [false; 2]]);
    for path in ["/v1/catalog/nodes", "/v1/catalog/node/n1", "/v1/health/state/any"] {
        let sees_node =
            |token| request(node.http, Some(token), &format!("GET {path}"), "").1.contains("n1");
        assert_eq!(["reader", "metrics", "capitals"].map(sees_node), [true, true, false], "{path}");
        assert_eq!(shown("metrics", path), [false; 2]);
    }
}

#[test]
fn an_id_does_not_lead_to_the_service_of_another_team() {
    let dir = Dir::new("node-service-ids");
    let node = start_with_services(&dir);
    let ask = |token, line: &str, body: &str| {
        let (status, response) = request(node.http, Some(token), line, body);
        (status, response.split_once("\r\n\r\n").unwrap().1.to_owned())
    };
    let state =
        || ["services", "checks"].map(|list| ask("admin", &format!("GET /v1/agent/{list}"), ""));
    let before = state();
    let check = "PUT /v1/agent/check/register";
    for (line, body) in [
        (REGISTER, json!({"Name": "b-web", "ID": "one"})),
        (REGISTER, json!({"Name": "a-db", "ID": "two"})),
        (REGISTER, json!({"Name": "b-web", "Check": {"CheckID": "beat-one", "TTL": "1h"}})),
        (check, json!({"Name": "beat-one", "ServiceID": "two", "TTL": "1h"})),
        (check, json!({"Name": "_node_maintenance", "ServiceID": "two", "TTL": "1h"})),
        (check, json!({"Name": "of-the-node", "TTL": "1h"})),
        ("PUT /v1/agent/maintenance?enable=true", json!({})),
    ] {
        assert_eq!(ask("other", line, &body.to_string()).0, 403, "{line} {body}");
    }
    for line in [
        "GET /v1/agent/service/ID",
        "GET /v1/agent/health/service/id/ID",
        "PUT /v1/agent/service/deregister/ID",
        "PUT /v1/agent/service/maintenance/ID?enable=true",
        "PUT /v1/agent/check/pass/beat-ID",
        "PUT /v1/agent/check/deregister/beat-ID",
    ] {
        let [forbidden, unknown] =
            ["one", "six"].map(|id| ask("other", &line.replace("ID", id), ""));
        assert_eq!(forbidden, (404, unknown.1.replace("six", "one")), "{line}");
    }
    assert!(ask("other", REGISTER, r#"{"Name": "b-web", "ID": "one"}"#).1.contains("other ids"));
    assert_eq!(state(), before);

    assert_eq!(ask("operate", check, r#"{"Name": "disk", "TTL": "1h"}"#).0, 200);
    let report = |token| ask(token, "PUT /v1/agent/check/pass/disk", "").0;
    assert_eq!(["other", "operate", "admin"].map(report), [403, 200, 200]);

    // The catalog ignores the case of names, and so do the rules.
    assert_eq!(ask("capitals", REGISTER, r#"{"Name": "c-Api"}"#).0, 200);
    assert_eq!(ask("capitals", "GET /v1/health/service/C-API", "").0, 200);
}

#[test]
fn a_check_runs_only_while_one_token_of_its_name_could_register_it() {
    let dir = Dir::new("access-revoked-check");
    let files = AccessFiles::new(&dir);
    let node = Node::start(&dir, "n1", &files.flags());
    let check = json!({"TCP": node.http.to_string(), "Interval": "100ms"});
    let service = json!({"Name": "A-web", "Check": check}).to_string();
    assert_eq!(request(node.http, Some("writer"), REGISTER, &service).0, 200);
    let wait_for_output = |words: &str| {
        wait_for(words, || {
            let checks = request(node.http, Some("admin"), "GET /v1/agent/checks", "").1;
            checks.contains(words).then_some(())
        });
    };
    wait_for_output("accepts connections");
    files.write(&[TOKENS[5], ("writer", "write_services = ['b-']")]);
    wait_for_output("the check has stopped");
    files.write(&TOKENS);
    wait_for_output("accepts connections");
}
