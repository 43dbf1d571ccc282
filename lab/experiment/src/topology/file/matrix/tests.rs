//! Latency tables as people publish them.

use kv_terminal::text_file;

use super::*;
use crate::topology::file::{Fit, ParsedNetwork};

fn parse(text: &str) -> Result<RoundTrips, String> {
    let text = text_file::decode(text.into()).unwrap();
    RoundTrips::parse(Path::new("rtt.txt"), &text).map_err(|error| error.to_string())
}

fn one_way_micros(matrix: &RoundTrips, nodes: usize) -> Vec<Vec<u128>> {
    let row = |from| (0..nodes).map(|to| matrix.one_way(from, to).as_micros()).collect();
    (0..nodes).map(row).collect()
}

#[test]
fn files_read_alike_however_they_were_saved() {
    for text in [
        "0 20.5\n30 0",
        "\u{feff}0\t20.5\t\r\n30\t0  \r\n\r\n",
        "# measured in May\n0, 20.5,\n30, 0,\n,,\n",
        "\"0\",\"20.5\"\n\"30\",\"0\"\n",
        "0;20,5\n30;0\n",
        ",2.05e1\n3e1,\n",
        "0 20,5\n30ms 0\n",
        "0;20,500\n30;0\n",
        "\t0\t\t20.5\n30 \t0\n",
        "0,\t20.5\n30,0\t\n",
        "# from RTT in us\n0 20.5\n30 0",
        "Graz,Oslo\n0,20.5\n30,0\n",
        "Graz,0,20.5\nOslo,30,0\n",
        ",0,1\n0,0,20.5\n1,30,0\n",
        ",b,a\na,20.5,\nb,,30\n",
        "NaN 20.5\n30 -1\n",
    ] {
        let matrix = parse(text).unwrap().for_nodes(2).unwrap();
        assert_eq!(one_way_micros(&matrix, 2), [[0, 10_250], [15_000, 0]], "{text:?}");
    }
}

#[test]
fn errors_name_the_line_and_the_cause() {
    for (text, start) in [
        ("\n# nothing\n", "rtt.txt: contains no round trips"),
        ("0 1\n\n1\n", "rtt.txt:3: has 1 round trips, but the matrix has 2 lines"),
        ("0 1 2\n1 0 2\n", "rtt.txt:1: has 3 round trips, but the matrix has 2 lines"),
        (
            ",a,b,c\na,,1,2\nb,1,,3km\nc,2,3,\n",
            "rtt.txt:3: `3km` in column `c` is not a round trip",
        ),
        (
            ",a,b,c\na,,2\nb,1,,3\nc,2,3,\n",
            "rtt.txt:2: has 2 round trips, but the matrix has 3 columns",
        ),
        (",a,b\na,0,1\nb,1,0\nb,2,0\n", "rtt.txt:4: `b` has two rows"),
        ("\ta\tb\na\t0\t1,250\nb\t9\t0\n", "rtt.txt:2: `1,250` in column `b` could be thousands"),
        ("5\n7 8\n", "rtt.txt:1: has 1 round trips"),
        ("0 inf\n1 0\n", "rtt.txt:1: `inf` in column 2 is not a round trip"),
        ("0 120001\n1 0\n", "rtt.txt:1: `120001` in column 2 is not a round trip"),
    ] {
        let error = parse(text).unwrap_err();
        assert!(error.starts_with(start) && error.lines().count() == 1, "{error}");
    }
}

#[test]
fn a_missing_round_trip_is_that_of_the_opposite_direction_or_an_error_if_nodes_need_it() {
    let matrix = parse("# three hosts\n0 - 8\n4 0 -1\n8 NA 0\n").unwrap();
    assert_eq!(one_way_micros(&matrix.for_nodes(2).unwrap(), 2), [[0, 2_000], [2_000, 0]]);
    let error = matrix.for_nodes(3).unwrap_err().to_string();
    let start = "rtt.txt:4: the round trip in column 2 is missing, and so is the opposite one in line \
                     3, column 3:";
    assert!(error.starts_with(start), "{error}");
}

#[test]
fn further_nodes_share_the_hosts_in_turn() {
    let matrix = parse("1 20\n20 -\n").unwrap().for_nodes(4).unwrap();
    let delays = one_way_micros(&matrix, 4);
    assert_eq!(delays[0], [0, 10_000, 500, 10_000]);
    assert_eq!(delays[3], [10_000, 0, 10_000, 0]);
}

