//! Joins requested by an operator: each address is tried once, and the outcomes are reported.

use std::net::SocketAddr;

use kv_status::answers::JoinOutcome;
use rumormill::Instant;
use tokio::sync::oneshot;

/// Maximum number of pending joins.
pub(crate) const JOINS_MAX: usize = 16;

type Outcomes = Vec<(SocketAddr, JoinOutcome)>;
/// Receives `None` if too many joins are pending.
type Reply = oneshot::Sender<Option<Outcomes>>;

/// Pending joins.
#[derive(Debug, Default)]
pub(crate) struct Joins(Vec<Join>);

#[derive(Debug)]
struct Join {
    until: Instant,
    seeds: Vec<(SocketAddr, Option<JoinOutcome>)>,
    reply: Reply,
}

impl Join {
    fn is_settled(&self) -> bool {
        self.seeds.iter().all(|(_, reached)| reached.is_some())
    }
}

impl Joins {
    /// Adds a join that waits until `until` for the outcomes of `seeds`. `own` is the node's address.
    ///
    /// # Errors
    ///
    /// Returns `reply` if [`JOINS_MAX`] joins are pending.
    pub(crate) fn add(
        &mut self,
        seeds: &[SocketAddr],
        own: SocketAddr,
        until: Instant,
        reply: Reply,
    ) -> Result<(), Reply> {
        self.0.retain(|join| !join.reply.is_closed());
        if self.0.len() >= JOINS_MAX {
            return Err(reply);
        }
        let seeds = seeds.iter().map(|&seed| (seed, (seed == own).then_some(JoinOutcome::Itself)));
        self.0.push(Join { until, seeds: seeds.collect(), reply });
        Ok(())
    }

    /// Records the outcome for an address. The first outcome counts.
    pub(crate) fn record(&mut self, seed: SocketAddr, reached: &JoinOutcome) {
        for join in &mut self.0 {
            for (_, found) in join.seeds.iter_mut().filter(|(addr, _)| *addr == seed) {
                found.get_or_insert_with(|| reached.clone());
            }
        }
    }

    /// Answers the joins that are complete or timed out. Returns the addresses that were not joined and that no other
    /// join waits for; the node should stop retrying them.
    pub(crate) fn settle(&mut self, now: Instant) -> Vec<SocketAddr> {
        let is_over = |join: &mut Join| join.is_settled() || join.until <= now;
        let over: Vec<Join> = self.0.extract_if(.., is_over).collect();
        let mut given_up = Vec::new();
        for Join { seeds, reply, .. } in over {
            let outcomes = seeds.into_iter();
            let outcomes: Outcomes = outcomes
                .map(|(seed, reached)| (seed, reached.unwrap_or(JoinOutcome::Silent)))
                .collect();
            let silent = outcomes.iter().filter(|(_, reached)| *reached != JoinOutcome::Joined);
            given_up.extend(silent.map(|(seed, _)| *seed));
            // The receiver is gone if the client has given up.
            let _ = reply.send(Some(outcomes));
        }
        given_up.retain(|seed| !self.0.iter().any(|join| join.waits_for(*seed)));
        given_up
    }

    /// Returns the earliest timeout.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.0.iter().map(|join| join.until).min()
    }
}

impl Join {
    fn waits_for(&self, seed: SocketAddr) -> bool {
        self.seeds.iter().any(|(addr, reached)| *addr == seed && reached.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    fn failed() -> JoinOutcome {
        JoinOutcome::Failed("no".to_owned())
    }

    #[test]
    fn a_join_is_over_when_each_address_has_been_tried() {
        let (reply, mut answer) = oneshot::channel();
        let mut joins = Joins::default();
        joins.add(&[addr(1), addr(2), addr(9)], addr(9), at(10), reply).unwrap();
        joins.record(addr(1), &JoinOutcome::Joined);
        assert_eq!((joins.settle(at(1)), joins.deadline()), (vec![], Some(at(10))));
        joins.record(addr(2), &failed());
        joins.record(addr(2), &JoinOutcome::Joined);
        assert_eq!(joins.settle(at(1)), [addr(2), addr(9)]);
        let outcomes = answer.try_recv().unwrap().unwrap();
        let expected =
            [(addr(1), JoinOutcome::Joined), (addr(2), failed()), (addr(9), JoinOutcome::Itself)];
        assert_eq!((outcomes, joins.deadline()), (expected.to_vec(), None));
    }

    #[test]
    fn a_silent_address_is_given_up_unless_another_join_waits_for_it() {
        let mut joins = Joins::default();
        let (first, mut outcomes) = oneshot::channel();
        let (second, _waits) = oneshot::channel();
        joins.add(&[addr(1), addr(2)], addr(9), at(10), first).unwrap();
        joins.add(&[addr(2)], addr(9), at(20), second).unwrap();
        assert_eq!(joins.settle(at(10)), [addr(1)]);
        let silent = |port| (addr(port), JoinOutcome::Silent);
        assert_eq!(outcomes.try_recv().unwrap().unwrap(), [silent(1), silent(2)]);
        assert_eq!(joins.settle(at(20)), [addr(2)]);
    }

    #[test]
    fn pending_joins_are_limited_and_abandoned_ones_do_not_count() {
        let mut joins = Joins::default();
        let mut waiting = Vec::new();
        for number in 0..=JOINS_MAX {
            let (reply, answer) = oneshot::channel();
            let taken = joins.add(&[addr(1)], addr(9), at(10), reply);
            assert_eq!(taken.is_ok(), number < JOINS_MAX);
            waiting.push(answer);
        }
        waiting.remove(0);
        let (reply, _answer) = oneshot::channel();
        assert!(joins.add(&[addr(1)], addr(9), at(10), reply).is_ok());
    }
}
