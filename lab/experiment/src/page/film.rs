//! Encodes a recorded run for replay on the page.

use std::collections::BTreeMap;

use rumormill_sim::play::{FilmEvent, Load, State};

use crate::metrics::{History, NodeOutage, Receipt, SentDatagram};
use crate::trace::CopyKind;

/// Maximum number of steps that count the copies which are not drawn.
const REST_STEPS_MAX: usize = 256;
/// Maximum number of outages to draw. Takes the earliest.
const OUTAGES_MAX: usize = 1_024;
/// Time after the last receipt in which control messages are drawn, in microseconds.
const WORDS_AFTER_US: u32 = 1_000_000;
/// Default flight time of a copy in microseconds, if no receipt of the run tells.
const FLIGHT_US_DEFAULT: u32 = 200;

/// Encodes the events of a rumour in the order of time. Draws at most `flights_max` datagrams: those that infected a
/// node, then the earliest. Copies in other datagrams are counted.
pub(super) fn film(history: &History, nodes: usize, flights_max: usize) -> Vec<u32> {
    let places = places(&history.names, nodes);
    let creator = places[history.creator];
    let mut sights =
        vec![(0, FilmEvent::Heard { who: creator, from: creator, hops: 0, message: 1 })];
    sights.extend(history.outages.iter().take(OUTAGES_MAX).flat_map(outage));
    let last = history.receipts.last().map_or(0, |receipt| micros(receipt.t_ns));
    let end = last.saturating_add(WORDS_AFTER_US);
    sights.extend(Flights::new(history, &places, end).of(flights_max));
    // Receipts come after copies: without a delay both have the same time, and otherwise the count of copies until the
    // last receipt would be too low.
    sights.extend(history.receipts.iter().map(|receipt| {
        let who = places[receipt.node];
        let from = receipt.from.map_or(who, |from| places[from]);
        let hops = receipt.hop.unwrap_or_default();
        (micros(receipt.t_ns), FilmEvent::Heard { who, from, hops, message: 1 })
    }));
    sights.sort_by_key(|(at, _)| *at);
    sights.into_iter().flat_map(|(at, sight)| sight.numbers(at)).collect()
}

fn outage(down: &NodeOutage) -> impl Iterator<Item = (u32, FilmEvent)> + use<> {
    let micros = |ns: i64| micros(u64::try_from(ns).unwrap_or_default());
    let (since, until) = (micros(down.from_ns), down.until_ns.map(micros));
    let place = down.place;
    let back = until.map(|until| (until, FilmEvent::Changes(place, State::Runs)));
    core::iter::once((since, FilmEvent::Changes(place, State::Down))).chain(back)
}

struct Flights<'a> {
    history: &'a History,
    places: &'a [usize],
    sent: &'a [SentDatagram],
    /// Time until which control messages are drawn, in microseconds.
    end: u32,
    /// Flight time of the datagrams that infected their receivers, by index in `sent`.
    travels: BTreeMap<usize, u32>,
    usual: u32,
}

impl<'a> Flights<'a> {
    fn new(history: &'a History, places: &'a [usize], end: u32) -> Self {
        let sent = &history.sent[..];
        let travels = travels(sent, &history.receipts);
        let mut times: Vec<u32> = travels.values().copied().collect();
        times.sort_unstable();
        let usual = times.get(times.len() / 2).copied().unwrap_or(FLIGHT_US_DEFAULT).max(1);
        Self { history, places, sent, end, travels, usual }
    }

    fn of(&self, flights_max: usize) -> Vec<(u32, FilmEvent)> {
        let mut room = flights_max.saturating_sub(self.travels.len());
        let (drawn, rest): (Vec<usize>, Vec<usize>) = (0..self.sent.len()).partition(|index| {
            let infects = self.travels.contains_key(index);
            let is_drawn = infects || (room > 0 && self.sent[*index].to.is_some());
            room -= usize::from(is_drawn && !infects);
            is_drawn
        });
        let mut sights: Vec<(u32, FilmEvent)> =
            drawn.into_iter().map(|index| self.copy(index)).collect();
        sights.extend(
            rest.chunks(rest.len().div_ceil(REST_STEPS_MAX).max(1)).map(|step| self.counted(step)),
        );
        let words = self.history.told.iter().filter(|told| micros(told.t_ns) <= self.end);
        sights.extend(words.take(room).filter_map(|told| {
            let at = micros(told.t_ns);
            let sight = self.leaves(told.from, told.to?, Load::Words, 0, Some(at + self.usual));
            Some((at, sight))
        }));
        sights
    }