#[test]
fn a_written_matrix_reads_back() {
    let matrix = parse("0 0.086 -\n2984.1 0 7\n119999.999 7 0\n").unwrap();
    assert_eq!(parse(&matrix.to_text()).unwrap(), matrix);
    // In any other form, these numbers would be ambiguous.
    let matrix = parse("0 1.2520\n980 0\n").unwrap();
    assert_eq!(parse(&matrix.to_text()).unwrap(), matrix);
}

fn network(text: &str) -> ParsedNetwork {
    ParsedNetwork::from_text(Path::new("rtt.txt"), text, Fit::default())
        .unwrap_or_else(|error| panic!("{error}\n{text}"))
}

/// Checks the delay of each pair in milliseconds, both in the network and in the round trips.
fn assert_delays(text: &str, sites: usize, ms: impl Fn(usize, usize) -> usize) {
    let (graph, matrix) = (network(text).graph, parse(text).unwrap());
    assert_eq!((graph.nodes(), matrix.hosts()), (sites, sites), "{text}");
    for (a, b) in (0..sites).flat_map(|a| (0..a).flat_map(move |b| [(a, b), (b, a)])) {
        let delay = Duration::from_millis(ms(a, b) as u64);
        assert_eq!((graph.delay(a, b), matrix.one_way(a, b)), (Some(delay), delay), "{text}");
    }
}

#[test]
fn combinations_of_forms_give_the_same_delays() {
    const SITES: [&str; 5] = ["Graz", "East US", "East US 2", "eu-west-1", "São Paulo"];
    let ms = |a: usize, b: usize| 10 + 7 * (a + b) + 11 * a * b;
    // The step shares no factor with the numbers of choices, so that all choices occur.
    for mut case in (0..5 * 4 * 3 * 3 * 4).step_by(7) {
        let mut pick = |choices: usize| {
            let choice = case % choices;
            case /= choices;
            choice
        };
        let separator = [",", ";", "\t", "  ", " | "][pick(5)];
        let (diagonal, half) = (["", "—", "0", "1.5"][pick(4)], pick(3));
        let order = [[0, 1, 2, 3, 4], [4, 3, 2, 1, 0], [2, 0, 4, 1, 3]][pick(3)];
        let (corner, factor, unit) =
            [("", 2, ""), ("From \\ To", 2, " ms"), ("RTT (µs)", 2_000, ""), ("one-way", 1, "")]
                [pick(4)];
        let cell = |a: usize, b: usize| match half {
            _ if a == b => diagonal.to_owned(),
            1 if a < b => String::new(),
            2 if a > b => String::new(),
            _ => format!("{}{unit}", ms(a, b) * factor),
        };
        let bar = if separator == " | " { "|" } else { "" };
        let line = |name, cells: [String; 5]| {
            format!("{bar}{name}{separator}{}{bar}\n", cells.join(separator))
        };
        let mut text = line(corner, order.map(|b| SITES[b].to_owned()));
        text.extend((0..5).map(|a| line(SITES[a], order.map(|b| cell(a, b)))));
        if separator == "  " && half > 0 && order[0] == 2 {
            // Blanks do not show which cells of a shuffled triangle are empty.
            assert!(parse(&text).unwrap_err().ends_with("- for a missing one"), "{text}");
            continue;
        }
        assert_delays(&text, 5, ms);
        assert_eq!(network(&text).graph.name(2), SITES[2], "{text}");
    }
}

