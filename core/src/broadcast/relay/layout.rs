//! The sorted list of members on the relay route, and the division of that list among relays.
//!
//! Members are sorted by *region* (a group of nearby members) and then by *key* (a hash of the member's name). A *span*
//! is a range of keys within one region, and may wrap around. A sender gives each relay a span to deliver a broadcast
//! to.
//!
//! Because a span is a range and not a list, member lists need not agree. If the relay knows a member in the span that
//! the sender did not know, that member still gets the broadcast.

use alloc::vec::Vec;
use core::ops::Range;

use smallvec::SmallVec;

use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::wire::relay::Span;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Slot {
    region: u8,
    key: u32,
    member: MemberId,
}

/// Returns whether a member is another live member on the relay route.
///
/// A member whose address a successor has taken is dead, although that is not known yet. Whatever this node sent to such a
/// member would reach the successor a second time, or would come back to this node if this node is the successor.
pub(super) fn is_peer(table: &Table, me: MemberId, member: MemberId) -> bool {
    table.get(member).zip(table.get(me)).is_some_and(|(record, me)| {
        record.state.is_live()
            && record.relays()
            && record.addr != me.addr
            && !table.is_displaced(member)
    })
}

/// The parts of a divided span.
pub(super) type Spans = SmallVec<Span, 18>;

/// A snapshot of the live members that support the relay route, without this node.
#[derive(Debug, Default)]
pub(super) struct Layout {
    slots: Vec<Slot>,
    /// Each non-empty region, with the range of its members in `slots`.
    regions: Vec<(u8, Range<usize>)>,
    /// Whether any member is far from the centre of its region (the anchor).
    pub(super) is_scattered: bool,
}

impl Layout {
    pub(super) fn new(table: &Table, me: MemberId) -> Self {
        let others = table.iter().filter(|&(member, _)| is_peer(table, me, member));
        let slots = others.map(|(member, record)| Slot {
            region: record.place().region,
            key: record.name_key,
            member,
        });
        let is_scattered =
            table.iter().any(|(_, record)| record.state.is_live() && record.is_remote());
        Self { is_scattered, ..Self::of_slots(slots.collect()) }
    }

    /// Returns a layout with all members of a table in region 0, whether or not they support the relay route.
    #[cfg(test)]
    pub(super) fn sample(table: &Table) -> Self {
        let slots = table.iter().map(|(member, it)| Slot { region: 0, key: it.name_key, member });
        Self::of_slots(slots.collect())
    }

    fn of_slots(mut slots: Vec<Slot>) -> Self {
        slots.sort_unstable();
        let mut regions = Vec::new();
        let mut start = 0;
        for region in slots.chunk_by(|a, b| a.region == b.region) {
            regions.push((region[0].region, start..start + region.len()));
            start += region.len();
        }
        Self { slots, regions, is_scattered: false }
    }

    /// Number of members, without this node.
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns the member at an index, which wraps around.
    pub(super) fn member_at(&self, index: usize) -> Option<MemberId> {
        self.slots.get(index.checked_rem(self.slots.len())?).map(|slot| slot.member)
    }

    /// Returns a region's member at an index.
    pub(super) fn member_of(&self, region: u8, index: usize) -> Option<MemberId> {
        self.slots_of(region).get(index).map(|slot| slot.member)
    }

    /// The regions with the number of their members.
    pub(super) fn regions(&self) -> impl Iterator<Item = (u8, usize)> {
        self.regions.iter().map(|(region, slots)| (*region, slots.len()))
    }

    fn slots_of(&self, region: u8) -> &[Slot] {
        let found = self.regions.binary_search_by_key(&region, |&(region, _)| region);
        found.map_or(&[], |index| &self.slots[self.regions[index].1.clone()])
    }

    /// Returns a span that covers a whole region. It starts at the member with index `turn`, modulo the region's size.
    pub(super) fn whole_region(&self, region: u8, turn: usize) -> Option<Span> {
        let slots = self.slots_of(region);
        let first = slots[turn.checked_rem(slots.len())?].key;
        Some(Span { region, first, last: first.wrapping_sub(1) })
    }

    /// Returns the slots of a span as two slices. The second slice is empty unless the span wraps around.
    fn slots_in(&self, span: Span) -> (&[Slot], &[Slot]) {
        let slots = self.slots_of(span.region);
        let start = slots.partition_point(|slot| slot.key < span.first);
        let end = slots.partition_point(|slot| slot.key <= span.last);
        match span.first <= span.last {
            true => (&slots[start..end], &[]),
            false => (&slots[start..], &slots[..end]),
        }
    }

