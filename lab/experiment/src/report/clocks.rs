//! Clock offsets of an experiment's hosts.

use super::Results;
use super::short::short;
use crate::metrics::HostClock;
use crate::topology;

/// Clock offset of the host that runs node `index`, in nanoseconds.
#[must_use]
pub(crate) fn offset_of(hosts: &[HostClock], index: usize) -> i64 {
    let mut nodes = 0;
    let host = hosts.iter().find(|host| {
        nodes += host.nodes as usize;
        index < nodes
    });
    host.map_or(0, |host| host.offset_ns)
}

/// Selects the measurement with the largest error for each host, in the order of first appearance.
#[must_use]
pub(crate) fn worst(readings: impl IntoIterator<Item = HostClock>) -> Vec<HostClock> {
    let mut worst: Vec<HostClock> = Vec::new();
    for reading in readings {
        match worst.iter_mut().find(|known| known.host == reading.host) {
            Some(known) if known.error_ns < reading.error_ns => *known = reading,
            Some(_) => {}
            None => worst.push(reading),
        }
    }
    worst
}

/// Formats a clock offset as a note below the table.
pub(super) fn line(clock: &HostClock) -> String {
    let HostClock { host, addr, offset_ns, error_ns, .. } = clock;
    let sign = if *offset_ns < 0 { '−' } else { '+' };
    let ms = |ns: u64| ns as f64 / 1e6;
    format!(
        "Clock of {host} ({addr}): {sign}{:.3} ms ± {:.3} ms, taken off its times.",
        ms(offset_ns.unsigned_abs()),
        ms(*error_ns),
    )
}

/// Warns of times that are smaller than the uncertainty of the clocks. `None` if there is no such time.
///
/// A time is the difference between the clocks of the writer's host and of another host, so both errors add up.
pub(super) fn warning(results: &Results) -> Option<String> {
    let (writer, others) = results.header.hosts.split_first()?;
    let error_ns = writer.error_ns.saturating_add(others.iter().map(|host| host.error_ns).max()?);
    let uncertainty_ms = error_ns as f64 / 1e6;
    let is_uncertain = |ms: &f64| *ms < uncertainty_ms;
    let name = |topology, nodes: u32| topology::short_title(topology, nodes as usize);
    let groups = results.summary.iter().filter_map(|group| {
        let times = [group.median, group.mean, group.delivery.t_full_ms, group.delivery.t50_ms];
        let ms = times.into_iter().flatten().find(is_uncertain)?;
        Some(format!("{} ms of {} {}", short(ms), name(group.topology, group.nodes), group.mode))
    });
    // With injected delays, the time of a flood is computed and needs no clock.
    let floods = results.header.calibrate.iter().filter(|_| results.header.delay.is_none());
    let floods = floods.filter(|flood| is_uncertain(&flood.median_ms)).map(|flood| {
        format!(
            "{} ms of a bare flood of {}",
            short(flood.median_ms),
            name(flood.topology, flood.nodes)
        )
    });
    let times: Vec<String> = groups.chain(floods).collect();
    (!times.is_empty()).then(|| {
        format!(
            "Warning: the clocks of the hosts are uncertain by ± {uncertainty_ms:.3} ms, which is more \
             than the {}. Do not rely on these times; add --delay, or run on one host.",
            times.join(", the ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clock(host: &str, nodes: u32, offset_ns: i64, error_ns: u64) -> HostClock {
        let addr = [192, 0, 2, 1].into();
        HostClock { host: host.to_owned(), addr, nodes, offset_ns, error_ns }
    }

    #[test]
    fn a_node_has_the_offset_of_the_host_whose_block_it_is_in() {
        let hosts = [clock("a", 2, 10, 1), clock("b", 1, -20, 1)];
        let offsets: Vec<i64> = (0..4).map(|index| offset_of(&hosts, index)).collect();
        assert_eq!(offsets, [10, 10, -20, 0]);
        assert_eq!(offset_of(&[], 0), 0, "without hosts there is one clock");
    }

    #[test]
    fn the_least_accurate_offset_of_each_host_is_reported() {
        let readings =
            [clock("b", 1, 1, 5), clock("a", 1, 2, 7), clock("b", 1, 3, 6), clock("a", 1, 4, 6)];
        assert_eq!(worst(readings), [clock("b", 1, 3, 6), clock("a", 1, 2, 7)]);
    }

    #[test]
    fn times_below_the_errors_of_two_clocks_together_get_a_warning() {
        let mut results = super::super::tests::results();
        results.summary.retain(|group| group.nodes == 16);
        let mut warn = |errors_ns: &[u64]| {
            results.header.hosts = errors_ns.iter().map(|&ns| clock("a", 8, 0, ns)).collect();
            warning(&results)
        };
        assert_eq!(warn(&[200_000, 200_000]), None, "even the flood takes 0.42 ms");
        assert_eq!(warn(&[9_000_000]), None, "one host has one clock");
        let start = "Warning: the clocks of the hosts are uncertain by ± 1.600 ms, which is more than the \
                     1.52 ms of hypercube 4 matching, the 0.42 ms of a bare flood of hypercube 4. ";
        let text = warn(&[700_000, 100_000, 900_000]).unwrap();
        assert!(text.starts_with(start), "{text}");
        assert!(results.to_table().contains("\n- Warning: the clocks"));
    }

    #[test]
    fn clock_offsets_are_printed_with_sign_and_error() {
        let text = line(&clock("b", 8, -120_000, 300_000));
        assert_eq!(text, "Clock of b (192.0.2.1): −0.120 ms ± 0.300 ms, taken off its times.");
    }
}
