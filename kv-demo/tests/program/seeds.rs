//! Joining by names, with a fake DNS server.

use std::net::IpAddr;

use crate::common::dns::Dns;
use crate::common::{Cell, Dir, Node, binary, free_ports, wait_for};

fn loopback(last: u8) -> IpAddr {
    IpAddr::from([127, 0, 0, last])
}

/// Starts a node that resolves its seed at this DNS server.
fn joiner(dir: &Dir, name: &str, dns: &Dns, seed: &str) -> Node {
    Node::start(dir, name, &["--dns-server", &dns.addr.to_string(), "--join", seed])
}

#[test]
fn a_service_is_joined_through_any_of_its_hosts() {
    let (dir, dns) = (Dir::new("srv"), Dns::start());
    let (a, b) = (Node::start(&dir, "a", &[]), Node::start(&dir, "b", &[]));
    dns.host("one.test", &[loopback(1)]);
    dns.host("two.test", &[loopback(1)]);
    let both = [(a.gossip.port(), "one.test"), (b.gossip.port(), "two.test")];
    dns.service("_rumormill._udp.test", &both);
    let c = joiner(&dir, "c", &dns, "_rumormill._udp.test");
    // Both targets are tried: `a` and `b` meet through `c`.
    for node in [&a, &b, &c] {
        node.wait_live(3);
    }
}

#[test]
fn a_service_of_which_one_host_is_dead_and_one_unknown_is_joined_through_the_third() {
    let (dir, dns) = (Dir::new("srv-dead"), Dns::start());
    let a = Node::start(&dir, "a", &[]);
    let unused = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    dns.host("here.test", &[loopback(1)]);
    let dead = unused.local_addr().unwrap().port();
    let targets = [(dead, "here.test"), (1, "nowhere.test"), (a.gossip.port(), "here.test")];
    dns.service("gossip.test", &targets);
    let b = joiner(&dir, "b", &dns, "srv:gossip.test");
    b.wait_live(2);
    // One answer is enough: the dead host is no longer waited for.
    wait_for("no seed is waited for", || (b.members().seeds_waiting == 0).then_some(()));
}

#[test]
#[cfg(target_os = "linux")]
fn a_host_without_a_port_is_joined_at_the_port_that_the_node_itself_has() {
    let (dir, port) = (Dir::new("port"), free_ports(1));
    let [there, here] = ["127.0.0.1", "127.0.0.2"].map(|ip| format!("{ip}:{port}"));
    let node_args = ["node", "--http", "127.0.0.1:0", "--preset", "local", "--bind"];
    let a = Node::start_with(&dir, "a", &[&node_args[..], &[&there]].concat());
    let join = [&here, "--join", "127.0.0.1"];
    let b = Node::start_with(&dir, "b", &[&node_args[..], &join].concat());
    for node in [&a, &b] {
        node.wait_live(2);
    }
}

/// Pods that start together, while the DNS knows only some of them yet.
#[test]
fn two_islands_meet_when_the_name_resolves_to_both() {
    let (dir, here, there) = (Dir::new("islands"), Dns::start(), Dns::start());
    let name = "_rumormill._udp.test";
    let first = free_ports(4);
    let ports: Vec<u16> = (first..first + 4).collect();
    let tell = |dns: &Dns, ports: &[u16]| {
        dns.host("pod.test", &[loopback(1)]);
        let pods: Vec<_> = ports.iter().map(|&port| (port, "pod.test")).collect();
        dns.service(name, &pods);
    };
    tell(&here, &ports[..2]);
    tell(&there, &ports[2..]);
    let start = |number: usize| {
        let dns = if number < 2 { &here } else { &there };
        let (bind, dns) = (format!("127.0.0.1:{}", ports[number]), dns.addr.to_string());
        let arguments = ["--bind", &bind, "--dns-server", &dns, "--join", name];
        let node_args = ["node", "--http", "127.0.0.1:0", "--preset", "local"];
        Node::start_with(&dir, &number.to_string(), &[&node_args[..], &arguments].concat())
    };
    let pods: Vec<Node> = (0..4).map(start).collect();
    for pod in &pods {
        pod.wait_live(2);
    }
    tell(&here, &ports);
    for pod in &pods {
        pod.wait_live(4);
    }
}

#[test]
fn an_answer_that_does_not_fit_a_datagram_is_fetched_by_tcp() {
    let (dir, dns) = (Dir::new("tcp"), Dns::start());
    let a = Node::start(&dir, "a", &[]);
    dns.answer_by_tcp_only();
    dns.host("a.test", &[loopback(1)]);
    dns.service("_rumormill._udp.test", &[(a.gossip.port(), "a.test")]);
    joiner(&dir, "b", &dns, "_rumormill._udp.test").wait_live(2);
}

#[test]
fn all_addresses_of_a_host_are_tried() {
    let (dir, dns) = (Dir::new("many"), Dns::start());
    let a = Node::start(&dir, "a", &[]);
    // Nobody listens on the first, and IPv6 is of no use to a node on IPv4.
    dns.host("a.test", &[loopback(9), "::1".parse().unwrap(), loopback(1)]);
    joiner(&dir, "b", &dns, &format!("a/a.test:{}", a.gossip.port())).wait_live(2);
}

