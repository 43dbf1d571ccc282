//! Each fault is reported with its fix.

use std::collections::BTreeMap;

use rumormill::{Reach, StreamError, StreamFailure};
use serde_json::json;

use super::gossip::SAME_FAULT_MS;
use super::*;
use crate::answers::{Change, ChangeKind, HostFault, MemberView, MembersView, NameView};
use crate::member_role::{CELL, DAMAGE, HTTP, SERVED_CELL};
use crate::port_diagnosis::why_not_joined;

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

fn evidence(others: &[(&str, Reach)]) -> Evidence {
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
    Evidence { view, now_ms: 200_000, ..Evidence::new(false) }
}

#[test]
fn a_node_that_is_well_has_no_findings() {
    let mut evidence = evidence(&[("b", Reach::Both)]);
    evidence.mtu = Some(1_500);
    evidence.add_metrics(
        "# HELP x y\nrumormill_kv_clock_off_ms 3\nrumormill_members{state=\"alive\"} 2\n",
    );
    assert_eq!(diagnose(&evidence), []);
}

#[test]
fn a_first_node_has_only_notes() {
    let mut first = evidence(&[]);
    first.unready = Some(MAY_BE_KNOWN.to_owned());
    assert_eq!(diagnose(&first).iter().map(|it| it.is_note).collect::<Vec<_>>(), [true, true]);
    first.unready = Some("the node is leaving".to_owned());
    assert!(!diagnose(&first)[0].is_note);
}

#[test]
fn blocked_udp_is_a_note_with_a_tunnel_and_a_fault_without() {
    let found = diagnose(&evidence(&[("b", Reach::Tunneled), ("c", Reach::StreamsOnly)]));
    let found: Vec<_> = found.iter().map(|it| (&*it.what, it.is_note)).collect();
    let fault = ("TCP reaches c, UDP does not, or the answers get lost", false);
    assert_eq!(found, [fault, ("only TCP reaches b, so datagrams take a tunnel", true)]);
}

#[test]
fn each_trouble_is_named_with_its_way_out() {
    let say = |evidence: &Evidence| {
        let found = diagnose(evidence);
        assert_eq!(found.len(), 1, "{found:?}");
        format!("{}: {}", found[0].what, found[0].fix)
    };
    let mut alone = evidence(&[]);
    assert!(say(&alone).contains("kv-demo join"));
    alone.view.seeds_waiting = 1;
    alone.unready = Some("nobody reached".to_owned());
    alone.changes.push(change(0, ChangeKind::SeedFailed, "10.0.0.9:7946", "refused"));
    assert!(say(&alone).starts_with("10.0.0.9:7946 does not answer: refused"));

    let mut blocked = evidence(&[("b", Reach::DatagramsOnly), ("c", Reach::Both)]);
    blocked.view.members[1].rtt_us = Some(500);
    assert!(say(&blocked).ends_with("open TCP to 10.0.0.2:7946 in the firewalls between"));
    let all = evidence(&[("b", Reach::StreamsOnly), ("c", Reach::StreamsOnly)]);
    assert!(say(&all).contains("b and c") && say(&all).contains("let this host send UDP"));

    for (figure, hint) in [
        ("label_mismatches_recently", "--label"),
        ("undecryptable_recently", "--encrypt-key-file"),
        ("kv_clock_off_ms", "chrony"),
        ("access_file_failing", "--access-file"),
    ] {
        let mut evidence = evidence(&[("b", Reach::Both)]);
        evidence.figures.insert(figure.to_owned(), 501);
        assert!(say(&evidence).contains(hint), "{figure}");
    }
    let mut narrow = evidence(&[("b", Reach::Both)]);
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
    let mut evidence = evidence(&[
        ("n2", Reach::DatagramsOnly),
        ("n3", both),
        ("n4", both),
        ("n5", Reach::StreamsOnly),
        ("n6", both),
    ]);
    for (index, state) in [(2, "dead"), (3, "dead"), (4, "suspect"), (5, "left")] {
        evidence.view.members[index].state = state.to_owned();
    }
    (evidence.view.live, evidence.view.health, evidence.mtu) = (3, 2, Some(1_280));
    evidence.changes.push(change(100_000, ChangeKind::Reach, "n2", ""));
    evidence.changes.push(change(110_000, ChangeKind::Failed, "n3", ""));
    let cut = Problem::new(
        "n3, n4 and n5 do not answer any more",
        "check whether they run, and whether the network and its firewalls let UDP and TCP through to 10.0.0.2:7946 \
         and to the others",
    );
    // Only a member that has never answered may have a wrong address.
    assert!(diagnose(&evidence)[0].fix.ends_with("correct it with --advertise"));
    evidence.view.members.iter_mut().for_each(|member| member.rtt_us = Some(500));
    assert_eq!(diagnose(&evidence), std::slice::from_ref(&cut));

    // A port blocked long before is a fault of its own.
    evidence.changes[0].at_ms = 0;
    let found = diagnose(&evidence);
    assert!(found.len() == 2 && found[1].fix.contains("TCP"), "{found:?}");

    // A node whose members have all failed needs no seed.
    evidence.view.members[1].state = "left".to_owned();
    evidence.view.live = 1;
    assert_eq!(diagnose(&evidence), [cut]);
    evidence.view.members.truncate(3);
    assert_eq!(diagnose(&evidence)[0].what, "n3 does not answer any more");
}