#[test]
fn tables_are_read_as_they_are_published() {
    for text in [
        "Latency in US regions, May 2024\n\n,a,b,c\na,,2,4\nb,2,,6\nc,4,6,\nSource: our probes\n",
        "# Ping in seconds\n| | a | b | c |\n|---|--:|--:|--:|\n| **a** | - | 0.002 | 0.004 |\n| **b** | | - | 0.006 |\n",
        ",a,b\nb,2,\nc,4,6\n",
        "  b c\na 2 4\nb   6\n",
        "a,b,c\na,0,2,4\nb,0,0,6\nc,0,0,0\n",
        ",,a,b,c,Average\n,a,<1,2,4,3\n,b,2,<1,6,4\n,c,4,6 ± 1,<1,5\n,Average,3,4,5,\n",
        ",VA,OR,IE\nVirginia,1,2,4\nOregon,2,1,6\nIreland,4,6,1\n",
        ",Region,a,b,c\n0,a,,2,4\n1,b,2,,6\n2,c,4,6,\n",
        "c,b,a,Region\n4,2,,a\n6,,2,b\n,6,4,c\n",
        ",\"US\nEast\",b,c,Remarks\nUS East,,2,4,new\nb,2,,6,\nc,4,6,,\n",
        ",NA,EU,AS\nNA,,2,4\nEU,2,,6\nAS,4,6,\n",
        ";a (us);b (us);c (us)\na;;2.000,0;4.000\nb;;;6.000\nc;;;\n",
        ",eu-2,eu-1,us-1\nParis eu-1,2,,4\nMilan eu-2,,2,6\nOhio us-1,6,4,\n",
        "Region,Code,a,b,c\nOhio,a,,2,4\nOslo,b,2,,6\nRome,c,4,6,\n",
        "Code;Region;c;b;a\na;Ohio;4;2;\nb;Oslo;6;;2\nc;Rome;;6;4\n",
        ",,,a,b,c\nUS,Ohio,a,,2,4\nEU,Oslo,b,2,,6\nEU,Rome,c,4,6,\n",
        ",1,2,3\n1,,2,4\n2,2,,6\n3,4,6,\n",
        "  0 1 2\n0 0 2 4\n1 2 0 6\n2 4 6 0\n",
        ",2,4\n2,,6\n4,6,\n",
        "one-way\n- 1 2\n1 - 3\n2 3 -\n",
    ] {
        assert_delays(text, 3, |a, b| a + b);
    }
}

#[test]
fn the_remarks_say_how_the_times_were_taken() {
    let table = |corner| format!("{corner},a,b,c\na,,10,\nb,30,,8\nc,,8,\n");
    let parsed = network(&table("RTT"));
    assert_eq!(parsed.graph.delay(0, 1), Some(Duration::from_millis(10)));
    assert_eq!(
        parsed.to_string(),
        "rtt.txt: 3 nodes, 2 links; the times were taken as round trips, so a datagram takes half; numbers without a \
         unit are milliseconds; where the two directions differ, their mean counts; one pair has no time above 0, and \
         so no link"
    );
    assert!(network(&table("Latency")).to_string().contains("write `one-way` above the table"));
    let matrix = parse(&table("One-way delay")).unwrap();
    assert!(matrix.remarks()[0].contains("taken as one-way delays"));
    assert!(
        matrix.for_nodes(3).unwrap_err().to_string().contains("between `c` and `a` is missing")
    );
}

#[test]
fn lists_that_resemble_a_table_remain_lists() {
    for (text, nodes) in [
        ("a b\na 1\nb 2\n", 4),
        ("h1;1;h3\nh2;3;2;h3;1\nh3;1;2;h1\n1;h3\n2;h3;h2;3;1\n3;h2;2\n", 6),
        ("src dst delay bw loss mtu vlan\na b 1 2 3 4 5\nb c 1 2 3 4 5\nc d 1 2 3 4 5\n", 4),
        ("hub a b\na 1 2\nb 1 2\n1\n2\n", 5),
        ("a b c\nb c\nc\n", 3),
        ("1 2 5\n2 3 5\n3 1 5\n", 3),
        ("id,source,target,weight\ne1,1,2,5\ne2,3,2,5\ne3,3,4,1\n", 4),
    ] {
        let parsed = network(text);
        assert!(
            parsed.graph.nodes() == nodes && !parsed.to_string().contains("round trips"),
            "{parsed}"
        );
    }
}

#[test]
fn each_skipped_row_is_named() {
    let text = ",a,max,b,c,Sum\na,,1,2,4,7\nmax,1,,3,5,9\nb,2,3,,6,11\nc,4,5,6,,15\nAverage,2,3,4,5,\nd,down,down\n";
    for remarks in [network(text).to_string(), parse(text).unwrap().remarks().join("; ")] {
        for part in ["row `max` was skipped", "row `Average`", "column `Sum`", "line 7 (`d`)"] {
            assert!(remarks.contains(part), "{part}: {remarks}");
        }
    }
}
