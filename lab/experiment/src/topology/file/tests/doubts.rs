//! Files that can be read in two ways are refused with a way out, and values that are not used are reported.

use super::{links, names, refusal, told};

#[test]
fn a_first_line_that_may_hold_counts_is_refused_and_both_ways_out_work() {
    let weighted = "1 2 7\n2 3 9\n3 4 8\n4 1 6\n1 3 9\n";
    let plain = "1 2\n2 3\n3 4\n4 1\n1 3\n";
    for (first, list) in [
        ("4 5 1", weighted),
        ("4 5 1 3", weighted),
        ("4 5 1 0 0", weighted),
        ("4 5 0.5", weighted),
        ("4 10 1", weighted),
        ("5 4 1", weighted),
        ("4 7 1", weighted),
        ("4 5 1", plain),
        ("4 4 5", plain),
        ("5 4", plain),
        ("4 7", plain),
        ("4 3", "3 2\n2 1\n1 4\n"),
    ] {
        for (title, line) in [("", 1), ("# roads\n\n", 3)] {
            let error = refusal(&format!("{title}{first}\n{list}"));
            let words =
                format!("line {line} may hold the counts of nodes and links: if so, put a `#`");
            assert!(error.contains(&words) && error.ends_with("move it to the end"), "{error}");
        }
        assert_eq!(names(&format!("#{first}\n{list}")).len(), 4, "{first}");
        assert!(links(&format!("{list}{first}\n")).len() > list.lines().count(), "{first}");
    }
    assert!(refusal("3 2 1\n1 2 5\n2 3 7\n").contains("line 1 may hold the counts"));
    assert_eq!(links("4 5 1.5\n5 1 2.5\n1 2 3.5\n2 3 4.5\n3 4 5.5\n").len(), 5);
    let with_source = refusal(&format!("4 5\n{weighted}1\n"));
    assert!(with_source.contains("`#` before it, and before line 7"), "{with_source}");
    assert_eq!(told(&format!("4 2 1\n{weighted}")), "links.txt: 4 nodes, 6 links");
}

#[test]
fn a_delay_that_would_be_skipped_or_is_ambiguous_is_refused() {
    let graphml = "<graphml><graph><node id=\"a\"/><node id=\"b\"/>\n<edge source=\"a\" target=\"b\">\
                   <data key=\"delay\">slow</data></edge></graph></graphml>";
    for (text, line, words) in [
        ("from,to,delay\na,b,5\nb,c,n/a\n", 3, "`n/a` in line 3 is not a time: write"),
        ("from,to,weight\na,b,n/a\nb,c,2\n", 2, "`n/a` in line 2 is not a time"),
        ("from,to,delay\na,b,5\nb,c,2 min\n", 3, "`2 min` in line 3 is not a time"),
        ("from,to,delay\na,b,5\nb,c,-1\n", 3, "`-1` in line 3 is negative"),
        ("a b 5\nb c 4O\n", 2, "`4O` in line 2 is not a time"),
        ("a b 5\nb c 9000000\n", 2, "`9000000` in line 2 is negative or longer than an hour"),
        (
            "a b 980\nb c 1,250\n",
            2,
            "`1,250` in line 2 could be thousands or decimals: write `1250`",
        ),
        ("a;b;980\nb;c;1.250\n", 2, "`1.250` in line 2 could be thousands or decimals"),
        (";a;b;c\na;0;980;1.250\nb;980;0;7\nc;1.250;7;0\n", 2, "`1.250` in column `c` could be"),
        ("from,to,delay\na,b,12,5\nb,c,7\n", 2, "`12,5` in line 2 may be one number or two cells"),
        ("from,to,up (ms),down (ms)\na,b,1,2\n", 1, "`up (ms)` and `down (ms)` are both times"),
        ("from,to,fiber_latency\na,b,1\n", 1, "`fiber_latency` may or may not be the delay"),
        ("a b 100 4ms 2ms\nb c 100 4ms 2ms\n", 1, "`4ms` and `2ms` in line 1 are both times"),
        ("source target\n1 2 5\n2 3 7\n3 1 9\n", 1, "line 1 has fewer headings than the rows"),
        ("a: b 40ms\nb: c 80ms\n", 1, "`40ms` in line 1 stands among the neighbours"),
        ("a b {}\nb c {'delay': None}\n", 2, "`None` is not a time"),
        ("graph {\na -- b [delay=\"1,250\"]\n}", 2, "`1,250` could be thousands"),
        (
            "graph [ node [ id 1 ] node [ id 2 ]\nedge [ source 1 target 2 delay -4 ] ]",
            2,
            "`-4` is",
        ),
        (graphml, 2, "`slow` is not a time"),
        ("*Vertices 2\n*Edges\n1 2 1,250\n", 3, "`1,250` could be thousands"),
    ] {
        let error = refusal(text);
        assert!(
            error.starts_with(&format!("links.txt:{line}: ")) && error.contains(words),
            "{error}"
        );
    }
    // One number with four decimals settles its whole column.
    assert!(refusal("a b 1,250\nb c 2,125\n").ends_with("write `1250` or `1,2500`"));
    assert_eq!(links("a b 1,2500\nb c 2,125\n"), ["a-b 1.25ms", "b-c 2.125ms"]);
    // The way out for a column that holds no delays works.
    assert_eq!(links("from to other\na b 1\nb c -1\n"), ["a-b", "b-c"]);
}

