//! Executes the steps of a key-value transaction.

use bytes::Bytes;

use super::change::{BYTES_MAX, EntryUpdate};
use super::lock_state::{LockRequest, ValueUpdate};
use super::records::{KeyNode, combine, records_answer};
use crate::command::{Answer, Condition, Op, Outcome, Refusal, SessionId, check};

impl EntryUpdate<'_> {
    /// Executes all steps. If any fail, the outcome lists them.
    pub(super) fn txn(&mut self, ops: &[Op]) -> Outcome {
        combine(ops.iter().map(|op| {
            let bytes_before = self.state.bytes;
            let answer = self.step(op)?;
            // A step that does not grow the state is allowed even if the state is over its limit.
            if self.state.bytes > bytes_before.max(BYTES_MAX) {
                return Err(Refusal::TooMuch(check::STATE_BYTES));
            }
            Ok(answer)
        }))
    }

    fn step(&mut self, op: &Op) -> Result<Answer, Refusal> {
        if let Op::Check(key, Condition::Token(token)) | Op::Delete(key, Condition::Token(token)) =
            op
        {
            self.checked_tokens.insert((key.clone(), *token));
        }
        if let Some(answer) = self.state.read_step(op, &mut self.reply_budget) {
            return answer;
        }
        match op {
            Op::Set { key, value, flags, condition, owner } => {
                self.state.check(key, *condition)?;
                self.set(key, value, *flags, *owner)
            }
            Op::Delete(key, condition) => {
                let is_deleted = !self.state.nodes.contains_key(key);
                if !(is_deleted && matches!(condition, Condition::Modified(_))) {
                    self.state.check(key, *condition)?;
                }
                self.delete(key);
                Ok(Answer::Ok)
            }
            Op::DeleteTree(prefix) => {
                let keys: Vec<_> = self.state.keys(prefix).cloned().collect();
                for key in keys {
                    self.delete(&key);
                }
                Ok(Answer::Ok)
            }
            Op::Acquire { key, session, mode, waits, value, flags } => {
                let update = ValueUpdate { value: value.clone(), flags: *flags };
                self.acquire(key, LockRequest { session: *session, mode: *mode, update }, *waits)
            }
            Op::Release { key, session, value, flags } => {
                self.release(key, *session, ValueUpdate { value: value.clone(), flags: *flags })
            }
            // Handled by `read_step`.
            Op::Get(_) | Op::List(_) | Op::Check(..) | Op::CheckSession(_) => Ok(Answer::Ok),
        }
    }

    fn set(
        &mut self,
        key: &Bytes,
        value: &Bytes,
        flags: Option<u64>,
        owner: Option<SessionId>,
    ) -> Result<Answer, Refusal> {
        if let Some(owner) = owner {
            self.state.check_session(owner)?;
        }
        let before = self.state.nodes.get(key);
        let node = KeyNode {
            value: value.clone(),
            flags: flags.or(before.map(|node| node.flags)).unwrap_or_default(),
            created: before.map_or(self.index, |node| node.created),
            modified: self.index,
            lock_count: before.map_or(0, |node| node.lock_count),
            owner: owner.or(before.and_then(|node| node.owner)),
        };
        // As in Consul, storing an identical value keeps the modify index, so a pending check-and-set still succeeds.
        let is_same =
            |before: &KeyNode| KeyNode { modified: before.modified, ..node.clone() } == *before;
        let same = before.filter(|before| self.state.level > 0 && is_same(before)).cloned();
        let mut record = same.as_ref().unwrap_or(&node).record(key, self.state.lock(key));
        record.value = Bytes::new();
        if same.is_none() {
            self.put_node(key, Some(node));
        }
        records_answer([record].into_iter(), &mut self.reply_budget)
    }

    /// Deletes a key and revokes its lock. After any lock-delay, the first queued session gets the lock and recreates the key.
    pub(super) fn delete(&mut self, key: &Bytes) {
        if !self.state.nodes.contains_key(key) {
            return;
        }
        self.put_node(key, None);
        self.revoke(key);
    }
}
