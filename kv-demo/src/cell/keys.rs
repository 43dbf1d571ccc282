//! Reads and restores the keys of a cell over HTTP, for backups.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rumormill_coord::restore::{ChangeFailure, CurrentKey, KeyChange, KeyClient, KeyContent};
use rumormill_lock::ClientError;
use rumormill_lock::blocking::Client;
use serde_json::{Value, json};

use crate::cell::backup::RestoreProgress;
use crate::cell::operate::parse;
use crate::cell::restore_turn::Turn;

/// Parses a key of a response. `None` if the key does not exist.
fn parse_key(record: &Value) -> Result<Option<CurrentKey>, ClientError> {
    let modified = record["ModifyIndex"].as_u64().ok_or(ClientError::NoCell)?;
    let value = BASE64_STANDARD.decode(record["Value"].as_str().unwrap_or_default());
    let owner = record["Ephemeral"].as_str().map(str::parse).transpose();
    let content = KeyContent {
        value: value.map_err(|_| ClientError::NoCell)?.into(),
        flags: record["Flags"].as_u64().unwrap_or_default(),
        owner: owner.map_err(|_| ClientError::NoCell)?,
    };
    let is_locked = record["Session"].is_string();
    let is_lock = record["LockIndex"].as_u64().is_some_and(|times| times > 0);
    Ok((modified > 0).then_some(CurrentKey { content, modified, is_locked, is_lock }))
}

/// Fetches the given keys, in their order.
fn fetch_records(client: &Client, keys: &[&str]) -> Result<Vec<Value>, ClientError> {
    let step = |key: &&str| json!({ "KV": { "Verb": "get-or-empty", "Key": key } });
    let steps = Value::Array(keys.iter().map(step).collect()).to_string();
    match client.ask_path("PUT", "txn?consistent", &steps) {
        Ok(text) => {
            let mut answer: Value = parse(&text)?;
            let results = answer["Results"].as_array_mut().map(core::mem::take);
            let records = results.unwrap_or_default().into_iter();
            let records: Vec<_> = records.map(|mut result| result["KV"].take()).collect();
            (records.len() == keys.len()).then_some(records).ok_or(ClientError::NoCell)
        }
        // The response would exceed the limit: fetch the keys in two parts.
        Err(ClientError::Refused { status: 409, .. }) if keys.len() > 1 => {
            let (first, second) = keys.split_at(keys.len() / 2);
            Ok([fetch_records(client, first)?, fetch_records(client, second)?].concat())
        }
        Err(error) => Err(error),
    }
}

/// Restores the keys of a backup over HTTP.
pub(crate) struct KeyRestorer<'a> {
    pub(crate) client: &'a Client,
    pub(crate) progress: &'a RestoreProgress,
    pub(crate) turn: &'a Turn,
}

impl KeyRestorer<'_> {
    /// Stores an ephemeral key, which transactions over HTTP do not support.
    fn put_owned(
        &self,
        step: &KeyChange,
        content: &KeyContent,
    ) -> Result<Result<u64, ChangeFailure>, ClientError> {
        let Some(owner) = content.owner else { return Ok(Ok(0)) };
        let refused =
            |why: &str| Ok(Err(ChangeFailure { positions: vec![0], why: why.to_owned() }));
        let lives =
            || Ok(self.client.get_path(&format!("session/info/{owner}"))?.contains("\"ID\""));
        if !lives()? {
            return refused("its session has expired or was closed");
        }
        let condition = step.modified.unwrap_or_default();
        let query = format!("cas={condition}&ephemeral={owner}&flags={}", content.flags);
        match self.client.put_if(&step.key, &query, &content.value) {
            Ok(true) => Ok(Ok(0)),
            Ok(false) => refused("another client has changed it"),
            Err(_) if !lives()? => refused("its session has expired or was closed"),
            Err(error) => Err(error),
        }
    }
}

