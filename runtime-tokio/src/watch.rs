//! Stream of all members, or of those that have a certain tag.
//!
//! Some programs call `cluster.watch(..).next()` repeatedly. In a tight loop, each new watch would yield the current
//! set at once, and the loop would spin. So such a call *resumes* the watch that was just dropped, and waits for a
//! change.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Once};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_core::Stream;
use rumormill::OwnedMember;
use tokio::runtime::Handle;
use tokio::sync::futures::OwnedNotified;
use tokio::time::{Sleep, sleep};

use crate::shared::Shared;
use crate::subscription::{Subscription, Subscriptions};

/// Time for which a dropped watch can be resumed. It is short, because a program may also create a watch now and then
/// just to read the current members, and expects an immediate result.
const RESUME_WITHIN: Duration = Duration::from_millis(1);
/// Time after which a resumed watch yields the members even if they are unchanged, so that the caller never hangs.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

/// Stream of all members, or of those that have a certain tag; see [`Cluster::watch`](crate::Cluster::watch). Implements
/// [`futures_core::Stream`].
///
/// A slow reader skips intermediate sets and gets only the latest. The stream ends when the member leaves or stops.
#[derive(Debug)]
pub struct Watch {
    shared: Arc<Shared>,
    subscription: Subscription<rumormill::Watch>,
    /// Completes when the member list changes. It is created before we read the members, so that no change is missed.
    changed: Pin<Box<OwnedNotified>>,
    /// A fresh watch that replaces a resumed one after `REPEAT_AFTER`, with the timer for that. Cleared at the first
    /// item.
    fallback: Option<(rumormill::Watch, Option<Pin<Box<Sleep>>>)>,
}

/// Source of the watches of a member.
pub(crate) type Watches = Arc<Subscriptions<rumormill::Watch>>;

pub(crate) fn new_watch_registry() -> Watches {
    Subscriptions::new(RESUME_WITHIN)
}

impl Watch {
    #[track_caller]
    pub(crate) fn new(shared: Arc<Shared>, watches: &Watches, fresh: rumormill::Watch) -> Self {
        let changed = Box::pin(Arc::clone(&shared.changed).notified_owned());
        // The text tells watches of different tags or views apart, so that only an equal watch is resumed.
        let subscription = watches.subscribe(format!("{fresh:?}"), || fresh.clone());
        if subscription.is_resumed {
            static WARNING: Once = Once::new();
            let at = subscription.location();
            WARNING.call_once(|| {
                tracing::warn!(
                    %at,
                    "a loop calls `watch` in each round: call it once before the loop, or use `members_with`"
                );
            });
        }
        let fallback = subscription.is_resumed.then_some((fresh, None));
        Self { shared, subscription, changed, fallback }
    }

    /// Returns the watched members, sorted by name: at once on the first call, then whenever they have
    /// changed. `None` if there will be no more. Cancel safe, as in `select!`.
    pub async fn next(&mut self) -> Option<Vec<OwnedMember>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Replaces a resumed watch by the fresh one once `REPEAT_AFTER` has passed. Returns whether it did.
    fn poll_fallback(&mut self, cx: &mut Context<'_>) -> bool {
        let is_over = |(_, timer): &mut (_, Option<Pin<Box<Sleep>>>)| {
            // Tokio's timers panic on other executors, so there we switch at once.
            Handle::try_current().is_err()
                || timer
                    .get_or_insert_with(|| Box::pin(sleep(REPEAT_AFTER)))
                    .as_mut()
                    .poll(cx)
                    .is_ready()
        };
        let Some((watch, _)) = self.fallback.take_if(is_over) else { return false };
        self.subscription.state = watch;
        true
    }
}

impl Stream for Watch {
    type Item = Vec<OwnedMember>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            {
                let state = this.shared.lock();
                if state.listeners.has_ended() {
                    return Poll::Ready(None);
                }
                if let Some(members) = this.subscription.state.look(&state.node) {
                    let members = members.to_vec();
                    this.subscription.count_item();
                    this.fallback = None;
                    return Poll::Ready(Some(members));
                }
            }
            if this.changed.as_mut().poll(cx).is_ready() {
                this.changed.set(Arc::clone(&this.shared.changed).notified_owned());
            } else if !this.poll_fallback(cx) {
                return Poll::Pending;
            }
        }
    }
}
