//! Redis commands that wait for writes to be replicated or saved, such as `WAIT` and `SAVE`.
//!
//! In a cell, these commands reply at once, because a write is only acknowledged after a quorum has it.

use bytes::Bytes;
use rumormill_redis::reply::{Fault, OK, Reply};
use rumormill_redis::words::{SYNTAX, number, option, whole};

use super::introspection::CellView;
use super::{Outcome, SharedState};
use crate::disk::Fsync;
use crate::serve::wall_ms;

/// Handles `WAIT`. Reports the number of replicas in a quorum, which is the quorum's size without the leader.
pub(super) fn wait(_: &[Bytes], view: &CellView<'_>) -> Outcome {
    Ok(Reply::count(view.voters / 2))
}

/// Fails unless writes are synced before they are acknowledged. With any other policy, this server cannot know when the
/// other servers have synced.
fn check_synced(command: &str, shared: &SharedState) -> Result<(), Fault> {
    match shared.fsync {
        Fsync::Always => Ok(()),
        Fsync::Everysec => {
            Err(format!("{command} needs servers that run with --fsync always").into())
        }
    }
}

pub(super) fn waitaof(words: &[Bytes], view: &CellView<'_>) -> Outcome {
    if !(0..=1).contains(&number(&words[1])?) {
        return Err("value is out of range, value must between 0 and 1".into());
    }
    whole(&words[2])
        .filter(|count| *count >= 0)
        .ok_or("value is out of range, must be positive")?;
    if whole(&words[3]).ok_or("timeout is not an integer or out of range")? < 0 {
        return Err("timeout is negative".into());
    }
    check_synced("WAITAOF", view.shared)?;
    Ok(Reply::List(vec![Reply::Number(1), wait(words, view)?]))
}

pub(super) fn save(_: &[Bytes], view: &CellView<'_>) -> Outcome {
    check_synced("SAVE", view.shared).map(|()| OK)
}

pub(super) fn bgsave(words: &[Bytes], _: &SharedState) -> Outcome {
    if words.len() > 2 || words.get(1).is_some_and(|word| option(word) != "SCHEDULE") {
        return Err(SYNTAX.into());
    }
    Ok(Reply::Word("Background saving started"))
}

pub(super) fn bgrewriteaof(_: &[Bytes], _: &SharedState) -> Outcome {
    Ok(Reply::Word("Background append only file rewriting started"))
}

/// Handles `LASTSAVE`. Reports the current time, or one second earlier with `--fsync everysec`.
pub(super) fn lastsave(_: &[Bytes], shared: &SharedState) -> Outcome {
    let delay = i64::from(shared.fsync == Fsync::Everysec);
    Ok(Reply::Number((wall_ms() / 1_000).cast_signed() - delay))
}
