//! Network coordinates, which estimate the round-trip time between any two members without a probe.
//!
//! The algorithm is Vivaldi (Dabek et al., SIGCOMM 2004). It uses Serf's parameters, so Serf agents can take part.
//! Imagine a spring between two nodes, whose rest length is their measured round-trip time. After each probe, the
//! spring moves the probing node a little. Besides a position, a coordinate has two more terms:
//!
//! - The *height* models the node's access link, whose latency is part of every path to the node.
//! - The *adjustment* corrects the error that remains because real latencies do not fit a Euclidean space.
//!
//! Coordinates are floats, as on the wire. The code only adds, multiplies, divides and takes square roots. IEEE 754
//! defines these operations exactly, so all platforms get the same results. Protocol decisions use
//! [`Coordinate::distance`], which is rounded to microseconds.

use core::time::Duration;

use smallvec::SmallVec;

use crate::rng::Rng;

/// Number of dimensions of a position.
pub(crate) const DIMENSIONS: usize = 8;

/// Maximum plausible round trip; also the maximum distance of a position from the origin.
pub(super) const RTT_MAX: Duration = Duration::from_secs(10);

/// [`RTT_MAX`] in seconds.
const SECONDS_MAX: f64 = 10.0;

/// Minimum round trip and minimum distance between two positions, in seconds.
const SECONDS_MIN: f64 = 1e-6;

/// Initial and maximum error estimate.
const ERROR_MAX: f64 = 1.5;

/// Maximum weight of one probe in the moving average of the error estimate.
const ERROR_SHARE: f64 = 0.25;

/// Maximum fraction of the prediction error (measured minus expected round-trip time) by which one probe moves a node.
const MOVE_SHARE: f64 = 0.25;

/// The smallest height in seconds.
const HEIGHT_MIN: f64 = 1e-5;

/// Number of probes in the adjustment window.
const ADJUSTMENT_WINDOW: usize = 20;

/// Number of round trips to a member in the median filter.
const MEDIAN_OF: usize = 3;

/// Number of round-trip times kept per member. Their minimum estimates the latency without queueing delay.
const LEAST_OF: usize = 12;

/// Scale of the pull towards the origin, in seconds. A node at distance `d` is pulled back by `(d / GRAVITY)^2`.
const GRAVITY: f64 = 150.0;

/// The network coordinate of a member; see [`Node::coordinate_of`](crate::Node::coordinate_of).
///
/// The distance between two coordinates estimates the round-trip time. All components are finite and within range.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Coordinate {
    position: [f64; DIMENSIONS],
    height: f64,
    adjustment: f64,
    error: f64,
}

impl Coordinate {
    /// Initial coordinate of every node.
    const ORIGIN: Self =
        Self { position: [0.0; DIMENSIONS], height: HEIGHT_MIN, adjustment: 0.0, error: ERROR_MAX };

    /// Creates a coordinate from its components. `error` is a ratio, and all other components are in seconds.
    ///
    /// Returns `None` if a component is not finite, if a time exceeds 10 s in magnitude, if `height` is negative, or if
    /// `error` is outside 0 to 1.5.
    #[must_use]
    pub fn new(
        position: [f64; DIMENSIONS],
        height: f64,
        adjustment: f64,
        error: f64,
    ) -> Option<Self> {
        let coordinate = Self { position, height, adjustment, error };
        coordinate.is_valid().then_some(coordinate)
    }

    fn is_valid(&self) -> bool {
        // `contains` is false for NaN, so these checks reject NaN too.
        let is_within = |seconds: &f64| (-SECONDS_MAX..=SECONDS_MAX).contains(seconds);
        self.position.iter().all(is_within)
            && is_within(&self.adjustment)
            && (0.0..=SECONDS_MAX).contains(&self.height)
            && (0.0..=ERROR_MAX).contains(&self.error)
    }

    /// Position in seconds along each axis.
    #[must_use]
    pub const fn position(&self) -> &[f64; DIMENSIONS] {
        &self.position
    }

    /// Returns the position in whole microseconds, so that protocol decisions can use integer arithmetic.
    pub(crate) fn micros(&self) -> [i64; DIMENSIONS] {
        #[allow(clippy::cast_possible_truncation, reason = "nobody is farther out than 10 s")]
        self.position.map(|seconds| (seconds * 1e6) as i64)
    }

    /// Latency between the member and the network core, in seconds.
    #[must_use]
    pub const fn height(&self) -> f64 {
        self.height
    }

    /// Correction added to each distance, in seconds; may be negative.
    #[must_use]
    pub const fn adjustment(&self) -> f64 {
        self.adjustment
    }