#[test]
fn a_time_with_a_unit_is_the_delay_wherever_it_stands() {
    let graphml = "<graphml><key id=\"d\" for=\"edge\" attr.name=\"delay\"><default>40</default></key>\
                   <graph><node id=\"a\"/><node id=\"b\"/><node id=\"c\"/><edge source=\"a\" target=\"b\"/>\
                   <edge source=\"b\" target=\"c\"><data key=\"d\">80</data></edge></graph></graphml>";
    for (text, remarks) in [
        ("src,dst,avg_delay_ms\na,b,40\nb,c,80\n", ""),
        ("src,dst,latency,unit\na,b,40000,us\nb,c,80,ms\n", ""),
        ("src,dst,\na,b,40ms\nb,c,80ms\n", "; `40ms` was taken for the delay"),
        (
            "src,dst,min_rtt_ms,avg_rtt_ms\na,b,1,80\nb,c,1,160\n",
            "; half of `avg_rtt_ms` was taken for the delay; the column `min_rtt_ms` was not used",
        ),
        (
            "src,dst,cost,lag\na,b,1,40 ms\nb,c,1,80 ms\n",
            "; `lag` was taken for the delay; the column `cost` was not used",
        ),
        ("a -- b 40ms\nb -- c 80 ms\n", ""),
        ("a b 1000 40ms\nb c 1000 80ms\n", "; the column with `1000` was not used"),
        ("a b 10Mbit 40ms\nb c 1Gbit 80ms\n", "; the column with `10Mbit` was not used"),
        ("a b 10 Mbit 40000 us\nb c 1 Gbit 0,08 s\n", "; the column with `10Mbit` was not used"),
        ("a b 40ms 10Mbit\nb c 80ms\n", "; the column with `10Mbit` was not used"),
        (
            "graph { a -- b [label=\"40ms\", weight=3]; b -- c [label=\"80 ms\"] }",
            "; `label` was taken for the delay; the attribute `weight` was not used",
        ),
        ("graph { edge [delay=80]; { edge [delay=40]; a -- b } b -- c }", ""),
        ("graph { edge [delay=80]; a -- b [\"delay\"=40]; b -- c }", ""),
        (graphml, ""),
    ] {
        assert_eq!(links(text), ["a-b 40ms", "b-c 80ms"], "{text}");
        assert_eq!(told(text), format!("links.txt: 3 nodes, 2 links{remarks}"), "{text}");
    }
    assert_eq!(links("a b 40ms 10Mbit\nb c 80ms\nc a 5ms\n").len(), 3);
    // The first number of a row is a bandwidth, even if the row lacks its time.
    assert_eq!(links("a b 1000 40ms\nb c 1000\n"), ["a-b 40ms", "b-c"]);
}

#[test]
fn values_that_are_not_used_are_reported() {
    for (text, remark) in [
        ("a b 10Mbit\nb c 1Gbit\n", "the column with `10Mbit` was not used"),
        ("a b 10 Mbit\nb c 1 Gbit\n", "the column with `10Mbit` was not used"),
        ("source,target,\na,b,5\nb,c,7\n", "the column with `5` was not used"),
        (
            "from,to,Jitter (ms),km\na,b,1,5\nb,c,2,7\n",
            "the column `Jitter (ms)` and the column `km` were not used",
        ),
        ("graph { a -- b -- c [label=40, color=red] }", "the attribute `label` was not used"),
        (
            "a b 1082008561\nb c 1082008562\n",
            "weights such as `1082008561` are no delays, and were not used",
        ),
    ] {
        assert_eq!(links(text), ["a-b", "b-c"], "{text}");
        assert_eq!(told(text), format!("links.txt: 3 nodes, 2 links; {remark}"));
    }
}

/// Writes a triangle below a header. In `row`, `A` and `B` stand for the ends and `D` for the delay.
fn triangle(header: &str, row: &str) -> String {
    let rows = [["a", "b", "12"], ["b", "c", "14"], ["c", "a", "16"]]
        .map(|[a, b, delay]| row.replace('A', a).replace('B', b).replace('D', delay));
    format!("{header}\n{}\n", rows.join("\n"))
}

const TRIANGLE: [&str; 3] = ["a-b 12ms", "a-c 16ms", "b-c 14ms"];

