//! Status pages of nodes and cells, and `kv-demo top`.

use std::net::SocketAddr;

use kv_admin::client::NodeClient;
use kv_status::answers::{ChangeKind, StatusView};

use crate::common::{Cell, Dir, Node, binary, lenient_http, strict_http, wait_for};

const HOSTILE: &str = "<img src=x onerror=alert(1)>\u{1b}[31m";

/// `Accept` header of a browser.
const BROWSER: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";

/// The page that a browser gets at an address.
fn page(http: SocketAddr) -> String {
    let asked = strict_http().get(format!("http://{http}/")).header("accept", BROWSER).call();
    asked.unwrap().body_mut().read_to_string().unwrap()
}

/// Asserts that the page only creates elements by name and sets their text, so no value can inject HTML.
fn assert_text_only(page: &str) {
    assert!(page.contains("</script>"), "{page}");
    for way in ["innerHTML", "outerHTML", "insertAdjacent", "document.write", "srcdoc", "eval("] {
        assert!(!page.contains(way), "{way}");
    }
}

fn status(node: &Node) -> StatusView {
    NodeClient::new(node.http).status().unwrap()
}

#[test]
fn browsers_get_a_page_and_all_others_the_help() {
    let dir = Dir::new("page");
    let a = Node::start(&dir, "a", &[]);
    let ask = |accept: &str| {
        let request = strict_http().get(format!("http://{}/", a.http)).header("accept", accept);
        let mut answer = request.call().unwrap();
        (answer.body_mut().read_to_string().unwrap(), answer.headers().clone())
    };
    let (page, headers) = ask(BROWSER);
    assert!(
        page.starts_with("<!doctype html>")
            && headers["content-type"] == "text/html; charset=utf-8"
    );
    let policy = headers["content-security-policy"].to_str().unwrap();
    assert!(policy.starts_with("default-src 'none'; script-src 'sha256-"), "{policy}");
    assert!(!policy.contains("unsafe"), "{policy}");
    for accept in ["*/*", "text/plain", "application/json"] {
        let (help, headers) = ask(accept);
        assert!(help.starts_with("GET /add?key=K&val=V   store a value\n"), "{help}");
        assert_eq!(headers["vary"], "accept");
    }
}

#[test]
fn the_flag_the_status_and_a_metric_show_the_version() {
    let version = env!("CARGO_PKG_VERSION");
    let output = binary().arg("--version").output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("kv-demo {version}\n"));

    let dir = Dir::new("build-info");
    let a = Node::start(&dir, "a", &[]);
    let body: serde_json::Value = serde_json::from_str(&a.get("/status").1).unwrap();
    assert_eq!(body["version"], version);
    // Clients that know no such field still read the answer.
    assert_eq!(status(&a).cluster.members.len(), 1);
    let metrics = a.get("/metrics").1;
    let expected = format!("rumormill_build_info{{version=\"{version}\"}} 1");
    assert!(metrics.lines().any(|line| line == expected), "{metrics}");
}

#[test]
fn names_and_keys_of_others_stay_text() {
    let dir = Dir::new("hostile-names");
    let a = Node::start(&dir, "a", &[]);
    let b = Node::start(&dir, HOSTILE, &["--join", &a.join()]);
    a.wait_live(2);
    assert_eq!(b.get("/add?key=%3Cscript%3E%1B&val=v").0, 200);
    a.wait_value("%3Cscript%3E%1B", Some("v"));
    let view = status(&a);
    assert!(view.cluster.members.iter().any(|member| member.name == HOSTILE), "{view:?}");
    assert_eq!(view.store.unwrap().latest[0].key, "<script>\u{1b}");
    let answer = strict_http().get(format!("http://{}/status", a.http)).call().unwrap();
    assert_eq!(answer.headers()["content-type"], "application/json");
    assert_text_only(&page(a.http));
    let top = binary().args(["top", &a.http.to_string()]).output().unwrap();
    let top = String::from_utf8(top.stdout).unwrap();
    assert!(top.contains(r"<script>\u{1b}") && !top.contains('\u{1b}'), "{top}");
}

#[test]
fn a_write_is_timed_until_everybody_has_it() {
    let dir = Dir::new("timed");
    let a = Node::start(&dir, "a", &[]);
    let others = ["b", "c"].map(|name| Node::start(&dir, name, &["--join", &a.join()]));
    others.iter().chain([&a]).for_each(|node| node.wait_live(3));
    assert_eq!(a.get("/add?key=color&val=green").0, 200);
    let write = wait_for("the write is timed", || {
        let writes = status(&a).store.unwrap().writes;
        writes.into_iter().find(|write| write.took_us.is_some())
    });
    assert_eq!((&*write.key, write.heard_by, write.members), ("color", 2, 2));
    others.iter().for_each(|node| assert_eq!(node.get("/get?key=color").1, "green"));
    let seen = status(&others[0]).store.unwrap();
    assert_eq!((seen.keys, seen.writes.len(), &*seen.latest[0].key), (1, 0, "color"));
}

