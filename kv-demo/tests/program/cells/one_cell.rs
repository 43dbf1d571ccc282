//! Programs ask one cell, at a server that serves, and two cells are never founded unnoticed.

use std::fs::{self, File};
use std::net::TcpListener;
use std::process::{Child, Stdio};
use std::time::Duration;

use crate::common::{Cell, Dir, Node, binary, free_ports, lenient_http, signal_process, wait_for};

/// A server of a cell; it is killed at the end of its test.
struct Server {
    process: Child,
    gossip: String,
    http: String,
    log: std::path::PathBuf,
}

impl Server {
    fn start(dir: &Dir, name: &str, port: u16, flags: &[&str]) -> Self {
        let [gossip, http] = [port, port + 1].map(|port| format!("127.0.0.1:{port}"));
        let log = dir.path().join(format!("{name}.log"));
        let process = binary()
            .args(["cell", "--name", name, "--bind", &gossip, "--http", &http, "--data-dir"])
            .arg(dir.path().join(name))
            .args(flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();
        Self { process, gossip, http, log }
    }

    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    fn status(&self) -> String {
        let output = binary().args(["cell", "status", "--http", &self.http]).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn put(node: &Node, value: &str) -> u16 {
    let config = ureq::Agent::config_builder()
        .proxy(None)
        .http_status_as_error(false)
        .timeout_global(Some(Duration::from_secs(20)))
        .build();
    let url = format!("http://{}/v1/kv/color", node.http);
    ureq::Agent::from(config).put(url).send(value).map_or(0, |answer| answer.status().as_u16())
}

#[test]
fn programs_go_on_whichever_server_hangs() {
    let (dir, port) = (Dir::new("cell-hangs"), free_ports(6));
    let join = format!("127.0.0.1:{port}");
    let flags = ["--expect", "3", "--join", &join];
    let start = |index: u16| {
        Server::start(&dir, ["a", "b", "c"][usize::from(index)], port + 2 * index, &flags)
    };
    let servers: Vec<_> = (0..3).map(start).collect();
    let node = Node::start(&dir, "n", &["--join", &join]);
    wait_for("the cell serves programs of the node", || (put(&node, "green") == 200).then_some(()));
    for hangs in &servers {
        signal_process(hangs.process.id(), "STOP");
        // Until gossip shows the node a server that was away before, a request may fail.
        wait_for("reads go on", || {
            (node.get("/v1/kv/color?raw") == (200, "green".to_owned())).then_some(())
        });
        wait_for("writes go on", || (put(&node, "green") == 200).then_some(()));
        signal_process(hangs.process.id(), "CONT");
        wait_for("the cell is whole again", || {
            servers[0].status().contains("1 more can fail").then_some(())
        });
    }
}

#[test]
fn a_request_waits_while_the_only_known_server_hangs() {
    /// Longer than a server may take for a sign of life, and shorter than a request waits.
    const HANGS_FOR: Duration = Duration::from_secs(5);
    let dir = Dir::new("cell-hangs-briefly");
    let cell = Cell::start(&dir);
    let node = Node::start(&dir, "n", &["--cell", &cell.http.to_string()]);
    wait_for("the cell serves", || (put(&node, "green") == 200).then_some(()));
    signal_process(cell.id(), "STOP");
    std::thread::scope(|scope| {
        let read = scope.spawn(|| node.get("/v1/kv/color?raw"));
        std::thread::sleep(HANGS_FOR);
        signal_process(cell.id(), "CONT");
        assert_eq!(read.join().unwrap(), (200, "green".to_owned()));
    });
}

#[test]
fn a_wrong_token_that_a_node_passes_on_is_one_guess() {
    let (dir, token) = (Dir::new("cell-guess"), Dir::new("cell-token"));
    let file = token.file("token", "s3cret");
    let cell = Cell::start_with(&dir, &["--http-token-file", file.to_str().unwrap()]);
    let node = Node::start(&dir, "n", &["--cell", &cell.http.to_string()]);
    let agent = lenient_http();
    let put = |token: &str| {
        let request = agent.put(format!("http://{}/v1/kv/color", node.http));
        request.header("x-consul-token", token).send("green").unwrap().status().as_u16()
    };
    wait_for("the cell serves", || (put("s3cret") == 200).then_some(()));
    // Until then the node knows that the server serves, and asks it for no sign.
    std::thread::sleep(Duration::from_millis(1_200));
    assert_eq!(put("guess"), 403);
    let log = fs::read_to_string(dir.path().join("cell.log")).unwrap();
    assert_eq!(log.matches("wrong password or token").count(), 1, "{log}");
    assert_eq!(node.log().matches("wrong password or token").count(), 1);
}

#[test]
fn no_other_cell_stands_in_for_the_named_one() {
    let (dir, port) = (Dir::new("cell-named"), free_ports(2));
    let other = Server::start(&dir, "other", port, &["--expect", "1"]);
    let named = Cell::start(&dir);
    let node =
        Node::start(&dir, "n", &["--join", &other.gossip, "--cell", &named.http.to_string()]);
    wait_for("the named cell serves", || (put(&node, "green") == 200).then_some(()));
    wait_for("the other one serves", || other.status().contains("1 of 1").then_some(()));
    drop(named);
    assert_eq!(put(&node, "red"), 500);
    let there = format!("http://{}/v1/kv/color", other.http);
    assert_eq!(lenient_http().get(there).call().unwrap().status(), 404);
}

#[test]
fn a_node_with_a_list_of_servers_starts_while_the_first_is_down() {
    let (dir, port) = (Dir::new("cell-list"), free_ports(6));
    let join = format!("127.0.0.1:{port}");
    let flags = ["--expect", "3", "--join", &join];
    let start = |name, index: u16| Server::start(&dir, name, port + 2 * index, &flags);
    let [a, b, c] = [start("a", 0), start("b", 1), start("c", 2)];
    let wait_until_whole =
        || wait_for("the cell is whole", || c.status().contains("1 more can fail").then_some(()));
    wait_until_whole();
    let first_two = format!("{}, {}", a.http, b.http);
    drop(a);
    // The node does not join the servers' gossip cluster, so it has only the list.
    let node = Node::start(&dir, "n", &["--cell", &first_two, "--cell", &c.http]);
    assert_eq!(put(&node, "green"), 200);
    let _a = start("a", 0);
    wait_until_whole();
    drop(b);
    assert_eq!(put(&node, "red"), 200);
}

#[test]
fn a_list_that_names_two_cells_never_leads_to_the_second() {
    let (dir, port) = (Dir::new("cell-mixed-list"), free_ports(4));
    let start = |name, port| {
        let server = Server::start(&dir, name, port, &["--expect", "1"]);
        wait_for("the cell serves", || server.status().contains("1 of 1").then_some(()));
        server
    };
    let [first, second] = [start("first", port), start("second", port + 2)];
    let list = format!("{},{}", first.http, second.http);
    let node = Node::start(&dir, "n", &["--cell", &list]);
    assert_eq!(put(&node, "green"), 200);
    drop(first);
    // A third cell takes over the address that has served the node so far.
    let third = start("third", port);
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(put(&node, "red"), 500));
        let (status, why) = node.get("/v1/kv/color");
        assert!(status == 500 && why.contains("another cell"), "{status} {why}");
    });
    drop(third);
    let _first = start("first", port);
    assert_eq!(node.get("/v1/kv/color?raw"), (200, "green".to_owned()));
}

