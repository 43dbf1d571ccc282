//! Lists and tables as people, spreadsheets and programs save them.

use super::{links, names, refusal, told};

/// Each text says that a is linked with b and b with c.
#[test]
fn a_list_is_the_same_however_it_is_written() {
    let texts = [
        "a b\nb c\n",
        "a\tb\nb\tc\n",
        "a, b\nb, c\n",
        "a;b\nb;c\n",
        "a|b|1\nb|c|0\n",
        "a b;\nb c;\n",
        "a -> b\nb -> c\n",
        "a - b\nb - c\n",
        "('a', 'b')\n('b', 'c')\n",
        "\"a\",\"b\"\n\"b\",\"c\"\n",
        "a b {}\nb c {'weight': 3, 'color': 'red'}\n",
        "a,b,{'weight': 3}\nb,c,{}\n",
        "a b 12ms\nb c 0,5\n",
        "  a   b  \n\n# x\n% y\n// z\nb c # the last\n",
        "a b // the first\nb c %x\n",
        "a b 3 ms // x\nb c 0.5 s#y\n",
        "a b 0,5 ms\nb c 1,5 ms\n",
        "a b\nb c 3 ms\n",
        "a,b,3 ms\nb,c // the last\n",
        "a b\nb a\nb c\nc b\na b\n",
        "a,b,,,\n,,,,\nb,c,,,\n",
    ];
    for text in texts {
        let ends = |link: String| link.split(' ').next().unwrap_or_default().to_owned();
        let links: Vec<String> = links(text).into_iter().map(ends).collect();
        assert_eq!(links, ["a-b", "b-c"], "{text}");
        assert_eq!(told(text), "links.txt: 3 nodes, 2 links", "{text}");
    }
}

#[test]
fn a_header_says_where_the_nodes_and_the_delays_are() {
    let tables = [
        "Source,Target,Type,Weight\na,b,Undirected,1.5\nb,c,Undirected,2\n",
        "Id;Weight;Target;Source\n1;1,5;b;a\n2;2;c;b\n",
        "sep=;\nSource;Target;Delay [us]\na;b;1500\nb;c;2000\n",
        "Links of the town\n\nfrom,to,latency (ms)\na,b,1.5\nb,c,2\n",
        "von;nach;Delay (s)\na;b;0,0015\nb;c;0,002\n",
        "\"V1\" \"V2\" \"weight\"\n\"1\" \"a\" \"b\" 1.5\n\"2\" \"b\" \"c\" 2\n",
    ];
    for text in tables {
        assert_eq!(links(text), ["a-b 1.5ms", "b-c 2ms"], "{text}");
        let unused = ["Type", "Id"].into_iter().find(|name| text.contains(name));
        let remark = unused.map(|name| format!("; the column `{name}` was not used"));
        assert_eq!(
            told(text),
            format!("links.txt: 3 nodes, 2 links{}", remark.unwrap_or_default())
        );
    }
    let half = refusal("Target,Weight\na,1\nb,2\n");
    assert!(half.starts_with("links.txt:1: the table has no column `Source`"), "{half}");
    let nodes = refusal("Id,Label\n0,a\n1,b\n");
    assert!(nodes.starts_with("links.txt:1: a table of nodes: name the table of links"), "{nodes}");
}

#[test]
fn a_row_of_units_counts_and_a_total_does_not() {
    for text in [
        "from,to,delay\n,,s\na,b,0.0015\nb,c,0.002\n",
        "from,to,delay (ms)\n,,ms\na,b,1.5\nb,c,2\n",
        "von;nach;RTT\n;;[us]\na;b;3000\nb;c;4000\n",
    ] {
        assert_eq!(links(text), ["a-b 1.5ms", "b-c 2ms"], "{text}");
    }
    for total in ["Total,,3.5", ",Summe:,3.5", ",,3.5"] {
        let text = format!("from,to,delay\na,b,1.5\nb,c,2\n{total}\n");
        assert_eq!(links(&text), ["a-b 1.5ms", "b-c 2ms"], "{text}");
        assert!(told(&text).ends_with("; line 4 was taken for a total"), "{}", told(&text));
    }
    assert!(refusal("from,to,delay\na,b,1.5\nc,,2\n").starts_with("links.txt:3: "));
    assert!(refusal("from,to,delay\n,,2 ms\na,b,1.5\n").starts_with("links.txt:2: "));
}

