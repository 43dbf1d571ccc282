//! Canvas for SVG figures, and axes that map values to positions.

use core::fmt::Write as _;

use kv_config::Mode;

use crate::markup::escaped;

/// Width of a figure in pixels. Fits a page and half a slide.
pub(super) const WIDTH: u32 = 900;
/// Height of a figure in pixels.
pub(super) const HEIGHT: u32 = 540;

/// Coordinates are integers, so draw at a larger scale to keep curves smooth.
const ZOOM: u32 = 4;

/// Red, green and blue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Color(u8, u8, u8);

impl core::fmt::Display for Color {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "#{:02X}{:02X}{:02X}", self.0, self.1, self.2)
    }
}

/// Palette by Okabe and Ito, distinguishable with colour blindness and in grey print.
pub(super) mod palette {
    use super::Color;

    pub(in super::super) const ORANGE: Color = Color(0xE6, 0x9F, 0x00);
    pub(in super::super) const SKY_BLUE: Color = Color(0x56, 0xB4, 0xE9);
    pub(in super::super) const GREEN: Color = Color(0x00, 0x9E, 0x73);
    pub(in super::super) const BLUE: Color = Color(0x00, 0x72, 0xB2);
    pub(in super::super) const VERMILION: Color = Color(0xD5, 0x5E, 0x00);
    pub(in super::super) const PURPLE: Color = Color(0xCC, 0x79, 0xA7);
    /// Not part of the published palette, like all below. Used for axes, text and background.
    pub(in super::super) const INK: Color = Color(0x22, 0x22, 0x22);
    pub(in super::super) const DARK: Color = Color(0x4D, 0x4D, 0x4D);
    pub(in super::super) const GREY: Color = Color(0x6E, 0x6E, 0x6E);
    pub(in super::super) const PALE: Color = Color(0xDD, 0xDD, 0xDD);
    pub(in super::super) const FAINT: Color = Color(0xF2, 0xF2, 0xF2);
    pub(in super::super) const WHITE: Color = Color(0xFF, 0xFF, 0xFF);
}

/// Warm colours for modes with random members, cold ones for modes with links. The modes of the thesis have the lighter
/// shades.
pub(super) const fn mode_color(mode: Mode) -> Color {
    match mode {
        Mode::ThesisClassic => palette::ORANGE,
        Mode::ThesisMatching => palette::SKY_BLUE,
        Mode::Classic => palette::VERMILION,
        Mode::Matching => palette::BLUE,
    }
}

/// Position in a figure, from the upper left corner.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Point {
    pub(super) x: f64,
    pub(super) y: f64,
}

pub(super) const fn point(x: f64, y: f64) -> Point {
    Point { x, y }
}

/// Area of the data in a figure.
#[derive(Clone, Copy, Debug)]
pub(super) struct Frame {
    pub(super) left: f64,
    pub(super) right: f64,
    pub(super) top: f64,
    pub(super) bottom: f64,
}

/// Data area of all figures. The same for all, so that figures align when stacked.
pub(super) const FRAME: Frame = Frame { left: 78.0, right: 880.0, top: 98.0, bottom: 478.0 };

/// Style and alignment of a text.
#[derive(Clone, Copy)]
pub(super) struct TextStyle {
    size: f64,
    color: Color,
    is_bold: bool,
    anchor: &'static str,
    is_upwards: bool,
}

impl TextStyle {
    /// Style for text that starts at its position, centred vertically.
    pub(super) const fn plain(size: f64, color: Color) -> Self {
        Self { size, color, is_bold: false, anchor: "start", is_upwards: false }
    }

    pub(super) const fn bold(self) -> Self {
        Self { is_bold: true, ..self }
    }

    pub(super) const fn centred(self) -> Self {
        Self { anchor: "middle", ..self }
    }

    pub(super) const fn right(self) -> Self {
        Self { anchor: "end", ..self }
    }

    /// Rotates the text to read from bottom to top.
    pub(super) const fn upwards(self) -> Self {
        Self { is_upwards: true, ..self }
    }
}

/// Canvas of [`WIDTH`] by [`HEIGHT`], as SVG.
pub(super) struct Canvas(String);