#[test]
fn a_server_that_needs_no_others_joins_the_cell_that_runs() {
    let (dir, port) = (Dir::new("cell-alone"), free_ports(4));
    let first = Server::start(&dir, "first", port, &["--expect", "1"]);
    let second =
        Server::start(&dir, "second", port + 2, &["--expect", "1", "--join", &first.gossip]);
    wait_for("both are one cell", || first.status().contains("2 of 2 must run").then_some(()));
    assert!(!second.log().contains("another cell"), "{}", second.log());
}

#[test]
fn the_port_for_other_servers_follows_from_the_gossip_port_unless_it_is_taken() {
    let (dir, port) = (Dir::new("cell-peer-port"), free_ports(4));
    let peer_port = |server: &Server| {
        wait_for("the log names the port", || {
            let log = server.log();
            log.split_once("peers=127.0.0.1:")?.1.split_once(' ')?.0.parse::<u16>().ok()
        })
    };
    // Another program may have this port already, which serves the test as well.
    let _taken = TcpListener::bind(("127.0.0.1", port + 1_002));
    let is_free = TcpListener::bind(("127.0.0.1", port + 1_000)).is_ok();
    let first = Server::start(&dir, "a", port, &["--expect", "2"]);
    let second = Server::start(&dir, "b", port + 2, &["--expect", "2", "--join", &first.gossip]);
    assert_eq!(peer_port(&first) == port + 1_000, is_free);
    assert_ne!(peer_port(&second), port + 1_002);
    wait_for("both are one cell", || first.status().contains("2 of 2 must run").then_some(()));
}

#[test]
#[cfg(target_os = "linux")]
fn a_server_whose_port_is_unreachable_is_named_in_the_log() {
    let (dir, port) = (Dir::new("cell-blocked-port"), free_ports(6));
    // The others dial the port at the gossip address, 127.0.0.1, where nothing listens.
    let join = format!("127.0.0.1:{port}");
    let servers = [("a", 0), ("b", 1)].map(|(name, index)| {
        let peers = format!("127.0.0.2:{}", port + 4 + index);
        Server::start(
            &dir,
            name,
            port + 2 * index,
            &["--expect", "2", "--join", &join, "--peers", &peers],
        )
    });
    let names = |server: &Server, name: &str, port: u16| {
        server.log().contains(&format!(
            "server {name} answers gossip, but its TCP port {port} at 127.0.0.1"
        ))
    };
    wait_for("the founder names the port", || {
        (names(&servers[0], "b", port + 5) || names(&servers[1], "a", port + 4)).then_some(())
    });
}

