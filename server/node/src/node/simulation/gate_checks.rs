//! Checks that a node denies no acknowledged key when its store serves clients for the first time.
//!
//! The checks trust neither the gate nor the marker on the disk. They watch only whether the node would answer a read.

use std::net::SocketAddr;

use kv_config::names;
use tokio::sync::oneshot;

use super::checks::{Verdict, require};
use super::cluster::{Seeds, Source};
use super::coverage::Rule;
use super::disk::MemoryDisk;
use super::fleet::Fleet;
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
            let has_catalog = self.snapshot(index).unwrap().directory.is_serving();
            require!(!has_catalog, "machine {index} answers for the catalog before it has loaded");
            self.give_up_what_is_gone(index);
            return Ok(());
        }
        self.note(format_args!("machine {index} serves a new store"));
        self.run_mut(index).has_served = true;
        self.cluster.machines[index].disk.iter().for_each(MemoryDisk::record_served);
        let denied = self.cluster.keys.iter().filter(|key| self.denies(index, key));
        let denied: Vec<_> = denied.cloned().collect();
        // The operator gives keys up with `kv-demo forget`.
        if !self.run(index).has_forgotten {
            denied.iter().try_for_each(|key| self.check_denial(index, key))?;
        }
        let has_keys = self.run(index).sources.iter().any(|source| !source.keys.is_empty());
        self.reach_if(has_keys, Rule::ServesWithKeys);
        self.cluster.waived_keys.extend(denied);
        Ok(())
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

    /// Checks that a store which has just begun to serve has a good reason to lack an acknowledged key.
    fn check_denial(&mut self, index: usize, key: &str) -> Verdict {
        let is_settled = self.cluster.settled_keys.contains(key);
        let mut sources = self.run(index).sources.iter().filter(|it| it.keys.contains(key));
        // A source that has returned without its keys can no longer supply them.
        let source = sources.find(|source| {
            let machine = source.machine;
            let has_returned =
                self.snapshot(machine).is_some() && self.age(machine) < self.age(index);
            !has_returned || self.has_key(machine, key)
        });
        if source.is_none() && !is_settled {
            // The write is recent, and may still be on its way.
            return Ok(());
        }
        if self.cluster.waived_keys.contains(key) || self.has_served_without(index, key) {
            // A complete store can be behind like any replica, and a new store that loads it is no worse.
            self.reached.insert(Rule::InheritsGap);
            return Ok(());
        }
        if let Some(Source { name, .. }) = source {
            return Err(format!("machine {index} denies the key {key} of {name}"));
        }
        let holder = self.holder_within_reach(index, key);
        require!(holder.is_none(), "machine {index} denies the key {key} of machine {holder:?}");
        self.reached.insert(Rule::FoundsWithoutHolder);
        Ok(())
    }

    /// Returns whether another store that has served clients lacks a key, or has lacked it at the start of machine `index`.
    fn has_served_without(&self, index: usize, key: &str) -> bool {
        self.running().into_iter().filter(|&peer| peer != index).any(|peer| {
            let at_start = self.run(index).keys_of_peers.iter().find(|(it, _)| *it == peer);
            let has_lacked = !self.cluster.settled_keys.contains(key)
                && at_start.is_some_and(|(_, keys)| !keys.contains(key));
            self.run(peer).has_served && (has_lacked || !self.has_key(peer, key))
        })
    }

    /// Returns a machine with a key that a founding node should have waited for: an undisturbed node that the founder lists,
    /// or a seed of the founder or of a new node that the founder lists.
    fn holder_within_reach(&self, index: usize, key: &str) -> Option<usize> {
        let founders = self.running().into_iter();
        let founders = founders.filter(|&it| it == index || self.lists(index, it));
        let seeds: Vec<_> = founders.flat_map(|it| self.seed_addrs(it)).collect();
        self.cluster.remaining().into_iter().find(|&peer| {
            let is_listed =
                self.steady().contains(&peer) && self.is_spared(index) && self.lists(index, peer);
            (is_listed || seeds.contains(&self.cluster.machines[peer].addr))
                && (self.has_key(peer, key) || self.keys_on_disk(peer).contains(key))
        })
    }

    fn seed_addrs(&self, index: usize) -> Vec<SocketAddr> {
        let boot = &self.exemptions.boots[&self.run(index).id];
        [&boot.seeds[..], &boot.resolved.lock().unwrap()].concat()
    }

    /// Does what a waiting node asks of its operator: forgets the awaited sources and seeds that are gone for good.
    ///
    /// The operator steps in only if all machines run and none has a complete store. Otherwise the node must help itself.
    fn give_up_what_is_gone(&mut self, index: usize) {
        let is_new = |it| self.snapshot(it).is_some_and(|it| it.store_service.gate().is_closed());
        if !self.cluster.remaining().into_iter().all(is_new) {
            return;
        }
        let (gone, rule): (Vec<_>, _) = match self.snapshot(index).unwrap().unready() {
            Some(Unready::LostSources(mut nodes)) => {
                let machines = &self.cluster.machines;
                nodes.retain(|name| machines.iter().all(|it| it.name != *name || it.is_removed));
                (nodes.iter().map(names::text).collect(), Rule::ForgetSource)
            }
            Some(Unready::SilentSeeds { mut seeds, .. }) => {
                // A name that lists only ready nodes does not resolve before the operator has made one node ready.
                let is_hopeless = self.cluster.plan.seeds == Seeds::ReadyNodes;
                let present = self.addresses();
                seeds.retain(|seed| match &seed.addrs[..] {
                    [] => is_hopeless,
                    addrs => addrs.iter().all(|addr| !present.contains(addr)),
                });
                (seeds.into_iter().map(|seed| seed.text).collect(), Rule::ForgetSeed)
            }
            _ => return,
        };
        self.reach_if(!gone.is_empty(), rule);
        gone.into_iter().for_each(|name| self.forget(index, name));
    }

    /// Runs `kv-demo forget` at a node.
    pub(super) fn forget(&mut self, index: usize, name: String) {
        self.note(format_args!("machine {index} forgets {name}"));
        self.run_mut(index).has_forgotten = true;
        self.command(index, Command::Forget { name, reply: oneshot::channel().0 });
    }
}
