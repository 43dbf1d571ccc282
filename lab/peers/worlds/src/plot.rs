//! A plot of delay against load as SVG, with logarithmic axes and the colours of the manual's drawings.

use std::ops::Range;

use crate::plan::Plan;
use crate::tally::Row;

/// Pixels of the area inside the axes. The vertical range runs from the bottom to the top.
const ACROSS: Range<f64> = 70.0..610.0;
const UPWARDS: Range<f64> = 330.0..70.0;

/// Height of the marks for runs in which most messages never reached all nodes, and the distance between protocols.
const NEVER_Y: f64 = 56.0;
const NEVER_STEP: f64 = 8.0;

const COLOURS: [&str; 3] = ["red", "blue", "green"];

const HEAD: &str = r#"<svg xmlns="http://www.w3.org/2000/svg" width="760" height="385" viewBox="0 0 760 385" role="img">
<title>Delay of a broadcast against load</title>
<style>
svg { color: #1f2328 } .paper { fill: #ffffff } .dim { color: #59636e } .grid { stroke: #d8dee4 }
.red { color: #c01c28 } .blue { color: #0758b8 } .green { color: #16702f }
text { font: 14px Helvetica, Arial, sans-serif } text, circle { fill: currentColor }
.middle { text-anchor: middle } .end { text-anchor: end }
.line { fill: none; stroke: currentColor; stroke-width: 2 } .dashed { stroke-width: 1.2; stroke-dasharray: 5 4 }
@media (prefers-color-scheme: dark) {
  svg { color: #e6edf3 } .paper { fill: #0d1117 } .dim { color: #a0aab5 } .grid { stroke: #30363d }
  .red { color: #ff8a80 } .blue { color: #6cb6ff } .green { color: #5fd075 }
}
</style>
<rect class="paper" width="760" height="385"/>"#;

/// A logarithmic axis.
struct Axis {
    values: Range<f64>,
    pixels: Range<f64>,
}

impl Axis {
    fn pixel(&self, value: f64) -> f64 {
        let share = (value / self.values.start).ln() / (self.values.end / self.values.start).ln();
        self.pixels.start + share * (self.pixels.end - self.pixels.start)
    }

    /// The values on the axis that are one of these digits times a power of ten.
    fn ticks(&self, digits: &[u8]) -> Vec<f64> {
        // Parsing gives the number that prints as 0.3, which a product does not.
        let all =
            (-4..9).flat_map(|power| digits.iter().map(move |digit| format!("{digit}e{power}")));
        let on_axis = self.values.start * 0.999..self.values.end * 1.001;
        all.filter_map(|text| text.parse().ok()).filter(|tick| on_axis.contains(tick)).collect()
    }
}

/// Draws the rows of each protocol as one curve. The rows of a protocol must be adjacent, and have different loads.
pub fn draw(plan: &Plan, rows: &[Row]) -> String {
    let loads = extent(rows.iter().filter_map(|row| row.load));
    let delays = extent(rows.iter().flat_map(|row| [row.t_full_p50, row.t_full_p99]).flatten());
    let decades =
        10_f64.powf(delays.start.log10().floor())..10_f64.powf(delays.end.log10().floor() + 1.0);
    let x = Axis { values: loads, pixels: ACROSS };
    let y = Axis { values: decades, pixels: UPWARDS };

    let mut svg = vec![HEAD.to_owned()];
    draw_axes(&mut svg, plan, &x, &y);
    for (index, rows) in rows.chunk_by(|a, b| a.name == b.name).enumerate() {
        svg.push(format!(r#"<g class="{}">"#, COLOURS[index % COLOURS.len()]));
        draw_curve(&mut svg, index as f64, rows, &x, &y);
        svg.push("</g>".to_owned());
    }
    svg.push("</svg>\n".to_owned());
    svg.join("\n")
}

/// The range from the smallest value to the largest; any range if there are no values.
fn extent(values: impl Iterator<Item = f64> + Clone) -> Range<f64> {
    values.clone().reduce(f64::min).unwrap_or(1.0)..values.reduce(f64::max).unwrap_or(1.0)
}

fn text(class: &str, x: f64, y: f64, words: &str) -> String {
    format!(r#"<text class="{class}" x="{x:.0}" y="{y:.0}">{words}</text>"#)
}

fn draw_axes(svg: &mut Vec<String>, plan: &Plan, x: &Axis, y: &Axis) {
    let (left, right, bottom, top) = (ACROSS.start, ACROSS.end, UPWARDS.start, UPWARDS.end);
    let (nodes, size) = (plan.nodes, plan.size);
    svg.push(text(
        "",
        left,
        22.0,
        &format!("Time until all {nodes} members have a message of {size} bytes"),
    ));
    let is_narrow = x.values.end < 10.0 * x.values.start;
    for load in x.ticks(if is_narrow { &[1, 2, 3, 5, 7] } else { &[1, 3] }) {
        let at = x.pixel(load);
        svg.push(format!(r#"<path class="grid" d="M{at:.1} {top}V{bottom}"/>"#));
        svg.push(text("dim middle", at, bottom + 20.0, &load.to_string()));
    }
    for millis in y.ticks(&[1]) {
        let at = y.pixel(millis);
        let label =
            if millis < 1e3 { format!("{millis} ms") } else { format!("{} s", millis / 1e3) };
        svg.push(format!(r#"<path class="grid" d="M{left} {at:.1}H{right}"/>"#));
        svg.push(text("dim end", left - 10.0, at + 5.0, &label));
    }
    svg.push(text("dim end", left - 10.0, NEVER_Y - 3.0, "never"));
    let caption = "load: payload bytes per second, as a share of one uplink";
    svg.push(text("middle", left.midpoint(right), bottom + 44.0, caption));
    for (class, at, label) in
        [("line", bottom - 30.0, "median"), ("line dashed", bottom - 8.0, "p99")]
    {
        svg.push(format!(r#"<path class="dim {class}" d="M{} {at}h28"/>"#, right + 24.0));
        svg.push(text("dim", right + 60.0, at + 5.0, label));
    }
}

fn draw_curve(svg: &mut Vec<String>, index: f64, rows: &[Row], x: &Axis, y: &Axis) {
    let mut points: Vec<(f64, &Row)> =
        rows.iter().filter_map(|row| Some((x.pixel(row.load?), row))).collect();
    points.sort_by(|a, b| a.0.total_cmp(&b.0));
    let medians: Vec<_> = points.iter().map(|(at, row)| (*at, row.t_full_p50)).collect();
    let tails: Vec<_> = points.iter().map(|(at, row)| (*at, row.t_full_p99)).collect();
    for (class, delays) in [("line", &medians), ("line dashed", &tails)] {
        // A line breaks off where the messages did not reach all nodes.
        for run in delays.split(|(_, delay)| delay.is_none()).filter(|run| run.len() > 1) {
            let corners = run
                .iter()
                .filter_map(|&(at, delay)| Some(format!("{at:.1},{:.1}", y.pixel(delay?))));
            let corners = corners.collect::<Vec<_>>().join(" ");
            svg.push(format!(r#"<polyline class="{class}" points="{corners}"/>"#));
        }
    }
    for (at, median) in medians {
        svg.push(match median {
            Some(delay) => format!(r#"<circle cx="{at:.1}" cy="{:.1}" r="3"/>"#, y.pixel(delay)),
            None => {
                let (left, top) = (at - 4.0, NEVER_Y - 4.0 - index * NEVER_STEP);
                format!(r#"<path class="line" d="M{left:.1} {top}l8 8m0 -8l-8 8"/>"#)
            }
        });
    }
    svg.push(text("", ACROSS.end + 24.0, UPWARDS.end + 10.0 + 22.0 * index, &rows[0].name));
}
