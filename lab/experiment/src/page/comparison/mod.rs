//! Page of a comparison: what each effect gained, how sure that is, and the load of each physical link.
//!
//! The page is one file without scripts, in the style of the [interactive page](super::PLAY). Its sentences on single
//! pairs of rows and its table are those of the terminal. The same comparison always gives the same bytes.
//!
//! | file | contents |
//! |---|---|
//! | `answers` | the short answers at the top, and the bars for each pair of rows |
//! | `network` | the drawings of the physical network |
//! | `layout` | the positions of the nodes in those drawings |

mod answers;
mod layout;
mod network;

use kv_config::table::{Alignment, Sheet};

use super::PLAY;
use crate::compare::Comparison;
use crate::markup::escaped;

/// Renders the page of a comparison.
#[must_use]
pub fn render(comparison: &Comparison) -> String {
    let (_, style) = PLAY.split_once("<style>").expect("the page has a style sheet");
    let (style, _) = style.split_once("</style>").expect("the style sheet has an end");
    format!(
        include_str!("page.html"),
        shared_style = style,
        style = include_str!("style.css"),
        conditions = escaped(&comparison.conditions()),
        answers = answers::summary(comparison),
        network = network::section(comparison),
        pairs = answers::pairs(comparison),
        table = table(&comparison.sheet()),
        legend = escaped(&comparison.legend()),
    )
}

fn table(sheet: &Sheet) -> String {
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

#[cfg(test)]
mod tests;