#[test]
fn names_that_differ_only_in_capitals_are_reported() {
    let told = told("Wien Graz\nGraz Linz\nLinz WIEN\n");
    assert!(
        told.ends_with("4 nodes, 3 links; `Wien` and `WIEN` were taken for two nodes"),
        "{told}"
    );
}

#[test]
fn a_column_of_times_is_the_delay_whatever_its_name_and_a_round_trip_is_halved() {
    for (name, remark) in [
        ("Verzögerung (ms)", ""),
        ("Latenz", ""),
        ("Delays", ""),
        ("延迟 (ms)", ""),
        ("Viive [ms]", "; `Viive [ms]` was taken for the delay"),
    ] {
        let text = format!("Von;Nach;{name}\na;b;1,5\nb;c;2,0\n");
        assert_eq!(links(&text), ["a-b 1.5ms", "b-c 2ms"], "{name}");
        assert_eq!(told(&text), format!("links.txt: 3 nodes, 2 links{remark}"));
    }
    for name in ["RTT (ms)", "rtt_ms", "Avg RTT (ms)", "Round-trip time [ms]", "ping"] {
        let text = format!("Node A,Node B,{name}\na,b,3\nb,c,4ms\n");
        assert_eq!(links(&text), ["a-b 1.5ms", "b-c 2ms"], "{name}");
        assert!(told(&text).ends_with(&format!("; half of `{name}` was taken for the delay")));
    }
    for text in
        ["RTT (ms),Node A,Node B\n3,a,b\n4,b,c\n", "Node A\tNode B\tRTT (ms)\na\tb\t3\nb\tc\t4\n"]
    {
        assert_eq!(links(text), ["a-b 1.5ms", "b-c 2ms"], "{text}");
    }
}

#[test]
fn thousands_and_decimals_are_told_apart_by_their_column() {
    for (text, expected) in [
        ("Von;Nach;Verzögerung (ms)\na;b;1.250\nb;c;12,5\nc;d;980\n", "1.25s"),
        ("from,to,delay\na,b,\"1,250\"\nb,c,12.5\nc,d,980\n", "1.25s"),
        ("a b 1.250,5 ms\nb c 12,5\n", "1.2505s"),
        ("a;b;1 250\nb;c;12,5\n", "1.25s"),
        ("a b 1.250\nb c 12.5\n", "1.25ms"),
        ("1;a;b;1.250\n2;b;c;12,5\n3;c;a;7\n", "1.25s"),
    ] {
        assert_eq!(links(text)[0], format!("a-b {expected}"), "{text}");
        assert!(!told(text).contains("1.250"), "{}", told(text));
    }
    let comma = "source;target;delay\nc;b;980\na;b;1,250\n";
    assert_eq!(links(&comma.replace("1,250", "1,2500"))[0], "a-b 1.25ms");
    assert_eq!(links(&comma.replace("1,250", "1250"))[0], "a-b 1.25s");
    assert_eq!(told("a b 1.250\nb c 3.125\n"), "links.txt: 3 nodes, 2 links");
}

#[test]
fn a_table_may_have_lines_drawn_around_its_rows() {
    for text in [
        "| from | to | delay |\n|---|:-:|--:|\n| a | b | 5 ms |\n| b | c | 7 ms |\n",
        "# Links\n\n|from|to|delay|\n|-|-|-|\n|a|b|5|\n|b|c|7|\n",
        "from | to | delay\n--- | --- | ---\na | b | 5 ms\nb | c | 7 ms\n",
        "+------+----+-------+\n| from | to | delay |\n+======+====+=======+\n| a    | b  | 5     |\n| b    | c  | 7     |\n+------+----+-------+\n",
        "from to delay\n---- -- -----\na    b  5\nb    c  7\n",
    ] {
        assert_eq!(links(text), ["a-b 5ms", "b-c 7ms"], "{text}");
        assert_eq!(told(text), "links.txt: 3 nodes, 2 links", "{text}");
    }
    assert_eq!(links("| a | b |\n| b | c |\n"), ["a-b", "b-c"]);
}

