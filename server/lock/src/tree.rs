//! Reading and deleting keys by prefix.

use core::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hyper::StatusCode;
use serde_json::Value;

use crate::client::{TRIES, path};
use crate::{Client, ClientError};

/// Additional time for the response after the requested wait.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

/// Consistent snapshot of all keys with a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tree {
    /// Modify index of the snapshot, for waiting for later changes.
    pub index: u64,
    /// Keys with their values, sorted by key.
    pub entries: Vec<Entry>,
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Key name.
    pub key: String,
    /// Value as bytes.
    pub value: Vec<u8>,
    /// Create index. Later keys have greater ones, and keys created in one transaction the same.
    pub created: u64,
}

impl Entry {
    /// Decodes an entry of Consul's API.
    fn read(record: &Value) -> Option<Self> {
        let value = record["Value"].as_str().unwrap_or_default();
        Some(Self {
            key: record["Key"].as_str()?.to_owned(),
            value: BASE64_STANDARD.decode(value).ok()?,
            created: record["CreateIndex"].as_u64()?,
        })
    }
}

impl Client {
    /// Returns all keys with a prefix. With `after`, the `index` of an earlier result, waits up to `wait` for a change.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub async fn tree(
        &self,
        prefix: &str,
        after: Option<u64>,
        wait: Duration,
    ) -> Result<Tree, ClientError> {
        let news = after.map(|index| format!("&index={index}&wait={}ms", wait.as_millis()));
        let path = path(prefix, &format!("recurse{}", news.unwrap_or_default()));
        let within = wait.saturating_add(ANSWER_TIMEOUT).saturating_mul(TRIES);
        let reply = self.ask("GET", &path, "", within).await?;
        // A refusal has no index, and its message must reach the caller.
        let reply = if reply.status == StatusCode::NOT_FOUND { reply } else { reply.expect()? };
        let index = reply.index.ok_or(ClientError::NoCell)?;
        if reply.status == StatusCode::NOT_FOUND {
            return Ok(Tree { index, entries: Vec::new() });
        }
        let records: Option<Vec<Value>> = serde_json::from_slice(&reply.body).ok();
        let entries = records.and_then(|records| records.iter().map(Entry::read).collect());
        Ok(Tree { index, entries: entries.ok_or(ClientError::NoCell)? })
    }

    /// Deletes all keys with a prefix.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub async fn delete_tree(&self, prefix: &str) -> Result<(), ClientError> {
        self.ask_path("DELETE", &path(prefix, "recurse"), "").await.map(drop)
    }
}
