//! Tests that corrupt messages and snapshots from peers cannot crash the total order.

use std::vec::Vec;

use proptest::prelude::*;
use rumormill::{BootEpoch, NodeName};

use super::*;

fn peer(index: u8) -> Peer {
    Peer { name: NodeName::new([b'a' + index]).unwrap(), epoch: BootEpoch(1) }
}

/// Runs three members until they have ordered some parcels. Passes a copy of each message to `also`.
fn talk(way: Way, mut also: impl FnMut(Instant, &Peer, &[u8])) -> Vec<Total> {
    let live: BTreeSet<Peer> = (0..3).map(peer).collect();
    let start = Instant::from_micros(0);
    let total = |index| Total::new(start, peer(index), way, 3, [index + 1; 32]);
    let mut totals: Vec<Total> = (0..3).map(total).collect();
    totals.iter_mut().for_each(|total| total.on_members(start, &live));
    for ms in 0..2_000 {
        let now = Instant::from_micros(ms * 1_000);
        for from in 0..3 {
            let index = usize::from(from);
            if ms > 1_800 && ms % 9 == 0 {
                let parcel = ParcelId { from: peer(0), number: ms / 9 - 200 };
                totals[index].on_parcel(now, &parcel);
            }
            if totals[index].wake_at(now).is_some_and(|at| at <= now) {
                totals[index].on_tick(now);
            }
            while let Some((to, bytes)) = totals[index].next_message() {
                also(now, &peer(from), &bytes);
                let to = live.iter().position(|other| *other == to).unwrap();
                totals[to].on_message(now, &peer(from), &bytes).unwrap();
            }
            while index != 1 && totals[index].peek().is_some() {
                totals[index].pop();
            }
        }
    }
    assert!(totals[1].peek().is_some(), "something has come out");
    totals
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]
    /// A fourth member receives all messages, some of them with a corrupted byte.
    #[test]
    fn nonsense_does_no_harm(
        changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>(), 0_u8..4), 50),
        is_sequencer: bool,
    ) {
        let way = if is_sequencer { Way::Sequencer } else { Way::Stamps };
        let mut victim = Total::new(Instant::from_micros(0), peer(3), way, 3, [9; 32]);
        victim.on_members(Instant::from_micros(0), &(0..4).map(peer).collect());
        let mut changes = changes.iter().cycle();
        let mut change = |bytes: &[u8]| {
            let (position, value, rarity) = changes.next().unwrap();
            let mut bytes = bytes.to_vec();
            if *rarity == 0 {
                let position = position.index(bytes.len());
                bytes[position] = *value;
            }
            bytes
        };
        let totals = talk(way, |now, from, bytes| {
            let _ = victim.on_message(now, from, &change(bytes));
            victim.on_tick(now);
            while victim.next_message().is_some() {}
            victim.pop();
        });
        let now = Instant::from_micros(2_000_000);
        for total in &totals {
            let mut state = Vec::new();
            total.save(&mut state);
            let changed = change(&state);
            let _ = victim.restore(now, &mut Reader::new(&changed));
            victim.on_parcel(now, &ParcelId { from: peer(3), number: 1 });
            victim.on_tick(now);
            victim.pop();
            let mut again = Vec::new();
            victim.save(&mut again);
        }
    }
}

#[test]
fn an_older_state_is_refused() {
    for way in [Way::Sequencer, Way::Stamps] {
        let mut totals = talk(way, |_, _, _| {});
        let now = Instant::from_micros(2_000_000);
        let mut state = Vec::new();
        totals[1].save(&mut state);
        let error = totals[0].restore(now, &mut Reader::new(&state));
        assert_eq!(error, Err(Malformed("older state")), "{way:?}");
        let mut state = Vec::new();
        totals[0].save(&mut state);
        assert!(totals[1].restore(now, &mut Reader::new(&state)).is_ok());
        assert_eq!(totals[1].peek(), None, "it has got all with the state");
    }
}