#[test]
fn a_note_in_quotes_may_have_several_lines() {
    let text = "Source,Target,Delay,Note\na,b,1.5,\"fiber\nsecond, \"\"line\"\"\"\nb,c,2,\"\n\"\n";
    assert_eq!(links(text), ["a-b 1.5ms", "b-c 2ms"]);
    let open = refusal(&text.replace("\"\n\"", "\"x"));
    assert!(open.starts_with("links.txt:4: a quote is not closed"), "{open}");
}

#[test]
fn a_column_that_counts_the_lines_is_no_node() {
    let triangle = ["a-b", "a-c", "b-c"];
    for text in [
        ",source,target\n0,a,b\n1,b,c\n2,c,a\n",
        ",0,1\n0,a,b\n1,b,c\n2,c,a\n",
        ",weight,x,y\n0,n/a,a,b\n7,,b,c\n9,,c,a\n",
        "\"\",\"x\",\"y\"\n\"1\",\"a\",\"b\"\n\"2\",\"b\",\"c\"\n\"3\",\"c\",\"a\"\n",
        "0,a,b\n1,b,c\n2,c,a\n",
        "1 a b\n2 b c\n3 c a\n",
    ] {
        assert_eq!(links(text), triangle, "{text}");
    }
    let counted =
        "; the first column was taken for the numbers of the lines, the next two for nodes";
    for text in ["0,5,7\n1,7,9\n2,9,5\n", "0,0,1\n1,0,2\n2,0,3\n3,1,2\n4,1,3\n5,2,3\n"] {
        assert!(told(text).ends_with(counted), "{text}");
    }
    assert_eq!(links("nr;von_a;nach_b\n1;5;7\n2;7;9\n3;9;5\n"), ["5-7", "5-9", "7-9"]);
    // The nodes of rings and trees count, too, and then comes a weight.
    for text in ["1 2 10\n2 3 10\n3 4 20\n", "1 0 2\n2 0 3\n3 1 2\n4 1 2\n"] {
        assert!(
            told(text).ends_with("; each line was read as a link and its delay or weight"),
            "{text}"
        );
    }
    assert!(refusal("1 2 friend\n2 3 friend\n3 1 friend\n").contains("not two names but 3"));
}

#[test]
fn a_number_and_a_unit_are_one_delay_where_nothing_else_stands_behind_links() {
    assert_eq!(links("a b 5 ms\nb c 0,3 s\nc a\n"), ["a-b 5ms", "a-c", "b-c 300ms"]);
    // Nodes may be called so, too.
    assert_eq!(links("a b 5 s\nb 5 s a c\nc s\ns 5\n5\n").len(), 8);
}

#[test]
fn words_that_only_look_like_a_header_are_nodes() {
    assert_eq!(links("source target\ntarget sink\n"), ["sink-target", "source-target"]);
    assert_eq!(links("node-1 node-2\nnode-2 node-3\n"), ["node-1-node-2", "node-2-node-3"]);
}

#[test]
fn names_with_blanks_need_another_separator_or_quotes() {
    let texts = [
        "New York,Los Angeles\nLos Angeles,Rome\n",
        "New York\tLos Angeles\nLos Angeles\tRome\n",
        "New York - Los Angeles\nLos Angeles - Rome\n",
        "\"New York\" \"Los Angeles\"\n\"Los Angeles\" Rome\n",
        "New York: Los Angeles\nLos Angeles: New York, Rome\nRome: Los Angeles\n",
    ];
    for text in texts {
        assert_eq!(names(text), ["New York", "Los Angeles", "Rome"], "{text}");
    }
    assert_eq!(
        names("source,target\nNew\u{a0}York,\u{feff}Rome\nNew York,Rome\u{200b}\n"),
        ["New York", "Rome"]
    );
    assert!(refusal("a,b\n\"b,c\nc,a\n").starts_with("links.txt:2: a quote is not closed"));
    assert_eq!(names("\"the \"\"hub\"\"\",Room #5\n"), ["the \"hub\"", "Room #5"]);
}

