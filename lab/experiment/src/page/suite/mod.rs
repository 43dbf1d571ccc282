//! Page of the thesis' suite: the main verdicts, time and load against size, and then all verdicts and figures.

use kv_config::Mode;

use super::document;
use crate::markup::{escaped, with_code};
use crate::plot::size_curves;
use crate::report::Results;
use crate::report::suite::{self, Contest, Figure, Series, Statement, TopologyVerdicts};
use crate::summary::estimate::Verdict;

/// Renders the page. The same results always give the same bytes.
pub(crate) fn render(results: &Results) -> String {
    let (all, figures) = (Series::all(results), Figure::all(results));
    let mut body = "<main>\n".to_owned();
    for warning in suite::warnings(results) {
        body += &format!("<p class=\"warning\">{}</p>\n", with_code(&warning));
    }
    let contests = suite::contests(&all, results);
    // The thesis' own baseline also forwards duplicates, so only `classic` shows what matching itself gains.
    let fair = contests.iter().find(|contest| contest.modes[1] == Mode::Classic);
    body.extend(fair.or(contests.first()).map(overview));
    body += &plots(results, &all, figures);
    let contests: String = contests.iter().map(contest).collect();
    body += &format!(
        "<p class=\"notes\">Both axes are logarithmic, and a vertical line is a 95&nbsp;% confidence interval. A \
         hollow point is too low, because some nodes were not reached, or the window ended first.</p>\n\
         <div id=\"verdicts\">\n{contests}</div>\n\
         <h2>How it was measured</h2>\n<p>{}</p>\n<p>A copy counts once, however far it travels. \
         <code>kv-demo compare</code> measures the load on each physical link.</p>\n<h2>All figures</h2>\n",
        with_code(&suite::method(results))
    );
    for series in &all {
        body += &format!(
            "<details>\n<summary>{}</summary>\n<div class=\"scroll\" tabindex=\"0\">\n<table>\n{}</table>\n</div>\n</details>\n",
            escaped(&series.topology.to_string()),
            document::table(&suite::sheet(series, figures))
        );
    }
    body += "</main>\n";
    document::render(
        "Which gossip is faster, and which is cheaper?",
        include_str!("style.css"),
        &body,
    )
}

/// Renders one line for each topology, short enough to leave room for a plot on a phone.
fn overview(Contest { modes: [a, b], topologies, .. }: &Contest) -> String {
    let line = |verdicts: &TopologyVerdicts| {
        let phrases: Vec<String> = verdicts.statements.iter().map(phrase).collect();
        format!("<li>{}: {}.</li>\n", escaped(&verdicts.title()), phrases.join(", "))
    };
    let mut statements = topologies.iter().flat_map(|it| &it.statements);
    let quarters = match statements.any(|it| it.figure == Figure::SlowLoad) {
        true => ", where slow links join the four quarters of the nodes",
        false => "",
    };
    format!(
        "<div id=\"overview\">\n<p>Sending to neighbours ({a}) instead of random members ({b}){quarters}:</p>\n\
         <ul>\n{}</ul>\n</div>\n",
        topologies.iter().map(line).collect::<String>()
    )
}

fn phrase(Statement { figure, change, .. }: &Statement) -> String {
    let name = figure.name();
    let Ok(change) = change else { return format!("{name} not comparable") };
    let (less, equal) =
        if *figure == Figure::Time { ("less", "equal") } else { ("fewer", "as many") };
    let percent = if change.before.mean > 0.0 {
        format!("{}&nbsp;% ", change.percent())
    } else {
        String::new()
    };
    match change.verdict {
        Verdict::Gain => format!("<b class=\"matching\">{percent}{less} {name}</b>"),
        Verdict::Loss => format!("<b class=\"loss\">{percent}more {name}</b>"),
        Verdict::Equal => format!("{equal} {name}"),
        Verdict::NotShown | Verdict::NotComparable => format!("no clear difference in {name}"),
    }
}

fn contest(Contest { heading, explanation, topologies, cause, .. }: &Contest) -> String {
    let cause = cause.map(|text| format!("<p>{text}</p>\n")).unwrap_or_default();
    let card = |verdicts: &TopologyVerdicts| {
        let paragraphs: String = verdicts.statements.iter().map(paragraph).collect();
        format!(
            "<section class=\"panel\">\n<h3>{}</h3>\n{paragraphs}</section>\n",
            escaped(&verdicts.title())
        )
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

/// Renders a row of plots for each topology, each row with the legend.
fn plots(results: &Results, all: &[Series<'_>], figures: &[Figure]) -> String {
    let has_run = |mode: &Mode| results.summary.iter().any(|group| group.mode == *mode);
    let key = |mode| {
        format!(
            "<li><svg class=\"sizes\" viewBox=\"0 0 30 18\" aria-hidden=\"true\"><g class=\"{mode}\">\
             <polyline points=\"2,9 28,9\"/></g></svg>{mode}</li>\n"
        )
    };
    let keys: String = Mode::ALL.into_iter().filter(has_run).map(key).collect();
    let curves: Vec<_> =
        figures.iter().map(|&figure| (figure.name(), size_curves(all, figure))).collect();
    let row = |(index, series): (usize, &Series<'_>)| {
        let topology = escaped(&series.topology.to_string());
        let panel = |(name, svgs): &(&str, Vec<String>)| {
            format!(
                "<figure class=\"panel\">\n<h3>{topology}: {name}</h3>\n{}</figure>\n",
                svgs[index]
            )
        };
        let panels: String = curves.iter().map(panel).collect();
        format!("<ul class=\"keys\">\n{keys}</ul>\n<div class=\"cards\">\n{panels}</div>\n")
    };
    all.iter().enumerate().map(row).collect()
}