    fn copy(&self, index: usize) -> (u32, FilmEvent) {
        let SentDatagram { t_ns, from, to, why, copies } = self.sent[index];
        let (at, to) = (micros(t_ns), to.unwrap_or(from));
        let arrives = match self.travels.get(&index) {
            Some(travel) => Some(at + travel),
            None => Some(at + self.usual).filter(|&arrives| self.can_arrive(to, arrives)),
        };
        let load = match why.kind() {
            CopyKind::Tick => Load::Tick,
            CopyKind::Immediate => Load::AtOnce,
            CopyKind::Piggyback => Load::Ride,
            CopyKind::Repair => Load::Repair,
        };
        (at, self.leaves(from, to, load, copies, arrives))
    }

    /// Encodes copies that are counted, but not drawn.
    fn counted(&self, step: &[usize]) -> (u32, FilmEvent) {
        let at = step.last().map_or(0, |&index| micros(self.sent[index].t_ns));
        let copies = step.iter().map(|&index| self.sent[index].copies).fold(0, u64::saturating_add);
        let creator = self.history.creator;
        (at, self.leaves(creator, creator, Load::Tick, copies, Some(at)))
    }

    fn leaves(
        &self,
        from: usize,
        to: usize,
        load: Load,
        copies: u64,
        arrives: Option<u32>,
    ) -> FilmEvent {
        let copies = u32::try_from(copies).unwrap_or(u32::MAX);
        FilmEvent::Leaves { from: self.places[from], to: self.places[to], load, copies, arrives }
    }

    /// Returns whether a copy can arrive: the receiver is up, and received the rumour at some time. Other copies count
    /// as lost.
    fn can_arrive(&self, to: usize, at: u32) -> bool {
        let is_down = |down: &NodeOutage| {
            let at_ns = i64::from(at) * 1_000;
            down.place == self.places[to]
                && down.from_ns <= at_ns
                && down.until_ns.is_none_or(|until| at_ns < until)
        };
        let has_it = |receipt: &Receipt| receipt.node == to;
        (to == self.history.creator || self.history.receipts.iter().any(has_it))
            && !self.history.outages.iter().any(is_down)
    }
}

/// Finds the datagram of each receipt, and its flight time. Traces name only the sender of a receipt, so this takes the
/// last datagram from the sender before the receipt. If clock skew leaves none, takes the first.
fn travels(sent: &[SentDatagram], receipts: &[Receipt]) -> BTreeMap<usize, u32> {
    let mut by_link: BTreeMap<(usize, usize), Vec<usize>> = BTreeMap::new();
    for (index, datagram) in sent.iter().enumerate() {
        if let Some(to) = datagram.to {
            by_link.entry((datagram.from, to)).or_default().push(index);
        }
    }
    let travel = |receipt: &Receipt| {
        let candidates = by_link.get(&(receipt.from?, receipt.node))?;
        let before = candidates.partition_point(|index| sent[*index].t_ns <= receipt.t_ns);
        let index = candidates[before.saturating_sub(1)];
        Some((index, micros(receipt.t_ns).saturating_sub(micros(sent[index].t_ns))))
    };
    receipts.iter().filter_map(travel).collect()
}

/// Maps each trace to a node of the plan: by its name, otherwise to the first free node.
pub(super) fn places(names: &[String], nodes: usize) -> Vec<usize> {
    let number = |name: &String| name.strip_prefix("Node")?.parse::<usize>().ok()?.checked_sub(1);
    let mut is_taken = vec![false; nodes];
    let mut places: Vec<Option<usize>> = names.iter().map(number).collect();
    for place in &mut places {
        // Ignore numbers that are taken or beyond the plan. The node gets a free index.
        *place = place.filter(|index| is_taken.get(*index) == Some(&false));
        if let Some(index) = *place {
            is_taken[index] = true;
        }
    }
    let mut free = (0..nodes).filter(|index| !is_taken[*index]);
    let filled = places.into_iter().map(|place| place.or_else(|| free.next()));
    filled.map(|place| place.expect("there are no more traces than nodes")).collect()
}