impl KeyClient for KeyRestorer<'_> {
    type NoResponse = ClientError;

    fn on_rollback(&mut self) {
        self.turn.on_rollback();
    }

    fn read(&mut self, keys: &[&str]) -> Result<Vec<Option<CurrentKey>>, ClientError> {
        fetch_records(self.client, keys)?.iter().map(parse_key).collect()
    }

    fn change(&mut self, steps: &[KeyChange]) -> Result<Result<u64, ChangeFailure>, ClientError> {
        if self.progress.is_interrupted() {
            self.turn.release();
            self.progress.exit_interrupted();
        }
        let len =
            |step: &KeyChange| step.key.len() + step.to.as_ref().map_or(0, |to| to.value.len());
        self.turn.confirm(self.client)?;
        self.progress.on_write(steps.iter().map(len).sum());
        if let [step @ KeyChange { to: Some(content @ KeyContent { owner: Some(_), .. }), .. }] =
            steps
        {
            return self.put_owned(step, content);
        }
        let told = |step: &KeyChange| {
            let (key, index) = (&step.key, step.modified.unwrap_or_default());
            match &step.to {
                Some(KeyContent { value, flags, .. }) => {
                    let value = BASE64_STANDARD.encode(value);
                    json!({ "KV": { "Verb": "cas", "Key": key, "Value": value, "Flags": flags, "Index": index } })
                }
                None => json!({ "KV": { "Verb": "delete-cas", "Key": key, "Index": index } }),
            }
        };
        let text = Value::Array(steps.iter().map(told).collect()).to_string();
        match self.client.transact(&text) {
            Ok(text) => {
                let answer: Value = parse(&text)?;
                Ok(Ok(answer["Results"][0]["KV"]["ModifyIndex"].as_u64().unwrap_or_default()))
            }
            Err(ClientError::Refused { why, .. }) => Ok(Err(parse_failure(why, steps))),
            Err(error) => Err(error),
        }
    }
}

/// Finds the steps that failed, with the reason. If the server names none, it refused the whole transaction
/// because of the largest value.
fn parse_failure(why: String, steps: &[KeyChange]) -> ChangeFailure {
    let answer: Value = serde_json::from_str(&why).unwrap_or_default();
    let errors = answer["Errors"].as_array().map(Vec::as_slice).unwrap_or_default();
    let position = |error: &Value| usize::try_from(error["OpIndex"].as_u64()?).ok();
    let positions: Vec<_> =
        errors.iter().filter_map(position).filter(|&position| position < steps.len()).collect();
    let what =
        errors.first().and_then(|error| error["What"].as_str()).filter(|_| !positions.is_empty());
    let Some(what) = what else {
        let len = |position: &usize| {
            steps[*position].to.as_ref().map_or(0, |content| content.value.len())
        };
        return ChangeFailure {
            positions: (0..steps.len()).max_by_key(len).into_iter().collect(),
            why,
        };
    };
    // The error begins with the name of the key.
    let why = match what.rsplit_once(": ").map_or(what, |(_, why)| why) {
        "index is stale" | "it exists" => "another client has changed it meanwhile: try again",
        why => why,
    };
    ChangeFailure { positions, why: why.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_responsible_key() {
        let step = |len| {
            let content = KeyContent { value: vec![0; len].into(), flags: 0, owner: None };
            KeyChange { key: "k".to_owned(), modified: None, to: Some(content) }
        };
        let steps = [step(1), step(9), step(3)];
        let stale =
            r#"{"Results":null,"Errors":[{"OpIndex":2,"What":"key \"a: b\": index is stale"}]}"#;
        let stale = parse_failure(stale.to_owned(), &steps);
        assert_eq!((&stale.positions[..], stale.why.contains("meanwhile")), (&[2][..], true));
        let large = parse_failure("a value has at most 256 KiB".to_owned(), &steps);
        assert_eq!(
            (&large.positions[..], &large.why[..]),
            (&[1][..], "a value has at most 256 KiB")
        );
    }
}
