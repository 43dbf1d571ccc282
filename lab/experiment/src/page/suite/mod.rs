//! Page of the thesis' suite: the verdicts for each topology, then time and load against size, and all figures.

use kv_config::Mode;

use super::document;
use crate::markup::{escaped, with_code};
use crate::plot::size_curves;
use crate::report::suite::{self, Contest, Figure, Series, Statement, TopologyVerdicts};
use crate::report::{ExtraResults, Results};

/// Renders the page. The same results always give the same bytes.
pub(crate) fn render(results: &Results, extra: &ExtraResults) -> String {
    let all = Series::all(results);
    let mut body = "<main>\n".to_owned();
    for warning in suite::warnings(results, extra) {
        body += &format!("<p class=\"warning\">{}</p>\n", with_code(&warning));
    }
    let contests: String = suite::contests(&all, results, extra).iter().map(contest).collect();
    body += &format!("<div id=\"verdicts\">\n{contests}</div>\n");
    body += "<h2>Convergence time against size</h2>\n";
    body += &plots(results, &all, Figure::Time);
    body += "<h2>Network load against size, in copies</h2>\n";
    body += &plots(results, &all, Figure::Load);
    body += &format!(
        "<p class=\"notes\">Both axes are logarithmic, and a vertical line is a 95&nbsp;% confidence interval. A \
         hollow point is too low, because some nodes were not reached, or the window ended first.</p>\n\
         <h2>How it was measured</h2>\n<p>{}</p>\n<p>A copy counts once, however far it travels. \
         <code>kv-demo compare</code> measures the load on each physical link.</p>\n<h2>All figures</h2>\n",
        with_code(&suite::method(results, extra))
    );
    for series in &all {
        body += &format!(
            "<details>\n<summary>{}</summary>\n<div class=\"scroll\" tabindex=\"0\">\n<table>\n{}</table>\n</div>\n</details>\n",
            escaped(&series.topology.to_string()),
            document::table(&suite::sheet(series))
        );
    }
    body += "</main>\n";
    document::render(
        "Which gossip is faster, and which is cheaper?",
        include_str!("style.css"),
        &body,
    )
}

fn contest(Contest { heading, explanation, topologies, cause }: &Contest) -> String {
    let cause = cause.map(|text| format!("<p>{text}</p>\n")).unwrap_or_default();
    let card = |TopologyVerdicts { title, statements }: &TopologyVerdicts| {
        let paragraphs: String = statements.iter().map(paragraph).collect();
        format!("<section class=\"panel\">\n<h3>{}</h3>\n{paragraphs}</section>\n", escaped(title))
    };
    let cards: String = topologies.iter().map(card).collect();
    format!(
        "<h2>{heading}</h2>\n<p class=\"notes\">{explanation}</p>\n<div class=\"cards\">\n{cards}</div>\n{cause}"
    )
}

fn paragraph(statement: &Statement) -> String {
    format!(
        "<p><b class=\"{}\">{}:</b> {}</p>\n",
        statement.winner.map_or("", Mode::name),
        statement.opening(),
        escaped(&statement.evidence).replace(" ± ", "&nbsp;±&nbsp;").replace(" s.", "&nbsp;s.")
    )
}

/// Renders the legend, and the plots of all topologies side by side.
fn plots(results: &Results, all: &[Series<'_>], figure: Figure) -> String {
    let has_run = |mode: &Mode| results.summary.iter().any(|group| group.mode == *mode);
    let key = |mode| {
        format!(
            "<li><svg class=\"sizes\" viewBox=\"0 0 30 18\" aria-hidden=\"true\"><g class=\"{mode}\">\
             <polyline points=\"2,9 28,9\"/></g></svg>{mode}</li>\n"
        )
    };
    let keys: String = Mode::ALL.into_iter().filter(has_run).map(key).collect();
    let panel = |(series, svg): (&Series<'_>, String)| {
        let title = escaped(&series.topology.to_string());
        format!("<figure class=\"panel\">\n<h3>{title}</h3>\n{svg}</figure>\n")
    };
    let panels: String = all.iter().zip(size_curves(all, figure)).map(panel).collect();
    format!("<ul class=\"keys\">\n{keys}</ul>\n<div class=\"cards\">\n{panels}</div>\n")
}
