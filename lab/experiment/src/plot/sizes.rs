//! Plots of time or load against the number of nodes, on logarithmic axes.
//!
//! The plots are as wide as a phone, and take their colours from the style sheet of their page.

use kv_config::Mode;

use super::canvas::{Axis, Frame, Scale};
use crate::markup::escaped;
use crate::report::suite::{Figure, Series};
use crate::summary::estimate::Estimate;

const FRAME: Frame = Frame { left: 52.0, right: 360.0, top: 10.0, bottom: 240.0 };
/// Minimum distance between two labels of the horizontal axis.
const LABEL_GAP_MIN: f64 = 32.0;

/// Draws one plot for each series. All plots have the same vertical axis, so that a reader can compare them.
pub(crate) fn size_curves(all: &[Series<'_>], figure: Figure) -> Vec<String> {
    let runs = all.iter().flat_map(|series| &series.networks).flat_map(|network| &network.modes);
    let estimates: Vec<Estimate> = runs.filter_map(|runs| runs.estimate(figure)).collect();
    // A logarithmic axis has no zero, so values below 1 lie on its lower end.
    let low = estimates.iter().map(|it| it.mean).reduce(f64::min).unwrap_or(1.0).max(1.0);
    let low = low / 1.4;
    let high = estimates.iter().map(|it| it.mean + it.ci95).fold(3.0 * low, f64::max);
    let y =
        Axis { scale: Scale::Log, values: (low, 1.3 * high), places: (FRAME.bottom, FRAME.top) };
    all.iter().map(|series| plot(series, figure, &y)).collect()
}

fn plot(series: &Series<'_>, figure: Figure, y: &Axis) -> String {
    let Frame { left, right, bottom, .. } = FRAME;
    let sizes: Vec<f64> = series.networks.iter().map(|network| network.nodes.into()).collect();
    let values = (sizes[0] / 1.2, sizes[sizes.len() - 1] * 1.2);
    let x = Axis { scale: Scale::Log, values, places: (left, right) };
    let mut svg = format!(
        "<svg class=\"sizes\" viewBox=\"0 0 370 280\" role=\"img\" aria-label=\"{} against size: {}\">\n",
        figure.name(),
        escaped(&series.topology.to_string())
    );
    // An axis of few decades needs lines between the powers of ten.
    let steps: &[f64] = if y.values.1 < 1_000.0 * y.values.0 { &[1.0, 2.0, 5.0] } else { &[1.0] };
    for mean in (0..=15).flat_map(|power| steps.iter().map(move |step| step * 10_f64.powi(power))) {
        if (y.values.0..=y.values.1).contains(&mean) {
            let label = match figure {
                Figure::Load | Figure::SlowLoad if mean >= 1e6 => format!("{}M", mean / 1e6),
                Figure::Load | Figure::SlowLoad if mean >= 1e3 => format!("{}k", mean / 1e3),
                _ => figure.format(Estimate { mean, ci95: 0.0 }),
            };
            let (start, at) = (left - 5.0, y.place(mean));
            svg += &format!(
                "<path class=\"grid\" d=\"M{left} {at:.1}H{right}\"/>\
                 <text class=\"value\" x=\"{start}\" y=\"{at:.1}\">{label}</text>\n"
            );
        }
    }
    let mut free_from = 0.0;
    for size in sizes {
        let at = x.place(size);
        if at >= free_from {
            svg += &format!("<text x=\"{at:.1}\" y=\"{}\">{size}</text>\n", bottom + 14.0);
            free_from = at + LABEL_GAP_MIN;
        }
    }
    svg.extend(Mode::ALL.map(|mode| curve(series, mode, figure, (&x, y))));
    let middle = f64::midpoint(left, right);
    svg + &format!("<text x=\"{middle}\" y=\"{}\">nodes</text>\n</svg>\n", bottom + 31.0)
}

/// Draws the means of one mode, with a vertical line for each confidence interval.
fn curve(series: &Series<'_>, mode: Mode, figure: Figure, (x, y): (&Axis, &Axis)) -> String {
    let (mut line, mut marks) = (String::new(), String::new());
    for runs in series.networks.iter().filter_map(|network| network.mode(mode)) {
        let Some(estimate @ Estimate { mean, ci95 }) = runs.estimate(figure) else { continue };
        let nodes = runs.group.nodes;
        let at = x.place(nodes.into());
        let [low, middle, high] = [mean - ci95, mean, mean + ci95].map(|value| y.place(value));
        let class = if runs.is_partial(figure) { " class=\"partial\"" } else { "" };
        line += &format!("{at:.1},{middle:.1} ");
        marks += &format!(
            "<path d=\"M{at:.1} {low:.1}m-4 0h8m-4 0V{high:.1}m-4 0h8\"/>\
             <circle{class} cx=\"{at:.1}\" cy=\"{middle:.1}\" r=\"2.5\"><title>{mode}, {nodes} nodes: {}</title></circle>\n",
            figure.format(estimate)
        );
    }
    format!("<g class=\"{mode}\">\n<polyline points=\"{line}\"/>\n{marks}</g>\n")
}