    /// Relative error of the member's recent predictions: 1.5 at the start, near 0 for a settled node.
    #[must_use]
    pub const fn error(&self) -> f64 {
        self.error
    }

    /// Returns the estimated round-trip time between two members, rounded to microseconds.
    ///
    /// The result is symmetric, and is the same on every platform.
    #[must_use]
    pub fn distance(&self, other: &Self) -> Duration {
        #[allow(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "no distance is negative or longer than a minute or two"
        )]
        let micros = (self.seconds_to(other) * 1e6 + 0.5) as u64;
        Duration::from_micros(micros)
    }

    fn seconds_to(&self, other: &Self) -> f64 {
        let unadjusted = self.unadjusted_to(other);
        let adjusted = unadjusted + (self.adjustment + other.adjustment);
        if adjusted > 0.0 { adjusted } else { unadjusted }
    }

    fn unadjusted_to(&self, other: &Self) -> f64 {
        length(&self.vector_from(other)) + (self.height + other.height)
    }

    fn vector_from(&self, other: &Self) -> [f64; DIMENSIONS] {
        core::array::from_fn(|axis| self.position[axis] - other.position[axis])
    }

    /// Moves by the given number of seconds away from another coordinate; negative values move towards it.
    fn apply_force(&mut self, seconds: f64, other: &Self, rng: &mut Rng) {
        let mut vector = self.vector_from(other);
        let mut distance = length(&vector);
        if distance > SECONDS_MIN {
            // The height changes in proportion to height / distance, which is huge for close nodes. Cap the
            // factor, so that the height never changes more than the position does.
            let share = ((self.height + other.height) / distance).min(1.0);
            self.height = (self.height + seconds * share).max(HEIGHT_MIN);
        } else {
            // The two nodes have the same position, so pick a random direction.
            vector = core::array::from_fn(|_| f64::from(rng.next_u32().cast_signed()));
            distance = length(&vector).max(1.0);
        }
        for (place, part) in self.position.iter_mut().zip(vector) {
            *place += part / distance * seconds;
        }
    }
}

/// The last round trips to one member, in microseconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecentRoundTrips(SmallVec<u32, LEAST_OF>);

impl RecentRoundTrips {
    /// Records `rtt`, and returns the median of the latest samples. The median filters out a single slow answer.
    pub(super) fn median_with(&mut self, rtt: Duration) -> Duration {
        if self.0.len() == LEAST_OF {
            self.0.remove(0);
        }
        self.0.push(u32::try_from(rtt.as_micros()).unwrap_or(u32::MAX));
        let last = self.0.iter().rev().take(MEDIAN_OF);
        let mut sorted: SmallVec<u32, MEDIAN_OF> = last.copied().collect();
        sorted.sort_unstable();
        Duration::from_micros(sorted[sorted.len() / 2].into())
    }

    /// Returns the minimum of the recent samples. Longer samples include delays in the hosts, not only in the network.
    pub(crate) fn least(&self) -> Option<Duration> {
        self.0.iter().min().map(|&micros| Duration::from_micros(micros.into()))
    }
}

/// The local node's coordinate, with the state of the Vivaldi algorithm.
#[derive(Debug)]
pub(crate) struct Vivaldi {
    coordinate: Coordinate,
    /// Recent differences between measured and predicted round trips, in seconds.
    residuals: [f64; ADJUSTMENT_WINDOW],
    /// Index of the oldest entry in `residuals`.
    next: usize,
}

impl Default for Vivaldi {
    fn default() -> Self {
        Self { coordinate: Coordinate::ORIGIN, residuals: [0.0; ADJUSTMENT_WINDOW], next: 0 }
    }
}

impl Vivaldi {
    pub(crate) const fn coordinate(&self) -> &Coordinate {
        &self.coordinate
    }

    /// Moves the node after a probe of a member, by at most a quarter of the prediction error. Returns `false` if the
    /// coordinate left its range and was reset.
    pub(crate) fn update(&mut self, other: &Coordinate, rtt: Duration, rng: &mut Rng) -> bool {
        let rtt = rtt.min(RTT_MAX).as_secs_f64().max(SECONDS_MIN);
        let own = &mut self.coordinate;
        let residual = rtt - own.seconds_to(other).min(SECONDS_MAX);
        // A node with a smaller error moves less.
        let weight = own.error / (own.error + other.error).max(SECONDS_MIN);
        let share = ERROR_SHARE * weight;
        own.error = (own.error * (1.0 - share) + residual.abs() / rtt * share).min(ERROR_MAX);
        own.apply_force(MOVE_SHARE * weight * residual, other, rng);

        self.residuals[self.next] = rtt - own.unadjusted_to(other).min(SECONDS_MAX);
        self.next = (self.next + 1) % ADJUSTMENT_WINDOW;
        own.adjustment = self.residuals.iter().sum::<f64>() / (2 * ADJUSTMENT_WINDOW) as f64;

        // The springs only constrain distances, so the whole cluster could drift. Pull it towards the origin.
        let pull = own.seconds_to(&Coordinate::ORIGIN) / GRAVITY;
        own.apply_force(-pull * pull, &Coordinate::ORIGIN, rng);
        let is_valid = own.is_valid();
        if !is_valid {
            *self = Self::default();
        }
        is_valid
    }
}