/// Creates a white canvas, calls `paint`, and returns the SVG.
pub(super) fn sheet(paint: impl FnOnce(&mut Canvas)) -> String {
    let mut canvas = Canvas(String::new());
    let (width, height) = (WIDTH * ZOOM, HEIGHT * ZOOM);
    canvas.put(format_args!(
        "<svg width=\"{WIDTH}\" height=\"{HEIGHT}\" viewBox=\"0 0 {width} {height}\" \
         xmlns=\"http://www.w3.org/2000/svg\">"
    ));
    let corner = point(f64::from(WIDTH), f64::from(HEIGHT));
    canvas.rectangle(point(0.0, 0.0), corner, palette::WHITE);
    paint(&mut canvas);
    canvas.put(format_args!("</svg>"));
    canvas.0
}

impl Canvas {
    fn put(&mut self, line: core::fmt::Arguments<'_>) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.0, "{line}");
    }

    /// Draws a line through `points`. `opacity` ranges from 0 to 1.
    pub(super) fn line(
        &mut self,
        points: impl IntoIterator<Item = Point>,
        color: Color,
        width: f64,
        opacity: f64,
    ) {
        let mut places = String::new();
        for Point { x, y } in points {
            let _ = write!(places, "{},{} ", unit(x), unit(y));
        }
        let width = unit(width);
        self.put(format_args!(
            "<polyline fill=\"none\" opacity=\"{opacity}\" stroke=\"{color}\" stroke-width=\"{width}\" \
             points=\"{places}\"/>"
        ));
    }

    pub(super) fn rectangle(&mut self, a: Point, b: Point, color: Color) {
        let (left, right) = (unit(a.x).min(unit(b.x)), unit(a.x).max(unit(b.x)));
        let (top, bottom) = (unit(a.y).min(unit(b.y)), unit(a.y).max(unit(b.y)));
        let (width, height) = (right - left, bottom - top);
        self.put(format_args!(
            "<rect x=\"{left}\" y=\"{top}\" width=\"{width}\" height=\"{height}\" opacity=\"1\" \
             fill=\"{color}\" stroke=\"none\"/>"
        ));
    }

    pub(super) fn dot(&mut self, at: Point, radius: f64, color: Color) {
        let (x, y, radius) = (unit(at.x), unit(at.y), unit(radius));
        self.put(format_args!(
            "<circle cx=\"{x}\" cy=\"{y}\" r=\"{radius}\" opacity=\"1\" fill=\"{color}\" stroke=\"none\" \
             stroke-width=\"1\"/>"
        ));
    }

    pub(super) fn text(&mut self, text: &str, at: Point, style: TextStyle) {
        let TextStyle { size, color, is_bold, anchor, is_upwards } = style;
        let (x, y, size) = (unit(at.x), unit(at.y), size * f64::from(ZOOM));
        let bold = if is_bold { " font-weight=\"bold\"" } else { "" };
        let turn = if is_upwards {
            format!(" transform=\"rotate(270, {x}, {y})\"")
        } else {
            String::new()
        };
        let text = escaped(text);
        self.put(format_args!(
            "<text x=\"{x}\" y=\"{y}\" dy=\"0.5ex\" text-anchor=\"{anchor}\" font-family=\"sans-serif\" \
             font-size=\"{size}\" opacity=\"1\" fill=\"{color}\"{bold}{turn}>\n{text}\n</text>"
        ));
    }

    /// Draws a legend entry. Returns the x position of the next one.
    pub(super) fn key(&mut self, x: f64, color: Color, name: &str) -> f64 {
        const SIZE: f64 = 12.5;
        let y = FRAME.top - 22.0;
        self.rectangle(point(x, y - 6.0), point(x + 14.0, y + 6.0), color);
        self.text(name, point(x + 20.0, y), TextStyle::plain(SIZE, palette::INK));
        x + 38.0 + text_width(name, SIZE)
    }

    /// Draws the title and the subtitle.
    pub(super) fn heading(&mut self, title: &str, subtitle: &str) {
        self.text(title, point(20.0, 26.0), TextStyle::plain(18.0, palette::INK).bold());
        self.text(subtitle, point(20.0, 48.0), TextStyle::plain(12.5, palette::GREY));
    }

    /// Draws the label of the vertical axis.
    pub(super) fn y_label(&mut self, text: &str) {
        let at = point(20.0, f64::midpoint(FRAME.top, FRAME.bottom));
        self.text(text, at, TextStyle::plain(13.0, palette::INK).centred().upwards());
    }

