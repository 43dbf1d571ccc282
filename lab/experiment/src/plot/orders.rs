//! Plot of the message latency by group size, with one curve per delivery order.

use super::PlotError;
use super::canvas::{Axis, Canvas, Color, FRAME, Scale, TextStyle, palette, point, sheet};

/// Latency of one delivery order at one group size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OrderPoint<'a> {
    pub(crate) order: &'a str,
    pub(crate) members: usize,
    pub(crate) median_ms: f64,
    pub(crate) p99_ms: f64,
}

const COLORS: [Color; 5] =
    [palette::GREEN, palette::SKY_BLUE, palette::BLUE, palette::VERMILION, palette::ORANGE];

/// Draws one curve per delivery order, in the order of `points`: the median thick, the 99th percentile thin.
pub(crate) fn order_curves(about: &str, points: &[OrderPoint<'_>]) -> Result<String, PlotError> {
    let mut orders: Vec<&str> = Vec::new();
    let mut sizes: Vec<usize> = points.iter().map(|point| point.members).collect();
    for one in points {
        if !orders.contains(&one.order) {
            orders.push(one.order);
        }
    }
    sizes.sort_unstable();
    sizes.dedup();
    let (Some(&least), Some(&most)) = (sizes.first(), sizes.last()) else {
        return Err(PlotError::NoRuns);
    };
    // Leaves some space at both ends, which a single group size needs, too.
    let values = (least as f64 / 1.3, most as f64 * 1.3);
    let members = Axis { scale: Scale::Log, values, places: (FRAME.left, FRAME.right) };
    let times = time_axis(points);
    Ok(sheet(|canvas| {
        canvas.heading("How long until all members have a message", about);
        draw_axes(canvas, &members, &sizes, &times);
        let mut x = FRAME.left;
        for (index, order) in orders.into_iter().enumerate() {
            let color = COLORS[index % COLORS.len()];
            let own: Vec<_> = points.iter().filter(|point| point.order == order).collect();
            let place = |members_there: usize, ms| {
                point(members.place(members_there as f64), times.place(ms))
            };
            canvas.line(own.iter().map(|it| place(it.members, it.p99_ms)), color, 1.2, 0.6);
            canvas.line(own.iter().map(|it| place(it.members, it.median_ms)), color, 2.5, 1.0);
            for it in own {
                canvas.dot(place(it.members, it.median_ms), 4.0, color);
            }
            x = canvas.key(x, color, order);
        }
        canvas.text(
            "thick: median; thin: 99 %",
            point(x, FRAME.top - 22.0),
            TextStyle::plain(12.5, palette::GREY),
        );
    }))
}

/// Axis of whole decades that covers all latencies.
fn time_axis(points: &[OrderPoint<'_>]) -> Axis {
    let low = points.iter().map(|point| point.median_ms).fold(f64::MAX, f64::min).max(0.1);
    let high = points.iter().map(|point| point.p99_ms).fold(low, f64::max);
    let values = (10_f64.powf(low.log10().floor()), 10_f64.powf((high * 1.01).log10().ceil()));
    Axis { scale: Scale::Log, values, places: (FRAME.bottom, FRAME.top) }
}

fn draw_axes(canvas: &mut Canvas, members: &Axis, sizes: &[usize], times: &Axis) {
    let mut decade = times.values.0;
    while decade < times.values.1 * 1.01 {
        for part in [1.0, 2.0, 5.0].map(|part| part * decade) {
            if part < times.values.1 * 1.01 {
                canvas.y_tick(times.place(part), &format!("{part}"));
            }
        }
        decade *= 10.0;
    }
    canvas.y_label("milliseconds, logarithmic");
    for &size in sizes {
        let at = point(members.place(size as f64), FRAME.bottom + 16.0);
        canvas.text(&size.to_string(), at, TextStyle::plain(12.0, palette::INK).centred());
    }
    let middle = f64::midpoint(FRAME.left, FRAME.right);
    canvas.text(
        "members",
        point(middle, FRAME.bottom + 38.0),
        TextStyle::plain(13.0, palette::INK).centred(),
    );
}
