//! One network as a list of links, a CSV file and a latency table, in the bytes that editors and spreadsheets save.

use core::time::Duration;
use std::path::Path;

use super::links_of;
use crate::topology::{Graph, RoundTrips};

const SITES: [&str; 4] = ["Graz", "München", "New York", "Oslo"];
/// The links with their delays in microseconds.
const LINKS: [(usize, usize, u64); 6] =
    [(0, 1, 4_500), (0, 2, 1_250_000), (0, 3, 19_000), (1, 2, 47_125), (1, 3, 500), (2, 3, 52_250)];

/// The habits of a program in one country.
#[derive(Clone, Copy, Debug)]
struct Dialect {
    separator: &'static str,
    decimal_sign: &'static str,
    thousands_sign: &'static str,
    /// Whether all cells are quoted, and not only those that need it.
    quotes_all: bool,
    /// Separators for empty columns that were once formatted.
    trailer: &'static str,
    /// Lines above and below the cells.
    around: [&'static str; 2],
}

const PLAIN: Dialect = Dialect {
    separator: ",",
    decimal_sign: ".",
    thousands_sign: "",
    quotes_all: false,
    trailer: "",
    around: ["", "\n"],
};
const GERMAN: Dialect = Dialect { separator: ";", decimal_sign: ",", ..PLAIN };
const DIALECTS: [Dialect; 13] = [
    PLAIN,
    Dialect { thousands_sign: ",", around: ["", ""], ..PLAIN },
    Dialect { quotes_all: true, ..PLAIN },
    Dialect { trailer: ",,", around: [",,,,\n", "\n,,,,\n,,,,\n"], ..PLAIN },
    Dialect { separator: ", ", around: ["# measured in May\n\n", "\n\n\n"], ..PLAIN },
    Dialect { decimal_sign: ",", ..PLAIN },
    GERMAN,
    Dialect { thousands_sign: ".", trailer: ";", around: ["sep=;\n", "\n;;;\n"], ..GERMAN },
    Dialect { thousands_sign: "\u{a0}", quotes_all: true, ..GERMAN },
    Dialect { decimal_sign: ".", thousands_sign: "'", ..GERMAN },
    Dialect { separator: "\t", ..PLAIN },
    Dialect { separator: "\t", trailer: "\t\t", ..GERMAN },
    Dialect { separator: "  ", trailer: " ", ..PLAIN },
];

impl Dialect {
    /// Formats a number of thousandths without trailing zeros.
    fn number(self, thousandths: u64) -> String {
        let (whole, decimals) = (thousandths / 1_000, format!("{:03}", thousandths % 1_000));
        let whole = match whole {
            ..1_000 => whole.to_string(),
            _ => format!("{}{}{:03}", whole / 1_000, self.thousands_sign, whole % 1_000),
        };
        match decimals.trim_end_matches('0') {
            "" => whole,
            decimals => format!("{whole}{}{decimals}", self.decimal_sign),
        }
    }