#[test]
fn names_may_have_commas_if_blanks_separate_them_from_a_delay() {
    let text = "Elm,+N1 Oak,+N2 2\nOak,+N2 Ash,+S1 7.5\nOak,+N2 Elm,+N1 2\n";
    assert_eq!(names(text), ["Elm,+N1", "Oak,+N2", "Ash,+S1"]);
    assert!(told(text).ends_with("3 nodes, 2 links; commas were taken for parts of the names"));
    assert!(refusal(&text.replace("7.5", "far")).contains("with blanks or commas in quotes"));
}

#[test]
fn a_name_is_the_same_however_its_accents_are_stored() {
    for end in ["", " 5ms"] {
        let text = format!("M\u{fc}nchen Wien{end}\nWien Graz{end}\nMu\u{308}nchen Graz{end}\n");
        assert_eq!(names(&text), ["M\u{fc}nchen", "Wien", "Graz"]);
    }
}

#[test]
fn whole_numbers_are_the_same_with_and_without_decimals() {
    for text in [
        "1,2.0\n2,3.0\n3,1.0\n",
        "source;target\n1,0;2\n2,0;3\n3,0;1\n",
        "1 2.0\n2 3\n3.0 1\n3 3.0\n",
    ] {
        assert_eq!(links(text), ["1-2", "1-3", "2-3"], "{text}");
        assert!(told(text).contains("0` was read as `"), "{}", told(text));
    }
    // These may be versions.
    assert_eq!(names("1.0 1\n1 1.1\n"), ["1.0", "1", "1.1"]);
}

#[test]
fn a_line_may_name_all_neighbours_of_a_node() {
    let square = ["1-2", "1-4", "2-3", "3-4"];
    let known =
        ["1 2 4\n2 3\n3 4\n4\n", "1: 2 4\n2: 1 3\n3: 2 4\n4: 3 1\n", "1,2,4\n2,3\n3,4\n4\n"];
    for text in known {
        assert_eq!(links(text), square, "{text}");
        assert_eq!(told(text), "links.txt: 4 nodes, 4 links", "{text}");
    }
    // The third number could be a weight, but then each link would be there twice and by chance.
    let ring = "1 2 4\n2 1 3\n3 2 4\n4 1 3\n";
    assert_eq!(links(ring), square);
    assert!(told(ring).ends_with("; each line was read as a node and all its neighbours"));
    assert_eq!(links("1 2 4\n2 3 1\n3 4 2\n4 1 9\n").len(), 4, "weights");
    let weights = "1 2 4\n2 3 5\n3 4 1\n4 5 2\n5 1 3\n";
    assert_eq!(links(weights), ["1-2 4ms", "1-5 3ms", "2-3 5ms", "3-4 1ms", "4-5 2ms"]);
    assert!(told(weights).ends_with("; each line was read as a link and its delay or weight"));
    // Three neighbours further on in a ring of nine: nobody has so many weights.
    let ring =
        |node: u32| (0..4).map(|step| ((node + step) % 9).to_string() + " ").collect::<String>();
    let wide: String = (0..9).map(|node| ring(node) + "\n").collect();
    assert_eq!(links(&wide).len(), 27);
}

#[test]
fn numbers_in_lines_of_different_lengths_are_neighbours() {
    let neighbours = "; each line was read as a node and all its neighbours";
    for (text, expected) in [
        ("0 1 2\n1 3\n2 4\n3 5\n4 5\n", "6 nodes, 6 links"),
        ("1,2,3,4\n2,3\n", "4 nodes, 4 links"),
        ("1 2 3\n1 4\n2 5\n", "5 nodes, 4 links"),
        ("0 1 2\n1 3 4\n2 5 6\n3 7 8\n4 9\n", "10 nodes, 9 links"),
        ("1 2 3\n2 3\n3 1\n", "3 nodes, 3 links"),
    ] {
        assert_eq!(told(text), format!("links.txt: {expected}{neighbours}"), "{text}");
    }
    // Few lack a weight, and it is no node or the first nodes come again and again.
    let weights = "; each line was read as a link and its delay or weight";
    for (text, expected) in [
        ("1 2 10\n2 3 20\n3 4\n4 1 30\n", "4 nodes, 4 links"),
        ("1 2 3\n1 3 1\n1 4 2\n2 3 4\n2 4\n2 5 1\n", "5 nodes, 6 links"),
        // Two nodes and their neighbours are written so, too.
        ("0 1 2\n1 3 4\n", "3 nodes, 2 links"),
        ("1 2 3 4\n1 5 6 7\n", "3 nodes, 2 links"),
        ("1,2,3.0\n2,4,\n", "3 nodes, 2 links"),
    ] {
        assert!(told(text).starts_with(&format!("links.txt: {expected}{weights}")), "{text}");
    }
    assert_eq!(told("1 2 5\n1 3 5\n2 3 7\n"), "links.txt: 3 nodes, 3 links");
    assert_eq!(links("1 2 0.5\n2 3\n"), ["1-2 500µs", "2-3"]);
}

