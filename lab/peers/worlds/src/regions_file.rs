//! Regions from a CSV file, with the delays of the simulator of Corrosion's Plumtree (superfly/corrosion,
//! `crates/plum-foca/tests/sim.rs`).

use std::time::Duration;

use rumormill_sim::Ratio;

/// Maximum random delay on top of each datagram's, as a share of it.
pub const JITTER: Ratio = Ratio::percent(15);

const ROUND_TRIP_INSIDE_MS: f64 = 1.0;
const ROUND_TRIP_BASE_MS: f64 = 4.0;
const KM_PER_MS_OF_ROUND_TRIP: f64 = 75.0;
const EARTH_RADIUS_KM: f64 = 6_371.0;

#[derive(Clone, Debug)]
pub struct RegionsFile {
    pub path: String,
    /// Machines of each region and all regions before it.
    machines_up_to: Vec<u64>,
    /// Delay from region to region.
    one_way: Vec<Vec<Duration>>,
}

impl RegionsFile {
    pub fn read(path: &str) -> Result<Self, String> {
        let reader = csv::ReaderBuilder::new().trim(csv::Trim::All).flexible(true).from_path(path);
        let mut reader = reader.map_err(|error| error.to_string())?;
        let header = reader.headers().map_err(|error| error.to_string())?.clone();
        let (mut places, mut machines_up_to, mut total) = (Vec::new(), Vec::new(), 0);
        for row in reader.records() {
            let row = row.map_err(|error| error.to_string())?;
            let number = row.position().map_or(0, csv::Position::line);
            let field = |name: &str| {
                let column = header.iter().position(|column| column.eq_ignore_ascii_case(name));
                let column = column.ok_or(format!("the first line must name a column `{name}`"))?;
                Ok::<_, String>(row.get(column).unwrap_or_default())
            };
            let radians = |name: &str, max: f64| {
                let degrees =
                    field(name)?.parse::<f64>().ok().filter(|degrees| degrees.abs() <= max);
                let degrees =
                    degrees.ok_or(format!("line {number}: give a {name} from -{max} to {max}"))?;
                Ok::<_, String>(degrees.to_radians())
            };
            places.push([radians("latitude", 90.0)?, radians("longitude", 180.0)?]);
            let machines = field("machines")?.parse::<u32>();
            total += u64::from(
                machines.map_err(|_| format!("line {number}: give a whole number of machines"))?,
            );
            machines_up_to.push(total);
        }
        if total == 0 {
            return Err("give at least one region with machines".to_owned());
        }
        let one_way = |from: usize, to: usize| {
            let between = ROUND_TRIP_BASE_MS
                + great_circle_km(places[from], places[to]) / KM_PER_MS_OF_ROUND_TRIP;
            let round_trip_ms = if from == to { ROUND_TRIP_INSIDE_MS } else { between };
            Duration::from_secs_f64(round_trip_ms / 2e3)
        };
        let all = || 0..places.len();
        let one_way = all().map(|from| all().map(|to| one_way(from, to)).collect()).collect();
        Ok(Self { path: path.to_owned(), machines_up_to, one_way })
    }

    /// Region of a node: each region has contiguous nodes, in proportion to its machines.
    pub fn region_of(&self, node: usize, nodes: usize) -> usize {
        let total = self.machines_up_to.last().expect("there is a region");
        let machine = total * (2 * node as u64 + 1) / (2 * nodes as u64);
        self.machines_up_to.partition_point(|&end| end <= machine)
    }

    pub fn one_way(&self, from: usize, to: usize) -> Duration {
        self.one_way[from][to]
    }
}

/// By the haversine formula, from latitudes and longitudes in radians.
fn great_circle_km([a_lat, a_long]: [f64; 2], [b_lat, b_long]: [f64; 2]) -> f64 {
    let half = |from: f64, to: f64| ((to - from) / 2.0).sin().powi(2);
    let h = half(a_lat, b_lat) + a_lat.cos() * b_lat.cos() * half(a_long, b_long);
    2.0 * EARTH_RADIUS_KM * h.sqrt().min(1.0).asin()
}
