//! Delivers the relayed broadcasts of each origin to the application in order, on a best-effort basis.
//!
//! The broadcasts from one boot of an origin form a *feed*, and have consecutive *serial* numbers. Each broadcast takes
//! a different path, so a later one often overtakes an earlier one. The sequencer holds the later broadcast back until
//! the earlier one arrives. It stops waiting after one second, or when the earlier broadcast is known to be lost.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use bytes::Bytes;

use super::bundle::Bundle;
use crate::context::Context;
use crate::event::EventKind;
use crate::time::Instant;
use crate::wire::Reader;
use crate::wire::bundle::BundleEntry;
use crate::wire::relay::Position;

/// Maximum time for which a broadcast waits for earlier ones.
pub(super) const HOLD_MAX: Duration = Duration::from_secs(1);

/// Complete broadcasts, with the address from which their last piece came.
#[derive(Debug)]
struct Receipt {
    bundle: Bundle,
    from: SocketAddr,
}

/// Complete broadcasts that have not been delivered to the application yet.
#[derive(Debug, Default)]
pub(super) struct Sequencer {
    held: BTreeMap<Position, Receipt>,
    /// Broadcasts that are ready for delivery. They move to the event queue one at a time, because thousands may become
    /// ready at once, and a full event queue drops its oldest entries.
    released: VecDeque<Receipt>,
    /// Number of the released broadcasts.
    ready: usize,
    /// Bytes of the first released bundle whose broadcasts have been delivered.
    delivered_bytes: usize,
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
        (bundle, from): (Bundle, SocketAddr),
        awaited: Option<u32>,
        bytes_max: usize,
    ) {
        self.bytes += bundle.cost();
        let receipt = Receipt { bundle, from };
        if awaited.is_none() && self.held.is_empty() {
            self.make_ready(Some(receipt));
        } else {
            let displaced = self.held.insert(position, receipt);
            self.make_ready(displaced);
            self.release(position.feed, awaited);
        }
        while self.bytes > bytes_max {
            if self.released.is_empty() {
                let first = self.held.pop_first().map(|(_, receipt)| receipt);
                self.make_ready(first);
            }
            self.report_next(cx);
        }
    }

    fn make_ready(&mut self, receipt: Option<Receipt>) {
        self.ready += receipt.as_ref().map_or(0, |receipt| receipt.bundle.count.into());
        self.released.extend(receipt);
    }

    /// Number of broadcasts that wait only for the application.
    pub(super) const fn ready(&self) -> usize {
        self.ready
    }

    pub(super) fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    /// Releases the broadcasts of a feed that come before the `awaited` serial.
    pub(super) fn release(&mut self, feed: u64, awaited: Option<u32>) {
        let range =
            Position { feed, serial: 0 }..Position { feed, serial: awaited.unwrap_or(u32::MAX) };
        while let Some((&position, _)) = self.held.range(range.clone()).next() {
            let receipt = self.held.remove(&position);
            self.make_ready(receipt);
        }
    }

    /// Returns the broadcasts that have waited for `HOLD_MAX`.
    pub(super) fn overdue(&self, now: Instant) -> Vec<Position> {
        let overdue = self
            .held
            .iter()
            .filter(|(_, receipt)| now >= receipt.bundle.head.received_at + HOLD_MAX);
        overdue.map(|(&position, _)| position).collect()
    }

    /// Emits the event for the next released broadcast.
    pub(super) fn report_next(&mut self, cx: &mut Context) {
        let Some(Receipt { bundle, from }) = self.released.front() else { return };
        let head = &bundle.head;
        let mut entries = Reader::new(if bundle.count == 1 {
            &[]
        } else {
            &head.payload[self.delivered_bytes..]
        });
        let (id, channel, payload) = match BundleEntry::read(&mut entries) {
            // The payload is copied, because an application that kept a slice would keep the whole bundle in memory.
            Ok(entry) => {
                (bundle.id_of(&entry), entry.channel, Bytes::copy_from_slice(entry.payload))
            }
            Err(_) => (head.id.clone(), head.channel, head.payload.clone()),
        };
        cx.stats.rumors_received += 1;
        cx.emit(EventKind::Rumor { id, channel, hop: Some(head.hop), via: *from, payload });
        self.ready -= 1;
        self.delivered_bytes = head.payload.len() - entries.len();
        if entries.is_empty() {
            self.delivered_bytes = 0;
            self.bytes -= bundle.cost();
            self.released.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::sync::Arc;

    use super::super::rumor_cost;
    use super::*;
    use crate::broadcast::rumor::Rumor;
    use crate::identity::Channel;

    /// Adds the broadcast with a serial while serial 0 is awaited. The broadcast's channel is its serial.
    fn push(sequencer: &mut Sequencer, cx: &mut Context, serial: u16, bytes_max: usize) {
        let rumor = Rumor { received_at: cx.now, ..Rumor::sample(Channel(serial)) };
        let receipt = (Arc::new(rumor).into(), SocketAddr::from(([10, 0, 0, 1], 1)));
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
