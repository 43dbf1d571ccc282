//! The target: writes keys in batches and reads them back.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kv_store::{ELEMENT_LEN_MAX, KEY_LEN_MAX, VALUE_LEN_MAX, WriteError};
use rumormill_redis::data::Change;
use rumormill_redis::data::dump::{Content, DumpError, Loss, inspect, make_same, to_common_form};
use rumormill_redis::float;
use rumormill_redis::request::COMMAND_LEN_MAX;

use crate::connection::{Args, Connection, Endpoint, Reply, args};
use crate::{ImportError, now, unique_name};

/// Number of times that a loading target is asked, and the pause between them. A first node waits 10 s for other nodes.
const LOAD_CHECKS: u32 = 120;
const LOAD_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum difference between the expiry times at source and target, in addition to the time that copying
/// took.
const EXPIRY_TOLERANCE: Duration = Duration::from_secs(2);
/// Maximum time that a message takes from one server of a cell to another, or to a replica.
const MESSAGE_TIMEOUT: Duration = Duration::from_millis(500);
/// Space that a command needs in addition to the value, in bytes.
const COMMAND_ROOM: usize = 64 << 10;

/// A key as read from the source.
#[derive(Debug)]
pub(crate) struct SourceKey {
    pub(crate) key: Bytes,
    /// Value of the key. `None` if the key did not exist.
    pub(crate) value: Option<Value>,
    pub(crate) read_at: Instant,
}

#[derive(Debug)]
pub(crate) struct Value {
    pub(crate) dump: Bytes,
    pub(crate) content: Result<Content, DumpError>,
    /// Time until the key expires, in milliseconds.
    pub(crate) ttl: Option<u64>,
}

impl Value {
    /// Describes the part of the value that no target can hold, if there is such a part.
    pub(crate) fn describe_loss(&self) -> Option<&'static str> {
        Some(match self.content.as_ref().ok()?.loss? {
            Loss::FieldExpiry => {
                "hashes with fields that expire: there they stay until they are deleted"
            }
            Loss::ProducerIds => {
                "streams that recognise what a producer sends again (XADD IDMP): there it is added again"
            }
        })
    }
}

/// Reads keys from a database of the source.
pub(crate) fn read(
    source: &mut Connection,
    db: u64,
    keys: &[Bytes],
) -> Result<Vec<SourceKey>, ImportError> {
    let read_at = now();
    let commands = keys
        .iter()
        .flat_map(|key| [vec!["DUMP".into(), key.clone()], vec!["PTTL".into(), key.clone()]]);
    let replies = source.pipeline_in(db, &commands.collect::<Vec<_>>())?;
    let original = |(key, replies): (&Bytes, &[Reply])| {
        let value = match replies {
            // The key expired or was deleted between the two commands.
            [_, Reply::Number(-2)] | [Reply::Nil, _] => None,
            [Reply::Text(dump), Reply::Number(ttl)] => {
                let ttl = u64::try_from(*ttl).ok();
                Some(Value { dump: dump.clone(), content: inspect(dump), ttl })
            }
            // Without its time to live, the key would never expire at the target.
            [Reply::Text(_), ttl] => return Err(source.refused(ttl)),
            _ => return Err(source.refused(&replies[0])),
        };
        Ok(SourceKey { key: key.clone(), value, read_at })
    };
    keys.iter().zip(replies.chunks(2)).map(original).collect()
}

#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) link: Connection,
    /// Whether the target is a node. Nodes lack `RESTORE`, so values are created by ordinary commands.
    is_node: bool,
}

impl Target {
    pub(crate) fn open(endpoint: &Endpoint) -> Result<Self, ImportError> {
        let mut link = Connection::open(endpoint)?;
        // A server that knows the command complains about missing arguments; a node gives another error.
        let known = link.request(args("RESTORE"))?;
        let is_node = !matches!(&known, Reply::Error(fault) if fault.contains("arguments"));
        // A new node refuses keys until it has loaded its store. If that lasts, the first command reports the refusal.
        let is_loading = |reply| matches!(reply, Reply::Error(it) if it.starts_with("LOADING"));
        for _ in 0..LOAD_CHECKS {
            if !is_loading(link.request(args("DBSIZE"))?) {
                break;
            }
            std::thread::sleep(LOAD_CHECK_INTERVAL);
        }
        Ok(Self { link, is_node })
    }

    pub(crate) const fn is_node(&self) -> bool {
        self.is_node
    }

    /// Returns the reason why the target cannot hold a value, if so.
    pub(crate) fn refusal(&self, key: &Bytes, value: &Value) -> Option<String> {
        let changes = match &value.content {
            Ok(content) => &content.changes,
            Err(no) => return Some(no.to_string()),
        };
        if self.is_node {
            return changes.iter().find_map(|change| node_refusal(key, change));
        }
        let len = value.dump.len() + key.len();
        (len > COMMAND_LEN_MAX - COMMAND_ROOM).then(|| "values of more than 64 MB".to_owned())
    }

