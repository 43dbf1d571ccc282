//! Whole comparisons in virtual time, checked against what theory says of them.

use core::time::Duration;
use std::path::Path;

use super::plan::RunSpec;
use super::result::Omission;
use super::*;
use crate::metrics::Runtime;
use crate::summary::estimate::Better;
use crate::topology::{Graph, Topology};

fn plan(topology: Topology, nodes: usize) -> Plan {
    let setup = Setup {
        runtime: Runtime::Sim,
        seed: 1,
        repeats: 5,
        broadcasts: 8,
        interval_ms: 200,
        payload_bytes: 100,
        link_bits_per_second: None,
        failure: None,
    };
    Plan {
        setup,
        graph: Graph::of(topology, nodes, 1).unwrap(),
        link_delay: None,
        rows: Vec::new(),
    }
}

fn run(plan: Plan) -> Comparison {
    Testbed::new(plan).unwrap().compare(Path::new("unused"), &|| {}).unwrap()
}

fn gain(comparison: &Comparison, before: Row, after: Row) -> Gain {
    *comparison.gains.iter().find(|gain| (gain.before, gain.after) == (before, after)).unwrap()
}

#[track_caller]
fn assert_within(percent: f64, value: f64, expected: f64, what: &str) {
    assert!(
        (value - expected).abs() <= expected * percent / 100.0 + 1e-9,
        "{what}: {value}, not {expected}"
    );
}

/// Checks that the brief text has the table and these phrases, and leaves two of 24 lines for the path and the prompt.
#[track_caller]
fn check_brief_text(comparison: &Comparison, phrases: &[&str]) {
    let text = comparison.to_brief_text(80);
    assert!(text.lines().count() <= 22, "{text}");
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    assert!(text.contains(comparison.sheet().to_text(80).trim_end()), "{text}");
    assert!(text.matches(" vs ").count() <= 6, "{text}");
    for phrase in phrases {
        assert!(text.replace('\n', " ").contains(phrase), "{phrase}\n{text}");
    }
}

/// Checks the crossings of 16 nodes against closed forms. `distance` is the mean distance of two different nodes.
fn check_crossings(topology: Topology, distance: f64) {
    const NODES: f64 = 16.0;
    // Each node sends 4 × ⌈log10 17⌉ copies.
    const COPIES: f64 = NODES * 8.0;
    let rows = Row::ALL.into_iter().filter(|row| row.targets() != Targets::Overlay).collect();
    let mut fixed = Plan { rows, ..plan(topology, 16) };
    fixed.rows.retain(|&row| row != Row::Repaired && !row.uses_relays());
    // One overlay has only 15 to 32 links, so the mean needs many overlays.
    let mut overlays =
        Plan { rows: vec![Row::OverlayTicks, Row::OverlayAtOnce], ..plan(topology, 16) };
    (overlays.setup.repeats, overlays.setup.broadcasts) = (200, 1);
    for figures in run(fixed).rows.into_iter().chain(run(overlays).rows) {
        let what = format!("{topology}, {}", figures.row);
        let copies = if figures.row == Row::Pruned { NODES - 1.0 } else { COPIES };
        let (percent, per_copy) = match figures.row.targets() {
            Targets::Neighbours => (0.0, 1.0),
            Targets::Members | Targets::Overlay | Targets::Relays | Targets::Paths => {
                (3.0, distance)
            }
        };
        assert_within(percent, figures.copies.mean, copies, &what);
        assert_within(percent, figures.crossings.mean, copies * per_copy, &what);
        assert_within(0.001, figures.link_copies.iter().sum(), figures.crossings.mean, &what);
        assert_within(0.001, figures.link_bytes.iter().sum(), figures.bytes.mean, &what);
        println!("{what}: {} crossings, closed form {:.1}", figures.crossings, copies * per_copy);
    }
}

#[test]
fn crossings_on_a_bus_follow_the_closed_forms() {
    check_crossings(Topology::Bus, (16.0 + 1.0) / 3.0);
}

#[test]
fn crossings_on_a_ring_follow_the_closed_forms() {
    check_crossings(Topology::Ring, 16.0 * 16.0 / 4.0 / 15.0);
}

#[test]
fn crossings_on_a_hypercube_follow_the_closed_forms() {
    check_crossings(Topology::Hypercube, 4.0 * 16.0 / 2.0 / 15.0);
}

