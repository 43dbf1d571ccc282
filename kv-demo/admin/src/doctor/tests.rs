//! Each fault is reported with its fix.

use std::collections::BTreeMap;
use std::net::TcpListener;

use kv_config::answers::{Change, ChangeKind, HostFault, MemberView, MembersView};
use kv_config::member_role::{CELL, DAMAGE, SERVED_CELL};
use kv_config::port_diagnosis::why_not_joined;
use rumormill::{Reach, StreamError, StreamFailure};

use super::gossip::SAME_FAULT_MS;
use super::report::{is_port_closed, parse_left_behind, parse_metrics};
use super::servers::CellReport;
use super::*;

fn change(at_ms: u64, what: ChangeKind, member: &str, cause: &str) -> Change {
    Change {
        number: 1,
        at_ms,
        what,
        member: member.to_owned(),
        cause: cause.to_owned(),
        addr: None,
        tags: BTreeMap::new(),
    }
}

fn member(name: &str, reach: Reach) -> MemberView {
    MemberView {
        name: name.to_owned(),
        addr: "10.0.0.2:7946".to_owned(),
        state: "alive".to_owned(),
        since_ms: 0,
        incarnation: 1,
        versions: [1, 5, 2, 0, 0, 0],
        reach: reach.to_string(),
        rtt_us: None,
        rumormill: true,
        tags: BTreeMap::new(),
        meta: String::new(),
    }
}

fn report(others: &[(&str, Reach)]) -> Report {
    let others = others.iter().map(|&(name, reach)| member(name, reach));
    let members: Vec<_> = [member("me", Reach::Both)].into_iter().chain(others).collect();
    let view = MembersView {
        node: "me".to_owned(),
        live: members.len(),
        health: 0,
        seeds_waiting: 0,
        last_change: 0,
        conflicts: BTreeMap::new(),
        leader: None,
        members,
    };
    Report { view, now_ms: 200_000, ..Report::new(false) }
}

#[test]
fn a_node_that_is_well_has_no_findings() {
    let mut report = report(&[("b", Reach::Both)]);
    report.mtu = Some(1_500);
    report.figures = parse_metrics(
        "# HELP x y\nrumormill_kv_clock_off_ms 3\nrumormill_members{state=\"alive\"} 2\n",
    );
    assert_eq!(diagnose(&report), []);
}

#[test]
fn each_trouble_is_named_with_its_way_out() {
    let say = |report: &Report| {
        let found = diagnose(report);
        assert_eq!(found.len(), 1, "{found:?}");
        format!("{}: {}", found[0].what, found[0].fix)
    };
    let mut alone = report(&[]);
    assert!(say(&alone).contains("kv-demo join"));
    alone.view.seeds_waiting = 1;
    alone.unready = Some("nobody reached".to_owned());
    alone.changes.push(change(0, ChangeKind::SeedFailed, "10.0.0.9:7946", "refused"));
    assert!(say(&alone).starts_with("10.0.0.9:7946 does not answer: refused"));

    let blocked = report(&[("b", Reach::DatagramsOnly), ("c", Reach::Both)]);
    assert!(say(&blocked).ends_with("open TCP to 10.0.0.2:7946 in the firewalls between"));
    let all = report(&[("b", Reach::StreamsOnly), ("c", Reach::StreamsOnly)]);
    assert!(say(&all).contains("b and c") && say(&all).contains("let this host send UDP"));

    for (figure, hint) in [
        ("label_mismatches_total", "--label"),
        ("undecryptable_total", "--encrypt-key-file"),
        ("kv_clock_off_ms", "chrony"),
        ("access_file_failing", "--access-file"),
    ] {
        let mut report = report(&[("b", Reach::Both)]);
        report.figures.insert(figure.to_owned(), 501);
        assert!(say(&report).contains(hint), "{figure}");
    }
    let mut narrow = report(&[("b", Reach::Both)]);
    narrow.mtu = Some(1_280);
    assert_eq!(diagnose(&narrow), [], "nothing gets lost");
    narrow.view.members[1].reach = Reach::StreamsOnly.to_string();
    let found = diagnose(&narrow);
    assert!(found[1].fix.contains("packet_size_max = 1232"), "{found:?}");
    for member in &mut narrow.view.members {
        member.addr = "127.0.0.1:7946".to_owned();
    }
    assert!(say(&narrow).contains("open UDP to"), "no network is between them");
}

