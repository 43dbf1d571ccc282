//! Blocking queries, as in Consul: requests that wait until the requested data has changed.
//!
//! Thousands of requests may wait for the same change. A [queue](WakeQueue) wakes them in turn, so that new requests
//! are served in between.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::{mpsc, oneshot};
use tokio::task::yield_now;

use crate::query::{QueryError, QueryParams};

/// Maximum waiting time of a request, as in Consul.
pub const WAIT_MAX: Duration = Duration::from_secs(600);
/// Default waiting time of a request.
const WAIT_DEFAULT: Duration = Duration::from_secs(300);

/// Parameters of a blocking query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockingParams {
    /// Index of the last response that the client has received.
    pub after: u64,
    /// Maximum time to wait for a change.
    pub wait: Duration,
}

impl BlockingParams {
    /// Reads `index` and `wait`. Returns `None` unless the request is a blocking query.
    ///
    /// # Errors
    ///
    /// If a value is malformed.
    pub fn read(params: &QueryParams) -> Result<Option<Self>, QueryError> {
        let wait = params.duration("wait")?.filter(|wait| !wait.is_zero()).unwrap_or(WAIT_DEFAULT);
        // Clients that have no index yet may send an empty one.
        let has_index = params.all("index").any(|index| !index.is_empty());
        let after = if has_index { params.number("index")? } else { 0 };
        Ok((after > 0).then(|| Self { after, wait: wait.min(WAIT_MAX) }))
    }
}

/// Spreads out work that many clients cause at the same moment. Waiters are released one at a time, and other tasks run
/// in between.
#[derive(Clone, Debug)]
pub struct WakeQueue(mpsc::UnboundedSender<oneshot::Sender<()>>);

impl WakeQueue {
    /// Starts the task that releases the waiters.
    ///
    /// # Panics
    ///
    /// Outside a tokio runtime.
    #[must_use]
    #[expect(clippy::new_without_default, reason = "it needs a runtime")]
    pub fn new() -> Self {
        let (queue, mut waiting) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
        tokio::spawn(async move {
            while let Some(next) = waiting.recv().await {
                // The waiter may have been cancelled.
                if next.send(()).is_ok() {
                    yield_now().await;
                }
            }
        });
        Self(queue)
    }

    /// Joins the queue. The receiver is ready when it is this waiter's turn.
    #[must_use]
    pub fn request(&self) -> oneshot::Receiver<()> {
        let (sender, turn) = oneshot::channel();
        // If the task has ended, waiters do not wait.
        let _ = self.0.send(sender);
        turn
    }

    /// Waits for a turn.
    pub async fn next(&self) {
        let _ = self.request().await;
    }
}

/// Waiting requests by topic `T`, with the value `U` that a change sends to them.
#[derive(Debug)]
pub struct Watchers<T, U>(Mutex<BTreeMap<T, TopicWatchers<U>>>);

/// Requests that wait for changes of one topic.
#[derive(Debug)]
struct TopicWatchers<U> {
    /// Index of the last reported change.
    index: u64,
    /// The requests, each with the last index that its client has seen.
    waiting: Vec<(u64, oneshot::Sender<U>)>,
}

impl<U> TopicWatchers<U> {
    /// Removes cancelled requests. Returns whether any remain.
    fn retain_open(&mut self) -> bool {
        self.waiting.retain(|(_, request)| !request.is_closed());
        !self.waiting.is_empty()
    }
}

/// Subscription of a blocking query to changes of its topic.
#[derive(Debug)]
pub struct Watch<U> {
    /// Receives the change, or an error if the topic is no longer observed.
    pub change: oneshot::Receiver<U>,
    /// Set for the first request of a topic. The caller then has to start observing the topic.
    pub is_first: bool,
}

impl<T, U> Default for Watchers<T, U> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone + Ord, U: Clone> Watchers<T, U> {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<T, TopicWatchers<U>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a request whose client has seen a topic as of this index. `None` if a later change was already reported.
    pub fn watch(&self, topic: &T, seen: u64) -> Option<Watch<U>> {
        let mut groups = self.lock();
        // Cancelled requests are removed only when the number of topics reaches a power of two, so the cost per request
        // stays small.
        if groups.len().is_power_of_two() && !groups.contains_key(topic) {
            groups.retain(|_, group| group.retain_open());
        }
        let is_first = !groups.contains_key(topic);
        let group =
            groups.entry(topic.clone()).or_insert(TopicWatchers { index: 0, waiting: Vec::new() });
        if group.index > seen {
            return None;
        }
        if group.waiting.len().is_power_of_two() {
            group.retain_open();
        }
        let (notify, change) = oneshot::channel();
        group.waiting.push((seen, notify));
        Some(Watch { change, is_first })
    }