#[test]
fn what_this_machine_lacks_is_named_whatever_else_is_wrong() {
    let mut alone = evidence(&[]);
    alone.unready = Some(format!("{}\n", HostFault::DiskFull));
    let found = diagnose(&alone);
    assert_eq!(found[0].fix, "make room on it");
    assert!(found.len() == 2 && found[0].what.contains("the disk with the store is full"));
}

#[test]
fn a_doubtful_guess_of_the_address_is_only_a_note_that_names_the_flag() {
    for (metric, doubt) in [("alone", "although it has seeds"), ("not_default", "default address")]
    {
        let mut evidence = evidence(&[("b", Reach::Both)]);
        evidence.add_metrics(&format!("rumormill_guessed_address_{metric} 0\n"));
        assert_eq!(diagnose(&evidence), []);
        evidence.add_metrics(&format!("rumormill_guessed_address_{metric} 1\n"));
        let [note] = &diagnose(&evidence)[..] else { panic!("{metric}") };
        assert!(note.is_note && note.what.contains(doubt) && note.fix.contains("--advertise"));
    }
}

#[test]
fn a_port_of_another_service_is_no_matter_of_firewalls() {
    let answer = rumormill::wire::DecodeError::UnexpectedType(b'H');
    let why = why_not_joined(&StreamFailure::Answer(answer.into()));
    let mut alone = evidence(&[]);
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
    let mut evidence = evidence(&[("c1", Reach::Both), ("b", Reach::Both)]);
    evidence.view.members[1].tags.insert(CELL.to_owned(), "8300".to_owned());
    evidence.view.members[1].tags.insert(SERVED_CELL.to_owned(), "1".to_owned());
    assert_eq!(diagnose(&evidence), []);
    evidence.view.members.truncate(2);
    let found = diagnose(&evidence);
    assert!(found.len() == 1 && found[0].fix.contains("kv-demo join"), "{found:?}");
}

#[test]
fn two_cells_in_one_cluster_are_named() {
    let mut evidence = evidence(&[("c1", Reach::Both), ("c2", Reach::Both), ("b", Reach::Both)]);
    for (member, cell) in [(1, "x"), (2, "y")] {
        evidence.view.members[member].tags.insert(SERVED_CELL.to_owned(), cell.to_owned());
    }
    let found = diagnose(&evidence);
    assert!(found.len() == 1 && found[0].what.ends_with("that of c1; that of c2"), "{found:?}");
    evidence.view.members[2].tags.insert(SERVED_CELL.to_owned(), "x".to_owned());
    assert_eq!(diagnose(&evidence), []);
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
        let mut alone = evidence(&[]);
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
    let mut alone = evidence(&[]);
    (alone.view.seeds_waiting, alone.is_seed_port_closed) = (1, true);
    alone.changes.push(change(0, ChangeKind::SeedFailed, "10.0.0.9:7946", "nobody answers there"));
    let fix = &diagnose(&alone)[0].fix;
    assert!(fix.contains("nothing listens") && !fix.contains("firewall"), "{fix}");
}

#[test]
fn a_firewall_is_certain_only_if_the_loss_lasts() {
    let mut evidence = evidence(&[("b", Reach::StreamsOnly)]);
    evidence.changes.push(change(evidence.now_ms - 1_000, ChangeKind::Reach, "b", ""));
    assert!(diagnose(&evidence)[0].fix.contains("if it lasts a minute, open UDP"));
    evidence.now_ms += SAME_FAULT_MS;
    assert!(diagnose(&evidence)[0].fix.starts_with("open UDP"));
}