#[test]
fn members_that_died_are_named_and_nothing_that_follows_from_it() {
    let both = Reach::Both;
    let mut report = report(&[
        ("n2", Reach::DatagramsOnly),
        ("n3", both),
        ("n4", both),
        ("n5", Reach::StreamsOnly),
        ("n6", both),
    ]);
    for (index, state) in [(2, "dead"), (3, "dead"), (4, "suspect"), (5, "left")] {
        report.view.members[index].state = state.to_owned();
    }
    (report.view.live, report.view.health, report.mtu) = (3, 2, Some(1_280));
    report.changes.push(change(100_000, ChangeKind::Reach, "n2", ""));
    report.changes.push(change(110_000, ChangeKind::Failed, "n3", ""));
    let cut = Finding::new(
        "n3, n4 and n5 do not answer any more",
        "check whether they run and whether the network is partitioned",
    );
    assert_eq!(diagnose(&report), std::slice::from_ref(&cut));

    // A port blocked long before is a fault of its own.
    report.changes[0].at_ms = 0;
    let found = diagnose(&report);
    assert!(found.len() == 2 && found[1].fix.contains("TCP"), "{found:?}");

    // A node whose members have all failed needs no seed.
    report.view.members[1].state = "left".to_owned();
    report.view.live = 1;
    assert_eq!(diagnose(&report), [cut]);
    report.view.members.truncate(3);
    assert_eq!(diagnose(&report)[0].what, "n3 does not answer any more");
}

#[test]
fn what_this_machine_lacks_is_named_whatever_else_is_wrong() {
    let mut alone = report(&[]);
    alone.unready = Some(format!("{}\n", HostFault::DiskFull));
    let found = diagnose(&alone);
    assert_eq!(found[0].fix, "make room on it");
    assert!(found.len() == 2 && found[0].what.contains("the disk with the store is full"));
}

#[test]
fn a_port_of_another_service_is_no_matter_of_firewalls() {
    let answer = rumormill::wire::DecodeError::UnexpectedType(b'H');
    let why = why_not_joined(&StreamFailure::Answer(answer.into()));
    let mut alone = report(&[]);
    alone.view.seeds_waiting = 1;
    let cause = format!("{why} (attempt 1); next one in 1.0 s");
    alone.changes.push(change(0, ChangeKind::SeedFailed, "10.0.0.9:30500", &cause));
    let found = diagnose(&alone);
    let what = "10.0.0.9:30500 is not a gossip port, HTTP answers there";
    assert!(found.len() == 1 && found[0].what == what, "{found:?}");
    assert!(found[0].fix.contains("7946"), "{found:?}");
}

#[test]
fn a_node_among_servers_of_a_cell_is_told_that_it_is_alone() {
    let mut report = report(&[("c1", Reach::Both), ("b", Reach::Both)]);
    report.view.members[1].tags.insert(CELL.to_owned(), "8300".to_owned());
    report.view.members[1].tags.insert(SERVED_CELL.to_owned(), "1".to_owned());
    assert_eq!(diagnose(&report), []);
    report.view.members.truncate(2);
    let found = diagnose(&report);
    assert!(found.len() == 1 && found[0].fix.contains("kv-demo join"), "{found:?}");
}

#[test]
fn two_cells_in_one_cluster_are_named() {
    let mut report = report(&[("c1", Reach::Both), ("c2", Reach::Both), ("b", Reach::Both)]);
    for (member, cell) in [(1, "x"), (2, "y")] {
        report.view.members[member].tags.insert(SERVED_CELL.to_owned(), cell.to_owned());
    }
    let found = diagnose(&report);
    assert!(found.len() == 1 && found[0].what.ends_with("that of c1; that of c2"), "{found:?}");
    report.view.members[2].tags.insert(SERVED_CELL.to_owned(), "x".to_owned());
    assert_eq!(diagnose(&report), []);
}

#[test]
fn long_lists_of_members_are_cut() {
    assert_eq!(enumerate(&["a", "b", "c", "d", "e"]), "a, b, c, d and e");
    assert_eq!(enumerate(&["a", "b", "c", "d", "e", "f", "g"]), "a, b, c, d, e and 2 more");
}

#[test]
fn a_seed_that_wants_another_key_or_label_is_no_matter_of_firewalls() {
    let sealed = StreamError::Sealed(rumormill::wire::keyring::SealError::NoKey);
    for (failure, flag) in [
        (StreamFailure::HungUp, "--label"),
        (StreamFailure::Answer(StreamError::LabelMismatch), "--label"),
        (StreamFailure::Answer(StreamError::Encrypted), "--encrypt-key-file"),
        (StreamFailure::Answer(StreamError::Plaintext), "--encrypt-key-file"),
        (StreamFailure::Answer(sealed), "--encrypt-key-file"),
        (StreamFailure::Connection, "firewalls"),
        (StreamFailure::TimedOut, "firewalls"),
    ] {
        let mut alone = report(&[]);
        alone.view.seeds_waiting = 1;
        let cause = format!("{failure} (attempt 1); next one in 1.0 s");
        alone.changes.push(change(0, ChangeKind::SeedFailed, "10.0.0.9:7946", &cause));
        let found = diagnose(&alone);
        assert!(found.len() == 1 && found[0].fix.contains(flag), "{found:?}");
        assert_eq!(found[0].fix.contains("firewalls"), flag == "firewalls", "{found:?}");
    }
}

