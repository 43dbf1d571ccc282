//! Many members join a few at once and find their links.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;

use rumormill::{Channel, Config, Datagram, Event, EventKind, Instant, Mode, Params, ShortId};
use rumormill_sim::{App, Ctl, ProcessId, Spawn, World};

use super::super::cast::{MS, REPAIR, SECOND, addr, id, network};

/// Those who were there before.
const OLD: usize = 8;

/// How many there are in the end; others with `TREES_JOINS=N`. Their work grows with the square.
fn size() -> usize {
    let size = std::env::var("TREES_JOINS").ok().and_then(|size| size.parse().ok());
    size.unwrap_or(if crate::is_whole() { 96 } else { 48 }).max(2 * OLD)
}

/// What a member heard, by number, and what it sent of it.
#[derive(Debug, Default)]
struct Ear {
    heard: BTreeSet<usize>,
    copies: BTreeMap<ShortId, usize>,
}

impl App for Ear {
    fn on_event(&mut self, _: &mut Ctl<'_>, event: Event) {
        if let EventKind::Rumor { payload, .. } = event.fact {
            let number = u64::from_be_bytes(*payload.first_chunk().unwrap());
            assert!(self.heard.insert(number as usize), "it is heard once");
        }
    }

    fn on_datagram(&mut self, _: Instant, _: SocketAddr, _: usize, datagram: &Datagram) {
        for &(rumor, copies) in datagram.rumors() {
            *self.copies.entry(rumor).or_default() += copies as usize;
        }
    }
}

struct Crowd {
    world: World<Ear>,
    said: Vec<ShortId>,
    /// Whether all members relay. Otherwise the second one knows only trees.
    all_relay: bool,
}

impl Crowd {
    fn join(&mut self, indices: Range<usize>) {
        for index in indices.clone() {
            let coordinates = self.all_relay || index != 1;
            let config = Config { rumor_mode: Mode::Matching, coordinates, ..Config::memberlist() };
            let params = Params::try_from(config).unwrap();
            self.world.spawn(Spawn::numbered(index, params), Ear::default());
        }
        for index in indices.filter(|&index| index > 0) {
            self.world.call(id(index), |ctl, _| ctl.call(|node, now| node.join(now, &[addr(0)])));
        }
    }

    fn have_met(&self) -> bool {
        let size = self.world.size();
        self.world.ids().all(|id| self.world.node(id).unwrap().live_members() == size)
    }

    /// Has one say something, and a tenth of a second pass.
    fn say(&mut self, index: usize) {
        let payload = (self.said.len() as u64).to_be_bytes();
        let said = self.world.call(id(index), |ctl, ear| {
            ear.heard.insert(self.said.len());
            ctl.call(|node, now| node.broadcast(now, Channel(1), &payload))
        });
        self.said.push(said.unwrap().short());
        self.world.run_for(100 * MS);
    }

    /// Asserts that the first so many members have all of it within one repair interval from now.
    fn assert_repaired(&mut self, said: Range<usize>, members: usize) {
        let has_all = |world: &World<Ear>, index: usize| {
            let heard = &world.app(ProcessId::new(index)).unwrap().heard;
            said.clone().all(|number| heard.contains(&number))
        };
        let all_have = |world: &World<Ear>| (0..members).all(|index| has_all(world, index));
        self.world.run_until_seen(REPAIR, 20 * MS, all_have);
        let lacking: Vec<_> = (0..members).filter(|&index| !has_all(&self.world, index)).collect();
        assert!(lacking.is_empty(), "{lacking:?} lack some of {said:?}");
    }

    fn copies(&self, number: usize) -> usize {
        let ears = self.world.ids().filter_map(|id| self.world.app(id));
        ears.filter_map(|ear| ear.copies.get(&self.said[number])).sum()
    }
}

#[test]
fn all_others_join_eight_at_once() {
    join_at_once(false);
}

#[test]
fn all_others_join_eight_at_once_on_the_relay_route() {
    join_at_once(true);
}

fn join_at_once(all_relay: bool) {
    let size = size();
    let mut crowd = Crowd { world: World::new(1, network()), said: Vec::new(), all_relay };
    crowd.join(0..OLD);
    crowd.world.run_for(30 * SECOND);
    assert!(crowd.have_met());

    crowd.join(OLD..size);
    let begun = crowd.world.now();
    while !crowd.have_met() {
        let took = crowd.world.now().saturating_since(begun);
        assert!(took < 120 * SECOND, "all see all");
        crowd.say(crowd.said.len() % OLD);
        // What is lacking can be asked for while payloads are kept.
        if crowd.said.len().is_multiple_of(100) {
            crowd.assert_repaired(0..crowd.said.len(), OLD);
        }
    }
    let before = crowd.said.len();
    crowd.assert_repaired(0..before, OLD);

    (0..20).for_each(|word| crowd.say(word % 2 * (size - 1)));
    crowd.assert_repaired(before..before + 20, size);
    // By now they have found their links.
    crowd.world.run_for(60 * SECOND);
    (0..20).for_each(|_| crowd.say(0));
    crowd.assert_repaired(before + 20..before + 40, size);
    assert_eq!(crowd.copies(before + 39), size - 1, "one for each");
}
