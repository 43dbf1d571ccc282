//! Layout shared by the tables of a report: groups with headings, columns and cells.

use kv_terminal::table::{Block, NONE, Sheet, wrapped};

use super::Results;
use super::short::{range, short};
use crate::summary::GroupSummary;
use crate::topology;

/// Groups that share a heading, in the order of their modes.
pub(crate) struct Section<'a> {
    /// Heading: topology, size, and conditions shared by the groups.
    pub(crate) title: String,
    pub(crate) groups: Vec<&'a GroupSummary>,
}

/// Splits the summary into sections, in the order of the table.
pub(crate) fn sections(results: &Results) -> Vec<Section<'_>> {
    let heading = |group: &GroupSummary| {
        (group.topology, group.dim, group.nodes, group.runtime, group.preset)
    };
    let mut groups: Vec<&GroupSummary> = results.summary.iter().collect();
    groups.sort_by_key(|group| heading(group));
    groups
        .chunk_by(|a, b| heading(a) == heading(b))
        .map(|section| Section { title: title(section), groups: section.to_vec() })
        .collect()
}

/// Returns all groups in the order of the sections.
pub(super) fn groups<'a>(sections: &[Section<'a>]) -> impl Iterator<Item = &'a GroupSummary> {
    sections.iter().flat_map(|section| section.groups.iter().copied())
}

fn title(section: &[&GroupSummary]) -> String {
    let group = section[0];
    let repeats = range(section.iter().map(|group| group.repeats));
    let times = if repeats == "1" { "repeat" } else { "repeats" };
    format!(
        "{}, {repeats} {times}, {}, preset {}",
        topology::title(group.topology, group.nodes as usize),
        group.runtime,
        group.preset
    )
}

/// Formats the tables for the given width. If they do not fit side by side, their columns are split into as many parts
/// as necessary, and columns without information are left out.
pub(super) fn render(sheets: Vec<Sheet>, sections: &[Section<'_>], width: usize) -> String {
    let (mut blocks, mut dropped) = (Vec::new(), Vec::new());
    if sheets.iter().all(|sheet| sheet.fits(width)) {
        blocks.extend(sheets.iter().flat_map(|sheet| sheet.blocks(width)));
    } else if let Some(mut sheet) = sheets.into_iter().reduce(Sheet::beside) {
        dropped = sheet.drop_normal();
        blocks = sheet.blocks(width);
    }
    let tables = blocks.into_iter().map(|block| under_headings(block, sections, width));
    let mut tables: Vec<String> = tables.collect();
    if !dropped.is_empty() {
        tables.push(wrapped(&format!("The same for all: {}.", dropped.join(", ")), width));
    }
    tables.join("\n")
}

/// Inserts the heading of each section above its rows.
fn under_headings(block: Block, sections: &[Section<'_>], width: usize) -> String {
    let mut rows = block.rows.into_iter();
    let mut text: String = block.head.iter().map(|line| format!("{line}\n")).collect();
    for section in sections {
        text.push_str(&wrapped(&section.title, width));
        text.extend(rows.by_ref().take(section.groups.len()).map(|line| format!("{line}\n")));
    }
    text
}

/// Formats a figure. A dash stands for a missing one.
pub(super) fn cell(figure: Option<f64>) -> String {
    figure.map_or_else(|| NONE.to_owned(), short)
}

pub(super) fn count(figure: Option<u64>) -> String {
    cell(figure.map(|figure| figure as f64))
}