#[test]
fn a_survivor_is_not_called_slow() {
    let is_called_slow =
        |evidence: &Evidence| diagnose(evidence).iter().any(|it| it.what.contains("slow"));
    // The others have died and are forgotten, so that no answer lowers the score.
    let mut alone = evidence(&[]);
    alone.view.health = 5;
    assert!(!is_called_slow(&alone));
    // The others have died and are back.
    let mut evidence = evidence(&[("b", Reach::Both)]);
    evidence.view.health = 5;
    evidence.changes.push(change(evidence.now_ms - 20_000, ChangeKind::Failed, "b", ""));
    assert!(!is_called_slow(&evidence));
    evidence.now_ms += SAME_FAULT_MS;
    assert!(is_called_slow(&evidence));
    evidence.view.health = 1;
    assert!(!is_called_slow(&evidence));
}

#[test]
fn damaged_disks_of_live_servers_are_named() {
    let mut evidence = evidence(&[("c1", Reach::Both), ("c2", Reach::Both), ("c3", Reach::Both)]);
    for (member, damage) in [(1, "full-disk"), (2, "lost-entries"), (3, "full-disk")] {
        evidence.view.members[member].tags.insert(DAMAGE.to_owned(), damage.to_owned());
    }
    evidence.view.members[3].state = "left".to_owned();
    let found: Vec<_> = diagnose(&evidence).into_iter().map(|finding| finding.what).collect();
    let server = "the disk of the cell's server";
    assert_eq!(
        found,
        [format!("{server} c1 is full"), format!("{server} c2 is damaged (lost-entries)")]
    );
}

#[test]
fn an_old_counter_is_no_finding() {
    for metric in ["undecryptable", "label_mismatches"] {
        let mut evidence = evidence(&[("b", Reach::Both)]);
        evidence.figures.insert(format!("{metric}_total"), 9);
        evidence.figures.insert(format!("{metric}_recently"), 1);
        assert!(diagnose(&evidence)[0].what.ends_with("in the last minute"));
        evidence.figures.insert(format!("{metric}_recently"), 0);
        assert_eq!(diagnose(&evidence), []);
    }
}

/// Returns the evidence of a server whose cell has the voters `s0`, `s1`, ... in these states.
fn server_evidence(leader: Option<usize>, states: &[&str]) -> Evidence {
    let server = |(index, health): (usize, &&str)| json!({ "Node": format!("s{index}"), "Voter": true, "Leader": leader == Some(index), "Health": health });
    // The findings must follow the names, in whatever order Raft lists the servers.
    let servers: Vec<_> = states.iter().enumerate().rev().map(server).collect();
    let cell = CellReport::parse(&json!({ "Servers": servers }).to_string());
    Evidence { is_server: true, cell, ..evidence(&[]) }
}

#[test]
fn each_fault_of_a_cell_is_named_with_the_worst_first() {
    let (well, dead, spent) = ("healthy", "unreachable", "no failure tolerance");
    let cases: [(Option<usize>, &[&str], &[&str]); 12] = [
        (Some(0), &[well], &[]),
        (Some(0), &[well; 3], &[]),
        (None, &[], &["has not joined"]),
        (Some(0), &[well, well, dead], &[spent, "s2 is down"]),
        (Some(0), &[well, well, well, well, dead], &["s4 is down"]),
        (Some(0), &[well, well, "catching-up"], &[spent, "s2 lags"]),
        (Some(0), &[well, well, "no-leader"], &[spent, "s2 does not hear"]),
        (None, &[well, well, "no-leader"], &[spent, "s2 does not hear"]),
        (None, &["no-leader"; 3], &["has no leader"]),
        (Some(2), &[well, well, dead], &["has no leader", "s2 is down"]),
        (None, &["no-leader", dead, dead], &["lost its quorum", "s1 is down", "s2 is down"]),
        (Some(0), &[well, "disk-full", "disk-stalled"], &["may fail", "s1 is full", "s2 hangs"]),
    ];
    for (leader, states, expected) in cases {
        let found = diagnose(&server_evidence(leader, states));
        let is_expected = found.iter().zip(expected).all(|(it, words)| it.what.contains(words));
        assert!(is_expected && found.len() == expected.len(), "{states:?}: {found:?}");
    }
}

#[test]
fn a_fault_that_gossip_and_raft_both_know_is_named_once() {
    let mut evidence =
        server_evidence(Some(0), &["healthy", "healthy", "healthy", "disk-full", "unreachable"]);
    evidence.view = self::evidence(&[("s3", Reach::Both), ("s4", Reach::Both)]).view;
    evidence.view.members[1].tags.insert(DAMAGE.to_owned(), "full-disk".to_owned());
    assert!(diagnose(&evidence)[2].fix.contains("--peers"), "gossip still reaches s4");
    evidence.view.members[2].state = "dead".to_owned();
    let found = diagnose(&evidence);
    assert!(found.len() == 3 && found[2].what.ends_with("s4 is down or cut off"), "{found:?}");
}

