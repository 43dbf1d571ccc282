//! Combines simulated faults that overlap in time.
//!
//! A link stays closed until the last fault that closed it has ended, and the delays of a process add up. As a result,
//! disabling one kind of fault does not change the effect of the others.

use core::time::Duration;
use std::collections::BTreeMap;

use rumormill_sim::{Bandwidth, Link};

/// The start or the end of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transition {
    Begins,
    Ends,
}

/// The faults that currently affect each link and each process.
#[derive(Debug, Default)]
pub(super) struct ActiveFaults {
    /// For each link, the number of faults that cut it (drop traffic) and the number that clog it (hold traffic back).
    links: BTreeMap<(usize, usize), [u32; 2]>,
    lags: BTreeMap<usize, Vec<Duration>>,
    bandwidths: BTreeMap<usize, Vec<Bandwidth>>,
}

impl ActiveFaults {
    /// Records the start or end of a fault on a link, and returns the link's new state. A cut overrides a clog.
    pub(super) fn link(&mut self, ends: (usize, usize), closed: Link, turn: Transition) -> Link {
        let [cut, clogged] = self.links.entry(ends).or_default();
        let held = if closed == Link::Cut { &mut *cut } else { &mut *clogged };
        *held = match turn {
            Transition::Begins => *held + 1,
            Transition::Ends => held.saturating_sub(1),
        };
        match (*cut, *clogged) {
            (0, 0) => Link::Open,
            (0, _) => Link::Clogged,
            _ => Link::Cut,
        }
    }

    /// Records the start or end of a delay, and returns the total delay of the process.
    pub(super) fn lag(&mut self, process: usize, lag: Duration, turn: Transition) -> Duration {
        let all = self.lags.entry(process).or_default();
        change(all, lag, turn);
        all.iter().sum()
    }

    /// Records the start or end of a bandwidth limit, and returns the lowest limit that still applies to the process.
    pub(super) fn bandwidth(
        &mut self,
        process: usize,
        bandwidth: Bandwidth,
        turn: Transition,
    ) -> Option<Bandwidth> {
        let all = self.bandwidths.entry(process).or_default();
        change(all, bandwidth, turn);
        all.iter().min_by_key(|held| (held.bytes_per_second, held.queue_bytes_max)).copied()
    }
}

fn change<T: PartialEq>(all: &mut Vec<T>, one: T, turn: Transition) {
    match turn {
        Transition::Begins => all.push(one),
        Transition::Ends => {
            if let Some(index) = all.iter().position(|held| *held == one) {
                all.swap_remove(index);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Transition::{Begins, Ends};

    #[test]
    fn a_link_opens_when_the_last_fault_that_holds_it_ends() {
        let mut active_faults = ActiveFaults::default();
        let states: Vec<_> = [
            (Link::Clogged, Begins),
            (Link::Cut, Begins),
            (Link::Cut, Begins),
            (Link::Cut, Ends),
            (Link::Cut, Ends),
            (Link::Clogged, Ends),
        ]
        .map(|(link, turn)| active_faults.link((0, 1), link, turn))
        .into();
        let (cut, clogged) = (Link::Cut, Link::Clogged);
        assert_eq!(states, [clogged, cut, cut, cut, clogged, Link::Open]);
        assert_eq!(active_faults.link((1, 0), cut, Begins), cut, "the way back is another");
    }

    #[test]
    fn lags_add_up_and_the_narrowest_link_counts() {
        let (ms, mut active_faults) = (Duration::from_millis, ActiveFaults::default());
        let lags = [(50, Begins), (200, Begins), (50, Ends), (200, Ends)];
        let lags = lags.map(|(lag, turn)| active_faults.lag(3, ms(lag), turn));
        assert_eq!(lags, [50, 250, 200, 0].map(ms));
        let narrow = |speed| Bandwidth { bytes_per_second: speed, queue_bytes_max: 9 };
        let speeds = [(20, Begins), (10, Begins), (10, Ends), (20, Ends)]
            .map(|(speed, turn)| active_faults.bandwidth(3, narrow(speed), turn))
            .map(|held| held.map(|held| held.bytes_per_second));
        assert_eq!(speeds, [Some(20), Some(10), Some(20), None]);
    }
}
