//! Access of commands to the [`KeyStore`] of a server.
//!
//! Commands read elements directly from the store. The writes are applied only when all commands of a script have run,
//! so this module records the changes until then.

use core::cell::OnceCell;
use core::cmp::Ordering;
use core::fmt;
use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use bytes::Bytes;

use super::collection::{Collection, ElementValue, Elements};
use super::dataset::Dataset;
use super::value::{Type, Value};
use super::write::{Change, Write};
use crate::reply::Fault;

/// Empty dataset to be cloned: faster than creating a dataset.
static EMPTY: LazyLock<Dataset> = LazyLock::new(Dataset::default);

/// Storage of a server for strings, hashes, sets and sorted sets.
pub trait KeyStore {
    /// String of a key, and expiry time in milliseconds since 1970; 0: never.
    fn text(&self, key: &[u8]) -> Option<(Bytes, u64)>;

    /// Hash, set or sorted set of a key without a string, and expiry time.
    fn collection(&self, key: &[u8]) -> Option<(Elements<'_>, u64)>;

    /// Checks whether the store accepts a string of `len` bytes. Commands such as `SETBIT` ask before they build the string.
    ///
    /// # Errors
    ///
    /// The reply to the command, if the string is too long.
    fn check_text_len(&self, _len: usize) -> Result<(), Fault> {
        Ok(())
    }
}

/// Keys of a store during the execution of a command or a script.
pub struct StoreKeys<'a> {
    store: &'a dyn KeyStore,
    /// Present strings of the keys that commands have named so far.
    texts: Dataset,
    /// Whether several commands run, so that each must see the previous changes.
    has_several_commands: bool,
    /// Keys that commands have named so far. `texts` has copies of the strings among them.
    named: BTreeSet<Bytes>,
    /// Named keys that differ from the store; `None`: the key does not exist, or holds a string.
    drafts: BTreeMap<Bytes, Option<Draft>>,
}

/// Changed hash, set or sorted set.
#[derive(Clone)]
struct Draft {
    kind: Type,
    len: usize,
    expires_at: u64,
    /// Key in the store that holds the unchanged elements.
    base: Option<Bytes>,
    changes: BTreeMap<Bytes, Option<ElementValue>>,
    /// The same changes in their order, which is that of the fields of a small hash.
    history: Vec<Change>,
    /// The whole collection, created when a command needs more than single elements, and updated from then on.
    whole: OnceCell<Value>,
}

impl fmt::Debug for StoreKeys<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreKeys").field("named", &self.named).finish_non_exhaustive()
    }
}

impl<'a> StoreKeys<'a> {
    /// Creates access for a single command.
    pub fn new(store: &'a dyn KeyStore) -> Self {
        let (texts, drafts) = (EMPTY.clone(), BTreeMap::new());
        Self { store, texts, has_several_commands: false, named: BTreeSet::new(), drafts }
    }

    /// Creates access for the commands of a script.
    pub fn for_script(store: &'a dyn KeyStore) -> Self {
        Self { has_several_commands: true, ..Self::new(store) }
    }

    /// Returns whether a key exists now.
    #[must_use]
    pub fn has(&self, key: &[u8]) -> bool {
        self.texts.changed(0, key, 0) != 0 || self.find(key).is_some()
    }

    /// Present strings of the keys that commands have named.
    #[must_use]
    pub fn into_texts(self) -> Dataset {
        self.texts
    }

    /// Keys that commands have named, and perhaps changed.
    pub const fn named(&self) -> &BTreeSet<Bytes> {
        &self.named
    }

    /// Lends the strings to a running command.
    pub(super) fn take_texts(&mut self) -> Dataset {
        core::mem::replace(&mut self.texts, EMPTY.clone())
    }

    /// Records the changes of a command.
    pub(super) fn record_changes(&mut self, texts: Dataset, changes: Vec<(Bytes, Change)>) {
        self.texts = texts;
        changes.into_iter().for_each(|(key, change)| self.record(key, &change));
    }

    /// Copies the string of a named key into `texts`, so that the command finds it there.
    pub(super) fn load_key(&mut self, key: &Bytes) {
        if !self.named.insert(key.clone()) {
            return;
        }
        let Some((text, expires_at)) = self.store.text(key) else { return };
        let changes = [Change::Put(text), Change::Ends(expires_at)];
        for change in changes.into_iter().take(if expires_at == 0 { 1 } else { 2 }) {
            self.texts.apply(&Write::Key { db: 0, key: key.clone(), change });
        }
    }