    /// Number of keys in a database.
    pub(crate) fn size(&mut self, db: u64) -> Result<u64, ImportError> {
        let size = self.link.pipeline_in(db, &[args("DBSIZE")])?;
        let number = size[0].number().and_then(|size| u64::try_from(size).ok());
        number.ok_or_else(|| self.link.refused(&size[0]))
    }

    /// Whether a write to the target appears at the source, too. Then both have the same keys, whatever their
    /// addresses.
    pub(crate) fn is_same_as(&mut self, source: &mut Connection) -> Result<bool, ImportError> {
        let key = unique_name();
        let write = args(&format!("SET {key} 1 PX 10000"));
        if let Reply::Error(_) = &self.link.pipeline_in(0, &[write])?[0] {
            // A full server still accepts messages.
            let mut listener = Connection::open(source.endpoint())?;
            listener.require(args(&format!("SUBSCRIBE {key}")))?;
            self.link.require(args(&format!("PUBLISH {key} 1")))?;
            return listener.receive(MESSAGE_TIMEOUT);
        }
        let is_there = source.pipeline_in(0, &[args(&format!("EXISTS {key}"))])?;
        self.link.pipeline_in(0, &[args(&format!("DEL {key}"))])?;
        Ok(is_there[0] == Reply::Number(1))
    }

    /// Deletes all keys of a database.
    pub(crate) fn clear(&mut self, db: u64) -> Result<(), ImportError> {
        match &self.link.pipeline_in(db, &[args("FLUSHDB")])?[0] {
            fault @ Reply::Error(_) => Err(self.link.refused(fault)),
            _ => Ok(()),
        }
    }

    /// Whether the target evicts keys when it is full.
    pub(crate) fn evicts(&mut self) -> Result<bool, ImportError> {
        let policy = self.link.get_config("maxmemory-policy")?;
        Ok(policy.is_some_and(|policy| policy != "noeviction"))
    }

    /// Writes keys with the source's values, and reads them back. Returns for each key the error, if any.
    pub(crate) fn write(
        &mut self,
        db: u64,
        originals: &[&SourceKey],
    ) -> Result<Vec<Option<String>>, ImportError> {
        let commands: Vec<Vec<Args>> =
            originals.iter().map(|original| self.commands(original)).collect();
        let questions = self.read_commands(originals);
        let mut replies = self.link.pipeline_in(db, &[commands.concat(), questions].concat())?;
        let read = replies.split_off(replies.len() - 2 * originals.len());
        let (mut replies, mut faults) = (replies.into_iter(), Vec::new());
        for ((commands, original), read) in commands.iter().zip(originals).zip(read.chunks(2)) {
            let mut fault = None;
            for reply in replies.by_ref().take(commands.len()) {
                if let Reply::Error(text) = &reply {
                    if text.starts_with("OOM") {
                        return Err(self.link.refused(&reply));
                    }
                    fault = Some(text.clone());
                }
            }
            let is_same = self.is_same(original, read);
            faults.push((!is_same).then(|| fault.unwrap_or_else(|| "it differs".to_owned())));
        }
        Ok(faults)
    }