#[test]
fn a_second_server_with_the_same_name_is_told_so_while_the_cell_is_founded() {
    let ([dir, other_dir], port) = (["cell-name", "cell-same-name"].map(Dir::new), free_ports(4));
    let first = Server::start(&dir, "a", port, &["--expect", "3"]);
    wait_for("the first runs", || first.log().contains("the server runs").then_some(()));
    let second =
        Server::start(&other_dir, "a", port + 2, &["--expect", "3", "--join", &first.gossip]);
    let taken = format!("name is taken by the member at {}", first.gossip);
    wait_for("the second is told", || second.log().contains(&taken).then_some(()));
    assert!(!first.log().contains("name is taken"), "{}", first.log());
}

#[test]
fn sessions_take_a_ttl_of_one_second_if_the_operator_allows_it() {
    let dir = Dir::new("cell-short-ttl");
    let cell = Cell::start_with(&dir, &["--session-ttl-min", "1s"]);
    let agent = lenient_http();
    let create = |ttl: &str| {
        let response = agent
            .put(format!("http://{}/v1/session/create", cell.http))
            .send(format!(r#"{{"TTL":"{ttl}"}}"#));
        response.map_or(0, |response| response.status().as_u16())
    };
    wait_for("the cell takes the session", || (create("1s") == 200).then_some(()));
    assert_eq!(create("900ms"), 400);
}

#[test]
fn probes_need_no_token_and_a_server_is_ready_once_its_cell_has_a_leader() {
    let (dir, port) = (Dir::new("cell-probes"), free_ports(4));
    let token = dir.file("token", "s3cret");
    let join = format!("127.0.0.1:{port}");
    let flags = ["--expect", "2", "--join", &join, "--http-token-file", token.to_str().unwrap()];
    let first = Server::start(&dir, "a", port, &flags);
    let agent = lenient_http();
    let status = |path: &str| {
        let response = agent.get(format!("http://{}/{path}", first.http)).call();
        response.map_or(0, |response| response.status().as_u16())
    };
    wait_for("the server runs", || (status("healthz") == 200).then_some(()));
    assert_eq!([status("readyz"), status("metrics")], [503, 403]);
    let second = Server::start(&dir, "b", port + 2, &flags);
    wait_for("the server is ready", || (status("readyz") == 200).then_some(()));
    drop(second);
    wait_for("the quorum is lost", || (status("readyz") == 503).then_some(()));
}

#[test]
fn two_cells_in_one_cluster_say_so() {
    let (dir, port) = (Dir::new("two-cells"), free_ports(4));
    let first = Server::start(&dir, "first", port, &["--expect", "1"]);
    let second = Server::start(&dir, "second", port + 2, &["--expect", "1"]);
    let serves = |server: &Server| server.status().contains("1 of 1 must run").then_some(());
    wait_for("the first serves", || serves(&first));
    wait_for("the second serves", || serves(&second));
    drop(second);
    let second = Server::start(&dir, "second", port + 2, &["--join", &first.gossip]);
    for server in [&first, &second] {
        wait_for("its log says so", || server.log().contains("another cell runs").then_some(()));
        wait_for("its status says so", || server.status().contains("another cell").then_some(()));
    }
    let node = Node::start(&dir, "n", &["--join", &first.gossip]);
    node.wait_live(3);
    let (status, why) = wait_for("the node chooses none", || {
        Some(node.get("/v1/kv/color")).filter(|(_, why)| why.contains("several cells"))
    });
    assert!(status == 500 && why.contains("first") && why.contains("second"), "{why}");
    let doctor = binary().args(["doctor", "--http", &node.http.to_string()]).output().unwrap();
    let found = String::from_utf8(doctor.stdout).unwrap();
    assert!(found.contains("several cells"), "{found}");
}

#[test]
fn a_server_whose_name_is_taken_founds_no_cell() {
    let (dir, other_dir, port) = (Dir::new("name-owner"), Dir::new("name-taken"), free_ports(4));
    let owner = Server::start(&dir, "c", port, &["--expect", "1"]);
    wait_for("it leads", || owner.status().contains("leads").then_some(()));
    let other =
        Server::start(&other_dir, "c", port + 2, &["--expect", "1", "--join", &owner.gossip]);
    wait_for("it is told", || other.log().contains("name is taken").then_some(()));
    // A server that finds no cell founds one after a second.
    std::thread::sleep(Duration::from_secs(3));
    assert!(!other.status().contains("leads"), "{}", other.log());
}