#[test]
fn on_a_complete_network_with_equal_delays_matching_gains_nothing() {
    let sizes: &[usize] = if crate::is_whole() { &[4, 16, 32] } else { &[4, 16] };
    for &nodes in sizes {
        let comparison = run(Plan { rows: Row::ALL[..7].to_vec(), ..plan(Topology::Full, nodes) });
        let matching = comparison.gains.iter().filter(|gain| gain.effect == Effect::Matching);
        assert_eq!(matching.clone().count(), 4);
        for gain in matching {
            assert!(matches!(gain.time_ms.verdict, Verdict::Equal | Verdict::NotShown), "{gain:?}");
            assert_eq!(gain.crossings.verdict, Verdict::Equal, "{gain:?}");
        }
        let sentences = comparison.findings().remove(0).sentences.join(" ");
        assert!(
            sentences.contains("equal time (10 ms)") && !sentences.contains("saves"),
            "{sentences}"
        );
        // The control does not hide the other effects.
        let at_once = gain(&comparison, Row::MembersTicks, Row::MembersAtOnce);
        assert_eq!(at_once.time_ms.verdict, Verdict::Gain);
    }
}

#[test]
fn on_a_hypercube_each_effect_gains_what_it_should() {
    let comparison = run(plan(Topology::Hypercube, 16));
    let verdicts = |before, after| {
        let gain = gain(&comparison, before, after);
        (gain.time_ms.verdict, gain.crossings.verdict)
    };
    assert_eq!(verdicts(Row::MembersAtOnce, Row::NeighboursAtOnce), (Verdict::Gain, Verdict::Gain));
    assert_eq!(
        verdicts(Row::NeighboursTicks, Row::NeighboursAtOnce),
        (Verdict::Gain, Verdict::Equal)
    );
    assert_eq!(verdicts(Row::NeighboursAtOnce, Row::Pruned).1, Verdict::Gain);
    // A flood takes as long as the longest path, which has four links.
    assert_within(
        0.0,
        comparison.figures(Row::NeighboursAtOnce).unwrap().time_ms.mean,
        40.0,
        "flood",
    );
    assert_within(0.0, comparison.figures(Row::Pruned).unwrap().busiest_link.mean, 1.0, "tree");
    check_brief_text(
        &comparison,
        &[
            "Default relays vs classic gossip: ",
            "Neighbours vs random members, at ticks: ",
            "At once vs at ticks, to neighbours: 87 % less time, equal crossings.",
            "88 % fewer crossings. Relays vs neighbours with pruning: ",
            "113 % more crossings. Paths vs default relays: ",
            "equal time, 53 % fewer crossings. So few runs",
        ],
    );
    let text = comparison.to_text(80);
    assert!(text.contains("saves 113 link crossings (88 %, from 128 to 15)"), "{text}");
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    assert_eq!(comparison.sheet().blocks(80).len(), 1, "{text}");
    assert_eq!(
        run(plan(Topology::Hypercube, 16)),
        comparison,
        "the same seed gives the same result"
    );
}

#[test]
fn on_a_bus_without_delays_matching_loses_time_at_ticks() {
    let rows = vec![Row::MembersTicks, Row::NeighboursTicks];
    let comparison =
        run(Plan { rows, link_delay: Some(Duration::ZERO), ..plan(Topology::Bus, 16) });
    let [gain] = comparison.gains[..] else { panic!("{:?}", comparison.gains) };
    assert_eq!((gain.time_ms.verdict, gain.crossings.verdict), (Verdict::Loss, Verdict::Gain));
}

#[test]
fn a_dead_node_on_a_bus_stops_matching_but_neither_random_gossip_nor_repair() {
    let mut plan = plan(Topology::Bus, 16);
    plan.setup.failure = Some(Failure::Node(7));
    let comparison = run(plan);
    let reached = |row| comparison.figures(row).unwrap().reached_percent.mean;
    assert!(reached(Row::MembersTicks) > 99.0 && reached(Row::Repaired) > 99.0, "{comparison:?}");
    // An origin reaches 6 or 7 of the 14 other live nodes.
    assert!((600.0 / 14.0..=50.0).contains(&reached(Row::NeighboursAtOnce)));
    let gain = gain(&comparison, Row::MembersAtOnce, Row::NeighboursAtOnce);
    assert_eq!(gain.reached_percent.verdict, Verdict::Loss);
    assert_eq!([gain.time_ms.verdict, gain.crossings.verdict], [Verdict::NotComparable; 2]);
    check_brief_text(
        &comparison,
        &["Node8 down", "Repair vs pruning alone: 100 % reached instead of 4"],
    );
    assert!(!comparison.sentence(&gain).contains("saves"));
}

