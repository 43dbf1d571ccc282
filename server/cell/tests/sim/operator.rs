//! Operations during client traffic: restoring backups, and recovering a cell from one server.

use std::collections::BTreeMap;

use bytes::Bytes;
use rumormill_coord::ServerId;
use rumormill_coord::cell::Remains;
use rumormill_coord::cell::request::ClientResponse;
use rumormill_coord::command::{self, Command, Condition, Op, Outcome, Record};
use rumormill_coord::restore::{
    ChangeFailure, CurrentKey, KeyChange, KeyClient, KeyContent, RestoreError, Restored, restore,
};

use super::caller::{CallOutcome, Caller};
use super::rng::{MS, SECOND, Time};
use super::world::{ClientEvent, Reply, World};
use super::{MENDED_WITHIN, Story};

/// Keys that nobody else writes: more than fit into one part of a restore.
const OWN_KEYS: u64 = 70;
/// Maximum time to wait for an answer. Callers give up before.
const TIMEOUT: Time = 10 * SECOND;

/// An operator's client.
pub(crate) struct Operator {
    caller: Caller,
    heard: BTreeMap<u64, CallOutcome>,
}

/// No answer came.
#[derive(Debug)]
pub(crate) struct NoResponse;

impl Operator {
    pub(crate) const fn new(client: usize) -> Self {
        Self { caller: Caller::new(client, 1), heard: BTreeMap::new() }
    }

    pub(crate) fn hear(&mut self, world: &mut World, word: ClientEvent) {
        self.heard.extend(self.caller.hear(world, word));
    }
}

fn found(record: Record) -> CurrentKey {
    let Record { value, flags, owner, modified, .. } = record;
    let (is_locked, is_lock) = (record.lock.is_some(), record.lock_count > 0);
    CurrentKey { content: KeyContent { value, flags, owner }, modified, is_locked, is_lock }
}

/// The restore waits for each response while the simulation continues.
impl KeyClient for Story {
    type NoResponse = NoResponse;

    fn read(&mut self, keys: &[&str]) -> Result<Vec<Option<CurrentKey>>, NoResponse> {
        let keys = keys.iter().map(|key| Bytes::copy_from_slice(key.as_bytes())).collect();
        let call = self.operator.caller.read(&mut self.world, keys, None);
        let records = self.wait(call)?.records;
        Ok(records.into_iter().map(|record| record.map(found)).collect())
    }

    fn change(&mut self, steps: &[KeyChange]) -> Result<Result<u64, ChangeFailure>, NoResponse> {
        let op = |KeyChange { key, modified, to }: &KeyChange| {
            let key = Bytes::copy_from_slice(key.as_bytes());
            let condition = modified.map_or(Condition::Absent, Condition::Modified);
            match to.clone() {
                Some(KeyContent { value, flags, owner }) => {
                    Op::Set { key, value, flags: Some(flags), condition, owner }
                }
                None => Op::Delete(key, condition),
            }
        };
        // Others are at work meanwhile.
        let pause = self.world.rng.pick(&[0, 10 * MS, 500 * MS]);
        self.run(pause, |_| false);
        let command = Command::Txn(steps.iter().map(op).collect());
        let call = self.operator.caller.change(&mut self.world, command);
        let reply = self.wait(call);
        self.operator.caller.goes_on();
        match reply?.answer {
            Ok(ClientResponse::Changed(Outcome::Done(answers))) => Ok(Ok(match &answers[0] {
                command::Answer::Records(records) => records[0].modified,
                _ => 0,
            })),
            Ok(ClientResponse::Changed(Outcome::Refused(refusals))) => {
                let positions = refusals.iter().map(|(index, _)| *index).collect();
                Ok(Err(ChangeFailure { positions, why: refusals[0].1.to_string() }))
            }
            _ => Err(NoResponse),
        }
    }
}