    /// Draws a horizontal grid line at height `y`, with a label at the left.
    pub(super) fn y_tick(&mut self, y: f64, text: &str) {
        self.line([point(FRAME.left, y), point(FRAME.right, y)], palette::PALE, 1.0, 1.0);
        let at = point(FRAME.left - 8.0, y);
        self.text(text, at, TextStyle::plain(12.0, palette::INK).right());
    }
}

/// Approximate width of a text: sans-serif characters are slightly wider than half of their height.
pub(super) fn text_width(text: &str, size: f64) -> f64 {
    // Exact, because labels have at most a few dozen characters.
    text.chars().count() as f64 * size * 0.56
}

/// Mapping from values to positions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Axis {
    pub(super) scale: Scale,
    /// Values at both ends, ascending. Greater than 0 on a logarithmic scale.
    pub(super) values: (f64, f64),
    /// Positions of both ends.
    pub(super) places: (f64, f64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scale {
    Linear,
    Log,
}

impl Axis {
    /// Position of a value. Values beyond an end get the position of the end.
    pub(super) fn place(&self, value: f64) -> f64 {
        let (low, high) = self.values;
        let value = value.clamp(low, high);
        let share = match self.scale {
            Scale::Linear => (value - low) / (high - low),
            Scale::Log => (value / low).ln() / (high / low).ln(),
        };
        self.places.0 + share * (self.places.1 - self.places.0)
    }

    /// Value at the given share of the way from the lower to the upper end.
    pub(super) fn value(&self, share: f64) -> f64 {
        let (low, high) = self.values;
        match self.scale {
            Scale::Linear => low + share * (high - low),
            Scale::Log => low * (high / low).powf(share),
        }
    }
}

/// Formats a number with thin spaces between thousands.
pub(super) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let groups: Vec<&str> = digits
        .as_bytes()
        .rchunks(3)
        .rev()
        .map(|group| str::from_utf8(group).expect("digits are ASCII"))
        .collect();
    groups.join("\u{202f}")
}

fn unit(length: f64) -> i32 {
    let zoomed = (length * f64::from(ZOOM)).round();
    // Positions come from `Axis::place` or from constants, both within the canvas. Otherwise `as` saturates.
    #[allow(clippy::cast_possible_truncation)]
    let unit = zoomed as i32;
    unit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_linear_axis_is_even_and_a_logarithmic_one_has_equal_decades() {
        let linear = Axis { scale: Scale::Linear, values: (0.0, 10.0), places: (100.0, 0.0) };
        assert_places(&linear, &[(0.0, 100.0), (2.5, 75.0), (10.0, 0.0)]);
        let log = Axis { scale: Scale::Log, values: (0.1, 100.0), places: (0.0, 300.0) };
        assert_places(&log, &[(0.1, 0.0), (1.0, 100.0), (10.0, 200.0), (100.0, 300.0)]);
    }

    #[test]
    fn values_beyond_the_ends_stay_at_the_ends() {
        let log = Axis { scale: Scale::Log, values: (1.0, 100.0), places: (0.0, 300.0) };
        assert_places(&log, &[(0.0, 0.0), (1e9, 300.0)]);
    }

    #[test]
    fn value_is_the_inverse_of_place() {
        for scale in [Scale::Linear, Scale::Log] {
            let axis = Axis { scale, values: (0.5, 80.0), places: (0.0, 1.0) };
            for share in [0.0, 0.25, 0.5, 1.0] {
                assert!((axis.place(axis.value(share)) - share).abs() < 1e-9);
            }
        }
    }

    #[test]
    fn thousands_are_grouped() {
        for (number, text) in [(0, "0"), (999, "999"), (1_000, "1\u{202f}000")] {
            assert_eq!(grouped(number), text);
        }
        assert_eq!(grouped(2_592_001), "2\u{202f}592\u{202f}001");
    }

    #[test]
    fn a_sheet_is_shown_at_its_size_and_drawn_finer() {
        let svg = sheet(|_| ());
        assert!(
            svg.starts_with("<svg width=\"900\" height=\"540\" viewBox=\"0 0 3600 2160\""),
            "{svg}"
        );
    }

    fn assert_places(axis: &Axis, expected: &[(f64, f64)]) {
        for (value, place) in expected {
            assert!((axis.place(*value) - place).abs() < 1e-9, "{value}");
        }
    }
}