#[test]
fn a_rare_miss_is_a_remark_and_is_never_rounded_to_all_nodes() {
    let rows = vec![Row::MembersAtOnce, Row::NeighboursAtOnce];
    let mut comparison = run(Plan { rows, ..plan(Topology::Hypercube, 4) });
    let text = |comparison: &mut Comparison, percents: [f64; 3]| {
        let pairs = percents.map(|percent| (percent, 100.0));
        let reach = Difference::of_pairs(&pairs, Better::Higher);
        comparison.rows[0].reached_percent = reach.before;
        comparison.gains[0].reached_percent = reach;
        comparison.to_text(1_000)
    };
    let rare = text(&mut comparison, [100.0, 100.0, 99.9]);
    assert!(rare.contains(" kB\n") && !rare.contains("reaches"), "{rare}");
    assert!(rare.contains("\"random members, at once\" reached 99.9 %."), "{rare}");
    assert!(rare.contains("So few runs can miss a rare event"), "{rare}");
    check_brief_text(&comparison, &["missed a node: \"random members, at once\" reached 99.9 %."]);
    let steady = text(&mut comparison, [99.98; 3]);
    assert!(steady.contains("reaches 100 % of the nodes instead of 99.9 %;"), "{steady}");
    let many = text(&mut comparison, [90.0; 3]);
    assert!(many.contains(" 90 % ") && !many.contains("kB"), "{many}");
}

#[test]
fn a_failed_link_of_a_ring_carries_nothing_and_its_copies_go_the_long_way() {
    let mut plan = plan(Topology::Ring, 16);
    plan.setup.failure = Some(Failure::Link(0, 1));
    let comparison = run(plan);
    assert!(comparison.rows.iter().all(|figures| figures.link_bytes[0] < 1e-9));
    // Each end of the link sends 4 of its 8 copies to the other end, over 15 links instead of one.
    let crossings = comparison.figures(Row::NeighboursTicks).unwrap().crossings.mean;
    assert_within(0.0, crossings, 128.0 + 8.0 * 14.0, "crossings");
}

#[test]
fn a_narrow_link_adds_the_time_of_transmission_to_every_hop() {
    let mut plan = Plan { rows: vec![Row::Pruned], ..plan(Topology::Ring, 8) };
    (plan.setup.payload_bytes, plan.setup.link_bits_per_second) = (10_000, Some(1_000_000));
    let figures = run(plan).rows.remove(0);
    let bytes_per_copy = figures.bytes.mean / figures.crossings.mean;
    assert_within(2.0, bytes_per_copy, 10_000.0, "bytes");
    assert_within(1.0, figures.time_ms.mean, 4.0 * (10.0 + bytes_per_copy * 8.0 / 1_000.0), "time");
}

fn relay_plan(topology: Topology, nodes: usize) -> Plan {
    let mut plan = Plan { rows: vec![Row::Pruned, Row::Relays], ..plan(topology, nodes) };
    (plan.setup.repeats, plan.setup.broadcasts) = (2, 2);
    plan
}

#[test]
fn relays_have_the_quick_settings_without_probes_and_push_pulls() {
    let testbed = Testbed::new(relay_plan(Topology::Ring, 4)).unwrap();
    let spec = RunSpec::new(&testbed, Row::Relays, 0);
    let settings = kv_config::settings::Settings::new(plan::PRESET, spec.mode(), spec.overrides(0));
    let (mut config, quick) = (settings.config(), rumormill::Config::quick());
    config.probe_interval = quick.probe_interval;
    config.push_pull_interval = quick.push_pull_interval;
    assert_eq!(format!("{config:?}"), format!("{quick:?}"));
    assert!(spec.links(0).is_empty());
}

#[test]
fn relays_pay_for_their_longer_paths_and_for_their_acks() {
    // Without delays there is one region, whose nodes send no pings, and the origin serves each node directly.
    let comparison =
        run(Plan { link_delay: Some(Duration::ZERO), ..relay_plan(Topology::Hypercube, 8) });
    let relays = comparison.figures(Row::Relays).unwrap();
    let totals = relays.totals.unwrap();
    assert_within(0.0, relays.copies.mean, 7.0, "copies");
    assert_within(0.0, totals.crossings.mean, 2.0 * 12.0, "each copy has an ack");
    assert!(totals.bytes.mean > relays.bytes.mean + 12.0 * 28.0, "{relays:?}");
    let text = comparison.to_text(1_000);
    assert!(text.contains("adds 5 link crossings (71 %, from 7 to 12). Counting acks"), "{text}");
}

