//! String commands, including counters.

use bytes::Bytes;
use kv_store::{KEY_OVERHEAD, SetOptions, WriteError};
use rumormill_redis::expiry;
use rumormill_redis::reply::{Fault, OK, Reply};
use rumormill_redis::words::{NO_NUMBER, number};

use super::super::session::{CommandEnv, Session};
use super::keys::delete_key;
use super::{Outcome, REPLY_LEN_MAX, cache, data, has_elements, write_fault};

pub(super) fn get(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    Ok(Reply::maybe(env.replica.store().get(&words[1])))
}

pub(super) fn mget(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let (mut values, mut len) = (Vec::new(), 0);
    env.replica.store().prefetch(words[1..].iter().map(AsRef::as_ref));
    for key in &words[1..] {
        let value = Reply::maybe(env.replica.store().get(key));
        len += value.wire_len();
        if len > REPLY_LEN_MAX {
            return Err(
                format!("these values have over {REPLY_LEN_MAX} bytes: ask for fewer").into()
            );
        }
        values.push(value);
    }
    Ok(Reply::List(values))
}

pub(super) fn strlen(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    Ok(Reply::count(env.replica.store().get(&words[1]).map_or(0, |value| value.len())))
}

pub(super) fn set(words: &[Bytes], session: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let options = expiry::SetOptions::read(&words[3..], true)?;
    if options.only_if_there.is_some() {
        return cache::evaluate_locally(words, session, env);
    }
    let (key, store) = (&words[1], env.replica.store());
    let old = options.wants_old.then(|| Reply::maybe(store.get(key)));
    let kept = options.keeps_end.then(|| store.expires(key)).flatten().flatten();
    let end = options.end(&words[0], store.clock_ms())?.or(kept);
    put(env, key, &words[2], end)?;
    Ok(old.unwrap_or(OK))
}

fn put(
    env: &mut CommandEnv<'_>,
    key: &Bytes,
    value: &Bytes,
    end: Option<u64>,
) -> Result<(), Fault> {
    let options = SetOptions { expires: end, ..SetOptions::default() };
    env.replica.store_mut().set(env.now, key, value, options).map_err(write_fault)?;
    Ok(())
}

pub(super) fn getset(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    if has_elements(env.replica.store(), &words[1]) {
        return data::run(words, env);
    }
    let old = Reply::maybe(env.replica.store().get(&words[1]));
    put(env, &words[1], &words[2], None)?;
    Ok(old)
}

pub(super) fn setex(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let unit = if words[0].eq_ignore_ascii_case(b"setex") { "EX" } else { "PX" };
    let end = expiry::read(unit, &words[2], &words[0], env.replica.store().clock_ms())?;
    put(env, &words[1], &words[3], Some(end))?;
    Ok(OK)
}

pub(super) fn mset(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let (pairs, rest) = words[1..].as_chunks::<2>();
    if !rest.is_empty() {
        return Err("wrong number of arguments for 'mset' command".into());
    }
    // Validate first, so that an invalid pair leaves all keys unchanged.
    for [key, value] in pairs {
        kv_store::check(key, value).map_err(write_fault)?;
    }
    env.replica.store().prefetch(pairs.iter().map(|[key, _]| &key[..]));
    if pairs.len() > 1 {
        // The store must not fill up between two pairs either.
        let store = env.replica.store();
        let growth_of = |[key, value]: &[Bytes; 2]| match store.get(key) {
            Some(old) => value.len().saturating_sub(old.len()),
            None => key.len() + value.len() + KEY_OVERHEAD,
        };
        let growth: usize = pairs.iter().map(growth_of).sum();
        // A full store still takes values that are no longer than the old ones.
        if growth > 0 {
            store.check_room(growth).map_err(write_fault)?;
        }
    }
    for [key, value] in pairs {
        put(env, key, value, None)?;
    }
    Ok(OK)
}

pub(super) fn getdel(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    if has_elements(env.replica.store(), &words[1]) {
        return data::run(words, env);
    }
    let old = env.replica.store().get(&words[1]);
    delete_key(env, &words[1])?;
    Ok(Reply::maybe(old))
}

pub(super) fn getex(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let (options, key) = (expiry::SetOptions::read(&words[2..], false)?, &words[1]);
    let store = env.replica.store();
    let value = store.get(key);
    let end = match options.end(&words[0], store.clock_ms()) {
        // Redis validates the expiry only if the key exists.
        Err(_) if value.is_none() => return Ok(Reply::Nothing),
        end => end?,
    };
    match end {
        Some(end) if end <= store.clock_ms() => drop(delete_key(env, key)?),
        None if !options.is_for_good => {}
        end => drop(env.replica.store_mut().expire(env.now, key, end)),
    }
    Ok(Reply::maybe(value))
}

pub(super) fn incr(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    add(env, &words[1], 1)
}

pub(super) fn decr(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    add(env, &words[1], -1)
}

pub(super) fn incrby(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    add(env, &words[1], number(&words[2])?)
}

pub(super) fn decrby(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let amount = number(&words[2])?.checked_neg().ok_or("decrement would overflow")?;
    add(env, &words[1], amount)
}

fn add(env: &mut CommandEnv<'_>, key: &Bytes, amount: i64) -> Outcome {
    match env.replica.store_mut().add(env.now, key, amount) {
        Ok((sum, _)) => Ok(Reply::Number(sum)),
        Err(WriteError::NotANumber) => Err(NO_NUMBER.into()),
        Err(WriteError::Overflow) => Err("increment or decrement would overflow".into()),
        Err(other) => Err(write_fault(other)),
    }
}