    /// Present hash, set or sorted set of a key, and expiry time.
    pub(super) fn find(&self, key: &[u8]) -> Option<(Elements<'_>, u64)> {
        let Some(draft) = self.drafts.get(key) else { return self.store.collection(key) };
        let draft = draft.as_ref()?;
        Some((Box::new(self.changed(draft)), draft.expires_at))
    }

    fn changed<'d>(&'d self, draft: &'d Draft) -> DraftView<'d> {
        let base = draft.base.as_ref().and_then(|key| self.store.collection(key));
        DraftView { base: base.map(|(base, _)| base), draft }
    }

    pub(super) fn check_text_len(&self, len: usize) -> Result<(), Fault> {
        self.store.check_text_len(len)
    }

    pub(super) const fn has_several_commands(&self) -> bool {
        self.has_several_commands
    }

    // ── Changes ──────────────────────────────────────────────────────────────────────────────────

    fn record(&mut self, key: Bytes, change: &Change) {
        let draft = match change {
            Change::CopyOf { key: from, .. } => self.draft_of(from),
            Change::Ends(at) => self.draft_of(&key).map(|draft| Draft { expires_at: *at, ..draft }),
            Change::Fields(_) | Change::Members(_) | Change::Scores(_) | Change::Without(_) => {
                self.draft_after(&key, change)
            }
            _ => None,
        };
        self.drafts.insert(key, draft);
    }

    /// Present collection of a key, as a draft that can be changed.
    fn draft_of(&self, key: &Bytes) -> Option<Draft> {
        if let Some(draft) = self.drafts.get(key) {
            return draft.clone();
        }
        let (found, expires_at) = self.store.collection(key)?;
        Some(Draft {
            len: found.len(),
            expires_at,
            base: Some(key.clone()),
            ..Draft::new(found.kind())
        })
    }

    /// Collection of a key after a change to some elements.
    fn draft_after(&mut self, key: &Bytes, change: &Change) -> Option<Draft> {
        let present = self.drafts.remove(key).unwrap_or_else(|| self.draft_of(key));
        let mut draft = present.unwrap_or_else(|| Draft::new(kind_of(change)));
        if let Some(whole) = draft.whole.get_mut() {
            whole.change(change);
            draft.len = Collection::len(whole);
        } else {
            for (name, value) in elements_of(change) {
                let was_there = self.changed(&draft).get(&name).is_some();
                draft.len = draft.len + usize::from(value.is_some()) - usize::from(was_there);
                draft.changes.insert(name, value);
            }
            draft.history.push(change.clone());
        }
        Some(draft).filter(|draft| draft.len > 0)
    }
}

const fn kind_of(change: &Change) -> Type {
    match change {
        Change::Fields(_) => Type::Hash,
        Change::Scores(_) => Type::Sorted,
        _ => Type::Set,
    }
}

/// Elements that a change affects, with the new data; `None`: deleted.
fn elements_of(change: &Change) -> Vec<(Bytes, Option<ElementValue>)> {
    match change {
        Change::Fields(fields) => {
            let fields = fields.iter().cloned();
            fields.map(|(name, value)| (name, Some(ElementValue::Text(value)))).collect()
        }
        Change::Members(names) => {
            names.iter().map(|name| (name.clone(), Some(ElementValue::Member))).collect()
        }
        Change::Scores(scores) => {
            let scores = scores.iter();
            scores.map(|(score, name)| (name.clone(), Some(ElementValue::Score(*score)))).collect()
        }
        Change::Without(names) => names.iter().map(|name| (name.clone(), None)).collect(),
        _ => Vec::new(),
    }
}

impl Draft {
    const fn new(kind: Type) -> Self {
        Self {
            kind,
            len: 0,
            expires_at: 0,
            base: None,
            changes: BTreeMap::new(),
            history: Vec::new(),
            whole: OnceCell::new(),
        }
    }
}

/// Draft together with the unchanged elements in the store.
struct DraftView<'a> {
    base: Option<Elements<'a>>,
    draft: &'a Draft,
}

impl DraftView<'_> {
    /// Creates the whole collection, if a command has not needed it before. Not necessary for single elements.
    fn whole(&self) -> &Value {
        self.draft.whole.get_or_init(|| {
            let (mut fields, mut members, mut scores) = (Vec::new(), Vec::new(), Vec::new());
            let mut add = |name: Bytes, value| match value {
                ElementValue::Text(text) => fields.push((name, text)),
                ElementValue::Member => members.push(name),
                ElementValue::Score(score) => scores.push((score, name)),
            };
            if let Some(base) = &self.base {
                base.each(0..base.len(), &mut |name, value| {
                    add(Bytes::copy_from_slice(name), value);
                });
            }
            let mut whole = Value::from_changes(&[match self.draft.kind {
                Type::Hash => Change::Fields(fields),
                Type::Sorted => Change::Scores(scores),
                _ => Change::Members(members),
            }]);
            self.draft.history.iter().for_each(|change| whole.change(change));
            whole
        })
    }
}