#[test]
fn unknown_headings_are_refused_if_a_further_column_could_hold_nodes() {
    for (header, mended, row) in [
        ("Date,Client,Server,Delay", "Date,source,target,Delay", "2026-01-05,A,B,D"),
        ("Provider,A-End,B-End,Delay", "Provider,source,target,Delay", "Colt,A,B,D"),
        ("Circuit,Here,There,Delay", "Circuit,source,target,Delay", "LD,A,B,D"),
        ("Local,Port,Remote,Peer port,Delay", "source,Port,target,Peer port,Delay", "A,e0,B,e1,D"),
        ("Run,Delay,Client,Server", "Run,Delay,source,target", "first,D,A,B"),
        (",Date,Client,Server,Delay", ",Date,source,target,Delay", "D,2026-01-05,A,B,D"),
    ] {
        let error = refusal(&triangle(header, row));
        assert!(error.contains("in line 1 could each hold nodes"), "{error}");
        assert!(error.ends_with("the headings `source` and `target`"), "{error}");
        assert_eq!(links(&triangle(mended, row)), TRIANGLE, "{mended}");
    }
    for text in [
        "run,i,j,delay\n1,1,2,5\n1,2,3,7\n1,3,1,9\n",
        "day,client,server,delay\nmo,a,hub,5\nmo,b,hub,7\n",
    ] {
        assert!(refusal(text).contains("could each hold nodes"), "{text}");
    }
    assert_eq!(links("i,j,delay,hops\n1,2,5,1\n2,3,7,2\n"), ["1-2 5ms", "2-3 7ms"]);
    assert_eq!(links("hub,leaf,mtu,delay\na,b,1500,5\na,c,1500,7\n"), ["a-b 5ms", "a-c 7ms"]);
}

#[test]
fn usual_headings_and_harmless_columns_are_read() {
    for (header, row) in [
        ("timestamp,from_dc,to_dc,delay_ms", "2026-01-05T10:00,A,B,D"),
        ("Source DC,Source Country,Destination DC,Destination Country,Delay", "A,EU,B,EU,D"),
        ("Link,Endpoint A,Endpoint B,Latency (ms)", "LD,A,B,D"),
        ("ID,From Location,To Location,Latency (ms)", "1D,A,B,D"),
        ("From,To,Network latency", "A,B,D"),
        ("Here,There,Type,Delay,Notes", "A,B,fibre,D,leased"),
        ("from to delay (us)", "A B D000"),
    ] {
        assert_eq!(links(&triangle(header, row)), TRIANGLE, "{header}");
    }
}

#[test]
fn a_commented_header_is_refused_if_it_would_change_the_delays() {
    for (header, row) in [
        ("from,to,bandwidth,delay_ms", "A,B,1000,D"),
        ("here,there,bandwidth,delay", "A,B,1000,D"),
        ("src dst delay_us", "A B D000"),
        ("src dst delay [us]", "A B D000"),
    ] {
        for sign in ["# ", "#", "% ", "// ", "# Columns: "] {
            let error = refusal(&triangle(&format!("# Backbone\n{sign}{header}\n"), row));
            assert!(error.contains("line 2 is a comment, so its heading `delay"), "{error}");
        }
        assert_eq!(links(&triangle(header, row)), TRIANGLE, "{header}");
    }
    assert!(refusal(&triangle("# from,to,rtt_ms", "A,B,D")).contains("remove the comment sign"));
    for (comment, row) in [
        ("# FromNodeId\tToNodeId", "A\tB\tD"),
        ("# from,to,delay_ms,bandwidth", "A,B,D,1000"),
        ("# from to bandwidth delay_us", "A B 1000 D000us"),
        ("# Latency between sites", "A B D"),
        ("# Measured with ping", "A B D"),
        ("# all delays in ms", "A B D 1000"),
    ] {
        assert_eq!(links(&triangle(comment, row)), TRIANGLE, "{comment}");
    }
}

#[test]
fn a_delay_behind_a_colon_does_not_become_a_node() {
    for (row, time) in
        [("A - B: D ms", "12ms"), ("A -> B: D", "12"), ("A-B: 10", "10"), ("A: B D ms", "12ms")]
    {
        let error = refusal(&triangle("", row));
        assert!(
            error.contains(&format!("`{time}` in line 2 stands among the neighbours")),
            "{error}"
        );
    }
    assert_eq!(links("1: 2 s\ns: 2\n"), ["1-2", "1-s", "2-s"]);
}

#[test]
fn columns_between_both_commas_and_blanks_are_refused_and_both_ways_out_work() {
    let ring = "h,1 h,2,1 h,4,1\nh,2 h,3,1 h,1,1\nh,3 h,4,1 h,2,1\nh,4 h,1,1 h,3,1\n";
    let row = "h,1 h,2,1\nh,2 h,1,1 h,3,1\nh,3 h,2,1\n";
    let cities = "New York,Boston\nBoston,San Jose\n";
    for text in [ring, &format!("4\n{ring}"), row, "a,1 b,2\nb,2 c,3\n", cities] {
        let error = refusal(text);
        assert!(error.contains("both commas and blanks split its lines"), "{text}: {error}");
    }
    for text in [
        &format!("source,target\n{cities}"),
        "\"New York\",Boston\nBoston,\"San Jose\"\n",
        "\"a,1\" \"b,2\"\n\"b,2\" \"c,3\"\n",
        "a, b, 5\nb, c, 7\n",
        "a,b,5 ms\nb,c,7 ms\n",
        "New York,Boston\nBoston,Austin\n",
    ] {
        assert_eq!((names(text).len(), links(text).len()), (3, 2), "{text}");
    }
}