#[test]
fn a_cell_shows_browsers_who_holds_its_locks_and_who_waits() {
    let dir = Dir::new("cell-page");
    let cell = Cell::start(&dir);
    let lock = |read: &[&str], script: &str| {
        let http = cell.http.to_string();
        let words = ["lock", "--http", &http, "job", "--", "sh", "-c", script];
        binary().args(&words[..3]).args(read).args(&words[3..]).spawn().unwrap()
    };
    let file = |name: &str| dir.path().join(name);
    let (begun, over) = (file("begun"), file("over"));
    let wait =
        format!("touch {}; until [ -e {} ]; do sleep 0.05; done", begun.display(), over.display());
    let mut holder = lock(&[], &wait);
    wait_for("the lock is held", || begun.exists().then_some(()));
    let mut next = lock(&["--read"], "true");
    let lock = wait_for("somebody waits", || {
        let locks = cell.ask("locks");
        (locks["Locks"][0]["Waiting"] == 1).then(|| locks["Locks"][0].clone())
    });
    assert_eq!((&lock["Key"], &lock["Held"]), (&"job".into(), &1.into()));
    for (part, process) in [("Holders", &holder), ("Line", &next)] {
        let name = lock[part][0]["Name"].as_str().unwrap();
        assert!(name.starts_with(&format!("kv-demo lock, process {} on ", process.id())), "{name}");
        assert!(lock[part][0]["ForMs"].as_u64().is_some_and(|age| age < 60_000), "{lock}");
    }
    std::fs::write(over, "").unwrap();
    assert!(holder.wait().unwrap().success() && next.wait().unwrap().success());
    assert_eq!(cell.ask("locks")["Locks"].as_array().unwrap().len(), 0);
    assert_text_only(&page(cell.http));
}

#[test]
fn a_cell_with_a_token_has_browsers_ask_their_reader_for_it() {
    let dir = Dir::new("cell-page-token");
    let token = dir.file("token", "s3cret");
    let cell = Cell::start_with(&dir, &["--http-token-file", token.to_str().unwrap()]);
    let agent = lenient_http();
    let ask = |authorization: &str| {
        let ask = || {
            let request = agent.get(format!("http://{}/", cell.http)).header("accept", BROWSER);
            request.header("authorization", authorization).call().ok()
        };
        wait_for("the port is open", ask)
    };
    let refused = ask("");
    assert_eq!(refused.status(), 401);
    assert!(refused.headers()["www-authenticate"].to_str().unwrap().starts_with("Basic "));
    // `me:s3cret`
    assert_eq!(ask("Basic bWU6czNjcmV0").status(), 200);
    assert_eq!(ask("Basic bWU6czNjcmU=").status(), 401);
}

#[test]
fn a_server_of_a_cell_reports_its_members_as_a_node_does() {
    let dir = Dir::new("cell-members");
    let n = Node::start(&dir, "n", &["--tag", "role=web"]);
    let cell = Cell::start_with(&dir, &["--join", &n.join()]);
    let client = NodeClient::new(cell.http);
    let view = wait_for("the server lists the node", || {
        client.members().ok().filter(|view| view.live == 2)
    });
    let node = view.members.iter().find(|member| member.name == "n").unwrap();
    assert_eq!((&*node.tags["role"], &view.leader), ("web", &None));
    let status = client.status().unwrap();
    assert_eq!((status.cluster.members.len(), status.store), (2, None));

    let rtt = wait_for("the server has probed the node", || client.rtt(None, "n").ok());
    assert_eq!((&*rtt.from, &*rtt.to), (&*view.node, "n"));
    let unknown = strict_http().get(format!("http://{}/rtt?to=b", cell.http));
    let mut unknown = unknown.config().http_status_as_error(false).build().call().unwrap();
    assert_eq!(unknown.status(), 404);
    let unknown = unknown.body_mut().read_to_string().unwrap();
    assert!(unknown.contains("no member is called b"), "{unknown}");
    let mut metrics = strict_http().get(format!("http://{}/metrics", cell.http)).call().unwrap();
    let metrics = metrics.body_mut().read_to_string().unwrap();
    assert!(metrics.contains("\nrumormill_undecryptable_total 0\n"), "{metrics}");
    assert!(!metrics.contains("rumormill_members{"), "the alerts would take the server for a node");

    n.signal("TERM");
    let mut after = view.last_change;
    let left = wait_for("the server reports the leave", || {
        let changes = client.changes(after).unwrap();
        after = changes.last().map_or(after, |change| change.number);
        changes.into_iter().find(|change| change.what == ChangeKind::Left)
    });
    assert_eq!((&*left.member, &*left.tags["role"]), ("n", "web"));
}
