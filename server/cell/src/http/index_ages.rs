//! Estimates how long ago a Raft log entry was applied, for example to show how long a lock has been held.
//!
//! Log entries have no timestamps. Once a second, each server therefore takes a *sample*: it records the index of the
//! last applied entry, together with the time. The age of an entry is the age of the first sample whose index is at
//! least the entry's index.

use core::time::Duration;
use std::sync::{Arc, Mutex, PoisonError};

use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::cell::Cell;
use crate::cell::request::{Freshness, RequestError};
use crate::serve::Handle;

/// Interval between samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Precision of an age, as a divisor: removing old samples may change an age by up to 1/32 of that age.
const PRECISION: u32 = 32;

/// Samples of the applied index, oldest first. Old samples are thinned out to save memory.
#[derive(Debug, Default)]
struct IndexSamples(Vec<(u64, Instant)>);

/// The time for which a lock has been held, a session has been queued, or a list element has been waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Age {
    for_ms: u128,
    /// Set if the age is a lower bound, because the event precedes this server's first sample.
    or_longer: bool,
}

impl Age {
    pub(super) fn since(moment: Instant, or_longer: bool) -> Self {
        Self { for_ms: moment.elapsed().as_millis(), or_longer }
    }
}

/// Removes the samples that are not needed to reach [`PRECISION`]. The first and the last sample are always kept.
///
/// A sample is not needed if the gap between its two neighbours is small compared with their age.
pub(super) fn thin_samples<T>(samples: &mut Vec<(T, Instant)>, now: Instant) {
    let mut position = 1;
    while position + 1 < samples.len() {
        let (before, after) = (samples[position - 1].1, samples[position + 1].1);
        if (after - before) * PRECISION < now - after {
            samples.remove(position);
        } else {
            position += 1;
        }
    }
}

impl IndexSamples {
    fn add(&mut self, index: u64, now: Instant) {
        if self.0.last().is_some_and(|&(last, _)| last >= index) {
            return;
        }
        self.0.push((index, now));
        thin_samples(&mut self.0, now);
    }

    fn age(&self, index: u64, now: Instant) -> Age {
        let position = self.0.partition_point(|&(last, _)| last < index);
        let since = self.0.get(position).map_or(now, |&(_, at)| at);
        Age { for_ms: (now - since).as_millis(), or_longer: position == 0 }
    }
}

/// A cloneable handle to this server's samples of the applied index.
#[derive(Clone, Debug)]
pub(super) struct IndexAges(Arc<Mutex<IndexSamples>>);

impl IndexAges {
    /// Spawns the sampling task. The task runs until the server stops or the last clone of the handle is dropped.
    pub(super) fn start(server: Handle) -> Self {
        let samples = Arc::new(Mutex::new(IndexSamples::default()));
        let weak = Arc::downgrade(&samples);
        tokio::spawn(async move {
            // The first read is linearizable, which makes it wait until this server has caught up. Otherwise, old
            // entries that the server applies after its start would look new.
            let mut freshness = Freshness::Agreed;
            while weak.strong_count() > 0 {
                let mut pause = SAMPLE_INTERVAL;
                match server.read(freshness, None, Cell::applied).await {
                    Ok(index) => {
                        freshness = Freshness::Local;
                        if let Some(samples) = weak.upgrade() {
                            let mut samples =
                                samples.lock().unwrap_or_else(PoisonError::into_inner);
                            samples.add(index, Instant::now());
                        }
                    }
                    Err(RequestError::Stopped) => return,
                    // Retry soon. The cell may become available at any moment, and its first entries only get an exact
                    // age if a sample precedes them.
                    Err(_) => pause /= 10,
                }
                sleep(pause).await;
            }
        });
        Self(samples)
    }

    /// Returns the estimated age of the log entry at `index`.
    pub(super) fn age(&self, index: u64) -> Age {
        let samples = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        samples.age(index, Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_are_accurate_with_few_samples() {
        let start = Instant::now();
        let at = |second: u64| start + Duration::from_secs(second);
        let mut samples = IndexSamples::default();
        // Entries up to 100 exist at the first sample. After that, one entry is added each second for a day.
        let day = 86_400;
        for second in 0..=day {
            samples.add(100 + second, at(second));
        }
        assert!(samples.0.len() < 1_000, "{}", samples.0.len());
        assert_eq!(samples.age(7, at(day)), Age { for_ms: 86_400_000, or_longer: true });
        for second in [1, 1_000, 80_000, day - 60, day] {
            let Age { for_ms, or_longer } = samples.age(100 + second, at(day));
            let expected = u128::from(day - second) * 1_000;
            assert!(!or_longer && expected.abs_diff(for_ms) <= expected / 16, "{second}: {for_ms}");
        }
    }
}
