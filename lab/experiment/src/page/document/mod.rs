//! The layout that the pages of a comparison and of the suite share: one file without scripts, in the style of the
//! [interactive page](PLAY).

use kv_terminal::table::{Alignment, Sheet};

use super::PLAY;
use crate::markup::escaped;

/// Renders a whole page. `style` holds the rules that only this page needs.
pub(super) fn render(title: &str, style: &str, body: &str) -> String {
    format!(
        include_str!("page.html"),
        style = [play_style(), include_str!("style.css"), style].concat(),
        title = title,
        body = body,
    )
}

fn play_style() -> &'static str {
    let (_, style) = PLAY.split_once("<style>").expect("the page has a style sheet");
    style.split_once("</style>").expect("the style sheet has an end").0
}

/// Returns the rules that define the colours of the light and the dark theme.
pub(super) fn palette() -> &'static str {
    play_style().split_once("* {").expect("the rule for all elements follows the colours").0
}

/// Renders the header and the rows of a table.
pub(super) fn table(sheet: &Sheet) -> String {
    let class = |column: usize| match sheet.columns[column].side {
        Alignment::Left => " class=\"words\"",
        _ => "",
    };
    let mut html = "<thead><tr>".to_owned();
    for (index, column) in sheet.columns.iter().enumerate() {
        html += &format!("<th scope=\"col\"{}>{}</th>", class(index), column.title());
    }
    html += "</tr></thead>\n";
    for row in &sheet.rows {
        html += "<tr>";
        for (index, cell) in row.iter().enumerate() {
            html += &format!("<td{}>{}</td>", class(index), escaped(cell));
        }
        html += "</tr>\n";
    }
    html
}
