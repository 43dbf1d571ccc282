//! Part of an experiment's page that shows its plots, which are also files in its folder.

use crate::plot::{self, TimeAxis};
use crate::report::Results;

/// Maximum length of all plots on a page, in bytes.
const PLOTS_LEN_MAX: usize = 300_000;

/// Puts the two plots of a network side by side. On a phone a plot scrolls, because its text would be too small.
const STYLE: &str = "\
#plots { margin-top: 20px; }
#plots > div { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 560px), 1fr)); gap: 12px; margin: 8px 0 20px; }
#plots svg { display: block; width: 100%; min-width: 560px; height: auto; border-radius: 10px; }";

/// Renders the plots of as many networks as fit, in the order of the table.
pub(super) fn render(results: &Results) -> String {
    let Ok(drawings) = plot::draw(results, TimeAxis::Auto) else { return String::new() };
    let (mut plots, mut left_out) = (String::new(), drawings.len());
    for pair in drawings.chunks(2) {
        if plots.len() + pair.iter().map(|it| it.svg.len()).sum::<usize>() > PLOTS_LEN_MAX {
            break;
        }
        for drawing in pair {
            // SVG needs no namespace within HTML.
            let svg = drawing.svg.replacen(" xmlns=\"http://www.w3.org/2000/svg\"", "", 1);
            plots += &format!("<div class=\"scroll\">\n{svg}</div>\n");
        }
        left_out -= pair.len();
    }
    let note = match left_out {
        0 => String::new(),
        _ => format!(
            "<p>{left_out} further plots are SVG files in the experiment's directory.</p>\n"
        ),
    };
    format!(
        "<style>\n{STYLE}\n</style>\n<section id=\"plots\">\n<h2>Plots</h2>\n<div>\n{plots}</div>\n{note}</section>\n"
    )
}
