//! Detection of a file's format by its contents, because its name may be anything.

use super::problem::{EdgeListProblem, Found};
use super::raw::Raw;
use super::{LINKS_MAX, dot, gml, graphml, list, matrix, nodes, numbered};

/// Number of lines examined to detect the format.
const HEAD_LINES: usize = 200;

/// Reads a text in any supported format.
pub(super) fn read(text: &str) -> Result<Raw<'_>, Found> {
    let mut head = text.lines().map(str::trim).filter(|line| !line.is_empty()).take(HEAD_LINES);
    let first = head.next().unwrap_or_default().to_lowercase();
    if first.starts_with('<') {
        return if text.contains("<graphml") || text.contains(":graphml") {
            graphml::read(text)
        } else {
            not_read(xml_form(text))
        };
    }
    if first.starts_with("%%matrixmarket") {
        return numbered::read_matrix_market(text);
    }
    if let Some(format) = nodes::format(text) {
        return nodes::read(text, format);
    }
    if let Some(form) = foreign_form(&first) {
        return not_read(form);
    }
    match language(text) {
        Some(Language::Dot) => return dot::read(text),
        Some(Language::Gml) => return gml::read(text),
        None => {}
    }
    let is_comment = |line: &str| line.starts_with(['%', '#']);
    let mut said = text.lines().map(str::trim).filter(|line| !line.is_empty() && !is_comment(line));
    let first_said = said.next().unwrap_or_default();
    if first_said.starts_with('*') {
        return numbered::read_pajek(text);
    }
    // Every line of DIMACS begins with a letter: `c` for comments, `p` for the problem.
    if first_said.starts_with("p ")
        || first_said.starts_with("c ") && head.any(|line| line.starts_with("p "))
    {
        return not_read("DIMACS");
    }
    if has_too_many_links(text) {
        return Err((None, EdgeListProblem::TooManyLinks));
    }
    if let Some(raw) = numbered::read_metis(text) {
        return Ok(raw);
    }
    if numbered::is_weighted_metis(text) {
        return not_read("METIS with a third number behind the counts in line 1");
    }
    if is_tgf(text) {
        return not_read("the Trivial Graph Format");
    }
    matrix::read_network(text).unwrap_or_else(|| list::read(text))
}

/// Returns whether a list has more lines than the maximum number of links. Much faster than reading them.
fn has_too_many_links(text: &str) -> bool {
    let ends = text.bytes().filter(|byte| *byte == b'\n').count();
    let says = |line: &&str| !line.is_empty() && !line.starts_with(['#', '%']);
    ends > LINKS_MAX && text.lines().filter(says).count() > LINKS_MAX
}

fn not_read<T>(form: &'static str) -> Result<T, Found> {
    Err((None, EdgeListProblem::NotRead { form }))
}

fn xml_form(text: &str) -> &'static str {
    let has =
        |tag: &str| text.lines().take(HEAD_LINES).any(|line| line.to_lowercase().contains(tag));
    if has("<gexf") {
        "GEXF"
    } else if has("<html") || has("<!doctype html") {
        "a web page"
    } else {
        "XML other than GraphML"
    }
}

/// Detects unsupported formats by their first line.
fn foreign_form(first: &str) -> Option<&'static str> {
    let inner = first.strip_prefix('[').map(str::trim_start);
    let is_list = inner.is_some_and(|inner| inner.is_empty() || inner.starts_with(['[', '(', '{']));
    let forms = [
        (first.starts_with('{'), "JSON"),
        (is_list, "JSON or a list of a program"),
        (first.starts_with(">>"), "graph6"),
        (first.starts_with("dl ") || first == "dl", "UCINET's DL"),
        (first.starts_with("nodedef>"), "GDF"),
        (first.starts_with("leda.graph"), "LEDA"),
    ];
    forms.into_iter().find(|(is_it, _)| *is_it).map(|(_, form)| form)
}

enum Language {
    Dot,
    Gml,
}

/// Distinguishes DOT from GML. Both begin with `graph`, but the next bracket differs.
fn language(text: &str) -> Option<Language> {
    let mut lines = text.lines().map(str::trim).take(HEAD_LINES);
    let mut is_first = true;
    while let Some(line) = lines.next() {
        let line = line.to_lowercase();
        if line.is_empty()
            || line.starts_with(['#', '*'])
            || line.starts_with("//")
            || line.starts_with("/*")
        {
            continue;
        }
        let behind = ["strict", "digraph", "graph"].into_iter().fold(&*line, |line, word| {
            let behind = line.strip_prefix(word);
            behind
                .filter(|rest| !rest.starts_with(char::is_alphanumeric))
                .map_or(line, str::trim_start)
        });
        if behind.len() < line.len() {
            // The bracket may be on the next line.
            let next = lines.clone().find(|line| !line.is_empty()).unwrap_or_default();
            let rest = if behind.is_empty() { next } else { behind };
            if rest.starts_with('[') {
                return Some(Language::Gml);
            }
            let is_open = rest.contains('{') || next.starts_with('{');
            return (is_first && is_open).then_some(Language::Dot);
        }
        // GML permits only keys with values before `graph`, such as `Creator "x"`.
        let is_key = line.starts_with(|letter: char| letter.is_ascii_alphabetic());
        if !is_key {
            return None;
        }
        is_first = false;
    }
    None
}

/// Detects the Trivial Graph Format: nodes with labels, a line with only `#`, then links.
fn is_tgf(text: &str) -> bool {
    let mut parts = text.split("\n#\n");
    let (Some(nodes), Some(links), None) = (parts.next(), parts.next(), parts.next()) else {
        return false;
    };
    let first = |line: &str| line.split_whitespace().next().map(str::to_owned);
    let ids: std::collections::BTreeSet<String> = nodes.lines().filter_map(first).collect();
    let is_known = |line: &str| line.split_whitespace().take(2).all(|word| ids.contains(word));
    let has_labels = nodes
        .lines()
        .any(|line| line.split_whitespace().nth(1).is_some_and(|word| !ids.contains(word)));
    has_labels && ids.len() == nodes.lines().count() && links.lines().all(is_known)
}
