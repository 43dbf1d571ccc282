//! Commands of cache mode. They are evaluated on the local replica, so two nodes may decide differently.

use bytes::Bytes;
use rumormill_redis::reply::OK;
use rumormill_redis::words::{SYNTAX, option};

use super::super::session::{CommandEnv, Session};
use super::keys::delete_key;
use super::{Outcome, data};

/// Executes a write whose outcome depends on the local replica, such as `SETNX`, `APPEND` or `SPOP`.
pub(super) fn evaluate_locally(
    words: &[Bytes],
    _: &mut Session,
    env: &mut CommandEnv<'_>,
) -> Outcome {
    data::run(words, env)
}

/// `FLUSHALL`, `FLUSHDB`: deletes all keys of the local replica.
pub(super) fn flush(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    if words[1..].iter().any(|mode| !matches!(option(mode).as_str(), "SYNC" | "ASYNC")) {
        return Err(SYNTAX.into());
    }
    for key in env.replica.store().scan(0, usize::MAX).0 {
        delete_key(env, &key)?;
    }
    let collections = env.replica.store().collections_from(0);
    let keys: Vec<Bytes> = collections.map(|it| Bytes::copy_from_slice(it.key())).collect();
    for key in keys {
        env.replica.store_mut().remove_elements(env.now, &key);
    }
    Ok(OK)
}