#[test]
fn a_closed_port_is_no_matter_of_firewalls() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    assert!(!is_port_closed(&addr));
    drop(listener);
    let mut alone = report(&[]);
    (alone.view.seeds_waiting, alone.is_seed_port_closed) = (1, is_port_closed(&addr));
    alone.changes.push(change(0, ChangeKind::SeedFailed, &addr, "nobody answers there"));
    let fix = &diagnose(&alone)[0].fix;
    assert!(fix.contains("nothing listens") && !fix.contains("firewall"), "{fix}");
}

#[test]
fn a_firewall_is_certain_only_if_the_loss_lasts() {
    let mut report = report(&[("b", Reach::StreamsOnly)]);
    report.changes.push(change(report.now_ms - 1_000, ChangeKind::Reach, "b", ""));
    assert!(diagnose(&report)[0].fix.contains("if it lasts a minute, open UDP"));
    report.now_ms += SAME_FAULT_MS;
    assert!(diagnose(&report)[0].fix.starts_with("open UDP"));
}

#[test]
fn a_survivor_is_not_called_slow() {
    let is_called_slow =
        |report: &Report| diagnose(report).iter().any(|it| it.what.contains("slow"));
    // The others have died and are forgotten, so that no answer lowers the score.
    let mut alone = report(&[]);
    alone.view.health = 5;
    assert!(!is_called_slow(&alone));
    // The others have died and are back.
    let mut report = report(&[("b", Reach::Both)]);
    report.view.health = 5;
    report.changes.push(change(report.now_ms - 20_000, ChangeKind::Failed, "b", ""));
    assert!(!is_called_slow(&report));
    report.now_ms += SAME_FAULT_MS;
    assert!(is_called_slow(&report));
    report.view.health = 1;
    assert!(!is_called_slow(&report));
}

#[test]
fn damaged_disks_of_live_servers_are_named() {
    let mut report = report(&[("c1", Reach::Both), ("c2", Reach::Both), ("c3", Reach::Both)]);
    for (member, damage) in [(1, "full-disk"), (2, "lost-entries"), (3, "full-disk")] {
        report.view.members[member].tags.insert(DAMAGE.to_owned(), damage.to_owned());
    }
    report.view.members[3].state = "left".to_owned();
    let found: Vec<_> = diagnose(&report).into_iter().map(|finding| finding.what).collect();
    let server = "the disk of the cell's server";
    assert_eq!(
        found,
        [format!("{server} c1 is full"), format!("{server} c2 is damaged (lost-entries)")]
    );
}

#[test]
fn an_old_counter_is_no_finding() {
    for metric in ["undecryptable", "label_mismatches"] {
        let mut report = report(&[("b", Reach::Both)]);
        report.figures.insert(format!("{metric}_total"), 9);
        assert!(diagnose(&report)[0].what.ends_with("perhaps long ago"), "as at a node of 0.1.3");
        report.figures.insert(format!("{metric}_recently"), 1);
        assert!(diagnose(&report)[0].what.ends_with("in the last minute"));
        report.figures.insert(format!("{metric}_recently"), 0);
        assert_eq!(diagnose(&report), []);
    }
}

/// Returns the report of a server whose cell has the voters `s0`, `s1`, ... in these states.
fn server_report(leader: Option<usize>, states: &[&str]) -> Report {
    let server = |(index, health): (usize, &&str)| json!({ "Node": format!("s{index}"), "Voter": true, "Leader": leader == Some(index), "Health": health });
    let servers: Vec<_> = states.iter().enumerate().map(server).collect();
    let cell = CellReport::parse(&json!({ "Servers": servers }).to_string());
    Report { is_server: true, cell, ..report(&[]) }
}

