//! `WATCH` and `EXEC`. A transaction is atomic on this node only: it replicates key by key.

use bytes::Bytes;
use rumormill_redis::commands::{Command, CommandKind};
use rumormill_redis::reply::{Fault, Reply};

use super::super::session::{CommandEnv, Session};
use super::{Handler, Outcome, REPLY_LEN_MAX, execute, find_command, leaving_fault, unsupported};

/// Returns a number that changes with every change of the key in the local replica.
fn version(key: &[u8], env: &CommandEnv<'_>) -> u64 {
    env.replica.store().version(key)
}

pub(super) fn watch(words: &[Bytes], session: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    forget_ended_watches(session);
    let is_cache = env.shared.is_cache;
    let version = |key: &Bytes| version(key, env);
    let reply = session.watch(
        words,
        is_cache.then_some(version).ok_or_else(|| unsupported::needs_cache("WATCH")),
    )?;
    let store = env.replica.store_mut();
    session.creation_watches.extend(words[1..].iter().filter_map(|key| store.watch_creation(key)));
    Ok(reply)
}

/// Drops the watches that a command such as `UNWATCH` or `DISCARD` has ended.
fn forget_ended_watches(session: &mut Session) {
    if !session.is_watching() {
        session.creation_watches = Vec::new();
    }
}

pub(super) fn exec(_: &[Bytes], session: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    forget_ended_watches(session);
    let (watched, commands) = session.exec()?;
    let was_created = session.creation_watches.drain(..).any(|watch| watch.has_fired());
    if was_created || watched.iter().any(|watched| version(&watched.key, env) != watched.version) {
        return Ok(Reply::NoList);
    }
    let found = commands.iter().map(|words| (find_command(words, env.node), words));
    let found: Vec<_> = found.collect();
    let writes = |found: &Result<&Command<Handler>, Fault>| {
        found.as_ref().is_ok_and(|command| command.kind == CommandKind::Write)
    };
    if env.is_leaving && found.iter().any(|(found, _)| writes(found)) {
        return Err(leaving_fault().aborted());
    }
    let (mut replies, mut len) = (Vec::new(), 0);
    for (found, words) in found {
        let outcome = found.and_then(|command| {
            // An `AUTH` in the transaction may have changed the caller since the command was queued.
            session.caller.authorize(command, words)?;
            execute(command, words, session, env)
        });
        // `WAIT` cannot block inside a transaction: it returns the current count.
        let reply = match session.wait.take() {
            Some(wait) => Reply::count(env.replica.count_acks(wait.write)),
            None => outcome.unwrap_or_else(Reply::Fault),
        };
        len += reply.wire_len();
        replies.push(if len > REPLY_LEN_MAX {
            len -= reply.wire_len();
            Reply::Fault("executed, but the transaction's replies are too long".into())
        } else {
            reply
        });
    }
    Ok(Reply::List(replies))
}
