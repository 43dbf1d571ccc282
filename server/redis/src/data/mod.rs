//! Redis' data types as a deterministic state machine.
//!
//! [`run`] executes a command on a [`Dataset`], and collects the changes as [`Write`]s: a replica that applies the same
//! writes gets an equal dataset, without knowing the command, the time or random numbers.
//!
//! | module | contents |
//! |---|---|
//! | `text`, `tree`, `value`, `long`, `fields`, `packed_set` | values of keys, in memory that copies of a dataset share |
//! | `stream` | streams as values, and changes to streams |
//! | `libraries` | libraries of functions as data |
//! | `encoding`, `write`, `dataset` | writes, the encoding of writes, and how to apply them |
//! | `collection`, `store_keys` | read access to collections of a dataset, and of a server with a [`KeyStore`] |
//! | `write_set` | writes for such a server, each with its meaning |
//! | [`events`] | keyspace notifications |
//! | `backup`, `evict` | restoring keys of a backup, and evicting keys when the memory is full |
//! | `call`, `connection` | execution of a command, and the state of a connection |
//! | `strings`, `bits`, `bitfield`, `hashes`, `lists`, `sets`, `sorted`, `geo`, `hyperloglog`, `streams`, `keys`, `scan`, `sort`, `messages` | the commands |
//! | `waiting` | commands that wait for elements |
//! | `watch` | whether a watched key has changed, and tombstones of removed keys |

mod audience;
mod backup;
mod bitfield;
mod bits;
mod call;
mod collection;
mod connection;
mod dataset;
pub mod dump;
mod encoding;
pub mod events;
mod evict;
mod fields;
mod geo;
mod hashes;
mod hyperloglog;
mod keys;
mod lcs;
#[cfg(feature = "scripts")]
pub(crate) mod libraries;
mod lists;
mod long;
mod messages;
mod packed_set;
mod ranges;
mod scan;
mod sets;
mod sort;
mod sorted;
mod store_keys;
mod stream;
mod streams;
mod strings;
mod table;
mod text;
mod tree;
mod value;
mod waiting;
mod watch;
mod write;
mod write_set;

use std::sync::Arc;

use bytes::Bytes;

use crate::commands::CommandKind;
use crate::reply::{Fault, Reply};
pub use audience::Audience;
pub use backup::{KeyVersion, restore_key};
use call::Call;
pub use collection::{Collection, ElementValue};
pub use connection::{Connection, ServerCommands};
pub use dataset::{Dataset, PREFETCHED_MAX};
pub use encoding::{DecodeWriteError, TEXT_LEN_MAX};
pub use evict::{
    AccessStats, AccessTracker, EvictionOrder, EvictionPool, EvictionScope, Memory, POLICIES,
    Policy, UnknownPolicy,
};
pub use fields::ORDERED_FIELDS_MAX;
pub use hyperloglog::merge_sketches;
pub(crate) use sort::sort_keys;
pub use store_keys::{KeyStore, StoreKeys};
pub use stream::{Delivery, Id, StreamChange};
pub use table::{COMMANDS, DataHandler, handlers};
pub use value::Type;
pub use waiting::{AwaitedItem, Wait, parse_wait, resolve_last_ids};
pub use watch::MISSING_SINCE;
pub use write::{Change, DATABASES, Write};
pub use write_set::{KeyWrite, WriteSet};

/// Words of a command, the name first.
pub type Request = [Bytes];

/// Input of a command beside the words, and output beside the reply.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// Number of the selected database.
    pub db: u8,
    /// Time in milliseconds since 1970.
    pub now_ms: u64,
    /// Offset of the clients' clock from `now_ms` in milliseconds, for `EXPIREAT`, `TIME` and ids of streams.
    pub wall_ahead_ms: i64,
    /// State of the random number generator.
    pub chance: u64,
    /// Writes so far, in order. All have been applied.
    pub writes: Vec<Write>,
    /// Writes so far to the [`KeyStore`] of a server. None has been applied.
    pub write_set: WriteSet,
    /// Subscribers of channels; `None`: there are none.
    pub audience: Option<Arc<dyn Audience>>,
    /// Maximum size of the data in bytes; `None`: unlimited. At the limit, [`run`] refuses commands that need more
    /// memory.
    pub memory_max: Option<usize>,
}

impl Context {
    /// Discards all but the first `count` writes.
    pub(crate) fn keep_writes(&mut self, count: usize) {
        self.writes.truncate(count);
        self.write_set = WriteSet::default();
    }

    /// Returns whether the memory is full. Commands that free memory may use an eighth more, as the writes can take a
    /// little first, such as the consumer of each entry of a stream.
    pub(crate) fn is_full(&self, dataset: &Dataset, needs_memory: bool) -> bool {
        let spare = |max: usize| if needs_memory { 0 } else { max / 8 };
        self.memory_max.is_some_and(|max| dataset.bytes() >= max.saturating_add(spare(max)))
    }
}

