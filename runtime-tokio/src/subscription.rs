//! Makes it safe to subscribe inside the condition of a `while let` loop.
//!
//! `while let Some(event) = cluster.events().next().await` creates a new subscription in every iteration, and drops it
//! after one item. The compiler cannot catch this mistake, and the events queued in each dropped subscription would be
//! lost.
//!
//! So when a subscription is dropped after exactly one item, we keep its state for a moment. If the same task
//! subscribes again from the same source location, it *resumes* that state.

use std::collections::VecDeque;
use std::panic::Location;
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};
use std::time::Duration;

use tokio::task;
use tokio::time::Instant;

use crate::sync::lock;

/// Maximum number of dropped subscriptions that are kept. The oldest is evicted first.
const DROPPED_MAX: usize = 64;

/// Identity of a subscriber. A dropped subscription is resumed only if all fields are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Subscriber {
    location: &'static Location<'static>,
    /// The subscribing task, or the subscribing thread if the caller is not in a task.
    task: Result<task::Id, ThreadId>,
    subject: String,
}

#[derive(Debug)]
struct DroppedSubscription<T> {
    subscriber: Subscriber,
    state: T,
    dropped_at: Instant,
}

/// Factory of subscriptions with the state `T`, which also keeps the recently dropped ones.
#[derive(Debug)]
pub(crate) struct Subscriptions<T> {
    /// Time for which a dropped subscription can be resumed.
    kept_for: Duration,
    dropped: Mutex<VecDeque<DroppedSubscription<T>>>,
}

/// State of a subscription, and the count of its items.
#[derive(Debug)]
pub(crate) struct Subscription<T: Clone> {
    pub(crate) state: T,
    /// Whether the state comes from a dropped subscription.
    pub(crate) is_resumed: bool,
    items: u64,
    subscriber: Subscriber,
    source: Arc<Subscriptions<T>>,
}

impl<T: Clone> Subscriptions<T> {
    pub(crate) fn new(kept_for: Duration) -> Arc<Self> {
        Arc::new(Self { kept_for, dropped: Mutex::default() })
    }

    /// Resumes the subscription that the caller has just dropped, or else starts with a new state.
    #[track_caller]
    pub(crate) fn subscribe(
        self: &Arc<Self>,
        subject: String,
        new_state: impl FnOnce() -> T,
    ) -> Subscription<T> {
        let task = task::try_id().ok_or_else(|| thread::current().id());
        let subscriber = Subscriber { location: Location::caller(), task, subject };
        self.expire();
        let resumed = {
            let mut dropped = lock(&self.dropped);
            let index = dropped.iter().position(|dropped| dropped.subscriber == subscriber);
            index.and_then(|index| dropped.remove(index))
        };
        let is_resumed = resumed.is_some();
        let state = resumed.map_or_else(new_state, |resumed| resumed.state);
        Subscription { state, is_resumed, items: 0, subscriber, source: Arc::clone(self) }
    }

    /// Frees the dropped subscriptions that can no longer be resumed.
    pub(crate) fn expire(&self) {
        lock(&self.dropped).retain(|dropped| dropped.dropped_at.elapsed() <= self.kept_for);
    }
}

impl<T: Clone> Subscription<T> {
    /// Counts an item that the reader gets.
    pub(crate) const fn count_item(&mut self) {
        self.items += 1;
    }

    /// Returns `true` once if the reader of a resumed subscription asks for a second item. Such a reader does not
    /// subscribe in a loop's condition, and expects a new subscription.
    pub(crate) fn take_mistaken_resume(&mut self) -> bool {
        self.items == 1 && std::mem::take(&mut self.is_resumed)
    }

    /// Source location at which the application subscribed.
    pub(crate) const fn location(&self) -> &'static Location<'static> {
        self.subscriber.location
    }
}

impl<T: Clone> Drop for Subscription<T> {
    fn drop(&mut self) {
        if self.items != 1 {
            return;
        }
        let (subscriber, state) = (self.subscriber.clone(), self.state.clone());
        let mut dropped = lock(&self.source.dropped);
        if dropped.len() == DROPPED_MAX {
            dropped.pop_front();
        }
        dropped.push_back(DroppedSubscription { subscriber, state, dropped_at: Instant::now() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Subscribes from one place in the source, reads some items, and returns whether the subscription was resumed.
    fn read(source: &Arc<Subscriptions<()>>, subject: &str, items: usize) -> bool {
        let mut subscription = source.subscribe(subject.to_owned(), || ());
        (0..items).for_each(|_| subscription.count_item());
        subscription.is_resumed
    }

    #[test]
    fn only_the_same_caller_resumes_and_only_after_exactly_one_item() {
        let source = Subscriptions::new(Duration::from_secs(3_600));
        assert!(!read(&source, "a", 1));
        assert!(!read(&source, "b", 0), "another subject");
        assert!(!source.subscribe("a".to_owned(), || ()).is_resumed, "another place");
        let other_thread = thread::scope(|scope| scope.spawn(|| read(&source, "a", 0)).join());
        assert!(!other_thread.unwrap());
        assert!(read(&source, "a", 2));
        assert!(!read(&source, "a", 0), "after two items");
        assert!(!read(&source, "a", 0), "after no item");
    }

    #[test]
    fn dropped_subscriptions_are_limited_in_time_and_number() {
        let source = Subscriptions::new(Duration::from_millis(1));
        read(&source, "a", 1);
        thread::sleep(Duration::from_millis(2));
        assert!(!read(&source, "a", 0));

        let source = Subscriptions::new(Duration::from_secs(3_600));
        for subject in 0..=DROPPED_MAX {
            read(&source, &subject.to_string(), 1);
        }
        assert!(!read(&source, "0", 0) && read(&source, "1", 0));
    }
}
