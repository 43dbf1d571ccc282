//! The plan of the thesis' suite: its sizes, its number of runs, and a window that fits each network.

use core::ops::RangeInclusive;
use core::time::Duration;

use kv_config::Mode;
use kv_config::settings::Settings;

use super::options::Options;
use super::run::RunPlan;
use crate::conditions::ORIGIN;
use crate::topology::{Graph, Topology};
use crate::world::{Delay, flood_time};

/// Default number of runs, as in the thesis. Five runs are too few to rank the thesis' modes on a hypercube.
pub(crate) const REPEATS: u32 = 20;

/// Default horizon, and maximum default window, in milliseconds. The mode `thesis-classic` sends until the window ends,
/// so a longer window is expensive.
pub(crate) const HORIZON_MS: u32 = 40_000;

/// Default dimensions. One more would nearly double the duration of the suite.
pub(crate) const DIMS: RangeInclusive<u32> = 2..=9;

/// Returns whether a network of a default dimension is measured. A bus or ring stays small, because its window grows
/// with the number of nodes.
pub(crate) const fn includes(graph: &Graph) -> bool {
    !matches!(graph.topology(), Topology::Bus | Topology::Ring) || graph.nodes() <= 64
}

/// Gives each run the window that fits its network, unless the user has chosen a window.
pub(super) fn fit_windows(options: &Options, plans: &mut [RunPlan]) {
    for RunPlan { file, graph, .. } in plans {
        file.run.window_ms = options.window_ms.unwrap_or_else(|| window_ms(options, graph));
    }
}

/// Returns a window in which the slowest mode reaches all nodes, and sends its last retransmission.
///
/// In a shorter window, a slow mode looks cheap, because it has not sent its copies yet. The slowest mode follows the
/// links and waits for a tick at each hop. All modes of a network get this window, so that their loads are comparable.
fn window_ms(options: &Options, graph: &Graph) -> u64 {
    let mode = Mode::ThesisMatching;
    let config = Settings::new(options.preset, mode, options.overrides.obeyed_by(mode)).config();
    let delay = options.place.world().map(|world| world.delay).or(options.place.delay());
    let hops = graph.flood_time(ORIGIN, |_, _| Duration::from_secs(1)).as_secs_f64();
    // Gossip to random members needs about as many hops as a hypercube has.
    let hops = hops.max(f64::from(graph.dim()));
    // The wait for a tick is uniform, with a mean of 1/2 and a variance of 1/12. Allow four standard deviations.
    let waits = hops / 2.0 + 4.0 * (hops / 12.0).sqrt();
    let links = (0..graph.nodes()).map(|node| graph.neighbors(node).len()).min();
    let copies_per_tick = links.unwrap_or_default().min(config.gossip_fanout).max(1);
    let digits = graph.nodes().max(1).ilog10() + 1;
    let copies = f64::from(config.rumor_retransmit_mult) * f64::from(digits);
    let ticks = waits + copies / copies_per_tick as f64;
    let window = config.gossip_interval.unwrap_or_default().mul_f64(ticks)
        + flood_time(graph, delay.unwrap_or(Delay::None));
    (window.as_secs() + 1).saturating_mul(1_000).min(HORIZON_MS.into())
}