/// Executes `work`. If the memory is full and `work` takes more, undoes all changes and refuses the command.
fn within_memory(
    dataset: &mut Dataset,
    ctx: &mut Context,
    needs_memory: bool,
    work: impl FnOnce(&mut Dataset, &mut Context) -> Reply,
) -> Reply {
    if !ctx.is_full(dataset, needs_memory) {
        return work(dataset, ctx);
    }
    let (before, writes) = (dataset.clone(), ctx.writes.len());
    let reply = work(dataset, ctx);
    if dataset.bytes() <= before.bytes() {
        return reply;
    }
    *dataset = before;
    ctx.keep_writes(writes);
    Reply::Fault(out_of_memory())
}

pub(crate) fn out_of_memory() -> Fault {
    Fault::new("OOM", "command not allowed when used memory > 'maxmemory'.")
}

/// Executes a command. Applies the writes to `dataset`, and collects them in `ctx`. A refused command has no writes.
pub fn run(dataset: &mut Dataset, ctx: &mut Context, command: &Request) -> Reply {
    let found = match COMMANDS.find(command) {
        Ok(found) => found,
        Err(fault) => return Reply::Fault(fault),
    };
    if found.kind != CommandKind::Write {
        return (found.run.0)(&mut Call::new(dataset, ctx), command).unwrap_or_else(Reply::Fault);
    }
    within_memory(dataset, ctx, found.needs_memory, |dataset, ctx| {
        let from = ctx.writes.len();
        let before = has_event_subscribers(ctx).then(|| dataset.clone());
        let done = (found.run.0)(&mut Call::new(dataset, ctx), command);
        if let Some(before) = before.filter(|_| ctx.writes.len() > from) {
            events::publish_events([&before, dataset], ctx, from, found.name, command);
        }
        done.unwrap_or_else(Reply::Fault)
    })
}

/// Like [`run`], but `KEYS`, `SCAN` and `RANDOMKEY` reveal only the keys for which `is_visible` returns true. The keys
/// that other commands name must be [checked](crate::access::check) before.
pub fn run_filtered(
    dataset: &mut Dataset,
    ctx: &mut Context,
    command: &Request,
    is_visible: &dyn Fn(&[u8]) -> bool,
) -> Reply {
    let outcome = match COMMANDS.find(command).map(|found| found.name) {
        Ok("keys") => keys::visible_keys(&Call::new(dataset, ctx), command, is_visible),
        Ok("randomkey") => Ok(keys::random_visible_key(&mut Call::new(dataset, ctx), is_visible)),
        Ok("scan") => scan::scan_visible(&Call::new(dataset, ctx), command, is_visible),
        _ => return run(dataset, ctx, command),
    };
    outcome.unwrap_or_else(Reply::Fault)
}

/// Returns the keys of `XREAD` or `XREADGROUP`, exactly as the command reads them.
pub(crate) fn stream_keys(command: &Request) -> Result<&[Bytes], Fault> {
    Ok(streams::ReadOptions::read(command)?.keys)
}

impl StoreKeys<'_> {
    /// Executes a command on the keys of a server. Collects the writes in the [`WriteSet`] of `ctx`.
    pub fn run(&mut self, ctx: &mut Context, command: &Request) -> Reply {
        let found = match COMMANDS.find(command) {
            Ok(found) => found,
            Err(fault) => return Reply::Fault(fault),
        };
        found.may_be_keys(command).iter().for_each(|key| self.load_key(key));
        let mut texts = self.take_texts();
        let mut call = Call::on_store(&mut texts, ctx, self);
        let done = (found.run.0)(&mut call, command);
        let changes = call.into_changes();
        self.record_changes(texts, changes);
        done.unwrap_or_else(Reply::Fault)
    }
}

fn has_event_subscribers(ctx: &Context) -> bool {
    ctx.audience.as_ref().is_some_and(|audience| audience.hears_events())
}

/// Error of a command that needs an [upgraded](upgrade) dataset.
pub(crate) const NOT_UPGRADED: &str =
    "functions need a newer version on all servers of the cell: finish the upgrade";

/// Switches a dataset to the second format, if it still has the first. From then on it keeps libraries of functions, the
/// order of the fields in small hashes, and the times of consumers' last deliveries. A server calls this once all
/// replicas can read [`Write::UPGRADE`].
pub fn upgrade(dataset: &mut Dataset, ctx: &mut Context) {
    if !dataset.is_upgraded() {
        Call::new(dataset, ctx).write(Write::UPGRADE);
    }
}

/// Deletes at most `keys_max` expired keys. Commands do not see expired keys, but the memory is freed only here.
pub fn sweep(dataset: &mut Dataset, ctx: &mut Context, mut keys_max: usize) {
    // A library expires, too, if a restore has left it unfinished.
    for db in 0..=write::LIBRARIES {
        let all = &dataset.dbs[usize::from(db)];
        let (expiries, expired) =
            (all.expiries.clone(), all.count_expired(ctx.now_ms).min(keys_max));
        keys_max -= expired;
        for expiry in expiries.range(..expired) {
            let key = Bytes::from(&expiry.key);
            let delete = Write::Key { db, key: key.clone(), change: Change::Delete };
            Call::new(dataset, ctx).write(delete);
            if has_event_subscribers(ctx) {
                events::publish_expired(ctx, db, &key);
            }
        }
    }
}
