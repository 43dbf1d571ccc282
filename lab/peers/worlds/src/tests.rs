//! Small runs whose figures can be worked out by hand, and bad input.

use std::time::Duration;

use clap::Parser;

use crate::Args;
use crate::matrix_file::MatrixFile;
use crate::plan::Plan;
use crate::plot;
use crate::tally::Row;

fn compare(line: &str) -> Result<(Plan, Vec<Row>), String> {
    let words = "worlds --warm 0 --settle 5 --jitter 0".split(' ').chain(line.split_whitespace());
    Args::try_parse_from(words).map_err(|error| error.to_string())?.compare()
}

#[test]
fn both_sides_pay_for_the_narrower_link() {
    for links in ["--uplink 1", "--downlink 1", "--uplink 100 --downlink 1"] {
        let pair = "--nodes 2 --delay uniform:10 --size 1000 --messages 9 --rate 0.5";
        let (_, rows) = compare(&format!("{pair} {links} --only matching,iroh-gossip")).unwrap();
        assert_eq!(rows.len(), 2);
        for row in rows {
            // The path takes 10 ms, the payload 8 ms, and its envelope less than 1 ms.
            assert!((18.0..19.0).contains(&row.t_full_p50.unwrap()), "{links}: {row:?}");
            assert!((1.0..1.06).contains(&row.t_full_p50_over_floor.unwrap()), "{links}: {row:?}");
        }
    }
}

#[test]
fn a_single_writer_of_large_payloads_sends_nearly_all_bytes_of_a_pair() {
    let pair = "--nodes 2 --delay uniform:10 --size 125000 --messages 3 --rate 0.5 --writers 1";
    let line = format!("{pair} --uplink 10 --downlink 10 --only matching,iroh-gossip");
    let (_, rows) = compare(&line).unwrap();
    for row in &rows {
        assert!((1.0..1.25).contains(&row.bytes_per_byte_owed), "{row:?}");
        assert!((1.8..=2.0).contains(&row.busiest_over_mean), "{row:?}");
    }
    // Segments cross the downlink while later ones are still on the uplink, so the 100 ms of a copy count once.
    assert!((110.0..113.0).contains(&rows[1].t_full_p50.unwrap()), "{:?}", rows[1]);
}

#[test]
fn writers_that_obey_backpressure_send_no_more_than_fits() {
    let overload = "--nodes 4 --delay uniform:1 --uplink 1 --size 1000 --load 3 --seconds 20";
    let (plan, rows) = compare(&format!("{overload} --backpressure --only matching")).unwrap();
    assert_eq!((plan.rate, plan.messages), (375.0, 7_500));
    // Four uplinks carry three copies of each payload, and the queues hold some more.
    assert!((0.3..2.0).contains(&rows[0].load_accepted.unwrap()), "{rows:?}");
    assert_eq!((rows[0].reliability, rows[0].deaths), (1.0, 0));
}

#[test]
fn nodes_take_bandwidths_in_turn_and_every_third_is_slow() {
    let plan = Args::parse_from(["worlds", "--uplink", "8,16", "--slow", "3"]).plan;
    let speeds = [0, 1, 2, 3, 4, 5].map(|node| plan.links.uplink(node).unwrap().bytes_per_second);
    assert_eq!(speeds, [1_000_000, 2_000_000, 100_000, 2_000_000, 1_000_000, 200_000]);
    assert_eq!(plan.links.downlink(0), None);
}

#[test]
fn a_matrix_gives_half_of_each_round_trip() {
    let matrix = MatrixFile::parse("", "0\t20\r\n30, 4\n\n").unwrap();
    let delays = [(0, 1), (1, 0), (0, 2), (3, 1)].map(|(from, to)| matrix.one_way(from, to));
    assert_eq!(delays, [10_000, 15_000, 250, 2_000].map(Duration::from_micros));
    for (text, fix) in [
        ("", "empty"),
        ("0 1\n1", "line 2 has 1 round trips: give 2"),
        ("a b\n1 0", "line 1: `a`"),
        ("0 -1\n1 0", "line 1: `-1`"),
        ("0 1\nNaN 0", "line 2: `NaN`"),
    ] {
        let error = MatrixFile::parse("", text).unwrap_err();
        assert!(error.contains(fix), "{text:?}: {error}");
    }
}

#[test]
fn bad_options_get_an_error_that_names_the_fix() {
    for (line, fix) in [
        ("--load 0.5", "--uplink"),
        ("--slow 5", "--uplink"),
        ("--uplink 0", "from 0.01"),
        ("--rate NaN", "from 0.001"),
        ("--size 7", "8.."),
        ("--uplink 1 --load 0.5 --rate 3", "cannot be used with"),
        ("--uplink 100000 --load 1", "change --load"),
        ("--rate 1000 --seconds 2000", "lower --seconds"),
        ("--nodes 3 --writers 4", "at most 3 --writers"),
        ("--nodes 3 --size 2000", "classic: payloads have at most"),
        ("--only matching,other", "no row has the name `other`"),
        ("--format svg", "different loads"),
        ("--format svg --uplink 1 --load 0.1,0.1", "different loads"),
    ] {
        let error = compare(line).unwrap_err();
        assert!(error.contains(fix), "{line}: {error}");
    }
}

#[test]
fn the_plot_has_a_point_for_each_run_and_a_cross_where_messages_were_lost() {
    let line = "--nodes 3 --uplink 1 --load 0.03,0.01,0.1 --messages 5 --only matching,iroh-gossip";
    let (plan, mut rows) = compare(line).unwrap();
    (rows[5].t_full_p50, rows[5].t_full_p99) = (None, None);
    let svg = plot::draw(&plan, &rows);
    let counts = ["<circle", "l8 8", "<polyline", "NaN"].map(|part| svg.matches(part).count());
    assert_eq!(counts, [5, 1, 4, 0], "{svg}");
}