#[test]
fn older_servers_are_named() {
    let mut evidence = evidence(&[("c1", Reach::Both), ("c2", Reach::Both)]);
    for member in &mut evidence.view.members[1..] {
        member.tags.insert(SERVED_CELL.to_owned(), "x".to_owned());
        member.tags.insert("coord-level".to_owned(), "3".to_owned());
    }
    evidence.view.members[1].tags.insert("coord-level".to_owned(), "4".to_owned());
    let found = diagnose(&evidence);
    assert!(found.len() == 1 && found[0].what.ends_with("older one at c2"), "{found:?}");
}

#[test]
fn a_member_that_is_left_behind_is_named() {
    let mut evidence = evidence(&[("b", Reach::Both)]);
    evidence.add_metrics(
        "rumormill_members_left_behind 1\nrumormill_member_left_behind{member=\"b\"} 1\n",
    );
    let found: Vec<_> = diagnose(&evidence).into_iter().map(|finding| finding.what).collect();
    assert_eq!(found, ["b cannot keep up with the broadcasts of this node"]);
}

/// Returns the evidence of `me` in a cluster with `b`. `without_relays` has the members that do not relay, and their routes.
fn route_evidence(route: &str, without_relays: &[(&str, &str)]) -> Evidence {
    let mut lines = vec![
        format!("rumormill_broadcast_route{{route=\"{route}\"}} 1"),
        format!("rumormill_members_without_relays {}", without_relays.len()),
    ];
    lines.extend(without_relays.iter().map(|(member, route)| {
        format!("rumormill_member_without_relays{{member=\"{member}\",route=\"{route}\"}} 1")
    }));
    let mut evidence = evidence(&[("b", Reach::Both)]);
    evidence.add_metrics(&lines.join("\n"));
    // A cell's server adds its metrics in several parts.
    evidence.add_metrics("rumormill_cell_voters 1\n");
    evidence
}

#[test]
fn a_note_names_the_route_and_the_member_that_forces_it() {
    for (route, member, words) in [
        ("trees", ("b", "trees"), "by trees instead of relays, because b cannot relay"),
        ("trees", ("me", "trees"), "by trees instead of relays, because of the settings of this"),
        ("gossip", ("me", "gossip"), "by gossip instead of relays, because of the settings of"),
        ("relays", ("b", "gossip"), "reach b only by gossip"),
    ] {
        let found = diagnose(&route_evidence(route, &[member]));
        assert!(found.len() == 1 && found[0].is_note && found[0].what.contains(words), "{found:?}");
    }
}

#[test]
fn a_route_that_all_members_have_chosen_needs_no_note() {
    assert_eq!(diagnose(&route_evidence("relays", &[])), []);
    for route in ["trees", "gossip"] {
        let evidence = route_evidence(route, &[("me", route), ("b", route)]);
        assert_eq!((diagnose(&evidence), evidence.broadcast_route()), (vec![], Some(route)));
    }
}

#[test]
fn a_neighbour_that_is_no_member_is_a_fault() {
    let mut evidence = evidence(&[("b", Reach::Both)]);
    evidence.add_metrics(
        "rumormill_broadcast_route{route=\"relays\"} 1\nrumormill_neighbor_unknown{address=\"[::1]:9\"} 1\n",
    );
    let found = diagnose(&evidence);
    assert!(
        found.len() == 1 && !found[0].is_note && found[0].what.ends_with("[::1]:9"),
        "{found:?}"
    );
}

/// Returns the evidence of a node that cannot read Raft's list. Each server has its state and its announced health, which
/// is empty before the cell has formed.
fn gossiped_evidence(servers: &[(&str, &str)]) -> Evidence {
    let mut evidence = evidence(&[("b", Reach::Both)]);
    for (index, &(state, health)) in servers.iter().enumerate() {
        let mut server = member(&format!("s{index}"), Reach::Both);
        server.state = state.to_owned();
        server.tags.insert(CELL.to_owned(), format!("894{index}"));
        if !health.is_empty() {
            server.tags.insert(SERVED_CELL.to_owned(), "1".to_owned());
            server.tags.insert(crate::member_role::HEALTH.to_owned(), health.to_owned());
        }
        evidence.view.members.push(server);
    }
    evidence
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
        (&[well, well, lost][..], "s2 does not hear the leader", "10.0.0.2:8942"),
    ];
    for (servers, what, fix) in cases {
        let found = diagnose(&gossiped_evidence(servers));
        assert!(found[0].what.contains(what) && found[0].fix.contains(fix), "{found:?}");
    }
    for servers in [[well; 3], [well, well, ("alive", "")], [("left", "healthy"); 3]] {
        assert_eq!(diagnose(&gossiped_evidence(&servers)), []);
    }
}

