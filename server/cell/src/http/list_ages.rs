//! Estimates how long the oldest element of each Redis list has been waiting.
//!
//! List elements have no timestamps. However, a list that is used as a queue gains elements at one end and loses them
//! at the other. Once a second, each server therefore takes a *sample*: it records a hash (the *fingerprint*) of the
//! element at each end, together with the time.
//!
//! For example, job A is pushed on the right at 12:00:00, and the next sample records it there. At 12:00:30, A has
//! reached the left end and is the next job to be popped. The server finds A's fingerprint among the samples of the
//! right end, and reports an age of about 30 seconds. If A was never sampled, the server uses the nearest element
//! behind A that was.

use core::time::Duration;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use rumormill_redis::data::{Context, DATABASES, Dataset, run};
use rumormill_redis::reply::Reply;
use tokio::time::{Instant, sleep};

use super::index_ages::{Age, thin_samples};
use crate::cell::Cell;
use crate::cell::request::{Freshness, RequestError};
use crate::serve::Handle;

/// Interval between samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Number of keys that are scanned per sample in order to discover new lists (the `COUNT` of `SCAN`).
const SCAN_COUNT: usize = 10_000;
/// Maximum number of lists that are sampled. If there are more, the shortest lists are dropped.
const TRACKED_MAX: usize = 100;
/// Maximum number of elements, counted from each end of a list, that are compared with the samples.
const SEARCH_DEPTH_MAX: i64 = 100_000;

/// A snapshot of the Redis data, on which commands can be run locally.
pub(super) struct DatasetView {
    pub(super) dataset: Dataset,
    pub(super) now_ms: u64,
}

impl DatasetView {
    fn run(&mut self, db: u8, words: &[&[u8]]) -> Reply {
        let mut ctx = Context { db, now_ms: self.now_ms, ..Context::default() };
        let words: Vec<_> = words.iter().map(|word| Bytes::copy_from_slice(word)).collect();
        run(&mut self.dataset, &mut ctx, &words)
    }

    /// Returns the length of the list, sorted set or stream at `key`, or 0 if there is none.
    ///
    /// Sorted sets and streams are included because clients can block on them too.
    pub(super) fn len(&mut self, db: u8, key: &[u8]) -> i64 {
        let lens = [&b"llen"[..], b"zcard", b"xlen"].map(|command| self.run(db, &[command, key]));
        let found = lens.iter().find_map(|reply| match reply {
            Reply::Number(len) => Some(*len),
            _ => None,
        });
        found.unwrap_or_default()
    }

    /// Returns a hash of the list element at `index`. Samples store the hash because the element may be large.
    fn fingerprint(&mut self, db: u8, key: &[u8], index: i64) -> Option<u64> {
        let Reply::Bytes(element) = self.run(db, &[b"lindex", key, index.to_string().as_bytes()])
        else {
            return None;
        };
        let mut hasher = DefaultHasher::new();
        element.hash(&mut hasher);
        Some(hasher.finish())
    }
}

/// The samples of one non-empty list.
#[derive(Debug)]
struct TrackedList {
    /// Time at which the list was first seen to be non-empty.
    since: Instant,
    /// Set if this server's first scan found the list. The list may then be older than `since`.
    or_longer: bool,
    /// Samples of the left end and of the right end. Each is a fingerprint and the time at which it was first seen.
    ends: [Vec<(u64, Instant)>; 2],
}

impl TrackedList {
    fn sample_ends(&mut self, data: &mut DatasetView, db: u8, key: &[u8], now: Instant) {
        for (end, index) in self.ends.iter_mut().zip([0, -1]) {
            let Some(fingerprint) = data.fingerprint(db, key, index) else { continue };
            if end.iter().all(|(other, _)| *other != fingerprint) {
                end.push((fingerprint, now));
                thin_samples(end, now);
            }
        }
    }

    /// Estimates when the list's oldest element was pushed.
    ///
    /// We do not know in which direction the queue moves, so we search inwards from both ends. The search stops at the
    /// first element that was once sampled at the opposite end. If there is no such element, the result is `since`.
    fn oldest(&self, data: &mut DatasetView, db: u8, key: &[u8]) -> Instant {
        let [left, right] = &self.ends;
        for index in 0..data.len(db, key).min(SEARCH_DEPTH_MAX) {
            let seen = [(right, index), (left, -1 - index)].map(|(samples, index)| {
                let fingerprint = data.fingerprint(db, key, index)?;
                samples.iter().find(|(other, _)| *other == fingerprint).map(|(_, at)| *at)
            });
            if let Some(first) = seen.into_iter().flatten().min() {
                return first;
            }
        }
        self.since
    }
}

/// The samples of all tracked lists, and the progress of the scan that discovers new lists.
#[derive(Debug, Default)]
struct ListSamples {
    /// Database and cursor at which the scan for lists continues.
    next: (u8, Bytes),
    /// Set once the scan has completed its first pass over all databases.
    has_scanned_all: bool,
    /// Tracked lists, by database number and key. The value is `None` while the list is empty.
    lists: BTreeMap<(u8, Bytes), Option<TrackedList>>,
}