#[test]
fn a_name_whose_address_changes_is_followed() {
    let (dir, dns) = (Dir::new("moves"), Dns::start());
    let a = Node::start(&dir, "a", &[]);
    dns.host("a.test", &[loopback(9)]);
    let b = joiner(&dir, "b", &dns, &format!("a.test:{}", a.gossip.port()));
    wait_for("the first address is tried", || {
        let waiting = b.members().seeds_waiting;
        (waiting == 1 && b.get("/events").1.contains("127.0.0.9")).then_some(())
    });
    assert_eq!(b.members().live, 1);
    dns.host("a.test", &[loopback(1)]);
    b.wait_live(2);
    wait_for("the old address is forgotten", || (b.members().seeds_waiting == 0).then_some(()));
}

#[test]
fn a_name_that_does_not_exist_yet_is_asked_for_again() {
    let (dir, dns) = (Dir::new("later"), Dns::start());
    let a = Node::start(&dir, "a", &[]);
    let b = joiner(&dir, "b", &dns, "_rumormill._udp.test");
    wait_for("the name was asked for twice", || {
        (dns.questions("_rumormill._udp.test") >= 2).then_some(())
    });
    assert!(b.log().contains("no SRV records of `_rumormill._udp.test`"), "{}", b.log());
    dns.host("a.test", &[loopback(1)]);
    dns.service("_rumormill._udp.test", &[(a.gossip.port(), "a.test")]);
    b.wait_live(2);
}

#[test]
fn only_a_log_in_json_or_at_the_debug_level_repeats_the_start_lines() {
    let dir = Dir::new("start-lines");
    for (name, flags) in
        [("a", &[][..]), ("b", &["--log-format", "json"]), ("c", &["--log", "debug"])]
    {
        let node = Node::start(&dir, name, flags);
        // The node logs its own join before that of any other member.
        let _peer =
            Node::start(&dir, &format!("peer-of-{name}"), &["--join", &node.gossip.to_string()]);
        let log =
            wait_for("the peer joins", || Some(node.log()).filter(|log| log.contains("peer-of-")));
        assert!(log.contains(&format!("this member is called {name}, and is bound to")), "{log}");
        for record in ["node starts", "this node has started"] {
            assert_eq!(log.contains(record), !flags.is_empty(), "{record}: {log}");
        }
    }
}

#[test]
fn a_server_warns_that_its_gossip_is_not_encrypted() {
    let dir = Dir::new("plain-server");
    let _server = Cell::start(&dir);
    let warning = "\nwarning: this server's gossip is not encrypted (see --encrypt-key-file)\n";
    let log = || std::fs::read_to_string(dir.path().join("cell.log")).unwrap();
    wait_for("the server warns", || log().contains(warning).then_some(()));
    assert!(log().contains(" name=a advertised=127.0.0.1:"), "{}", log());
}

#[test]
fn a_node_says_how_to_join_it_and_names_the_port_of_a_silent_seed() {
    // The listener never accepts, so the seed is as silent as one behind a firewall.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (dir, seed) = (Dir::new("silent-seed"), silent.local_addr().unwrap());
    let node = Node::start(&dir, "a", &["--label", "my lab", "--join", &seed.to_string()]);
    let port = format!("open port {} for UDP and TCP", seed.port());
    let log = wait_for("the port is named", || Some(node.log()).filter(|log| log.contains(&port)));
    let flags = "--dev --profile local --label 'my lab' --bind 127.0.0.1:0 --http 127.0.0.1:0";
    let command = format!("kv-demo node {flags} --join {}\n", node.gossip);
    for words in [&*command, "its gossip is not encrypted", "--bind 0.0.0.0"] {
        assert!(log.contains(words), "{words}: {log}");
    }
    let words = ["kv", "get", "color", "--http", &node.http.to_string()];
    let errors = binary().args(words).output().unwrap().stderr;
    let errors = String::from_utf8(errors).unwrap();
    assert!(errors.contains(&format!("kv-demo forget {seed}")), "{errors}");
    assert_eq!(errors.lines().count(), 1, "there is one hint: {errors}");
}

#[test]
fn seeds_may_be_separated_by_blanks_or_line_ends_at_every_entrance() {
    let dir = Dir::new("blanks");
    let [ada, bob, eve] = ["ada", "bob", "eve"].map(|name| Node::start(&dir, name, &[]));
    let (seeds, http) = (format!("{}\n{}\n", bob.join(), eve.join()), ada.http.to_string());
    assert!(binary().args(["join", &seeds, "--http", &http]).output().unwrap().status.success());
    ada.wait_live(3);

    let check = |flags: &[&str], variable: &str| {
        let mut command = binary();
        command.args(["node", "--check", "--name", "n"]).args(flags).env("KV_DEMO_JOIN", variable);
        let output = command.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(text.contains(r#"["127.0.0.1:1", "127.0.0.1:2"]"#), "{text}");
    };
    check(&["--join", "127.0.0.1:1 127.0.0.1:2"], "");
    check(&[], "127.0.0.1:1\r\n127.0.0.1:2\r\n");
    for table in ["defaults", "nodes.n"] {
        let text = format!("[{table}]\nbind = '127.0.0.1'\njoin = \"127.0.0.1:1\\n127.0.0.1:2\"\n");
        check(&["--config", dir.file("seeds.toml", &text).to_str().unwrap()], "");
    }
}