#[test]
fn a_word_before_each_link_is_no_node() {
    for text in ["e 1 2\ne 2 3\ne 3 4\n", "link 1 2\nlink 2 3\n", "a 1 2 7\na 2 3 9\n"] {
        assert!(refusal(text).starts_with("links.txt:1: not two names but "), "{text}");
    }
    assert_eq!(links("hub 1 5ms\nhub 2 7ms\n"), ["1-hub 5ms", "2-hub 7ms"]);
    assert_eq!(links("from to weight\nhub 1 5\nhub 2 7\n"), ["1-hub 5ms", "2-hub 7ms"]);
}

#[test]
fn counts_in_the_first_row_are_reported_even_for_few_links() {
    let counts = "; line 1 was taken for the numbers of nodes and links";
    for (text, expected) in [
        ("3 2\n0 1\n1 2\n", "3 nodes, 2 links"),
        ("4 3\n0 1\n1 2\n2 3\n", "4 nodes, 3 links"),
        ("4 8\n1 2\n2 3\n3 4\n4 1\n", "4 nodes, 4 links"),
        ("3 2\n0 1 0.5\n1 2 7\n", "3 nodes, 2 links"),
        ("2 1\n0 1 5ms\n", "2 nodes, 1 link"),
        ("3 3\n0 1 5\n0 2 7\n1 2 9\n", "3 nodes, 3 links"),
    ] {
        assert_eq!(told(text), format!("links.txt: {expected}{counts}"), "{text}");
    }
    let with_neighbours = told("5 4\n0 1 2\n1 3 4\n2\n3\n4\n");
    assert!(with_neighbours.starts_with("links.txt: 5 nodes, 4 links; line 1 was taken for the"));
    // A path from 3 to 0 is written so, too.
    for text in ["3 2\n2 1\n1 0\n", "2 1\n0 1\n"] {
        assert!(refusal(text).contains("line 1 may hold the counts"), "{}", refusal(text));
    }
}

#[test]
fn a_first_row_with_counts_is_skipped_and_reported() {
    let ring = "1 2\n2 3\n3 4\n4 1\n1 3\n";
    for (first, links, remark) in
        [("4 5", 5, "; line 1 was taken for the numbers of nodes and links"), ("4 2", 6, "")]
    {
        let told = told(&format!("{first}\n{ring}"));
        assert_eq!(told, format!("links.txt: 4 nodes, {links} links{remark}"));
    }
}

#[test]
fn a_header_is_skipped_and_reported() {
    let heading = told("stadt_a,stadt_b\nWien,Graz\nGraz,Linz\n");
    assert!(
        heading.starts_with("links.txt: 3 nodes, 2 links; line 1 was taken for a heading"),
        "{heading}"
    );
    let title = told("All the links\n1 2\n2 3\n");
    assert_eq!(title, "links.txt: 3 nodes, 2 links; line 1 was taken for a heading");
}

#[test]
fn ambiguous_files_are_refused() {
    for text in ["1 2; 2 3; 3 1\n", "1,2 2,3 3,1\n", "0,0 0,1\n0,1 1,1\n"] {
        assert!(refusal(text).contains(": its lines can be read in several ways"), "{text}");
    }
    let matrices = ["0 1 0 1\n1 0 1 0\n0 1 0 1\n1 0 1 0\n", ";a;b;c\na;0;1;1\nb;1;0;1\nc;1;1;0\n"];
    for text in matrices {
        assert!(refusal(text).contains("is a matrix of links, which is not supported"), "{text}");
    }
}