impl Collection for DraftView<'_> {
    fn kind(&self) -> Type {
        self.draft.kind
    }

    fn len(&self) -> usize {
        self.draft.len
    }

    fn bytes(&self) -> usize {
        self.whole().heap_bytes()
    }

    fn get(&self, name: &[u8]) -> Option<ElementValue> {
        if let Some(whole) = self.draft.whole.get() {
            return whole.get(name);
        }
        let unchanged = || self.base.as_ref()?.get(name);
        self.draft.changes.get(name).map_or_else(unchanged, Clone::clone)
    }

    fn each(&self, positions: Range<usize>, each: &mut dyn FnMut(&[u8], ElementValue)) {
        self.whole().each(positions, each);
    }

    fn scan(&self, cursor: u64, count: usize, each: &mut dyn FnMut(&[u8], ElementValue)) -> u64 {
        self.whole().scan(cursor, count, each)
    }

    fn members(&self, ranks: Range<usize>, each: &mut dyn FnMut(&[u8], f64)) {
        self.whole().members(ranks, each);
    }

    fn rank(&self, member: &[u8]) -> Option<usize> {
        Collection::rank(self.whole(), member)
    }

    fn count_before(&self, order: &dyn Fn(f64, &[u8]) -> Ordering) -> usize {
        self.whole().count_before(order)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::{Context, KeyWrite, run};
    use crate::words::{whole, words};

    /// Store that keeps its keys in a dataset of its own.
    struct TestStore(Dataset);

    impl KeyStore for TestStore {
        fn text(&self, key: &[u8]) -> Option<(Bytes, u64)> {
            self.0.text(key)
        }

        fn collection(&self, key: &[u8]) -> Option<(Elements<'_>, u64)> {
            let entry = self.0.dbs[0].get(key).filter(|entry| entry.value.kind() != Type::Text)?;
            Some((Box::new(entry.value.clone()), entry.expires_at))
        }
    }

    impl TestStore {
        fn apply(&mut self, ctx: &Context, texts: &Dataset) {
            for (key, write) in ctx.write_set.writes() {
                for change in self.changes(key, write, texts) {
                    self.0.apply(&Write::Key { db: 0, key: key.clone(), change });
                }
            }
        }

        fn changes(&self, key: &Bytes, write: &KeyWrite, texts: &Dataset) -> Vec<Change> {
            let collection = self.collection(key).map(|(collection, _)| collection);
            let value =
                |name: &Bytes| collection.as_ref().and_then(|collection| collection.get(name));
            let sum = |text: Option<Bytes>, amount: i64| {
                let before = text.map_or(0, |text| whole(&text).unwrap());
                Bytes::from((before + amount).to_string())
            };
            match write {
                KeyWrite::Text | KeyWrite::Sketch => {
                    texts.text(key).map_or_else(Vec::new, |(text, expires_at)| {
                        vec![Change::Delete, Change::Put(text), Change::Ends(expires_at)]
                    })
                }
                KeyWrite::Add(amount) => {
                    vec![Change::Put(sum(self.text(key).map(|(text, _)| text), *amount))]
                }
                KeyWrite::AddToField(name, amount) => {
                    let text = value(name).map(|value| match value {
                        ElementValue::Text(text) => text,
                        other => panic!("{other:?}"),
                    });
                    vec![Change::Fields(vec![(name.clone(), sum(text, *amount))])]
                }
                KeyWrite::AddToScore(name, amount) => {
                    let before = collection
                        .as_ref()
                        .and_then(|collection| collection.score(name))
                        .unwrap_or(0.0);
                    vec![Change::Scores(vec![(before + amount, name.clone())])]
                }
                KeyWrite::RemoveRanks(ranks) => {
                    let gone = collection.unwrap().ranked(ranks.clone()).into_iter();
                    vec![Change::Without(gone.map(|(_, name)| name).collect())]
                }
                KeyWrite::Change(change) => vec![change.clone()],
            }
        }
    }

    const COMMANDS: &[&str] = &[
        "set K N",
        "set K N keepttl",
        "set K N px 9000",
        "get K",
        "getset K N",
        "append K N",
        "incr K",
        "decrby K N",
        "incrbyfloat K 0.5",
        "setrange K 3 N",
        "setbit K 9 1",
        "bitfield K set u8 0 N incrby u8 4 N",
        "strlen K",
        "getdel K",
        "getex K persist",
        "del K K",
        "exists K K",
        "type K",
        "ttl K",
        "pexpire K 9000",
        "persist K",
        "rename K K",
        "copy K K",
        "copy K K replace",
        "object encoding K",
        "mset K N K N",
        "msetnx K N K N",
        "hset K M N M N",
        "hsetnx K M N",
        "hget K M",
        "hmget K M M",
        "hgetall K",
        "hkeys K",
        "hlen K",
        "hdel K M M",
        "hincrby K M N",
        "hincrbyfloat K M 0.5",
        "hrandfield K 2 withvalues",
        "hrandfield K -3",
        "hscan K 0",
        "sadd K M M M",
        "srem K M M",
        "scard K",
        "sismember K M",
        "smembers K",
        "smove K K M",
        "spop K",
        "spop K 2",
        "srandmember K -3",
        "sunion K K",
        "sinter K K",
        "sdiffstore K K K",
        "sunionstore K K K",
        "sintercard 2 K K limit 1",
        "zadd K N M N M",
        "zadd K nx N M",
        "zadd K gt ch N M N M",
        "zadd K incr N M",
        "zincrby K N M",
        "zrem K M M",
        "zscore K M",
        "zrank K M",
        "zcount K 2 7",
        "zrange K 0 -1 withscores",
        "zrange K 5 2 byscore rev limit 0 2",
        "zremrangebyrank K 1 2",
        "zremrangebyscore K 3 6",
        "zpopmin K 2",
        "zpopmax K",
        "zunionstore K 2 K K weights 1 2",
        "zinter 2 K K withscores",
        "zrandmember K 2 withscores",
        "zscan K 0",
        "zmscore K M M",
        "zrangestore K K 0 1",
        "geoadd K N N M N N M",
        "geosearch K fromlonlat N N byradius 500 km withdist",
        "georadius K N N 500 km storedist K",
        "pfadd K M M",
        "pfcount K K",
        "pfmerge K K K",
    ];
    const NAMES: [&str; 5] = ["a", "b", "9", "a name with more than its letters", "c"];

    /// Draws a command, and the random seed for its execution.
    fn draw(random_state: &mut u64) -> (Vec<Bytes>, u64) {
        let mut below = |limit: usize| {
            *random_state = random_state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            usize::try_from(*random_state >> 33).unwrap() % limit
        };
        let mut drawn = words(COMMANDS[below(COMMANDS.len())]);
        for word in &mut drawn {
            *word = match &word[..] {
                b"K" => ["k", "l", "m"][below(3)].into(),
                b"M" => NAMES[below(NAMES.len())].into(),
                b"N" => below(9).to_string().into(),
                _ => continue,
            };
        }
        (drawn, *random_state)
    }

    fn shown(dataset: &Dataset) -> Vec<Vec<Change>> {
        let is_shown = |change: &Change| !matches!(change, Change::Changed(_));
        ["k", "l", "m"]
            .map(|key| dataset.changes_of(0, key.as_bytes(), 0).filter(is_shown).collect())
            .into()
    }

    #[test]
    fn commands_behave_as_if_the_keys_were_in_a_dataset() {
        for has_several_commands in [false, true] {
            let (mut plain, mut kept, mut random_state) =
                (Dataset::upgraded(), TestStore(Dataset::upgraded()), 7);
            let steps = if crate::is_whole() { 20_000 } else { 2_000 };
            for step in 0..steps {
                let context = |chance| Context { now_ms: 1_000, chance, ..Context::default() };
                let mut ctx = context(0);
                let (texts, all) = {
                    let mut keys = if has_several_commands {
                        StoreKeys::for_script(&kept)
                    } else {
                        StoreKeys::new(&kept)
                    };
                    let mut all = Vec::new();
                    for _ in 0..if has_several_commands { 1 + step % 7 } else { 1 } {
                        let (command, drawn) = draw(&mut random_state);
                        all.push(command.clone());
                        ctx.chance = drawn;
                        let reply = keys.run(&mut ctx, &command);
                        let expected = run(&mut plain, &mut context(drawn), &command);
                        assert_eq!(format!("{reply:?}"), format!("{expected:?}"), "{all:?}");
                    }
                    (keys.into_texts(), all)
                };
                assert!(ctx.writes.is_empty());
                kept.apply(&ctx, &texts);
                assert_eq!(shown(&kept.0), shown(&plain), "{all:?}");
            }
        }
    }
}
