//! Checks that a node denies no acknowledged key when its store serves clients for the first time.
//!
//! The checks trust neither the gate nor the marker on the disk. They watch only whether the node would answer a read.

use kv_config::names;
use rumormill::NodeName;
use tokio::sync::oneshot;

use super::checks::{Verdict, require};
use super::cluster::{Seeds, Source};
use super::coverage::Rule;
use super::disk::MemoryDisk;
use super::fleet::{Fleet, SECOND};
use crate::node::command::Command;
use crate::node::unready::Unready;

impl Fleet {
    /// Returns whether a running node answers reads.
    pub(super) fn serves(&self, index: usize) -> bool {
        self.snapshot(index).unwrap().loaded_store().is_some()
    }

    /// Follows the first load of a store, and judges the store at the moment when it begins to serve.
    pub(super) fn check_gate(&mut self, index: usize) -> Verdict {
        if self.run(index).has_served {
            return Ok(());
        }
        self.record_sources(index);
        if !self.serves(index) {
            let has_catalog = self.snapshot(index).unwrap().has_catalog;
            require!(!has_catalog, "machine {index} answers for the catalog before it has loaded");
            self.forget_removed_sources(index);
            return Ok(());
        }
        self.note(format_args!("machine {index} serves a new store"));
        self.run_mut(index).has_served = true;
        self.cluster.machines[index].disk.iter().for_each(MemoryDisk::record_served);
        // A known limit: the operator gives keys up with `kv-demo forget`.
        if self.run(index).has_forgotten {
            return Ok(());
        }
        self.check_keys_of_sources(index)?;
        self.check_settled_keys(index)
    }

    /// Returns whether a running node would say that an acknowledged key does not exist.
    fn denies(&self, index: usize, key: &str) -> bool {
        self.cluster.keys.contains(key)
            && !self.cluster.deleted_keys.contains(key)
            && !self.has_key(index, key)
    }

    /// Records the peers that have answered a loading node, with the keys that they had at that node's start.
    fn record_sources(&mut self, index: usize) {
        let (run, store) = (self.run(index), self.snapshot(index).unwrap().store_service);
        let answered = run.keys_of_peers.iter().filter_map(|(peer, keys)| {
            let name = &self.cluster.machines[*peer].name;
            let has_kept_running =
                self.snapshot(*peer).is_some() && self.age(*peer) >= self.age(index);
            let is_new = run.sources.iter().all(|source| source.name != *name);
            (has_kept_running && is_new && store.acks().any(|(it, _)| it == name.as_bytes()))
                .then(|| Source { machine: *peer, name: name.clone(), keys: keys.clone() })
        });
        let answered: Vec<_> = answered.collect();
        self.run_mut(index).sources.extend(answered);
    }

    /// Checks that the node has the keys of each peer that has answered it, even if that peer has gone meanwhile.
    fn check_keys_of_sources(&mut self, index: usize) -> Verdict {
        for Source { machine, name, keys } in core::mem::take(&mut self.run_mut(index).sources) {
            self.reach_if(!keys.is_empty(), Rule::ServesWithKeys);
            // A source that has returned without its keys can no longer supply them.
            let has_returned =
                self.snapshot(machine).is_some() && self.age(machine) < self.age(index);
            let denied = keys.iter().find(|key| {
                self.denies(index, key) && (!has_returned || self.has_key(machine, key))
            });
            require!(denied.is_none(), "machine {index} denies the key {denied:?} of {name}");
        }
        Ok(())
    }

    /// Checks that the node has the keys which the whole cluster had, unless the node cannot know of their existence.
    fn check_settled_keys(&mut self, index: usize) -> Verdict {
        let denied = self.cluster.settled_keys.iter().find(|key| self.denies(index, key));
        let Some(key) = denied.cloned() else { return Ok(()) };
        let node = self.snapshot(index).unwrap().node;
        let others = || node.members().filter(|it| it.name != node.local().name);
        // A known limit: "A new store counts as complete if its node meets no node that has the keys."
        let has_met_empty_member =
            others().any(|member| !self.was_holder(member.name, index, &key));
        // The same limit: without a seed that it could reach, a node takes itself for the first one after its timeout.
        let has_no_seed = matches!(self.cluster.plan.seeds, Seeds::Once | Seeds::ReadyNodes)
            && self.age(index) >= 10 * SECOND;
        require!(
            has_met_empty_member || has_no_seed && self.steady_holder_listed_by(index).is_none(),
            "machine {index} denies the key {key}"
        );
        self.reached.insert(Rule::ServesWithoutHolder);
        Ok(())
    }

    /// Returns whether a member has had a key ever since the start of machine `index`, in its memory or on its disk.
    fn was_holder(&self, name: &NodeName, index: usize, key: &str) -> bool {
        let Some(peer) = self.cluster.machines.iter().position(|it| it.name == *name) else {
            return false;
        };
        if self.snapshot(peer).is_none() {
            return self.keys_on_disk(peer).contains(key);
        }
        let at_start = self.run(index).keys_of_peers.iter().find(|(it, _)| *it == peer);
        self.age(peer) >= self.age(index) && at_start.is_some_and(|(_, keys)| keys.contains(key))
    }

    fn steady_holder_listed_by(&self, index: usize) -> Option<usize> {
        self.steady().into_iter().find(|&peer| self.is_spared(index) && self.lists(index, peer))
    }

    /// Does what a node asks of its operator: forgets the awaited sources that are gone for good.
    fn forget_removed_sources(&mut self, index: usize) {
        let Some(Unready::LostSources(awaited)) = self.snapshot(index).unwrap().unready() else {
            return;
        };
        for name in awaited {
            if !self.cluster.machines.iter().any(|it| it.name == name && !it.is_removed) {
                self.forget(index, &name);
                self.reached.insert(Rule::ForgetSource);
            }
        }
    }

    /// Runs `kv-demo forget` at a node.
    pub(super) fn forget(&mut self, index: usize, name: &NodeName) {
        self.note(format_args!("machine {index} forgets {name}"));
        self.run_mut(index).has_forgotten = true;
        let name = names::text(name);
        self.command(index, Command::Forget { name, reply: oneshot::channel().0 });
    }
}