    fn commands(&self, original: &SourceKey) -> Vec<Args> {
        let key = || original.key.clone();
        let delete = vec!["DEL".into(), key()];
        let Some(Value { dump, content: Ok(content), ttl }) = &original.value else {
            return vec![delete];
        };
        let since = u64::try_from(original.read_at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let ttl = ttl.map(|ttl| Bytes::from(ttl.saturating_sub(since).max(1).to_string()));
        if !self.is_node {
            let (ttl, dump) = (ttl.unwrap_or_else(|| "0".into()), to_common_form(dump, content));
            return vec![vec!["RESTORE".into(), key(), ttl, dump, "REPLACE".into()]];
        }
        if let [Change::Put(value)] = &content.changes[..] {
            let mut command = vec!["SET".into(), key(), value.clone()];
            command.extend(ttl.into_iter().flat_map(|ttl| ["PX".into(), ttl]));
            return vec![command];
        }
        let items = content.changes.iter().map(|change| items(original.key.clone(), change));
        let expire = ttl.map(|ttl| vec!["PEXPIRE".into(), key(), ttl]);
        [delete].into_iter().chain(items).chain(expire).collect()
    }

    /// Compares keys with the source's values. Returns for each whether they are equal.
    pub(crate) fn compare(
        &mut self,
        db: u64,
        originals: &[&SourceKey],
    ) -> Result<Vec<bool>, ImportError> {
        let replies = self.link.pipeline_in(db, &self.read_commands(originals))?;
        let pairs = originals.iter().zip(replies.chunks(2));
        Ok(pairs.map(|(original, replies)| self.is_same(original, replies)).collect())
    }

    /// Commands that read values and expiry times, by the types of the keys at the source.
    fn read_commands(&self, originals: &[&SourceKey]) -> Vec<Args> {
        let question = |original: &&SourceKey| {
            let key = original.key.clone();
            let changes = match &original.value {
                Some(Value { content: Ok(content), .. }) => content.changes.first(),
                _ => None,
            };
            let read = match changes {
                _ if !self.is_node => vec!["DUMP".into(), key.clone()],
                Some(Change::Fields(_)) => vec!["HGETALL".into(), key.clone()],
                Some(Change::Members(_)) => vec!["SMEMBERS".into(), key.clone()],
                Some(Change::Scores(_)) => {
                    let all = ["ZRANGE".into(), key.clone()].into_iter();
                    all.chain(args("0 -1 WITHSCORES")).collect()
                }
                _ => vec!["GET".into(), key.clone()],
            };
            [read, vec!["PTTL".into(), key]]
        };
        originals.iter().flat_map(question).collect()
    }

    fn is_same(&self, original: &SourceKey, replies: &[Reply]) -> bool {
        // An error does not show that the key is absent.
        let Some(ours) = replies[1].number() else { return false };
        let Some(theirs) = &original.value else { return ours == -2 };
        let tolerance = EXPIRY_TOLERANCE + original.read_at.elapsed();
        if ours == -2 {
            // The key has expired meanwhile.
            return theirs.ttl.is_some_and(|ttl| Duration::from_millis(ttl) <= tolerance);
        }
        let Ok(content) = &theirs.content else { return false };
        let is_expiry_same = match (theirs.ttl, u64::try_from(ours)) {
            (Some(theirs), Ok(ours)) => Duration::from_millis(theirs.abs_diff(ours)) <= tolerance,
            (None, Err(_)) => true,
            _ => false,
        };
        is_expiry_same && self.has_value(content, &replies[0])
    }

    fn has_value(&self, theirs: &Content, reply: &Reply) -> bool {
        let ours = match reply {
            Reply::Text(dump) if !self.is_node => inspect(dump).map(|content| content.changes).ok(),
            reply => parse_value(theirs.changes.first(), reply).map(|change| vec![change]),
        };
        ours.is_some_and(|ours| make_same(&theirs.changes, &ours))
    }
}

/// Returns the reason why a node cannot hold a part of a value, if so.
fn node_refusal(key: &Bytes, change: &Change) -> Option<String> {
    // The text must not depend on the key, since keys are grouped by cause.
    let check = |value: &Bytes| {
        Some(match kv_store::check(key, value).err()? {
            WriteError::KeyTooLong { .. } => format!("names of over {KEY_LEN_MAX} bytes"),
            WriteError::ValueTooLong { .. } => format!("values of over {VALUE_LEN_MAX} bytes"),
            other => other.to_string(),
        })
    };
    let name = |name: &Bytes| {
        let is_long = key.len() + name.len() > ELEMENT_LEN_MAX;
        is_long.then(|| {
            format!("fields or members that have over {ELEMENT_LEN_MAX} bytes with their key")
        })
    };
    match change {
        Change::Put(value) => check(value),
        Change::Fields(fields) => {
            fields.iter().find_map(|(field, value)| name(field).or_else(|| check(value)))
        }
        Change::Members(members) => members.iter().find_map(name),
        Change::Scores(scores) => scores.iter().find_map(|(_, member)| name(member)),
        Change::Splice { .. } => Some("lists".to_owned()),
        Change::Stream(_) => Some("streams".to_owned()),
        _ => Some("values of this type".to_owned()),
    }
}

/// Returns the command that adds items to a collection.
fn items(key: Bytes, change: &Change) -> Args {
    let command = |name: &'static str, words: Vec<Bytes>| {
        [name.into(), key].into_iter().chain(words).collect()
    };
    match change {
        Change::Fields(fields) => {
            let words = fields.iter().flat_map(|(name, value)| [name.clone(), value.clone()]);
            command("HSET", words.collect())
        }
        Change::Members(members) => command("SADD", members.clone()),
        Change::Scores(scores) => {
            let words = scores
                .iter()
                .flat_map(|(score, member)| [float::show(*score).into(), member.clone()]);
            command("ZADD", words.collect())
        }
        // Nodes support no other types.
        _ => args("PING"),
    }
}

/// Converts a reply to a value of the same type as `like`.
fn parse_value(like: Option<&Change>, reply: &Reply) -> Option<Change> {
    if let Reply::Text(text) = reply {
        return Some(Change::Put(text.clone()));
    }
    let Reply::List(all) = reply else { return None };
    let all: Vec<Bytes> = all.iter().filter_map(Reply::text).cloned().collect();
    let (pairs, _) = all.as_chunks::<2>();
    match like? {
        Change::Fields(_) => Some(Change::Fields(
            pairs.iter().map(|[name, value]| (name.clone(), value.clone())).collect(),
        )),
        Change::Members(_) => Some(Change::Members(all)),
        Change::Scores(_) => {
            let scores =
                pairs.iter().map(|[member, score]| Some((float::read(score)?, member.clone())));
            scores.collect::<Option<_>>().map(Change::Scores)
        }
        _ => None,
    }
}