impl Story {
    fn wait(&mut self, call: u64) -> Result<Reply, NoResponse> {
        self.run(TIMEOUT, |story| story.operator.heard.contains_key(&call));
        match self.operator.heard.remove(&call) {
            Some(CallOutcome::Reply(reply)) => Ok(reply),
            _ => Err(NoResponse),
        }
    }

    // ── Backups ─────────────────────────────────────────────────────────────────────────────────

    /// For some time, restores old backups over locks that are held.
    pub(crate) fn restore_backups(&mut self, duration: Time) {
        let until = self.world.now + duration;
        for value in 0.. {
            // Without an answer the world is asked again in the next round.
            let _ = self.restore_one(2 * value);
            if until <= self.world.now {
                return;
            }
        }
    }

    /// Stores a value everywhere, makes a backup, stores the next value, and restores the backup.
    fn restore_one(&mut self, value: u64) -> Result<(), RestoreError<NoResponse>> {
        let own: Vec<_> = (0..OWN_KEYS).map(|index| format!("a/{index}")).collect();
        let all_are = |value: u64| {
            let content = KeyContent { value: value.to_string().into(), flags: value, owner: None };
            own.iter().map(|key| (key.clone(), content.clone())).collect::<BTreeMap<_, _>>()
        };
        restore(self, &all_are(value), true)?;
        let mut backup = all_are(value);
        let locks = ["lock/0", "lock/1"];
        for (key, found) in locks.iter().zip(self.read(&locks).map_err(RestoreError::Unseen)?) {
            backup.extend(found.map(|found| ((*key).to_owned(), found.content)));
        }
        restore(self, &all_are(value + 1), true)?;
        let pause = self.world.rng.between(0, 3 * SECOND);
        self.run(pause, |_| false);
        let expected = match restore(self, &backup, true) {
            Ok(Restored { keys, held, ended, .. }) => {
                self.world.trace(format_args!("{keys} keys are restored, {held:?} are held"));
                assert_eq!((keys + held.len(), ended.len()), (backup.len(), 0));
                value
            }
            Err(RestoreError::Refused { key, why }) => {
                self.world.trace(format_args!("nothing is restored: {key}: {why}"));
                value + 1
            }
            Err(error) => return Err(error),
        };
        let keys: Vec<_> = own.iter().map(String::as_str).collect();
        let found = self.read(&keys).map_err(RestoreError::Unseen)?;
        let is_expected =
            |found: Option<CurrentKey>| found.is_some_and(|found| found.content.flags == expected);
        assert!(found.into_iter().all(is_expected), "a backup is restored in part");
        Ok(())
    }

    // ── Survivors ───────────────────────────────────────────────────────────────────────────────

    /// All servers stop, and one comes back: it has most of the log, and becomes a new cell, which others join. `false` if
    /// there was no cell yet.
    pub(crate) fn lose_all_but_one(&mut self) -> bool {
        let all: Vec<_> = self.world.servers.keys().copied().collect();
        all.iter().for_each(|&server| self.world.stop(server));
        let wanted = all.iter().filter(|server| !self.world.servers[server].is_gone);
        let remains = |&server: &ServerId| {
            let disk = self.world.servers[&server].disk().clone();
            Some((server, Remains::open(server, disk).unwrap()?))
        };
        let Some((server, remains)) =
            wanted.filter_map(remains).max_by_key(|(_, remains)| remains.last_entry())
        else {
            self.world.heal();
            return false;
        };
        self.world.found_anew(server, remains);
        self.faults.lose_all_but_one(&mut self.world);
        true
    }

    /// Lost servers start again with their old disks, which nobody should let happen, when the new cell is complete.
    pub(crate) fn let_the_lost_come_back(&mut self) {
        let is_complete = |story: &Self| story.world.is_formed() && story.world.is_settled();
        if self.run(MENDED_WITHIN, is_complete) {
            // Whoever comes later could join either cell.
            self.faults.end_joining();
            self.world.let_the_lost_come_back();
        }
    }
}
