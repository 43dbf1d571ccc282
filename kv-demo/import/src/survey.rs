//! Finds keys that the target cannot hold, before anything is copied.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::ImportError;
use crate::changes::Key;
use crate::connection::Connection;
use crate::copy::scan;
use crate::databases::Databases;
use crate::source::{FIRST_WITH_PRODUCERS, has_expiring_fields, sizes, version};
use crate::target::{Target, read};

/// Maximum number of keys named for each cause.
const NAMED_MAX: usize = 5;
/// Memory use, in bytes, from which a value is read alone.
const LARGE_LEN: i64 = 1 << 20;
/// Memory use, in bytes, from which a value may be too long for a command.
const SUSPICIOUS_LEN: i64 = 16 << 20;
const KNOWN_TYPES: &[&[u8]] = &[b"string", b"list", b"set", b"zset", b"hash", b"stream"];

/// Keys that cannot be copied for the same reason.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyGroup {
    /// Number of keys.
    pub(crate) count: u64,
    /// First keys of the group, with their databases.
    pub(crate) first: Vec<(u64, Bytes)>,
}

impl KeyGroup {
    pub(crate) fn add(&mut self, db: u64, key: &[u8]) {
        self.count += 1;
        if self.first.len() < NAMED_MAX {
            self.first.push((db, Bytes::copy_from_slice(key)));
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// Keys that the target cannot hold, by cause.
    pub(crate) refused: BTreeMap<String, KeyGroup>,
    /// Keys of which the target can only hold a part, by the missing part.
    pub(crate) reduced: BTreeMap<&'static str, KeyGroup>,
    /// Causes for single keys, as returned by [`Target::refusal`].
    pub(crate) causes: BTreeSet<String>,
    /// Keys with long values.
    pub(crate) large: BTreeSet<Key>,
    /// Types of keys that belong to a module of the source, until their values are read.
    module_types: BTreeMap<Bytes, String>,
    /// Whether hashes of the source may have expiring fields, and whether streams may have ids of producers.
    has_expiring_fields: bool,
    has_producers: bool,
}

impl Survey {
    /// Checks all keys of the source. Values are read only if type and size are not sufficient. `None` if
    /// `is_over` before the end.
    pub(crate) fn run(
        source: &mut Connection,
        target: &Target,
        databases: Databases,
        is_over: impl Fn() -> bool,
    ) -> Result<Option<Self>, ImportError> {
        let mut survey = Self {
            has_expiring_fields: has_expiring_fields(source)?,
            has_producers: version(source)? >= FIRST_WITH_PRODUCERS,
            ..Self::default()
        };
        let dbs = sizes(source)?.into_iter().map(|size| size.db);
        for db in dbs.filter(|db| databases.target_of(*db).is_some()) {
            let mut cursor = Bytes::from_static(b"0");
            loop {
                let keys;
                (cursor, keys) = scan(source, db, &cursor)?;
                for batch in survey.check_types(source, target, db, &keys)? {
                    survey.check_values(source, target, db, &batch)?;
                }
                if is_over() {
                    return Ok(None);
                }
                if *cursor == *b"0" {
                    break;
                }
            }
        }
        Ok(Some(survey))
    }

    /// Checks keys by their types. Returns those whose values must be read, in batches of limited size.
    fn check_types(
        &mut self,
        source: &mut Connection,
        target: &Target,
        db: u64,
        keys: &[Bytes],
    ) -> Result<Vec<Vec<Bytes>>, ImportError> {
        let questions = keys.iter().flat_map(|key| {
            let size = vec!["MEMORY".into(), "USAGE".into(), key.clone()];
            [vec!["TYPE".into(), key.clone()], size]
        });
        let replies = source.pipeline_in(db, &questions.collect::<Vec<_>>())?;
        let (mut batches, mut room) = (Vec::new(), 0);
        for (key, replies) in keys.iter().zip(replies.chunks(2)) {
            let kind = replies[0].text().cloned().unwrap_or_default();
            // Some managed services do not report the size.
            let len = replies[1].number().unwrap_or(0);
            if len > LARGE_LEN {
                self.large.insert((db, Bytes::copy_from_slice(key)));
            }
            let must_be_read = match &*kind {
                b"none" => false,
                other if !KNOWN_TYPES.contains(&other) => {
                    let kind = String::from_utf8_lossy(&kind).into_owned();
                    self.module_types.insert(key.clone(), kind);
                    true
                }
                b"hash" if self.has_expiring_fields => true,
                b"stream" if self.has_producers => true,
                _ => target.is_node() || len > SUSPICIOUS_LEN,
            };
            if must_be_read {
                if room < len || batches.is_empty() {
                    batches.push(Vec::new());
                    room = 4 * LARGE_LEN;
                }
                room -= len;
                batches.last_mut().into_iter().for_each(|batch| batch.push(key.clone()));
            }
        }
        Ok(batches)
    }

    /// Checks keys by their values.
    fn check_values(
        &mut self,
        source: &mut Connection,
        target: &Target,
        db: u64,
        keys: &[Bytes],
    ) -> Result<(), ImportError> {
        for original in read(source, db, keys)? {
            let Some(value) = original.value else { continue };
            let module_type = self.module_types.remove(&original.key);
            if let Some(cause) = target.refusal(&original.key, &value) {
                self.causes.insert(cause.clone());
                let cause = module_type.map_or(cause, |kind| {
                    format!("values of the type {kind}, which a module makes")
                });
                self.refused.entry(cause).or_default().add(db, &original.key);
                continue;
            }
            if let Some(loss) = value.describe_loss() {
                self.reduced.entry(loss).or_default().add(db, &original.key);
            }
        }
        Ok(())
    }
}
