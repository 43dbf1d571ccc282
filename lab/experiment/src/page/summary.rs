//! Part of an experiment's page above the runs: the results in sentences, as the terminal prints them.

use crate::markup::{escaped, with_code};
use crate::report::table::{answers, remarks};
use crate::report::{Answer, Results};

/// Lays the answers out as cards, which stand below each other on a phone.
const STYLE: &str = "\
#summary { margin-bottom: 26px; overflow-wrap: anywhere; }
#summary > div { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 340px), 1fr)); gap: 12px; margin: 8px 0; }
#summary section { background: var(--panel); border: 1px solid var(--line); border-radius: 10px; padding: 8px 10px; }
#summary ul { margin: 0; padding-left: 1.1em; }
#summary li { margin: 6px 0; }
#summary p { max-width: 120ch; }";

pub(super) fn render(results: &Results) -> String {
    let cards: String = answers(results).iter().map(card).collect();
    let paragraph = |remark: &String| format!("<p>{}</p>\n", with_code(remark));
    let remarks: String = remarks(results).iter().map(paragraph).collect();
    format!(
        "\n<style>\n{STYLE}\n</style>\n<section id=\"summary\">\n<h1>Results of the experiment</h1>\n\
         <div>\n{cards}</div>\n{remarks}<p class=\"notes\">A replay of the runs, the plots and all figures follow.</p>\n</section>"
    )
}

fn card(answer: &Answer) -> String {
    let item = |sentence: &String| format!("<li>{}</li>\n", with_code(sentence));
    let items: String = answer.sentences.iter().map(item).collect();
    format!("<section>\n<h2>{}</h2>\n<ul>\n{items}</ul>\n</section>\n", escaped(&answer.heading))
}