/// Converts nanoseconds to microseconds. All times over 71 minutes get the same value.
fn micros(ns: u64) -> u32 {
    u32::try_from(ns / 1_000).unwrap_or(u32::MAX / 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::{Saying, Why};
    use rumormill_sim::play::EVENT_LEN;

    #[test]
    fn events_are_in_the_order_of_time() {
        let history = History {
            receipts: vec![receipt(1, 250, Some(0)), receipt(2, 400, None)],
            sent: vec![sent(100, 0, 1), sent(200, 0, 1), sent(300, 1, 3)],
            told: vec![crate::metrics::ControlMessage {
                t_ns: 350_000,
                from: 1,
                to: Some(0),
                saying: Saying::IHave,
            }],
            outages: vec![NodeOutage { place: 3, from_ns: -5, until_ns: Some(500_000) }],
            ..history()
        };
        let events = [
            [0, 0, 0, 0, 0, 1],
            [2, 0, 3, 2, 0, 0],
            // Of two datagrams, the last one before the receipt counts, and its flight time applies to others.
            [1, 100, 1, 0, 2, 150],
            [1, 200, 1, 0, 2, 250],
            [0, 250, 1, 0, 0, 1],
            // A node that is down receives nothing.
            [1, 300, 1 << 16 | 3, 0, 2, u32::MAX],
            [1, 350, 1 << 16, 4, 0, 400],
            [0, 400, 2, 2, 0, 1],
            [2, 500, 3, 0, 0, 0],
        ];
        assert_eq!(film(&history, 4, 9), events.as_flattened());
    }

    #[test]
    fn above_the_limit_useless_copies_are_counted_instead_of_drawn() {
        let mut sends: Vec<SentDatagram> = (0..600).map(|t| sent(t, 0, 1)).collect();
        sends.push(sent(900, 1, 2));
        let history = History {
            receipts: vec![receipt(1, 10, Some(0)), receipt(2, 950, Some(1))],
            sent: sends,
            ..history()
        };
        let film = film(&history, 4, 5);
        let flights: Vec<&[u32]> = film.chunks(EVENT_LEN).filter(|event| event[0] == 1).collect();
        assert!(flights.len() <= 5 + REST_STEPS_MAX, "{}", flights.len());
        assert_eq!(flights.iter().map(|flight| flight[4]).sum::<u32>(), 601 * 2, "all copies");
        let drawn = flights.iter().filter(|flight| flight[2] != 0);
        assert_eq!(drawn.count(), 5);
    }

    #[test]
    fn all_copies_are_counted_and_those_of_the_last_receipts_time_before_it() {
        let history = History {
            receipts: vec![receipt(1, 0, Some(0))],
            sent: vec![sent(0, 0, 1), sent(5_000_000, 1, 0)],
            ..history()
        };
        let film = film(&history, 4, 9);
        let kinds: Vec<u32> = film.chunks(EVENT_LEN).map(|event| event[0]).collect();
        assert_eq!(kinds, [0, 1, 0, 1]);
    }

    #[test]
    fn traces_are_placed_by_node_name_and_others_in_free_places() {
        let of = |list: &[&str]| {
            places(&list.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>(), 4)
        };
        assert_eq!(of(&["Node1", "Node4", "Node2"]), [0, 3, 1]);
        assert_eq!(of(&["left", "Node1", "right"]), [1, 0, 2]);
        assert_eq!(of(&["Node5", "Node0", "Node3", "Node3"]), [0, 1, 2, 3]);
    }

    fn history() -> History {
        let names = (1..=4).map(|number| format!("Node{number}")).collect();
        let (receipts, sent, told, outages) = (vec![], vec![], vec![], vec![]);
        History { names, creator: 0, receipts, sent, told, outages }
    }

    fn receipt(node: usize, us: u64, from: Option<usize>) -> Receipt {
        Receipt { t_ns: us * 1_000, node, from, hop: None }
    }

    fn sent(us: u64, from: usize, to: usize) -> SentDatagram {
        SentDatagram { t_ns: us * 1_000, from, to: Some(to), why: Why::Tick, copies: 2 }
    }
}
