//! `GOSSIP` subcommands, an extension of Redis: this node's view of the cluster and the store.
//!
//! `MEMBERS` and `HEALTH` read no keys. They work while the store is loading, so that an operator can see why it waits.

use bytes::Bytes;
use kv_config::names;
use kv_store::CollectionKind;
use rumormill::Member;
use rumormill_redis::reply::Reply;

use super::super::session::{CommandEnv, Session};
use super::{Outcome, check_loaded};

pub(super) fn members(_: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    Ok(Reply::List(env.node.members().map(|member| describe_member(&member)).collect()))
}

pub(super) fn health(_: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let written = env.replica.store().last_write();
    let numbers = [
        ("health", i64::from(env.node.health())),
        ("live_members", to_i64(env.node.live_members())),
        ("other_stores", to_i64(env.replica.members())),
        ("silent_stores", to_i64(env.replica.silent_members())),
        ("have_all_we_wrote", to_i64(env.replica.count_acks(written))),
        ("clock_behind_ms", env.replica.clock_behind_ms().unwrap_or(0)),
    ];
    Ok(Reply::map(numbers.map(|(name, number)| (name, Reply::Number(number))).into()))
}

pub(super) fn digest(_: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    check_loaded(env)?;
    Ok(Reply::text(format!("{:016x}", env.replica.store().digest())))
}

pub(super) fn key(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    check_loaded(env)?;
    let (key, store) = (&words[2], env.replica.store());
    let mut lines = store.describe(key);
    for found in store.collections(key) {
        let name = match found.kind() {
            CollectionKind::Hash => "hash",
            CollectionKind::Set => "set",
            CollectionKind::Sketches => "hyperloglog",
            CollectionKind::Sorted => "sorted set",
        };
        lines.push(format!("{name}, elements: {}", found.len()));
    }
    Ok(Reply::List(lines.into_iter().map(Reply::text).collect()))
}

fn describe_member(member: &Member<'_>) -> Reply {
    Reply::map(vec![
        ("name", Reply::text(names::text(member.name))),
        ("addr", Reply::text(member.addr.to_string())),
        ("state", Reply::text(member.state.to_string())),
    ])
}

fn to_i64(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
