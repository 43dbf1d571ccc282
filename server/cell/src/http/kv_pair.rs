//! Keys in Consul's JSON format.

use std::borrow::Cow;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::Serialize;

use crate::command::{LockMode, Record, SessionId, Token};

/// A key with its value. Fields that Consul does not have are omitted when empty.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct KvPair<'a> {
    lock_index: u64,
    key: Cow<'a, str>,
    flags: u64,
    /// In base64; `null` if it is empty.
    value: Option<String>,
    /// Holder of the lock; the first holder of a read lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<String>,
    create_index: u64,
    modify_index: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    fencing_token: Option<Token>,
    /// All holders of a read lock.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    readers: Vec<ReadHolder>,
    /// Number of sessions queued for the lock.
    #[serde(skip_serializing_if = "is_zero")]
    waiting: usize,
    /// Session whose end deletes the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    ephemeral: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ReadHolder {
    session: String,
    fencing_token: Token,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_zero(number: &usize) -> bool {
    *number == 0
}

impl<'a> KvPair<'a> {
    /// Describes a key that does not exist.
    pub(super) fn missing(key: &'a Bytes) -> Self {
        Self { key: key_text(key), ..Self::default() }
    }

    pub(super) fn new(record: &'a Record) -> Self {
        let value = (!record.value.is_empty()).then(|| BASE64_STANDARD.encode(&record.value));
        Self { value, ..Self::without_value(record) }
    }

    pub(super) fn without_value(record: &'a Record) -> Self {
        let reader = |&(session, fencing_token): &(SessionId, Token)| ReadHolder {
            session: session.to_string(),
            fencing_token,
        };
        let readers = match record.lock {
            Some(LockMode::Read) => record.holders.iter().map(reader).collect(),
            _ => Vec::new(),
        };
        Self {
            lock_index: record.lock_count,
            key: key_text(&record.key),
            flags: record.flags,
            value: None,
            session: record.holders.first().map(|(session, _)| session.to_string()),
            create_index: record.created,
            modify_index: record.modified,
            fencing_token: record.holders.first().map(|&(_, token)| token),
            readers,
            waiting: record.waiting,
            ephemeral: record.owner.map(|session| session.to_string()),
        }
    }
}

/// Converts a key to text. The HTTP API only creates UTF-8 keys, but Redis' keys may have any bytes, which are escaped.
pub(super) fn key_text(key: &Bytes) -> Cow<'_, str> {
    str::from_utf8(key).map_or_else(|_| key.escape_ascii().to_string().into(), Cow::Borrowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> Record {
        Record {
            key: "a/b".into(),
            value: "hello".into(),
            flags: 7,
            created: 3,
            modified: 5,
            lock_count: 0,
            lock: None,
            holders: Vec::new(),
            waiting: 0,
            owner: None,
        }
    }

    #[test]
    fn a_plain_key_is_written_as_consul_writes_it() {
        let text = serde_json::to_string(&KvPair::new(&record())).unwrap();
        let consul = r#"{"LockIndex":0,"Key":"a/b","Flags":7,"Value":"aGVsbG8=","CreateIndex":3,"ModifyIndex":5}"#;
        assert_eq!(text, consul);
        let empty = Record { value: Bytes::new(), ..record() };
        assert!(serde_json::to_string(&KvPair::new(&empty)).unwrap().contains(r#""Value":null"#));
    }

    #[test]
    fn a_lock_names_its_holders_and_their_tokens() {
        let holders = vec![(SessionId(1), 8), (SessionId(2), 9)];
        let read = Record { lock: Some(LockMode::Read), holders, waiting: 1, ..record() };
        let text = serde_json::to_value(KvPair::new(&read)).unwrap();
        let first = "00000000-0000-0000-0000-000000000001";
        assert_eq!((&text["Session"], &text["FencingToken"]), (&first.into(), &8.into()));
        assert_eq!((&text["Readers"][1]["FencingToken"], &text["Waiting"]), (&9.into(), &1.into()));
        let write =
            Record { lock: Some(LockMode::Write), holders: vec![(SessionId(1), 8)], ..record() };
        assert!(serde_json::to_value(KvPair::new(&write)).unwrap().get("Readers").is_none());
    }
}
