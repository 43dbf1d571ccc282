//! A latency model for simulated clusters whose nodes are spread over cities on several continents.
//!
//! A round trip takes 4 ms for the local networks, plus 1 ms per 75 km of great-circle distance between the cities.
//! That rate assumes two thirds of the speed of light, and routes that are a third longer than the great circle. The
//! coordinates are real, but the share of nodes in each city is a guess.

use core::time::Duration;

/// A city that hosts some of the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Region {
    /// Name of the region.
    pub name: &'static str,
    /// Latitude and longitude, in hundredths of a degree.
    pub place: [i32; 2],
    /// Share of all nodes, in percent.
    pub percent: usize,
}

/// All regions, in the order in which nodes are numbered.
pub const REGIONS: [Region; 18] = [
    Region { name: "Frankfurt", place: [5011, 868], percent: 12 },
    Region { name: "London", place: [5151, -13], percent: 10 },
    Region { name: "Stockholm", place: [5933, 1807], percent: 4 },
    Region { name: "Madrid", place: [4042, -370], percent: 4 },
    Region { name: "New York", place: [4071, -7401], percent: 13 },
    Region { name: "Chicago", place: [4188, -8763], percent: 6 },
    Region { name: "Dallas", place: [3278, -9680], percent: 5 },
    Region { name: "San Francisco", place: [3777, -12242], percent: 9 },
    Region { name: "Toronto", place: [4365, -7938], percent: 3 },
    Region { name: "São Paulo", place: [-2355, -4663], percent: 5 },
    Region { name: "Johannesburg", place: [-2620, 2805], percent: 2 },
    Region { name: "Dubai", place: [2520, 5527], percent: 2 },
    Region { name: "Mumbai", place: [1908, 7288], percent: 6 },
    Region { name: "Singapore", place: [135, 10382], percent: 6 },
    Region { name: "Hong Kong", place: [2232, 11417], percent: 3 },
    Region { name: "Tokyo", place: [3568, 13969], percent: 6 },
    Region { name: "Seoul", place: [3757, 12698], percent: 2 },
    Region { name: "Sydney", place: [-3387, 15121], percent: 2 },
];

/// Great-circle distances in kilometres. Row `i` holds the distances from city `i` to the cities before it.
const KILOMETRES: [&[u16]; REGIONS.len()] = [
    &[],
    &[638],
    &[1187, 1433],
    &[1445, 1263, 2593],
    &[6203, 5570, 6320, 5769],
    &[6964, 6353, 6880, 6725, 1144],
    &[8256, 7641, 8164, 7956, 2205, 1295],
    &[9134, 8617, 8622, 9318, 4129, 2985, 2383],
    &[6333, 5712, 6329, 6036, 550, 701, 1937, 3644],
    &[9829, 9497, 10927, 8385, 7686, 8408, 8217, 10434, 8186],
    &[8698, 9070, 9555, 8102, 12840, 13983, 14686, 16965, 13338, 7429],
    &[4836, 5474, 4758, 5656, 11009, 11638, 12922, 13009, 11071, 12226, 6419],
    &[6564, 7192, 6229, 7531, 12538, 12946, 14145, 13494, 12488, 13774, 6983, 1935],
    &[10258, 10848, 9637, 11381, 15333, 15072, 15646, 13582, 15001, 15987, 8659, 5837, 3904],
    &[9158, 9623, 8223, 10537, 12956, 12532, 13062, 11096, 12550, 18046, 10719, 5955, 4297, 2586],
    &[
        9333, 9559, 8170, 10763, 10850, 10139, 10398, 8272, 10350, 18535, 13539, 7934, 6723, 5314,
        2879,
    ],
    &[
        8550, 8857, 7431, 9995, 11052, 10509, 10973, 9029, 10601, 18342, 12488, 6784, 5595, 4673,
        2093, 1153,
    ],
    &[
        16483, 16994, 15596, 17684, 15988, 14876, 13818, 11947, 15568, 13357, 11041, 12049, 10157,
        6306, 7376, 7826, 8330,
    ],
];

/// One-way delay between two nodes in the same city.
const NEAR: Duration = Duration::from_millis(2);

/// Kilometres that a datagram travels in a millisecond, detours included.
const KM_PER_MS: u64 = 150;

/// Region of a node, by the node's index and the number of nodes: each region has contiguous indices.
#[must_use]
pub fn region_of(index: usize, nodes: usize) -> usize {
    let percent = index * 100 / nodes.max(1);
    let ends = REGIONS.iter().scan(0, |end, region| {
        *end += region.percent;
        Some(*end)
    });
    ends.take_while(|&end| end <= percent).count().min(REGIONS.len() - 1)
}

/// Delay from one region to another, by their positions in [`REGIONS`].
#[must_use]
pub fn one_way(from: usize, to: usize) -> Duration {
    let km = match from.cmp(&to) {
        core::cmp::Ordering::Less => KILOMETRES[to][from],
        core::cmp::Ordering::Equal => 0,
        core::cmp::Ordering::Greater => KILOMETRES[from][to],
    };
    NEAR + Duration::from_micros(u64::from(km) * 1_000 / KM_PER_MS)
}

/// Returns the longest delay between two regions.
pub(crate) fn longest() -> Duration {
    let all = || 0..REGIONS.len();
    all().flat_map(|from| all().map(move |to| one_way(from, to))).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Distances are computed by the haversine formula on a sphere.
    fn great_circle_km(a: [i32; 2], b: [i32; 2]) -> f64 {
        let radians = |hundredths: i32| (f64::from(hundredths) / 100.0).to_radians();
        let [[a_lat, a_long], [b_lat, b_long]] = [a.map(radians), b.map(radians)];
        let half = |from: f64, to: f64| ((to - from) / 2.0).sin().powi(2);
        let h = half(a_lat, b_lat) + a_lat.cos() * b_lat.cos() * half(a_long, b_long);
        2.0 * 6_371.0 * h.sqrt().asin()
    }

    #[test]
    fn distances_are_those_of_the_places() {
        for (from, region) in REGIONS.iter().enumerate() {
            assert_eq!(KILOMETRES[from].len(), from);
            for (to, &km) in KILOMETRES[from].iter().enumerate() {
                let exact = great_circle_km(region.place, REGIONS[to].place);
                assert!(
                    (exact - f64::from(km)).abs() < 1.0,
                    "{} {}",
                    region.name,
                    REGIONS[to].name
                );
            }
        }
    }

    #[test]
    fn ways_are_equal_in_both_directions_and_take_what_the_rule_says() {
        let of = |name| REGIONS.iter().position(|region| region.name == name).unwrap();
        let (frankfurt, sydney) = (of("Frankfurt"), of("Sydney"));
        assert_eq!(one_way(frankfurt, frankfurt), Duration::from_millis(2));
        assert_eq!(one_way(frankfurt, sydney), one_way(sydney, frankfurt));
        assert_eq!(one_way(frankfurt, sydney).as_millis(), 2 + 16_483 / 150);
    }

    #[test]
    fn each_region_has_its_share_of_the_nodes() {
        assert_eq!(REGIONS.iter().map(|region| region.percent).sum::<usize>(), 100);
        for nodes in [100, 2_000] {
            let mut counts = [0; REGIONS.len()];
            (0..nodes).for_each(|index| counts[region_of(index, nodes)] += 1);
            let shares = REGIONS.map(|region| region.percent * nodes / 100);
            assert_eq!(counts, shares);
        }
        assert_eq!([0, 1].map(|index| region_of(index, 2)), [0, 6], "few nodes lie far apart");
    }
}
