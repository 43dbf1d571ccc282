//! Part of the page below the runs: the tables of the report.

use kv_terminal::table::{Column, Sheet};

use crate::markup::{escaped, with_code};
use crate::report::table::{notes, sheets};
use crate::report::{Results, Section, sections};

/// Formats the tables and notes of `report` as HTML.
pub(super) fn tables(results: &Results) -> String {
    let sections = sections(results);
    let tables: String = sheets(&sections).iter().map(|sheet| table(sheet, &sections)).collect();
    let paragraph = |note: &String| format!("<p>{}</p>\n", with_code(note.trim_end()));
    let notes: String = notes(results).iter().map(paragraph).collect();
    format!(
        "<p class=\"notes\">Wide tables scroll sideways.</p>\n{tables}<div class=\"notes\">\n{notes}</div>\n"
    )
}

fn table(sheet: &Sheet, sections: &[Section<'_>]) -> String {
    let header = |column: &Column| format!("<th scope=\"col\">{}</th>", broken(column.name));
    let headers: String = sheet.columns.iter().map(header).collect();
    let mut html = format!("<div class=\"scroll\">\n<table>\n<thead><tr>{headers}</tr></thead>\n");
    let mut rows = sheet.rows.iter();
    for section in sections {
        html.push_str(&format!(
            "<tbody>\n<tr><th colspan=\"{}\" scope=\"rowgroup\">{}</th></tr>\n",
            sheet.columns.len(),
            escaped(&section.title)
        ));
        for row in rows.by_ref().take(section.groups.len()) {
            let figures = row[1..].iter().map(|figure| format!("<td>{}</td>", escaped(figure)));
            let figures: String = figures.collect();
            let name = escaped(&row[0]);
            html.push_str(&format!("<tr><th scope=\"row\">{name}</th>{figures}</tr>\n"));
        }
        html.push_str("</tbody>\n");
    }
    html + "</table>\n</div>\n"
}

/// Formats the name of a column with the line breaks of the terminal, but without hyphenation.
fn broken(name: &str) -> String {
    escaped(&name.trim_start().replace("-\n", "")).replace('\n', "<br>")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::results;

    #[test]
    fn the_tables_have_the_columns_and_the_rows_of_the_printed_ones() {
        let html = tables(&results());
        assert_eq!(html.matches("scope=\"col\"").count(), 12 + 13);
        assert_eq!(html.matches("scope=\"rowgroup\"").count(), 2 * 2);
        assert_eq!(html.matches("scope=\"row\"").count(), 2 * 8);
        assert!(html.contains("<th scope=\"col\">median<br>ms</th>"));
        assert!(html.contains("<th scope=\"col\">piggyback</th><th scope=\"col\">datagrams</th>"));
        assert!(html.contains("<th scope=\"row\">matching</th><td>1.000</td><td>0.33 ± 0.06</td>"));
        assert!(html.contains("<p>A bare flood of hypercube 4 takes 0.42 ms on this machine"));
    }
}