#[test]
fn counts_on_lines_of_their_own_are_refused_with_a_hint_that_works() {
    let ring = "1 2 10\n2 3 20\n3 4 15\n4 1 30\n";
    for (counts, list, end) in [
        ("4\n4\n", ring, ""),
        ("4\n", ring, ""),
        ("4\n9\n", ring, ""),
        ("1\n4 4\n", ring, ""),
        ("4\n4\n", ring, "0\n"),
        ("4\n3\n", "1 2\n2 3\n3 4\n", ""),
        ("3\n4\n", "0 1 10\n1 2 20\n2 3 4\n", ""),
        ("4\n3\n", "0 1 2\n1 2 3\n2 3 1\n", ""),
    ] {
        let error = refusal(&format!("{counts}{list}{end}"));
        assert!(
            error.starts_with("links.txt:1: ") && error.contains("put a `#` before"),
            "{error}"
        );
        let mended = format!("#{}\n{list}#{end}", counts.trim().replace('\n', "\n#"));
        assert_eq!((names(&mended).len(), links(&mended).len()), (4, list.lines().count()));
    }
}

#[test]
fn inexact_counts_above_links_with_weights_are_refused_with_a_hint_that_works() {
    let list = "1 2 10\n1 3 2\n2 3 20\n3 4 15\n4 5 3\n5 1 30\n";
    for counts in ["5 12", "5 7", "6 5"] {
        let error = refusal(&format!("{counts}\n{list}"));
        assert!(error.starts_with("links.txt:1: ") && error.contains("put a `#`"), "{error}");
        assert_eq!(names(&format!("#{counts}\n{list}")).len(), 5);
    }
    // The first line of a list of neighbours can match the number of nodes by chance.
    assert_eq!(links("3 1\n1 2 4\n2 5 6\n").len(), 5);
}

#[test]
fn counts_that_pass_for_an_unlinked_node_get_a_hint_that_works() {
    for (counts, list) in [("4", "0 1 2\n1 0 2 3\n2 0 1\n3 1\n"), ("4 5", "0 1\n1 2\n2 3\n")] {
        let error = refusal(&format!("{counts}\n{list}"));
        assert!(error.contains("there is no path") && error.contains("put a `#`"), "{error}");
        assert_eq!(names(&format!("#{counts}\n{list}")).len(), 4);
    }
}

#[test]
fn a_list_of_neighbours_may_begin_with_single_nodes() {
    for text in [
        "3\n2\n0 1 2\n1 2 3\n",
        "3\n4\n1 2 3\n2 4 5\n",
        "5\n1 2 3\n1 4\n2 5\n",
        "4:\n2:\n1: 2 3\n3: 4 5\n",
    ] {
        assert_eq!(links(text).len(), 4, "{text}");
    }
}

#[test]
fn tabs_may_align_full_rows_but_never_hide_an_empty_cell() {
    let aligned = "from   to   weight\n\t1 \t\t 2\t 10\n\t2 \t 3\t 20\n";
    assert_eq!(links(aligned), ["1-2 10ms", "2-3 20ms"]);
    assert_eq!(links("from\tto\tdelay\tid\na\tb\t\t1\nb\tc\t5\t2\n"), ["a-b", "b-c 5ms"]);
    for text in ["from to weight\na\tb\t5\nb\t\t7\n", "from to weight\na\tb\t5\nNew York\t\t7\n"] {
        assert!(
            refusal(text).contains(":3: no valid list of links: two tabs"),
            "{}",
            refusal(text)
        );
    }
}

#[test]
fn labelled_counts_are_headings_unless_the_label_names_a_node() {
    for counts in ["nodes 4\n", "nodes 4\nlinks 4\n", "Vertices: 4\nEdges: 9\n", "4 nodes\n"] {
        for ring in ["1 2\n2 3\n3 4\n4 1\n", "1 2 10\n2 3 20\n3 4 15\n4 1 30\n"] {
            let told = told(&format!("{counts}{ring}"));
            assert!(told.contains("4 nodes, 4 links; line 1 was taken for a heading"), "{told}");
        }
    }
    assert_eq!(names("edges 1\nedges 2\n1 2\n").len(), 3);
}