    fn count(&self, span: Span) -> usize {
        let (before, after) = self.slots_in(span);
        before.len() + after.len()
    }

    /// The members of a span, from its first key on.
    pub(super) fn members(&self, span: Span) -> impl Iterator<Item = MemberId> {
        let (before, after) = self.slots_in(span);
        before.iter().chain(after).map(|slot| slot.member)
    }

    /// The members with this key, in any region.
    pub(super) fn with_key(&self, key: u32) -> impl Iterator<Item = MemberId> {
        self.regions()
            .flat_map(move |(region, _)| self.members(Span { region, first: key, last: key }))
    }

    /// Divides a span into parts with about the same number of members, and excludes `my_key`.
    ///
    /// `fanout` maps the number of members to the desired number of parts. Excluding `my_key` may add one more part.
    ///
    /// Because no part contains `my_key`, spans shrink with each hop. A broadcast therefore cannot loop, even if the
    /// member lists differ.
    pub(super) fn divide(
        &self,
        span: Span,
        my_key: Option<u32>,
        fanout: impl Fn(usize) -> usize,
    ) -> Spans {
        let parts = if let Some(my_key) = my_key.filter(|&key| span.contains(key)) {
            let before =
                (my_key != span.first).then(|| Span { last: my_key.wrapping_sub(1), ..span });
            let after =
                (my_key != span.last).then(|| Span { first: my_key.wrapping_add(1), ..span });
            [after, before]
        } else {
            [Some(span), None]
        };
        let total: usize = parts.iter().flatten().map(|&part| self.count(part)).sum();
        let mut spans = Spans::new();
        if total > 0 {
            let fanout = fanout(total).clamp(1, total);
            for part in parts.into_iter().flatten() {
                self.cut(part, (self.count(part) * fanout).div_ceil(total), &mut spans);
            }
        }
        spans
    }

    /// Splits a span into at most `count` non-empty parts. Members with equal keys stay in the same part.
    fn cut(&self, span: Span, count: usize, spans: &mut Spans) {
        let (before, after) = self.slots_in(span);
        let len = before.len() + after.len();
        let key_at =
            |index: usize| before.get(index).unwrap_or_else(|| &after[index - before.len()]).key;
        if len == 0 {
            return;
        }
        let (mut first, mut first_member) = (span.first, key_at(0));
        for index in 1..count {
            let key = key_at(index * len / count);
            if key != first_member {
                spans.push(Span { first, last: key.wrapping_sub(1), ..span });
                (first, first_member) = (key, key);
            }
        }
        spans.push(Span { first, ..span });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(keys: &[u32]) -> Layout {
        let (table, _) = Table::sample(u16::try_from(keys.len()).unwrap());
        let slots =
            table.iter().zip(keys).map(|((member, _), &key)| Slot { region: 1, key, member });
        Layout::of_slots(slots.collect())
    }

    #[test]
    fn every_member_of_a_span_is_in_exactly_one_part() {
        let keys = [0, 5, 10, 10, 10, 20, 30, 40, u32::MAX];
        let layout = layout(&keys);
        let ends = [0, 1, 10, 25, 40, u32::MAX];
        for (first, last) in ends.iter().flat_map(|&first| ends.map(|last| (first, last))) {
            let span = Span { region: 1, first, last };
            for (my_key, fanout) in ends.iter().flat_map(|&key| [1, 2, 3, 16].map(|n| (key, n))) {
                let parts = layout.divide(span, Some(my_key), |_| fanout);
                assert!(parts.len() <= fanout + 1, "{parts:?}");
                assert!(parts.iter().all(|&part| layout.count(part) > 0), "{parts:?}");
                for key in keys {
                    let found = parts.iter().filter(|part| part.contains(key)).count();
                    let expected = usize::from(span.contains(key) && key != my_key);
                    assert_eq!(found, expected, "{key} in {span:?} without {my_key}: {parts:?}");
                }
            }
        }
    }

    #[test]
    fn parts_have_equally_many_members() {
        let layout = layout(&Vec::from_iter((1..=12).map(|index| index * index)));
        let all = layout.whole_region(1, 7).unwrap();
        assert_eq!((all.first, layout.count(all)), (64, 12));
        let parts = layout.divide(Span { region: 1, first: 0, last: u32::MAX }, Some(0), |_| 4);
        assert_eq!(Vec::from_iter(parts.iter().map(|&part| layout.count(part))), [3; 4]);
        assert_eq!(layout.whole_region(2, 0), None);
    }
}
