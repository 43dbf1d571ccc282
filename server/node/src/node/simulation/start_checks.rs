//! Checks what a node says about its readiness, against "When a node is ready" in the manual.

use super::checks::{PROMPTLY, Verdict, require};
use super::coverage::Rule;
use super::fleet::{Fleet, SECOND};
use crate::node::unready::Unready;

impl Fleet {
    /// Checks the answer of `/readyz`, and returns whether the node is ready.
    pub(super) fn check_readiness(&mut self, index: usize) -> Result<bool, String> {
        let reason = self.snapshot(index).unwrap().unready();
        self.count_state(index, reason.as_ref());
        require!(
            !matches!(reason, Some(Unready::ClockSkew(_)))
                || self.cluster.machines.iter().any(|machine| machine.skew_ms != 0),
            "machine {index} blames a clock, although all clocks agree"
        );
        if let Some(reason) = reason {
            if self.run(index).was_ready {
                self.check_relapse(index, &reason)?;
            } else {
                self.check_early_reads(index)?;
            }
            self.check_blame(index, &reason)?;
            return Ok(false);
        }
        require!(self.run(index).leave.is_none(), "machine {index} is ready while it leaves");
        require!(!self.has_disk_fault(index), "machine {index} is ready with a disk fault");
        if !core::mem::replace(&mut self.run_mut(index).was_ready, true) {
            self.note(format_args!("machine {index} is ready"));
            self.check_lone_start(index)?;
            self.check_acceptance(index)?;
            self.check_keys_of_peers(index)?;
        }
        Ok(true)
    }

    /// Checks that a newcomer's silence has not made a serving node unready.
    fn check_relapse(&self, index: usize, reason: &Unready) -> Verdict {
        let blames_silence = matches!(reason, Unready::SilentNodes(_) | Unready::GoneNodes(_));
        require!(
            !blames_silence && !self.run(index).must_stay_ready,
            "the serving machine {index} has become unready: {reason}"
        );
        Ok(())
    }

    fn check_blame(&self, index: usize, reason: &Unready) -> Verdict {
        let awaited = match reason {
            Unready::SilentNodes(names) | Unready::GoneNodes(names) => names,
            Unready::DoubtfulVote(doubt) => &doubt.silent,
            _ => return Ok(()),
        };
        // A healthy node may refuse a new address for as long as the name is reserved for the old address.
        if self.age(index) > PROMPTLY
            && self.is_spared(index)
            && !self.cluster.machines[index].is_new
        {
            let blames_healthy =
                self.steady().iter().any(|&it| awaited.contains(&self.cluster.machines[it].name));
            require!(!blames_healthy, "machine {index} blames a healthy node: {reason}");
        }
        Ok(())
    }

    /// Checks that a node which can reach its seeds serves no reads without the keys, before its timeouts have passed.
    fn check_early_reads(&self, index: usize) -> Verdict {
        if self.serves(index)
            && self.age(index) < PROMPTLY
            && self.is_spared(index)
            && !self.steady().is_empty()
        {
            let missing = self.cluster.settled_keys.iter().find(|key| !self.has_key(index, key));
            require!(missing.is_none(), "machine {index} serves reads without the key {missing:?}");
        }
        Ok(())
    }

    /// Checks that a node which has met nobody has waited for as long as its seeds demand.
    fn check_lone_start(&mut self, index: usize) -> Verdict {
        if self.run(index).has_forgotten || self.snapshot(index).unwrap().node.members().count() > 1
        {
            return Ok(());
        }
        let boot = &self.exemptions.boots[&self.run(index).id];
        require!(
            boot.seeds.iter().all(|&seed| seed == boot.addr),
            "machine {index} is ready although no seed has answered"
        );
        self.reached.insert(Rule::ReadyAlone);
        require!(self.age(index) >= 10 * SECOND, "machine {index} is ready alone before 10 s");
        Ok(())
    }

    /// Checks that the undisturbed nodes list a node that has become ready, and that this node has their old keys.
    fn check_acceptance(&self, index: usize) -> Verdict {
        // A new machine without seeds cannot know of any holder before the operator has joined it.
        if self.cluster.machines[index].is_new && self.is_joined_by_hand() || !self.is_spared(index)
        {
            return Ok(());
        }
        for peer in self.steady() {
            let missing = self.cluster.settled_keys.iter().find(|key| !self.has_key(index, key));
            require!(missing.is_none(), "machine {index} is ready without the key {missing:?}");
            // After a very quick restart, a peer may accept the node first, and then hear of the predecessor's leave.
            let has_accepted = self.lists(peer, index) || self.run(index).listed_by.contains(&peer);
            require!(has_accepted, "machine {index} is ready before {peer} lists it");
        }
        Ok(())
    }

    /// Checks that a node with seeds has the keys that its live peers held before its start.
    ///
    /// A peer counts as live if the node itself says so, or if no fault has touched that peer.
    fn check_keys_of_peers(&mut self, index: usize) -> Verdict {
        // A node without a working seed may be ready before anybody has told it of its peers.
        if self.is_joined_by_hand() {
            return Ok(());
        }
        for (peer, keys) in core::mem::take(&mut self.run_mut(index).keys_of_peers) {
            let has_kept_running =
                self.snapshot(peer).is_some() && self.age(peer) >= self.age(index);
            if has_kept_running && (self.lists(index, peer) || self.steady().contains(&peer)) {
                self.reach_if(!keys.is_empty(), Rule::ReadyWithKeys);
                let missing = keys.iter().find(|key| !self.has_key(index, key));
                require!(
                    missing.is_none(),
                    "machine {index} is ready without the key {missing:?} of machine {peer}"
                );
            }
        }
        Ok(())
    }
}
