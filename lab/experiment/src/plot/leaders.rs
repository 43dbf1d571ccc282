//! Plot of the number of leaders over time, with one band per election algorithm.

use super::canvas::{Axis, Color, FRAME, Scale, TextStyle, palette, point, sheet};

/// Band of one algorithm.
#[derive(Clone, Debug)]
pub(crate) struct Band<'a> {
    pub(crate) name: &'a str,
    /// Number of leaders over time: start time in seconds, and count.
    pub(crate) leaders: Vec<(f64, usize)>,
}

const KINDS: [(&str, Color); 3] = [
    ("nobody leads", palette::INK),
    ("one leads", palette::PALE),
    ("two or more lead", palette::VERMILION),
];

/// Draws the bands below each other, with the events of the script. The last event marks the end.
pub(crate) fn leader_bands(about: &str, bands: &[Band<'_>], deeds: &[(f64, &str)]) -> String {
    let end = deeds.last().map_or(1.0, |(at, _)| *at);
    let time = Axis { scale: Scale::Linear, values: (0.0, end), places: (FRAME.left, FRAME.right) };
    // Exact, because bands are few.
    let height = (FRAME.bottom - FRAME.top) / bands.len().max(1) as f64;
    sheet(|canvas| {
        canvas.heading("Who leads while leaders die and the network breaks", about);
        let mut x = FRAME.left;
        for (name, color) in KINDS {
            x = canvas.key(x, color, name);
        }
        for (index, band) in bands.iter().enumerate() {
            let top = FRAME.top + height * (index as f64 + 0.15);
            let bottom = top + height * 0.7;
            let middle = f64::midpoint(top, bottom);
            let style = TextStyle::plain(12.0, palette::INK).right();
            canvas.text(band.name, point(FRAME.left - 6.0, middle), style);
            let ends = band.leaders.iter().skip(1).map(|(from, _)| *from).chain([end]);
            for ((from, count), to) in band.leaders.iter().zip(ends) {
                let (left, right) = (time.place(*from), time.place(to));
                canvas.rectangle(point(left, top), point(right, bottom), KINDS[*count.min(&2)].1);
            }
        }
        for (index, (at, name)) in deeds.iter().enumerate() {
            let x = time.place(*at);
            canvas.line([point(x, FRAME.top), point(x, FRAME.bottom)], palette::GREY, 1.0, 0.7);
            let y = FRAME.bottom + if index % 2 == 0 { 14.0 } else { 30.0 };
            canvas.text(name, point(x, y), TextStyle::plain(11.5, palette::INK).centred());
            let seconds = format!("{at:.0} s");
            let style = TextStyle::plain(11.0, palette::GREY).centred();
            canvas.text(&seconds, point(x, FRAME.bottom + 48.0), style);
        }
    })
}
