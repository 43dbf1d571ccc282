//! Delivers the relayed broadcasts of each origin to the application in order, on a best-effort basis.
//!
//! The broadcasts from one boot of an origin form a *feed*, and have consecutive *serial* numbers. Each broadcast takes
//! a different path, so a later one often overtakes an earlier one. The sequencer holds the later broadcast back until
//! the earlier one arrives. It stops waiting after one second, or when the earlier broadcast is known to be lost.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::rumor_cost;
use crate::broadcast::rumor::Rumor;
use crate::context::Context;
use crate::event::EventKind;
use crate::time::Instant;
use crate::wire::relay::Position;

/// Maximum time for which a broadcast waits for earlier ones.
pub(super) const HOLD_MAX: Duration = Duration::from_secs(1);

/// A complete broadcast, with the address from which its last piece came.
#[derive(Debug)]
struct Receipt {
    rumor: Arc<Rumor>,
    from: SocketAddr,
}

/// Complete broadcasts that have not been delivered to the application yet.
#[derive(Debug, Default)]
pub(super) struct Sequencer {
    held: BTreeMap<Position, Receipt>,
    /// Broadcasts that are ready for delivery. They move to the event queue one at a time, because thousands may become
    /// ready at once, and a full event queue drops its oldest entries.
    released: VecDeque<Receipt>,
    bytes: usize,
}

impl Sequencer {
    /// Adds a complete broadcast.
    ///
    /// `awaited` is the lowest missing serial of the feed that may still arrive. If the stored broadcasts exceed
    /// `bytes_max`, some are delivered at once, even out of order.
    pub(super) fn push(
        &mut self,
        cx: &mut Context,
        position: Position,
        (rumor, from): (Arc<Rumor>, SocketAddr),
        awaited: Option<u32>,
        bytes_max: usize,
    ) {
        self.bytes += rumor_cost(&rumor);
        let receipt = Receipt { rumor, from };
        if awaited.is_none() && self.held.is_empty() {
            self.released.push_back(receipt);
        } else {
            self.released.extend(self.held.insert(position, receipt));
            self.release(position.feed, awaited);
        }
        while self.bytes > bytes_max {
            if self.released.is_empty() {
                self.released.extend(self.held.pop_first().map(|(_, receipt)| receipt));
            }
            self.report_next(cx);
        }
    }

    pub(super) fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    /// Releases the broadcasts of a feed that come before the `awaited` serial.
    pub(super) fn release(&mut self, feed: u64, awaited: Option<u32>) {
        let range =
            Position { feed, serial: 0 }..Position { feed, serial: awaited.unwrap_or(u32::MAX) };
        while let Some((&position, _)) = self.held.range(range.clone()).next() {
            self.released.extend(self.held.remove(&position));
        }
    }

    /// Returns the broadcasts that have waited for `HOLD_MAX`.
    pub(super) fn overdue(&self, now: Instant) -> Vec<Position> {
        let overdue =
            self.held.iter().filter(|(_, receipt)| now >= receipt.rumor.received_at + HOLD_MAX);
        overdue.map(|(&position, _)| position).collect()
    }

    /// Emits the event for the next released broadcast.
    pub(super) fn report_next(&mut self, cx: &mut Context) {
        let Some(Receipt { rumor, from }) = self.released.pop_front() else { return };
        self.bytes -= rumor_cost(&rumor);
        cx.stats.rumors_received += 1;
        cx.emit(EventKind::Rumor {
            id: rumor.id.clone(),
            channel: rumor.channel,
            hop: Some(rumor.hop),
            from,
            payload: rumor.payload.clone(),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Channel;

    /// Adds the broadcast with a serial while serial 0 is awaited. The broadcast's channel is its serial.
    fn push(sequencer: &mut Sequencer, cx: &mut Context, serial: u16, bytes_max: usize) {
        let rumor = Rumor { received_at: cx.now, ..Rumor::sample(Channel(serial)) };
        let receipt = (Arc::new(rumor), SocketAddr::from(([10, 0, 0, 1], 1)));
        sequencer.push(
            cx,
            Position { feed: 1, serial: serial.into() },
            receipt,
            Some(0),
            bytes_max,
        );
    }

    /// Returns the serials of the broadcasts that the application gets now.
    fn drain(sequencer: &mut Sequencer, cx: &mut Context) -> Vec<u16> {
        let next = || {
            sequencer.report_next(cx);
            let EventKind::Rumor { channel, .. } = cx.events.pop(cx.now)?.fact else { return None };
            Some(channel.0)
        };
        core::iter::from_fn(next).collect()
    }

    #[test]
    fn a_broadcast_waits_for_earlier_ones_until_it_is_overdue() {
        let (mut sequencer, mut cx) = (Sequencer::default(), Context::sample());
        push(&mut sequencer, &mut cx, 2, usize::MAX);
        cx.now += HOLD_MAX / 2;
        push(&mut sequencer, &mut cx, 3, usize::MAX);
        push(&mut sequencer, &mut cx, 1, usize::MAX);
        assert!(sequencer.overdue(cx.now).is_empty() && drain(&mut sequencer, &mut cx).is_empty());
        assert_eq!(sequencer.overdue(Instant::ZERO + HOLD_MAX), [Position { feed: 1, serial: 2 }]);
        sequencer.release(1, Some(3));
        assert_eq!(drain(&mut sequencer, &mut cx), [1, 2]);
        sequencer.release(1, None);
        assert_eq!(drain(&mut sequencer, &mut cx), [3]);
        assert_eq!((sequencer.bytes, cx.stats.rumors_received), (0, 3));
    }

    #[test]
    fn beyond_the_limit_the_earliest_broadcast_is_delivered_out_of_order() {
        let (mut sequencer, mut cx) = (Sequencer::default(), Context::sample());
        let bytes_max = 2 * rumor_cost(&Rumor::sample(Channel(1)));
        [3, 1, 2].into_iter().for_each(|serial| push(&mut sequencer, &mut cx, serial, bytes_max));
        assert_eq!((drain(&mut sequencer, &mut cx), sequencer.bytes), ([1].into(), bytes_max));
    }
}
