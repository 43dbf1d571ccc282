//! Points on the earth, and the grid whose cells are numbered by geohashes. The score of a member is the 52-bit geohash
//! of its position, so the members in a cell of any size have a range of scores.

use core::f64::consts::PI;
use core::ops::Range;

/// Radius of the earth in metres. Redis takes the earth for a sphere of this size.
const EARTH_RADIUS: f64 = 6_372_797.560_856;
/// Half the length of the equator in metres, in the Web Mercator projection.
const HALF_EQUATOR: f64 = 20_037_726.37;
/// Greatest longitude and latitude that can be stored, in degrees: the bounds of the Web Mercator projection.
const LONGITUDE_MAX: f64 = 180.0;
const LATITUDE_MAX: f64 = 85.051_128_78;
/// Number of bits that a score has for each coordinate.
const BITS_MAX: u32 = 26;
/// One degree in radians.
const DEGREE: f64 = PI / 180.0;

/// Position in degrees.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Point {
    pub(super) fn is_valid(self) -> bool {
        self.longitude.abs() <= LONGITUDE_MAX && self.latitude.abs() <= LATITUDE_MAX
    }

    pub(super) fn score(self) -> u64 {
        GridCell::around(self, BITS_MAX, LATITUDE_MAX).geohash()
    }

    /// Centre of the cell that a score stands for.
    pub(super) fn from_score(score: f64) -> Self {
        let geohash = score_to_geohash(score);
        let cell = GridCell { x: even_bits(geohash >> 1), y: even_bits(geohash), bits: BITS_MAX };
        let centre =
            |range: Range<f64>, max: f64| ((range.start + range.end) / 2.0).clamp(-max, max);
        Self {
            longitude: centre(cell.longitudes(), LONGITUDE_MAX),
            latitude: centre(cell.latitudes(), LATITUDE_MAX),
        }
    }

    /// Standard geohash of eleven characters. Unlike a score, it covers latitudes up to the poles.
    pub(super) fn standard_geohash(self) -> String {
        const DIGITS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let geohash = GridCell::around(self, BITS_MAX, 90.0).geohash();
        let digit = |index: u32| (geohash >> (2 * BITS_MAX - 5 * index)).to_le_bytes()[0] & 31;
        // 52 bits fill only ten characters.
        (1..=10).map(digit).chain([0]).map(|digit| char::from(DIGITS[usize::from(digit)])).collect()
    }

    /// Great-circle distance in metres, by the haversine formula.
    pub(super) fn distance(self, other: Self) -> f64 {
        let across = ((other.longitude * DEGREE - self.longitude * DEGREE) / 2.0).sin();
        if across == 0.0 {
            return self.distance_along_meridian(other);
        }
        let (from, to) = (self.latitude * DEGREE, other.latitude * DEGREE);
        let along = ((to - from) / 2.0).sin();
        let haversine = along * along + from.cos() * to.cos() * across * across;
        2.0 * EARTH_RADIUS * haversine.min(1.0).sqrt().asin()
    }

    fn distance_along_meridian(self, other: Self) -> f64 {
        EARTH_RADIUS * (other.latitude * DEGREE - self.latitude * DEGREE).abs()
    }
}

/// Converts a score. One that `ZADD` has set may be out of range: it is then converted as by Redis on x86-64.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range is checked")]
pub(super) fn score_to_geohash(score: f64) -> u64 {
    match score {
        ..0.0 => (score as i64).cast_unsigned(),
        _ if score < u64::MAX as f64 => score as u64,
        _ => 0,
    }
}

/// Area around a centre, with lengths in metres.
#[derive(Clone, Copy, Debug)]
pub(super) enum Area {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

impl Area {
    /// Distance of a point from the centre in metres. `None`: the point is outside.
    pub(super) fn distance_within(self, centre: Point, point: Point) -> Option<f64> {
        match self {
            Self::Circle { radius } => Some(centre.distance(point)).filter(|it| *it <= radius),
            Self::Box { width, height } => {
                let beside_centre = Point { longitude: centre.longitude, ..point };
                let is_within = centre.distance_along_meridian(point) <= height / 2.0
                    && point.distance(beside_centre) <= width / 2.0;
                is_within.then(|| centre.distance(point))
            }
        }
    }

    /// Ranges of scores that together contain all points of the area: the cell of the centre, and up to eight
    /// neighbours. Size and order of the cells are those of Redis, since they decide the order of unsorted replies.
    pub(super) fn score_ranges(self, centre: Point) -> Vec<Range<u64>> {
        let (radius, [half_width, half_height]) = match self {
            Self::Circle { radius } => (radius, [radius; 2]),
            Self::Box { width, height } => {
                ((width / 2.0).hypot(height / 2.0), [width / 2.0, height / 2.0])
            }
        };
        let up = half_height / EARTH_RADIUS / DEGREE;
        // A length spans most degrees of longitude at the edge that is nearer to the pole.
        let edge = centre.latitude.abs() + up;
        let sine = (half_width / EARTH_RADIUS / 2.0).min(PI / 2.0).sin() / (edge * DEGREE).cos();
        let across = if edge < 90.0 && sine < 1.0 { 2.0 * sine.asin() / DEGREE } else { 360.0 };
        let (west, east) = (centre.longitude - across, centre.longitude + across);
        let (south, north) = (centre.latitude - up, centre.latitude + up);

        let mut cell = GridCell::around(centre, bits_for(radius, centre.latitude), LATITUDE_MAX);
        let covers = |range: Range<f64>, from: f64, to: f64| {
            let len = range.end - range.start;
            range.start - len <= from && to <= range.end + len
        };
        while cell.bits > 1
            && !(covers(cell.longitudes(), west, east) && covers(cell.latitudes(), south, north))
        {
            cell = GridCell::around(centre, cell.bits - 1, LATITUDE_MAX);
        }

        let reaches = |step: i32, range: Range<f64>, from: f64, to: f64| match step {
            -1 => from <= range.start,
            1 => range.end <= to,
            _ => true,
        };
        let mut ranges = Vec::new();
        for (x, y) in [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)]
        {
            let is_needed = cell.bits == 1
                || reaches(x, cell.longitudes(), west, east)
                    && reaches(y, cell.latitudes(), south, north);
            let scores = cell.neighbour(x, y).scores();
            if is_needed && !ranges.contains(&scores) {
                ranges.push(scores);
            }
        }
        ranges
    }
}