#[test]
fn relays_reach_every_node_of_a_faultless_network_without_waiting_for_repair() {
    let mut plan = Plan { rows: vec![Row::Relays], ..plan(Topology::Hypercube, 8) };
    (plan.setup.repeats, plan.setup.broadcasts) = (30, 16);
    let relays = run(plan).rows.remove(0);
    assert_within(0.0, relays.reached_percent.mean, 100.0, "reached nodes");
    assert_within(10.0, relays.time_ms.mean, 30.0, "the longest path has three links");
}

#[test]
fn all_pieces_of_a_relayed_payload_count_as_bytes_of_one_copy() {
    let mut plan = relay_plan(Topology::Full, 4);
    plan.setup.payload_bytes = 5_000;
    let relays = run(plan).rows.remove(1);
    assert_within(0.0, relays.copies.mean, 3.0, "copies");
    assert!((15_000.0..17_500.0).contains(&relays.bytes.mean), "{relays:?}");
}

fn paths_plan(topology: Topology, nodes: usize) -> Plan {
    Plan { rows: vec![Row::Relays, Row::Paths], ..plan(topology, nodes) }
}

#[test]
fn paths_cross_each_link_about_once_and_are_as_fast_as_relays() {
    for topology in [Topology::Hypercube, Topology::Ring, Topology::Bus] {
        let comparison = run(paths_plan(topology, 16));
        let [relays, paths] = &comparison.rows[..] else { panic!("{:?}", comparison.rows) };
        assert_within(0.0, paths.reached_percent.mean, 100.0, "reached nodes");
        assert!(paths.crossings.mean <= 18.0, "{topology}: {}", paths.crossings);
        assert!(relays.crossings.mean >= 30.0, "{topology}: {}", relays.crossings);
        let (time, usual_time) = (paths.time_ms, relays.time_ms);
        assert!(time.mean <= 1.05 * usual_time.mean, "{topology}: {time} and {usual_time} ms");
    }
}

#[test]
fn paths_claim_no_gain_on_a_lan_or_where_every_path_is_direct() {
    let lan =
        Plan { link_delay: Some(Duration::from_micros(100)), ..paths_plan(Topology::Ring, 8) };
    for plan in [lan, paths_plan(Topology::Full, 8)] {
        let comparison = run(plan);
        check_brief_text(&comparison, &["Paths vs default relays: equal time, equal crossings."]);
        let text = comparison.to_text(1_000);
        assert!(text.contains("Instead of default relays: equal time"), "{text}");
        assert!(!text.contains("saves"), "{text}");
    }
}

#[test]
fn a_missing_row_of_relays_has_a_reason() {
    let large = Testbed::new(plan(Topology::Hypercube, 128)).unwrap();
    assert_eq!((large.rows.len(), large.relays_omitted), (7, Some(Omission::Expensive)));
    assert_eq!(Testbed::new(relay_plan(Topology::Hypercube, 128)).unwrap().rows.len(), 2);
    let mut narrow = relay_plan(Topology::Bus, 32);
    narrow.setup.link_bits_per_second = Some(8_000);
    let comparison = run(narrow);
    assert_eq!(comparison.rows.len(), 1);
    check_brief_text(&comparison, &["8 kbit/s", "Relays lose here"]);
    assert!(comparison.legend().contains("Relays lose here"));
    let mut both =
        Plan { rows: vec![Row::Pruned, Row::Relays, Row::Paths], ..relay_plan(Topology::Bus, 32) };
    both.setup.link_bits_per_second = Some(8_000);
    check_brief_text(&run(both), &["Relays and paths lose here"]);
}

#[test]
fn idle_nodes_of_a_long_ring_keep_the_phase_of_their_ticks() {
    let mut plan = Plan { rows: vec![Row::NeighboursTicks], ..plan(Topology::Ring, 256) };
    (plan.setup.repeats, plan.setup.broadcasts) = (10, 1);
    // Each of the 128 hops waits half an interval on average. Nodes that ticked on waking would not wait at all.
    assert_within(5.0, run(plan).rows[0].time_ms.mean, 128.0 * (100.0 + 10.0), "time");
}