#[test]
fn each_fault_of_a_cell_is_named_with_the_worst_first() {
    let (well, dead, spent) = ("healthy", "unreachable", "no failure tolerance");
    let cases: [(Option<usize>, &[&str], &[&str]); 11] = [
        (Some(0), &[well], &[]),
        (Some(0), &[well; 3], &[]),
        (None, &[], &["has not joined"]),
        (Some(0), &[well, well, dead], &[spent, "s2 is down"]),
        (Some(0), &[well, well, well, well, dead], &["s4 is down"]),
        (Some(0), &[well, well, "catching-up"], &[spent, "s2 lags"]),
        (Some(0), &[well, well, "no-leader"], &[spent, "s2 does not hear"]),
        (None, &["no-leader"; 3], &["has no leader"]),
        (Some(2), &[well, well, dead], &["has no leader", "s2 is down"]),
        (None, &["no-leader", dead, dead], &["lost its quorum", "s1 is down", "s2 is down"]),
        (Some(0), &[well, "disk-full", "disk-stalled"], &["may fail", "s1 is full", "s2 hangs"]),
    ];
    for (leader, states, expected) in cases {
        let found = diagnose(&server_report(leader, states));
        let is_expected = found.iter().zip(expected).all(|(it, words)| it.what.contains(words));
        assert!(is_expected && found.len() == expected.len(), "{states:?}: {found:?}");
    }
}

#[test]
fn a_fault_that_gossip_and_raft_both_know_is_named_once() {
    let mut report =
        server_report(Some(0), &["healthy", "healthy", "healthy", "disk-full", "unreachable"]);
    report.view = self::report(&[("s3", Reach::Both), ("s4", Reach::Both)]).view;
    report.view.members[1].tags.insert(DAMAGE.to_owned(), "full-disk".to_owned());
    assert!(diagnose(&report)[2].fix.contains("--peers"), "gossip still reaches s4");
    report.view.members[2].state = "dead".to_owned();
    let found = diagnose(&report);
    assert!(found.len() == 3 && found[2].what.ends_with("s4 is down or cut off"), "{found:?}");
}

#[test]
fn older_servers_are_named() {
    let mut report = report(&[("c1", Reach::Both), ("c2", Reach::Both)]);
    for member in &mut report.view.members[1..] {
        member.tags.insert(SERVED_CELL.to_owned(), "x".to_owned());
    }
    report.view.members[1].tags.insert("coord-health".to_owned(), "healthy".to_owned());
    let found = diagnose(&report);
    assert!(found.len() == 1 && found[0].what.ends_with("older one at c2"), "{found:?}");
}

#[test]
fn a_member_that_is_left_behind_is_named() {
    let mut report = report(&[("b", Reach::Both)]);
    report.left_behind = parse_left_behind(
        "rumormill_members_left_behind 1\nrumormill_member_left_behind{member=\"b\"} 1\n",
    );
    let found: Vec<_> = diagnose(&report).into_iter().map(|finding| finding.what).collect();
    assert_eq!(found, ["b cannot keep up with the broadcasts of this node"]);
}

/// Returns the report of a node that cannot read Raft's list. Each server has its state and its announced health, which
/// is empty before the cell has formed.
fn gossiped_report(servers: &[(&str, &str)]) -> Report {
    let mut report = report(&[("b", Reach::Both)]);
    for (index, &(state, health)) in servers.iter().enumerate() {
        let mut server = member(&format!("s{index}"), Reach::Both);
        server.state = state.to_owned();
        server.tags.insert(CELL.to_owned(), format!("894{index}"));
        if !health.is_empty() {
            server.tags.insert(SERVED_CELL.to_owned(), "1".to_owned());
            server.tags.insert(kv_config::member_role::HEALTH.to_owned(), health.to_owned());
        }
        report.view.members.push(server);
    }
    report
}

#[test]
fn gossip_alone_shows_a_cell_that_does_not_work() {
    let (well, lost, dead) = (("alive", "healthy"), ("alive", "no-leader"), ("dead", "healthy"));
    let cases = [
        (&[("alive", ""); 2][..], "has not formed", "gossip knows 2"),
        (&[lost; 3][..], "has no leader", "10.0.0.2:8940, 10.0.0.2:8941, 10.0.0.2:8942"),
        (&[lost, dead, dead][..], "lost its quorum", "s1, s2"),
        (&[lost, ("left", "healthy"), ("left", "healthy")][..], "lost its quorum", "s1, s2"),
        (&[dead; 3][..], "lost its quorum", "s0, s1, s2"),
    ];
    for (servers, what, fix) in cases {
        let found = diagnose(&gossiped_report(servers));
        assert!(found[0].what.contains(what) && found[0].fix.contains(fix), "{found:?}");
    }
    for servers in [[well; 3], [well, well, ("alive", "")], [("left", "healthy"); 3]] {
        assert_eq!(diagnose(&gossiped_report(&servers)), []);
    }
}

#[test]
fn the_raft_port_of_a_server_that_only_gossip_reaches_is_named() {
    let view = gossiped_report(&[("alive", "healthy"); 3]).view;
    let report = Report { view, ..server_report(Some(0), &["healthy", "healthy", "unreachable"]) };
    assert!(diagnose(&report)[1].fix.contains("(TCP to 10.0.0.2:8942)"));
}