/// Number of bits for each coordinate with which a cell is a little larger than a radius in metres.
fn bits_for(radius: f64, latitude: f64) -> u32 {
    let doublings =
        (0..2 * BITS_MAX).take_while(|&count| radius * f64::from(count).exp2() < HALF_EQUATOR);
    // Cells become narrower towards the poles.
    let narrowing = u32::from(latitude.abs() > 66.0) + u32::from(latitude.abs() > 80.0);
    doublings.last().unwrap_or(0).saturating_sub(narrowing).clamp(1, BITS_MAX)
}

/// Cell of a grid with 2^`bits` columns and rows, counted from the south-west.
#[derive(Clone, Copy)]
struct GridCell {
    x: u32,
    y: u32,
    bits: u32,
}

impl GridCell {
    fn around(point: Point, bits: u32, latitude_max: f64) -> Self {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "at most 2^26")]
        let index =
            |degrees: f64, max: f64| ((degrees + max) / (2.0 * max) * f64::from(1 << bits)) as u32;
        Self {
            x: index(point.longitude, LONGITUDE_MAX),
            y: index(point.latitude, latitude_max),
            bits,
        }
    }

    /// The bits of both coordinates in turn, beginning with the longitude.
    fn geohash(self) -> u64 {
        spread_bits(self.x) << 1 | spread_bits(self.y)
    }

    fn scores(self) -> Range<u64> {
        let shift = 2 * (BITS_MAX - self.bits);
        self.geohash() << shift..(self.geohash() + 1) << shift
    }

    fn longitudes(self) -> Range<f64> {
        self.degrees(self.x, LONGITUDE_MAX)
    }

    fn latitudes(self) -> Range<f64> {
        self.degrees(self.y, LATITUDE_MAX)
    }

    fn degrees(self, index: u32, max: f64) -> Range<f64> {
        let at = |index: f64| -max + index / f64::from(1 << self.bits) * (2.0 * max);
        at(f64::from(index))..at(f64::from(index) + 1.0)
    }

    /// Cell at an offset. The grid wraps around at all edges.
    fn neighbour(self, east: i32, north: i32) -> Self {
        let step = |index: u32, by: i32| {
            if by == 0 { index } else { index.wrapping_add_signed(by) % (1 << self.bits) }
        };
        Self { x: step(self.x, east), y: step(self.y, north), ..self }
    }
}

/// Masks for moving the bits of a number apart in five steps, by 16, 8, 4, 2 and 1 positions.
const SPREAD: [u64; 6] = [
    0x0000_0000_ffff_ffff,
    0x0000_ffff_0000_ffff,
    0x00ff_00ff_00ff_00ff,
    0x0f0f_0f0f_0f0f_0f0f,
    0x3333_3333_3333_3333,
    0x5555_5555_5555_5555,
];

/// Moves bit `n` to position `2 * n`.
fn spread_bits(number: u32) -> u64 {
    (1..6).fold(number.into(), |bits: u64, step| (bits | bits << (32 >> step)) & SPREAD[step])
}

/// The inverse of [`spread_bits`]. Ignores the bits at odd positions.
fn even_bits(number: u64) -> u32 {
    let steps = (1..6).rev();
    let bits = steps
        .fold(number & SPREAD[5], |bits, step| (bits | bits >> (32 >> step)) & SPREAD[step - 1]);
    u32::try_from(bits).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn positions_have_the_scores_and_geohashes_of_redis() {
        let palermo = Point { longitude: 13.361_389, latitude: 38.115_556 };
        assert_eq!(palermo.score(), 3_479_099_956_230_698);
        let stored = Point::from_score(3_479_099_956_230_698.0);
        assert_eq!(stored.standard_geohash(), "sqc8b49rny0");
        assert!(stored.distance(palermo) < 0.5);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5_000))]

        #[test]
        fn the_ranges_of_scores_contain_every_point_of_an_area(
            (longitude, latitude) in (-180.0..180.0, -85.0..85.0),
            (east, north) in (-1.0..1.0_f64, -1.0..1.0_f64),
            (scale, is_box) in (0..24, any::<bool>()),
        ) {
            let (centre, scale) = (Point { longitude, latitude }, 0.5_f64.powi(scale));
            let point = Point {
                longitude: (longitude + 180.0 + 180.0 * east * scale).rem_euclid(360.0) - 180.0,
                latitude: (latitude + 170.0 * north * scale).clamp(-85.0, 85.0),
            };
            let score = point.score();
            let stored = Point::from_score(score as f64);
            // The smallest area around the stored point.
            let area = if is_box {
                let width = 2.0 * stored.distance(Point { longitude, ..stored });
                Area::Box { width, height: 2.0 * centre.distance_along_meridian(stored) }
            } else {
                Area::Circle { radius: centre.distance(stored) }
            };
            prop_assert!(area.distance_within(centre, stored).is_some());
            let ranges = area.score_ranges(centre);
            prop_assert_eq!(ranges.iter().filter(|range| range.contains(&score)).count(), 1);
        }
    }
}