#[test]
fn the_raft_port_of_a_server_that_only_gossip_reaches_is_named() {
    let view = gossiped_evidence(&[("alive", "healthy"); 3]).view;
    let evidence =
        Evidence { view, ..server_evidence(Some(0), &["healthy", "healthy", "unreachable"]) };
    assert!(diagnose(&evidence)[1].fix.contains("(TCP to 10.0.0.2:8942)"));
}

#[test]
fn the_http_ports_of_a_cell_that_cannot_be_reached_are_named() {
    let mut evidence = gossiped_evidence(&[("alive", "healthy")]);
    evidence.view.members[2].tags.insert(HTTP.to_owned(), "0.0.0.0:8500".to_owned());
    evidence.add_cell(r#"{"Error": "no response in time"}"#).unwrap();
    let found = diagnose(&evidence);
    assert!(found[0].is_outage && found[0].fix.contains("(TCP to 10.0.0.2:8500)"), "{found:?}");
}

#[test]
fn a_client_describes_the_cell_within_limits() {
    let mut evidence = evidence(&[("b", Reach::Both)]);
    let crowd = json!({ "Servers": vec![json!({}); 257] }).to_string();
    for text in ["1", "[]", "{", &crowd] {
        assert!(evidence.add_cell(text).is_err(), "{text}");
    }
    for text in ["", "{}", r#"{"Servers": 1, "Error": [], "Redis": {"Bytes": -1}}"#] {
        evidence.add_cell(text).unwrap();
        assert_eq!(diagnose(&evidence), []);
    }
}

#[test]
fn tombstones_that_cover_little_time_are_a_note_only_once_an_absence_exceeds_that_time() {
    let mut evidence = evidence(&[("b", Reach::Both)]);
    evidence.add_metrics("rumormill_kv_tombstones_cover_seconds 90\n");
    assert_eq!(diagnose(&evidence), []);
    evidence.add_metrics("rumormill_kv_member_outlasts_tombstones{member=\"c\"} 1\n");
    let found = diagnose(&evidence);
    assert!(found.len() == 1 && found[0].is_note, "{found:?}");
    assert!(
        found[0].what.starts_with("c has been absent for longer than the tombstones cover (90 s)")
    );
}

#[test]
fn memory_that_runs_out_is_a_note() {
    let mut evidence = evidence(&[("b", Reach::Both)]);
    evidence.store_bytes_max = 1_000;
    for (bytes, notes) in [(900, 1), (901, 3)] {
        evidence.store_bytes = bytes;
        let redis = json!({ "Bytes": bytes, "MaxBytes": 1_000, "Policy": "noeviction", "OthersAllow": ["s1"] });
        evidence.add_redis(&redis);
        let found = diagnose(&evidence);
        assert!(found.len() == notes && found.iter().all(|it| it.is_note), "{found:?}");
    }
}

#[test]
fn a_failing_service_is_a_note_unless_maintenance_explains_it() {
    let check = |service, status, kind| json!({ "Node": "b", "ServiceName": service, "Status": status, "Type": kind });
    let cases = [
        (2, json!([]), ""),
        (1, json!([check("web", "critical", "maintenance")]), ""),
        (1, json!([check("", "critical", "maintenance")]), ""),
        (1, json!([]), "the service web is failing, with 1 of 2"),
        (
            1,
            json!([check("Web", "critical", "tcp"), check("web", "warning", "ttl")]),
            "is failing on b",
        ),
        (0, json!([check("web", "critical", "maintenance")]), "has no healthy instance"),
        (2, json!([check("web", "warning", "ttl")]), "the service web has a warning on b"),
        (1, json!([check("", "critical", "ttl")]), "a node check does not pass on b"),
    ];
    for (healthy, checks, words) in cases {
        let mut evidence = evidence(&[("b", Reach::Both)]);
        evidence.services.push(NameView {
            name: "web".to_owned(),
            count: 2,
            healthy,
            tags: Vec::new(),
        });
        evidence.checks = serde_json::from_value(checks).unwrap();
        let found = diagnose(&evidence);
        assert_eq!(found.len(), usize::from(!words.is_empty()), "{words}: {found:?}");
        let is_expected =
            |it: &Problem| it.is_note && it.is_outage == (healthy == 0) && it.what.contains(words);
        assert!(found.iter().all(is_expected), "{words}: {found:?}");
    }
}
