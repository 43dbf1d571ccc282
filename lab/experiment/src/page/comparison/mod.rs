//! Page of a comparison: what each effect gained, how sure that is, and the load of each physical link.
//!
//! The page is one file without scripts, in the style of the [interactive page](super::PLAY). Its sentences on single
//! pairs of rows and its table are those of the terminal. The same comparison always gives the same bytes.
//!
//! | file | contents |
//! |---|---|
//! | `answers` | the verdicts and short answers at the top, and the bars for each pair of rows |
//! | `network` | the drawings of the physical network |
//! | `layout` | the positions of the nodes in those drawings |

mod answers;
mod layout;
mod network;

use super::document;
use crate::compare::Comparison;
use crate::markup::escaped;

pub(crate) use network::picture;

/// Renders the page of a comparison.
#[must_use]
pub(crate) fn render(comparison: &Comparison) -> String {
    let body = format!(
        include_str!("page.html"),
        conditions = escaped(&comparison.conditions()),
        overview = answers::overview(comparison),
        answers = answers::summary(comparison),
        network = network::section(comparison),
        pairs = answers::pairs(comparison),
        table = document::table(&comparison.sheet()),
        legend = escaped(&comparison.legend()),
    );
    let style = [network::STYLE, include_str!("cards.css")].concat();
    document::render("What does gossip gain by matching the network?", &style, &body)
}

#[cfg(test)]
mod tests;
