//! Sets and deletes keys, and follows which nodes and disks have those writes.
//!
//! Each key is set once, and is deleted at most once. After the delete, only a store with the tombstone *has* the key.
//! So every check that protects a value also makes sure that a deleted key stays deleted.

use std::collections::BTreeSet;

use bytes::Bytes;
use kv_store::Store;
use tokio::sync::oneshot;

use super::coverage::Rule;
use super::disk::MemoryDisk;
use super::fleet::{Fleet, SOMETIMES};
use crate::disk::Fsync;
use crate::node::command::Command;

impl Fleet {
    /// Sets a new key. Returns whether the node has acknowledged the write at once, or after one sync.
    pub(super) fn write(&mut self, index: usize) -> bool {
        let len = *self.chance.pick(&[10, 10, 5_000]);
        self.set_new_key(index, len)
    }

    /// Sets a value that is too large for a broadcast, so that the other nodes must fetch it.
    pub(super) fn write_large_value(&mut self, index: usize) {
        self.set_new_key(index, 100_000);
    }

    /// Sets a key at each running node, and deletes some keys. Call this only while no node is starting or leaving.
    pub(super) fn write_everywhere(&mut self) {
        for index in self.running() {
            self.write(index);
            if self.chance.happens(SOMETIMES) {
                self.delete(index);
            }
        }
    }

    fn set_new_key(&mut self, index: usize, len: usize) -> bool {
        let key = format!("k{}", self.next_number());
        self.cluster.written_keys.insert(key.clone());
        self.send_write(index, key, Some(vec![7; len].into()))
    }

    /// Deletes a key that all nodes have. Call this only while no node is starting or leaving.
    pub(super) fn delete(&mut self, index: usize) {
        let keys: Vec<_> =
            self.cluster.settled_keys.difference(&self.cluster.deleted_keys).cloned().collect();
        if keys.is_empty() || self.has_disk_fault(index) {
            return;
        }
        let key = self.chance.pick(&keys).clone();
        self.note(format_args!("machine {index} deletes {key}"));
        // Until the delete has been acknowledged, both states of the key are correct.
        self.cluster.keys.remove(&key);
        self.cluster.settled_keys.remove(&key);
        self.cluster.deleted_keys.insert(key.clone());
        let is_acknowledged = self.send_write(index, key, None);
        self.reach_if(is_acknowledged, Rule::Delete);
    }

    fn send_write(&mut self, index: usize, key: String, value: Option<Bytes>) -> bool {
        let (reply, mut answer) = oneshot::channel();
        self.command(index, Command::Write { key: key.clone().into(), value, reply });
        let must_sync = self.cluster.plan.fsync == Fsync::Always && self.writer(index).is_some();
        if must_sync && answer.is_empty() {
            self.world.run_until(2 * self.cluster.plan.sync_takes, |_| !answer.is_empty());
        }
        let is_acknowledged = matches!(answer.try_recv(), Ok(Ok(_)));
        if is_acknowledged {
            self.cluster.keys.insert(key.clone());
            if must_sync && !self.keys_on_disk(index).contains(&key) {
                self.run_mut(index).unsaved_key = Some(key.clone());
            }
            self.run_mut(index).own_keys.push(key);
        }
        is_acknowledged
    }

    fn has_last_write(&self, store: &Store, key: &str) -> bool {
        let is_deleted = self.cluster.deleted_keys.contains(key);
        store.plain(key.as_bytes()).is_some_and(|entry| entry.value.is_none() == is_deleted)
    }

    pub(super) fn has_key(&self, index: usize, key: &str) -> bool {
        self.snapshot(index).is_some_and(|it| self.has_last_write(it.store_service.store(), key))
    }

    /// Returns the acknowledged keys that a running node has.
    pub(super) fn keys_in_memory(&self, index: usize) -> BTreeSet<String> {
        self.cluster.keys.iter().filter(|key| self.has_key(index, key)).cloned().collect()
    }

    /// Returns the acknowledged keys that a machine would have after a crash.
    pub(super) fn keys_on_disk(&self, index: usize) -> BTreeSet<String> {
        let disk = self.cluster.machines[index].disk.as_ref();
        let Some(store) = disk.and_then(MemoryDisk::read_store) else { return BTreeSet::new() };
        self.cluster.keys.iter().filter(|key| self.has_last_write(&store, key)).cloned().collect()
    }

    /// Stops expecting the keys that no node and no disk has any more, and returns them.
    pub(super) fn write_off_lost_keys(&mut self) -> BTreeSet<String> {
        let mut kept = BTreeSet::new();
        for (index, machine) in self.cluster.machines.iter().enumerate() {
            // A node that has left in this very moment is judged next, by its own report.
            if machine.run.is_some() && self.snapshot(index).is_none() {
                return BTreeSet::new();
            }
            kept.extend(self.keys_in_memory(index).into_iter().chain(self.keys_on_disk(index)));
        }
        let lost = &self.cluster.keys - &kept;
        self.cluster.keys = kept;
        lost
    }
}