#[test]
fn the_rows_of_a_repeat_share_their_origins_and_the_overlay_keeps_the_degrees() {
    let testbed = Testbed::new(plan(Topology::Geometric, 32)).unwrap();
    let spec = |row, repeat| RunSpec::new(&testbed, row, repeat);
    let links =
        |spec: &RunSpec<'_>| (0..32).map(|node| spec.links(node).to_vec()).collect::<Vec<_>>();
    let degrees = |spec: &RunSpec<'_>| {
        let mut degrees: Vec<usize> = links(spec).iter().map(Vec::len).collect();
        degrees.sort_unstable();
        degrees
    };
    let (overlay, physical) = (spec(Row::OverlayTicks, 0), spec(Row::Pruned, 0));
    assert_eq!(overlay.origins, physical.origins);
    assert_eq!(degrees(&overlay), degrees(&physical));
    assert_eq!(links(&overlay), links(&spec(Row::OverlayAtOnce, 0)));
    assert_ne!(links(&overlay), links(&physical));
    assert_ne!(links(&overlay), links(&spec(Row::OverlayTicks, 1)));
    assert_ne!(overlay.origins, spec(Row::OverlayTicks, 1).origins);
}

#[test]
fn the_conditions_name_the_fanout_unless_it_is_that_of_classic_gossip() {
    let conditions = |topology, nodes| {
        let mut plan = Plan { rows: vec![Row::MembersTicks], ..plan(topology, nodes) };
        (plan.setup.repeats, plan.setup.broadcasts) = (2, 1);
        run(plan).conditions()
    };
    assert!(!conditions(Topology::Hypercube, 8).contains("fanout"));
    assert!(
        conditions(Topology::Bus, 4)
            .contains("its number of links (1 to 2), and it sends 4 copies")
    );
    let full = conditions(Topology::Full, 12);
    assert!(full.contains("sends 12 copies") && full.ends_with("fanout of 3 and send 8 copies."));
}

/// A result in the first version of the format, which every later version must open.
const FIRST_FORMAT: &str = r#"{"format":1,
"setup":{"runtime":"sim","seed":1,"repeats":2,"broadcasts":1,"interval_ms":200,"payload_bytes":100,
 "link_bits_per_second":null,"failure":{"link":[0,1]}},
"network":{"topology":"bus","nodes":["a","b"],"links":[{"ends":[0,1],"delay_ms":10.0}],"longest_path_ms":10.0},
"rows":[{"row":"members-ticks","reached_percent":{"mean":100,"ci95":0},"time_ms":{"mean":90.2,"ci95":31.5},
 "copies":{"mean":8,"ci95":0},"crossings":{"mean":8,"ci95":0},"busiest_link":{"mean":8,"ci95":0.01},
 "bytes":{"mean":1600,"ci95":0},"control_bytes":{"mean":0,"ci95":0},"link_copies":[8],"link_bytes":[1600]}],
"gains":[]}"#;

#[test]
fn a_stored_result_is_opened_and_a_damaged_one_is_refused() {
    let cells = Comparison::from_json(FIRST_FORMAT).unwrap().sheet().rows.remove(0);
    assert_eq!(cells, ["random members", "at ticks", "90 ± 32", "8", "8", "8.0 ± 0.1", "1.6"]);
    // Release 0.1.4 did not show this difference, because the intervals of the two rows overlap.
    let open = r#"{"before":{"mean":90,"ci95":30},"after":{"mean":80,"ci95":30},
        "change":{"mean":-10,"ci95":2},"verdict":"not-shown"}"#;
    let gains = format!(
        r#""gains":[{{"effect":"matching","before":"members-ticks","after":"neighbours-ticks",
        "reached_percent":{open},"time_ms":{open},"crossings":{open}}}]"#
    );
    let stored = Comparison::from_json(&FIRST_FORMAT.replace(r#""gains":[]"#, &gains)).unwrap();
    let Gain { reached_percent, time_ms, .. } = stored.gains[0];
    assert_eq!((reached_percent.verdict, time_ms.verdict), (Verdict::Loss, Verdict::Gain));
    for (good, bad, reason) in [
        (r#""format":1"#, r#""format":2"#, "has format 2"),
        (r#""ends":[0,1]"#, r#""ends":[0,2]"#, "do not fit"),
        (r#""link":[0,1]"#, r#""node":2"#, "do not fit"),
        ("[8]", "[]", "do not fit"),
        (r#""gains":[]}"#, "", "not the result of a comparison"),
    ] {
        let error = Comparison::from_json(&FIRST_FORMAT.replace(good, bad)).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}
