//! Subscriptions to the events of a member.
//!
//! Each subscription has its own bounded queue, and the member's task copies every event into all queues. A full queue
//! drops its oldest events. Reliable messages are protected by backpressure: when they fill half of a queue, the node
//! pauses their delivery until the subscriber catches up or is considered stalled.
//!
//! The node cannot pause other events, such as broadcasts. When those fill half of a queue, the subscriber *lags*, and
//! the whole member waits briefly. A subscriber that does not catch up in that time is too slow to be waited for.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_core::Stream;
use rumormill::{Delivery, Event, EventKind, Sender};
use tokio::time::Instant as Clock;

use crate::subscription::{Subscription, Subscriptions};
use crate::sync::lock;

/// Time for which a dropped subscription can be resumed.
const RESUME_WITHIN: Duration = Duration::from_secs(1);

/// Maximum number of unread events per [`Events`]. Beyond the limit the oldest events are dropped.
///
/// When unread reliable messages reach half of this limit, their senders wait, provided that the subscription is still
/// being read. See [`Cluster::send`](crate::Cluster::send).
///
/// When other events reach half of this limit, the member waits for the subscriber, for at most a quarter of the
/// [probe timeout](rumormill::Config::probe_timeout). With a timeout of 500 ms, a subscriber that reads 20 000 events a
/// second thus loses none, however fast they arrive.
pub const EVENTS_MAX: usize = 4_096;

/// Maximum total size in bytes of the payloads of unread events, per [`Events`].
///
/// Beyond the limit the oldest events are dropped. The newest event is always kept.
pub const EVENT_BYTES_MAX: usize = 64 << 20;

/// Events of the cluster since the call of [`Cluster::events`](crate::Cluster::events). Also a
/// [`futures_core::Stream`].
///
/// The stream ends when the member stops. After a leave, the last event is [`EventKind::LeaveDone`].
#[derive(Debug)]
pub struct Events(Subscription<Arc<Mutex<Queue>>>);

#[derive(Debug, Default)]
struct Queue {
    events: VecDeque<Event>,
    bytes: usize,
    /// Number and total size of the queued events that are subject to [backpressure](is_pausable).
    pausable: usize,
    pausable_bytes: usize,
    /// Time at which we first found the queue congested. Each read resets it to `None`.
    stalled_since: Option<Clock>,
    /// Time at which the reader began to lag, unless it has caught up since.
    lagging_since: Option<Clock>,
    /// Number of events dropped since the last read.
    dropped: u64,
    has_ended: bool,
    reader: Option<Waker>,
}