fn length(vector: &[f64; DIMENSIONS]) -> f64 {
    square_root(vector.iter().map(|part| part * part).sum())
}

/// Computes a square root with the rounding of IEEE 754, because `f64::sqrt` needs `std`. Subnormal inputs yield 0.
fn square_root(square: f64) -> f64 {
    const DIGITS: u32 = f64::MANTISSA_DIGITS - 1;
    const BIAS: i64 = 1_023;
    if square < f64::MIN_POSITIVE {
        return 0.0;
    }
    // The square is `digits` times 2 to the power of `exponent`.
    let bits = square.to_bits();
    let digits = bits & ((1 << DIGITS) - 1) | 1 << DIGITS;
    let exponent = (bits >> DIGITS).cast_signed() - BIAS - i64::from(DIGITS);
    // Append enough zero bits to make the exponent even, and to give the root one bit more than a mantissa holds.
    let zeros = 54 + (exponent & 1);
    let root = (u128::from(digits) << zeros).isqrt();
    // Round by the extra bit. A tie would need an exact, odd root. Its square would be odd, but ours ends in zeros.
    let rounded = root.div_ceil(2) as f64;
    let power = (exponent - zeros) / 2 + 1;
    rounded * f64::from_bits((power + BIAS).cast_unsigned() << DIGITS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::{Rng, RngStream};
    use alloc::vec::Vec;
    use proptest::prelude::*;

    fn rng(seed: u8) -> Rng {
        Rng::child([seed; 32], RngStream::Coordinates)
    }

    fn millis(count: f64) -> Duration {
        Duration::from_secs_f64(count / 1e3)
    }

    #[test]
    fn roots_are_those_of_the_processor() {
        let edges = [0.0, 1.0, 2.0, 4.0, 1e-300, f64::MIN_POSITIVE, f64::MAX, 1.0 - f64::EPSILON];
        for square in edges {
            assert_eq!(square_root(square).to_bits(), square.sqrt().to_bits(), "{square}");
        }
        assert_eq!(square_root(f64::MIN_POSITIVE / 2.0).to_bits(), 0);
    }

    #[test]
    fn distances_are_whole_microseconds_and_heights_count() {
        let at =
            |x, height| Coordinate::new([x, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0], height, 0.0, 1.0);
        let (a, b) = (at(0.03, 0.001).unwrap(), at(-0.01, 0.002_000_4).unwrap());
        assert_eq!(a.distance(&b), Duration::from_micros(43_000));
        let adjusted = Coordinate { adjustment: -0.05, ..a };
        assert_eq!(adjusted.distance(&b), a.distance(&b), "nobody is nearer than not at all");
        let adjusted = Coordinate { adjustment: -0.01, ..a };
        assert_eq!(adjusted.distance(&b), Duration::from_micros(33_000));
    }

    #[test]
    fn one_slow_answer_does_not_count() {
        let mut trips = RecentRoundTrips::default();
        let medians = [5, 900, 7, 6, 6].map(|count: u16| trips.median_with(millis(count.into())));
        assert_eq!(medians, [5, 900, 7, 7, 6].map(|count: u16| millis(count.into())));
    }

    #[test]
    fn who_is_led_too_far_out_begins_anew() {
        let corner = Coordinate { position: [SECONDS_MAX; DIMENSIONS], ..Coordinate::ORIGIN };
        let mut node = Vivaldi { coordinate: corner, ..Vivaldi::default() };
        let beside = Coordinate {
            position: [SECONDS_MAX - 0.1; DIMENSIONS],
            error: 0.0,
            ..Coordinate::ORIGIN
        };
        assert!(!node.update(&beside, RTT_MAX, &mut rng(1)));
        assert_eq!(node.coordinate, Coordinate::ORIGIN);
    }

    /// Simulates probes, and returns the median and the 90th percentile of the relative error over all pairs.
    fn errors(places: &[(f64, f64, f64)], probes: usize, seed: u8) -> (f64, f64) {
        let rtt = |a: usize, b: usize| {
            let ((ax, ay, ah), (bx, by, bh)) = (places[a], places[b]);
            millis((ax - bx).hypot(ay - by) + ah + bh)
        };
        let mut rng = rng(seed);
        let mut nodes: Vec<_> = places.iter().map(|_| Vivaldi::default()).collect();
        for probe in 0..probes * nodes.len() {
            let (from, to) = (probe % nodes.len(), rng.below(nodes.len()));
            let theirs = *nodes[to].coordinate();
            if from != to {
                assert!(nodes[from].update(&theirs, rtt(from, to), &mut rng));
            }
        }
        let pairs = (0..nodes.len()).flat_map(|a| (0..a).map(move |b| (a, b)));
        let mut errors: Vec<f64> = pairs
            .map(|(a, b)| {
                let guess = nodes[a].coordinate.distance(&nodes[b].coordinate).as_secs_f64();
                (guess / rtt(a, b).as_secs_f64() - 1.0).abs()
            })
            .collect();
        errors.sort_by(f64::total_cmp);
        (errors[errors.len() / 2], errors[errors.len() * 9 / 10])
    }

    #[test]
    fn nodes_in_one_rack_find_that_out() {
        let (median, most) = errors(&[(0.0, 0.0, 0.1); 20], 500, 1);
        assert!(median < 0.1 && most < 0.2, "{median} {most}");
    }

    #[test]
    fn the_same_probes_lead_to_the_same_place_on_every_platform() {
        let (mut rng, mut nodes) = (rng(1), [Vivaldi::default(), Vivaldi::default()]);
        for probe in 0..100 {
            let theirs = *nodes[1 - probe % 2].coordinate();
            let rtt = Duration::from_micros(20_000 + 37 * probe as u64);
            assert!(nodes[probe % 2].update(&theirs, rtt, &mut rng));
        }
        let [a, b] = nodes.map(|node| node.coordinate);
        let numbers = a.position.iter().chain([&a.height, &a.adjustment, &a.error]);
        let sum = numbers.fold(0, |sum: u64, number| sum.rotate_left(7) ^ number.to_bits());
        assert_eq!((a.distance(&b).as_micros(), sum), (23_477, 5_833_364_173_895_442_074));
    }

    fn coordinate() -> impl Strategy<Value = Coordinate> {
        let seconds = || {
            prop_oneof![
                -SECONDS_MAX..=SECONDS_MAX,
                -0.1..0.1,
                Just(0.0),
                Just(SECONDS_MAX),
                Just(-SECONDS_MAX)
            ]
        };
        let position = core::array::from_fn::<_, DIMENSIONS, _>(|_| seconds());
        (position, seconds(), seconds(), 0.0..=ERROR_MAX).prop_map(
            |(position, height, adjustment, error)| {
                Coordinate::new(position, height.abs(), adjustment, error).unwrap()
            },
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if crate::is_whole() { 256 } else { 32 }))]

        #[test]
        fn any_root_is_that_of_the_processor(bits in any::<u64>()) {
            let square = f64::from_bits(bits).abs();
            prop_assume!(square.is_normal());
            prop_assert_eq!(square_root(square).to_bits(), square.sqrt().to_bits());
        }

        #[test]
        fn no_coordinate_moves_a_node_farther_than_a_quarter_of_the_longest_round_trip(
            others in proptest::collection::vec((coordinate(), 0_u64..20_000_000), 1..50),
            start in coordinate(),
        ) {
            let mut node = Vivaldi { coordinate: start, ..Vivaldi::default() };
            let mut rng = rng(1);
            for (other, micros) in others {
                let before = node.coordinate;
                let is_valid = node.update(&other, Duration::from_micros(micros), &mut rng);
                prop_assert!(node.coordinate.is_valid());
                let gravity = 0.2;
                let moved = length(&node.coordinate.vector_from(&before));
                let raised = (node.coordinate.height - before.height).abs();
                let limit = SECONDS_MAX * MOVE_SHARE + gravity;
                prop_assert!(!is_valid || moved <= limit && raised <= limit, "{} {}", moved, raised);
                prop_assert!(node.coordinate.distance(&other) == other.distance(&node.coordinate));
            }
        }
    }

    proptest! {
        // Each case is a cluster with thousands of probes. The bounds are statistical, and a rare layout misses them,
        // so the cases are always the same.
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::with_cases(16)
        })]

        #[test]
        fn nodes_find_their_places(
            places in proptest::collection::vec((0.0..100.0, 0.0..100.0, 0.1..5.0), 10..30),
            seed in any::<u8>(),
        ) {
            let (median, most) = errors(&places, 500, seed);
            prop_assert!(median < 0.03 && most < 0.1, "{} {}", median, most);
        }
    }
}