    fn text(self, rows: impl Iterator<Item = Vec<String>>) -> String {
        let cell = |cell: &String| {
            let needs_quotes = self.quotes_all || cell.contains(&self.separator[..1]);
            if needs_quotes { format!("\"{cell}\"") } else { cell.clone() }
        };
        let line = |row: Vec<String>| {
            row.iter().map(cell).collect::<Vec<_>>().join(self.separator) + self.trailer
        };
        rows.map(line).collect::<Vec<_>>().join("\n")
    }
}

/// Saves a text in each usual encoding with its line ends, and passes each file to `check`.
fn save(dialect: Dialect, rows: impl Iterator<Item = Vec<String>>, check: impl Fn(&Path, &str)) {
    let [above, below] = dialect.around;
    let text = format!("{above}{}{below}", dialect.text(rows));
    let windows = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{windows}");
    let file = tempfile::NamedTempFile::new().unwrap();
    for bytes in [
        text.clone().into_bytes(),
        text.replace('\n', "\r").replace('ü', "u\u{308}").into_bytes(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.into_bytes(),
    ] {
        std::fs::write(&file, bytes).unwrap();
        check(file.path(), &text);
    }
}

fn check_network(path: &Path, text: &str) {
    let graph = Graph::read(path).unwrap_or_else(|error| panic!("{error}\n{text}"));
    let link = |(a, b, micros): (usize, usize, u64)| {
        format!("{}-{} {:?}", SITES[a], SITES[b], Duration::from_micros(micros))
    };
    assert_eq!(links_of(&graph), LINKS.map(link), "{text}");
}

#[test]
fn a_list_of_links_is_read_however_it_was_saved() {
    for dialect in DIALECTS {
        for (before, unit) in [(None, ""), (None, "ms"), (None, " ms"), (Some("10Mbit"), "ms")] {
            let row = |(a, b, micros): (usize, usize, u64)| {
                let delay = dialect.number(micros) + unit;
                let cells = [Some(SITES[a]), Some(SITES[b]), before, Some(&delay)];
                cells.into_iter().flatten().map(str::to_owned).collect()
            };
            save(dialect, LINKS.into_iter().map(row), check_network);
        }
    }
}

#[test]
fn a_csv_file_is_read_however_it_was_saved() {
    // The first heading is that of a further column. The factor turns a delay into thousandths of the heading's unit.
    for (headings, factor, unit) in [
        (["", "Source", "Destination", "Latency"], 1, ""),
        (["id", "src_host", "dst_host", "avg_delay_ms"], 1, ""),
        (["No.", "From City", "To City", "Round-trip time (ms)"], 2, ""),
        (["Nr", "Von", "Nach", "Verzögerung [ms]"], 1, ""),
        (["Link", "Site A", "Site B", "Latency"], 1, " ms"),
        (["row", "origin", "dest", "Ping"], 2, "ms"),
    ] {
        for (dialect, first) in DIALECTS.into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
            let row = |(number, (a, b, micros)): (u32, (usize, usize, u64))| {
                let delay = dialect.number(micros * factor) + unit;
                [number.to_string(), SITES[a].to_owned(), SITES[b].to_owned(), delay]
            };
            let rows = [headings.map(str::to_owned)].into_iter().chain((1..).zip(LINKS).map(row));
            save(dialect, rows.map(|row| row[first..].to_vec()), check_network);
        }
    }
}

#[test]
fn a_latency_table_is_read_however_it_was_saved() {
    let delay =
        |a, b| LINKS.iter().find(|it| [(a, b), (b, a)].contains(&(it.0, it.1))).map(|it| it.2);
    let check = |path: &Path, text: &str| {
        check_network(path, text);
        let table = RoundTrips::read(path).unwrap();
        for (a, b, micros) in LINKS {
            assert_eq!(table.one_way(b, a), Duration::from_micros(micros), "{text}");
        }
    };
    for (corner, diagonal, factor, unit) in [
        ("", "0", 2, ""),
        ("RTT (ms)", "", 2, ""),
        ("From/To", "-", 2, " ms"),
        ("Latency", "0", 2, "ms"),
        ("one-way", "0", 1, ""),
    ] {
        for dialect in DIALECTS {
            let row = |a: usize| {
                let time = |micros| dialect.number(micros * factor) + unit;
                let cells = (0..SITES.len()).map(|b| delay(a, b).map_or(diagonal.to_owned(), time));
                [SITES[a].to_owned()].into_iter().chain(cells).collect()
            };
            let header = [corner].into_iter().chain(SITES).map(str::to_owned).collect();
            save(dialect, [header].into_iter().chain((0..SITES.len()).map(row)), check);
        }
    }
}

#[test]
fn a_file_in_another_or_in_two_encodings_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for bytes in [
        &b"M\xfcnchen Graz\nGraz M\xc3\xbcnchen\n"[..],
        b"M\xfcnchen;Graz\r\n",
        b"\xb1\xb1\xbe\xa9 Graz\n",
    ] {
        std::fs::write(&file, bytes).unwrap();
        let error = Graph::read(file.path()).unwrap_err().to_string();
        assert!(error.contains("line 1 is not UTF-8"), "{error}");
    }
}

#[test]
fn further_columns_are_neither_nodes_nor_delays() {
    for text in [
        "id,node1,node2,weight\n1,0,1,5\n2,1,2,7\n",
        "from,to,Bandwidth (Mbit/s),weight\n0,1,100,5\n1,2,100,7\n",
        "from to delay type\n0 1 5 ms fiber\n1 2 7000 us copper\n",
    ] {
        assert_eq!(super::links(text), ["0-1 5ms", "1-2 7ms"], "{text}");
    }
    assert_eq!(super::names("node1,node2,delay\nnode1,node2,5\nnode2,node3,7\n").len(), 3);
    assert_eq!(super::names("hub node1 node2\nedge hub\nnode1\nnode2\n").len(), 4);
}

#[test]
fn a_fixed_number_of_three_decimals_is_not_taken_for_thousands() {
    for text in ["a,b,1.250\nb,c,12.500\n", "from;to;delay\na;b;1,250\nb;c;12,500\n"] {
        assert_eq!(super::links(text), ["a-b 1.25ms", "b-c 12.5ms"], "{text}");
    }
}
