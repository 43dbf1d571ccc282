//! `WATCH` and `EXEC`. A transaction is atomic on this node only: it replicates key by key.

use bytes::Bytes;
use rumormill_redis::commands::CommandKind;
use rumormill_redis::reply::{Fault, Reply};

use super::super::session::{CommandEnv, Session};
use super::{
    Outcome, REPLY_LEN_MAX, accesses_keys, check_loaded, execute, find_command, leaving_fault,
    unsupported,
};

/// Returns a number that changes with every change of the key in the local replica.
fn version(key: &[u8], env: &CommandEnv<'_>) -> u64 {
    env.replica.store().version(key)
}

pub(super) fn watch(words: &[Bytes], session: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    forget_ended_watches(session);
    let permission = if env.shared.is_cache {
        Ok(())
    } else {
        check_loaded(env).and_then(|()| Err(unsupported::needs_cache("WATCH", env.node)))
    };
    // The session must learn of a refusal, so that the next transaction fails instead of running unprotected.
    let reply = session.watch(words, permission.map(|()| |key: &Bytes| version(key, env)))?;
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
    // The node may have begun to load or to leave since the commands were queued.
    let mut queued = found.iter().filter_map(|(found, _)| found.as_ref().ok().copied());
    if queued.clone().any(accesses_keys) {
        check_loaded(env).map_err(Fault::aborted)?;
    }
    if env.is_leaving && queued.any(|command| command.kind == CommandKind::Write) {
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