impl Events {
    /// Waits for the next event; `None` if there will be none. Cancel safe, as in `select!`.
    pub async fn next(&mut self) -> Option<Event> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Events {
    type Item = Event;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        let subscription = &mut self.get_mut().0;
        let mut queue = lock(&subscription.state);
        if let Some(event) = queue.pop() {
            drop(queue);
            subscription.count_item();
            return Poll::Ready(Some(event));
        }
        if queue.has_ended {
            return Poll::Ready(None);
        }
        queue.reader = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Queue {
    fn push(&mut self, event: Event) {
        self.bytes += bytes_of(&event);
        if is_pausable(&event) {
            self.pausable += 1;
            self.pausable_bytes += bytes_of(&event);
        }
        self.events.push_back(event);
        while self.events.len() > EVENTS_MAX
            || self.bytes > EVENT_BYTES_MAX && self.events.len() > 1
        {
            self.take();
            self.dropped += 1;
        }
    }

    fn take(&mut self) -> Option<Event> {
        let event = self.events.pop_front()?;
        self.bytes -= bytes_of(&event);
        if is_pausable(&event) {
            self.pausable -= 1;
            self.pausable_bytes -= bytes_of(&event);
        }
        Some(event)
    }

    /// Returns whether reliable messages should pause until this queue's reader catches up.
    ///
    /// A reader that has read nothing for `stall_timeout` no longer counts. It may never read again, and must not block
    /// the maps and the other subscriptions.
    fn has_slow_reader(&mut self, stall_timeout: Duration) -> bool {
        let is_congested =
            self.pausable >= EVENTS_MAX / 2 || self.pausable_bytes >= EVENT_BYTES_MAX / 2;
        is_congested && self.stalled_since.get_or_insert_with(Clock::now).elapsed() < stall_timeout
    }

    /// Returns whether the events that cannot be paused fill at least the fraction `1 / divisor` of the queue.
    fn is_filled_to(&self, divisor: usize) -> bool {
        self.events.len() - self.pausable >= EVENTS_MAX / divisor
            || self.bytes - self.pausable_bytes >= EVENT_BYTES_MAX / divisor
    }

    /// Returns whether the reader lags, and has done so for less than `timeout`.
    fn has_lagging_reader(&mut self, timeout: Duration) -> bool {
        if self.is_filled_to(2) {
            self.lagging_since.get_or_insert_with(Clock::now);
        }
        self.lagging_since.is_some_and(|since| since.elapsed() < timeout)
    }

    /// Removes the oldest event. If events were dropped, a [`EventKind::Resync`] comes first.
    fn pop(&mut self) -> Option<Event> {
        self.stalled_since = None;
        if !self.is_filled_to(8) {
            self.lagging_since = None;
        }
        if self.dropped > 0
            && let Some(next) = self.events.front()
        {
            let fact = EventKind::Resync { dropped: std::mem::take(&mut self.dropped) };
            return Some(Event { number: next.number.saturating_sub(1), at: next.at, fact });
        }
        self.take()
    }
}

/// Returns whether [`Node::set_messages_paused`](rumormill::Node::set_messages_paused) pauses events of this kind.
pub(crate) const fn is_pausable(event: &Event) -> bool {
    matches!(
        event.fact,
        EventKind::Message { from: Sender::Member(_), delivery: Delivery::Reliable, .. }
            | EventKind::MessageFailed { .. }
    )
}

/// Returns the share of a queue that an event takes, in units of one short event.
pub(crate) fn weight_of(event: &Event) -> usize {
    1 + bytes_of(event) / (EVENT_BYTES_MAX / EVENTS_MAX)
}

/// Length of the payload or the state in an event.
fn bytes_of(event: &Event) -> usize {
    match &event.fact {
        EventKind::Rumor { payload, .. }
        | EventKind::Message { payload, .. }
        | EventKind::MessageFailed { payload, .. } => payload.len(),
        EventKind::PeerState { bytes, .. } => bytes.len(),
        _ => 0,
    }
}

/// Queues of all subscriptions.
#[derive(Debug)]
pub(crate) struct EventQueues {
    queues: Vec<Weak<Mutex<Queue>>>,
    /// Keeps recently dropped subscriptions, so that the application can resume them.
    resumable: Arc<Subscriptions<Arc<Mutex<Queue>>>>,
    has_ended: bool,
}

impl Default for EventQueues {
    fn default() -> Self {
        Self { queues: Vec::new(), resumable: Subscriptions::new(RESUME_WITHIN), has_ended: false }
    }
}

impl EventQueues {
    /// Subscribes for the application, which may resume a dropped subscription.
    #[track_caller]
    pub(crate) fn subscribe(&mut self) -> Events {
        Events(Arc::clone(&self.resumable).subscribe(String::new(), || self.add_queue()))
    }

    fn add_queue(&mut self) -> Arc<Mutex<Queue>> {
        let queue = Arc::new(Mutex::new(Queue { has_ended: self.has_ended, ..Queue::default() }));
        self.queues.retain(|listener| listener.strong_count() > 0);
        self.queues.push(Arc::downgrade(&queue));
        queue
    }

    pub(crate) fn push(&self, event: &Event) {
        self.resumable.expire();
        self.update_each(|queue| queue.push(event.clone()));
    }

    /// Returns whether a subscription has many unread reliable messages, and is still being read.
    pub(crate) fn has_slow_reader(&self, stall_timeout: Duration) -> bool {
        self.any_queue(|queue| queue.has_slow_reader(stall_timeout))
    }

    /// Returns whether the member should wait for a subscriber that has lagged for less than `timeout`.
    pub(crate) fn has_lagging_reader(&self, timeout: Duration) -> bool {
        self.any_queue(|queue| queue.has_lagging_reader(timeout))
    }

    fn any_queue(&self, check: impl Fn(&mut Queue) -> bool) -> bool {
        // Unlike `any`, `count` visits every queue. This starts the timers of all congested queues together.
        let queues = self.queues.iter().filter_map(Weak::upgrade);
        queues.filter(|queue| check(&mut lock(queue))).count() > 0
    }

    pub(crate) const fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Ends all subscriptions: there will be no more events.
    pub(crate) fn end(&mut self) {
        self.has_ended = true;
        self.update_each(|queue| queue.has_ended = true);
    }

    fn update_each(&self, change: impl Fn(&mut Queue)) {
        for queue in self.queues.iter().filter_map(Weak::upgrade) {
            let mut queue = lock(&queue);
            change(&mut queue);
            if let Some(reader) = queue.reader.take() {
                reader.wake();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rumormill::{Channel, Instant};

    fn event(number: u64) -> Event {
        Event { number, at: Instant::ZERO, fact: EventKind::LeaveDone }
    }

    #[tokio::test]
    async fn the_oldest_events_are_dropped_beyond_the_limit_in_bytes() {
        let mut listeners = EventQueues::default();
        let mut slow = listeners.subscribe();
        let bytes = vec![0; EVENT_BYTES_MAX / 2];
        for number in 0..4 {
            let from = ([127, 0, 0, 1], 1).into();
            let fact = EventKind::PeerState {
                from,
                channel: Channel(1),
                bytes: bytes.clone().into(),
                join: false,
            };
            listeners.push(&Event { number, at: Instant::ZERO, fact });
        }
        assert!(matches!(slow.next().await.unwrap().fact, EventKind::Resync { dropped: 2 }));
        assert_eq!(slow.next().await.unwrap().number, 2);
    }

    #[tokio::test]
    async fn a_slow_reader_gets_a_resync_before_the_remaining_events() {
        let mut listeners = EventQueues::default();
        let (mut slow, mut quick) = (listeners.subscribe(), listeners.subscribe());
        let sent = EVENTS_MAX as u64 + 3;
        for number in 0..sent {
            listeners.push(&event(number));
            assert_eq!(quick.next().await.map(|event| event.number), Some(number));
        }
        listeners.end();
        let first = slow.next().await.unwrap();
        assert!(matches!(first.fact, EventKind::Resync { dropped: 3 }));
        assert_eq!(first.number, 2, "the number of the last dropped event");
        for number in 3..sent {
            assert_eq!(slow.next().await.map(|event| event.number), Some(number));
        }
        assert!(slow.next().await.is_none() && quick.next().await.is_none());
        assert!(
            listeners.subscribe().next().await.is_none(),
            "a subscription after the end is empty"
        );
    }
}