impl ListSamples {
    fn sample(&mut self, data: &mut DatasetView, now: Instant) {
        let or_longer = !self.has_scanned_all;
        let new = self.scan(data);
        let mut lens = BTreeMap::new();
        for list_key in new.iter().chain(self.lists.keys()) {
            lens.insert(list_key.clone(), data.len(list_key.0, &list_key.1));
        }
        for list_key in new {
            let fresh = || Some(TrackedList { since: now, or_longer, ends: Default::default() });
            self.lists.entry(list_key).or_insert_with(fresh);
        }
        while self.lists.len() > TRACKED_MAX
            && let Some((list_key, _)) = lens.iter().min_by_key(|(_, len)| **len)
        {
            let list_key = list_key.clone();
            lens.remove(&list_key);
            self.lists.remove(&list_key);
        }
        for ((db, key), list) in &mut self.lists {
            if lens.get(&(*db, key.clone())).is_none_or(|len| *len == 0) {
                *list = None;
                continue;
            }
            let fresh = || TrackedList { since: now, or_longer: false, ends: Default::default() };
            list.get_or_insert_with(fresh).sample_ends(data, *db, key, now);
        }
    }

    /// Scans the next batch of keys, and returns the lists in that batch that are not tracked yet.
    fn scan(&mut self, data: &mut DatasetView) -> Vec<(u8, Bytes)> {
        let (mut found, count) = (Vec::new(), SCAN_COUNT.to_string());
        for _ in 0..DATABASES {
            let (db, cursor) = self.next.clone();
            let words: [&[u8]; 6] =
                [b"scan", &cursor, b"count", count.as_bytes(), b"type", b"list"];
            let Reply::List(page) = data.run(db, &words) else { break };
            let [Reply::Bytes(cursor), Reply::List(keys)] = &page[..] else { break };
            found.extend(keys.iter().filter_map(|key| match key {
                Reply::Bytes(key) => Some((db, key.clone())),
                _ => None,
            }));
            if cursor != "0" {
                self.next.1 = cursor.clone();
                break;
            }
            self.next = ((db + 1) % DATABASES, Bytes::new());
            if self.next.0 == 0 {
                self.has_scanned_all = true;
                break;
            }
        }
        found.retain(|list_key| !self.lists.contains_key(list_key));
        found
    }
}

/// A cloneable handle to this server's list samples.
#[derive(Clone, Debug)]
pub(super) struct ListAges(Arc<Mutex<ListSamples>>);

impl ListAges {
    /// Spawns the sampling task. The task runs until the server stops or the last clone of the handle is dropped.
    pub(super) fn start(server: Handle) -> Self {
        let samples = Arc::new(Mutex::new(ListSamples::default()));
        let weak = Arc::downgrade(&samples);
        tokio::spawn(async move {
            while weak.strong_count() > 0 {
                match server.read(Freshness::Local, None, Cell::data).await {
                    Ok(Some((dataset, now_ms))) => {
                        if let Some(samples) = weak.upgrade().map(Self) {
                            samples
                                .lock()
                                .sample(&mut DatasetView { dataset, now_ms }, Instant::now());
                        }
                    }
                    Err(RequestError::Stopped) => return,
                    _ => {}
                }
                sleep(SAMPLE_INTERVAL).await;
            }
        });
        Self(samples)
    }

    /// Returns the database number and the key of each tracked list that is not empty.
    pub(super) fn keys(&self) -> Vec<(u8, Bytes)> {
        let samples = self.lock();
        samples
            .lists
            .iter()
            .filter(|(_, list)| list.is_some())
            .map(|(key, _)| key.clone())
            .collect()
    }

    /// Returns the estimated age of a list's oldest element, or `None` if the list is empty or not tracked.
    pub(super) fn age(&self, data: &mut DatasetView, db: u8, key: &Bytes) -> Option<Age> {
        let samples = self.lock();
        let list = samples.lists.get(&(db, key.clone()))?.as_ref()?;
        let since = list.oldest(data, db, key);
        Some(Age::since(since, list.or_longer && since == list.since))
    }

    fn lock(&self) -> MutexGuard<'_, ListSamples> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Jobs are pushed at one end, and popped at the other some seconds later.
    #[test]
    fn the_age_of_the_oldest_job_is_accurate() {
        let began = Instant::now();
        let at = |second: u64| began + Duration::from_secs(second);
        for (push, pop) in [("rpush", "lpop"), ("lpush", "rpop")] {
            let (mut samples, mut data) =
                (ListSamples::default(), DatasetView { dataset: Dataset::default(), now_ms: 1 });
            samples.sample(&mut data, began);
            let mut first = 1;
            for second in 1..=2_000 {
                let mut run = |command: &str, job: u64| {
                    let job = job.to_string();
                    let words = [command, "jobs", &job].map(str::as_bytes);
                    data.run(3, &words[..if command == pop { 2 } else { 3 }]);
                };
                (0..7).for_each(|job| run(push, second * 7 + job));
                // The backlog grows.
                if second > 10 && second % 4 > 0 {
                    (0..7).for_each(|job| run(pop, job));
                    first += 1;
                }
                let late = second - first;
                samples.sample(&mut data, at(second));
                let list = samples.lists[&(3, Bytes::from("jobs"))].as_ref().unwrap();
                let age = at(second) - list.oldest(&mut data, 3, b"jobs");
                let difference = age.as_secs().abs_diff(late);
                assert!(!list.or_longer && difference <= 2 + late / 16, "{push} {second}: {age:?}");
            }
            while data.len(3, b"jobs") > 0 {
                data.run(3, &[pop.as_bytes(), b"jobs"]);
            }
            samples.sample(&mut data, at(3_000));
            assert!(samples.lists[&(3, Bytes::from("jobs"))].is_none());
        }
    }
}