    /// Returns the topics of all waiting requests.
    pub fn topics(&self) -> Vec<T> {
        let mut groups = self.lock();
        groups.retain(|_, group| group.retain_open());
        groups.keys().cloned().collect()
    }

    /// Returns whether requests wait for a topic. If not, the topic is removed, and the next request is the first
    /// again.
    pub fn has_watchers(&self, topic: &T) -> bool {
        let mut groups = self.lock();
        let has_watchers = groups.get_mut(topic).is_some_and(TopicWatchers::retain_open);
        if !has_watchers {
            groups.remove(topic);
        }
        has_watchers
    }

    /// Reports a change to all requests with an earlier index.
    pub async fn notify(&self, topic: &T, index: u64, change: &U, wake_queue: &WakeQueue) {
        let due = self.lock().get_mut(topic).map(|group| {
            group.index = index;
            let is_due = |(seen, _): &mut (u64, _)| *seen < index;
            group.waiting.extract_if(.., is_due).collect::<Vec<_>>()
        });
        for (_, request) in due.into_iter().flatten() {
            wake_queue.next().await;
            let _ = request.send(change.clone());
        }
    }

    /// Ends all requests for a topic that is no longer observed. The next request is the first again.
    pub fn close(&self, topic: &T) {
        self.lock().remove(topic);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocking_query_has_an_index_and_a_limited_wait() {
        let read =
            |query| BlockingParams::read(&QueryParams::pick(Some(query), &["index", "wait"]));
        let after_7 = |secs| Ok(Some(BlockingParams { after: 7, wait: Duration::from_secs(secs) }));
        assert_eq!(read("index=7&wait=10s"), after_7(10));
        assert_eq!(read("index=7"), after_7(300));
        assert_eq!(read("index=7&wait=0s"), after_7(300));
        assert_eq!(read("index=7&wait=24h"), after_7(600));
        assert_eq!(read("index=0&wait=10s"), Ok(None));
        assert_eq!(read("index=&wait=10s"), Ok(None));
        assert!(read("index=7&wait=10").unwrap_err().to_string().contains("wait=10s"));
    }

    #[tokio::test]
    async fn requests_with_an_earlier_index_are_notified() {
        let (watchers, wake_queue) = (Watchers::default(), WakeQueue::new());
        let old = watchers.watch(&"web", 4).unwrap();
        let new = watchers.watch(&"web", 7).unwrap();
        let other = watchers.watch(&"db", 1).unwrap();
        assert_eq!([old.is_first, new.is_first, other.is_first], [true, false, true]);
        watchers.notify(&"web", 7, &"changed", &wake_queue).await;
        assert_eq!(old.change.await, Ok("changed"));
        assert!(watchers.watch(&"web", 6).is_none(), "it would wait for the next change");
        assert!(watchers.has_watchers(&"web"));
        drop(new);
        assert!(!watchers.has_watchers(&"web"));
        assert_eq!(watchers.topics(), ["db"]);
        watchers.close(&"db");
        assert!(other.change.await.is_err());
    }

    #[tokio::test]
    async fn other_tasks_run_while_thousands_are_notified() {
        let (watchers, wake_queue) = (Watchers::default(), WakeQueue::new());
        let watches: Vec<_> = (0..5_000).map(|_| watchers.watch(&(), 0).unwrap()).collect();
        let told = core::sync::atomic::AtomicUsize::new(0);
        let notify = async {
            watchers.notify(&(), 1, &(), &wake_queue).await;
        };
        let other = async {
            yield_now().await;
            let woken = watches.iter().filter(|watch| !watch.change.is_empty()).count();
            told.store(woken, core::sync::atomic::Ordering::Relaxed);
        };
        tokio::join!(notify, other);
        assert!(told.into_inner() < 50);
        assert!(watches.iter().all(|watch| !watch.change.is_empty()));
    }

    #[tokio::test]
    async fn cancelled_requests_are_removed() {
        let watchers = Watchers::<u32, ()>::default();
        for topic in 0..1_000 {
            drop(watchers.watch(&topic, 0));
            drop(watchers.watch(&0, 0));
        }
        let groups = watchers.lock();
        assert!(groups.len() < 600 && groups.values().all(|group| group.waiting.len() < 600));
    }
}
