//! Pub/Sub commands.

use bytes::Bytes;
use rumormill_redis::reply::{Fault, Reply};

use super::super::fanout::{CHANNEL_LEN_MAX, MESSAGE_LEN_MAX};
use super::super::session::{CommandEnv, Session};
use super::{Outcome, leaving_fault};

pub(super) fn subscribe(
    words: &[Bytes],
    session: &mut Session,
    env: &mut CommandEnv<'_>,
) -> Outcome {
    session.subscribe(&mut env.shared.topics, words)
}

pub(super) fn publish(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    check_message(env, &words[1], &words[2])?;
    Ok(Reply::count(publish_message(env, &words[1], &words[2])))
}

/// Checks that a message can be sent to the other nodes, if there are any.
pub(super) fn check_message(
    env: &CommandEnv<'_>,
    channel: &[u8],
    message: &[u8],
) -> Result<(), Fault> {
    if env.replica.members() == 0 {
        Ok(())
    } else if env.is_leaving {
        Err(leaving_fault())
    } else if channel.len() > CHANNEL_LEN_MAX {
        Err(format!("the channel's name is too long: use {CHANNEL_LEN_MAX} bytes at most").into())
    } else if message.len() > MESSAGE_LEN_MAX {
        Err(format!("the message is too long: use {MESSAGE_LEN_MAX} bytes at most").into())
    } else {
        Ok(())
    }
}

/// Sends a message that has passed [`check_message`] to its subscribers on all nodes. Returns their number.
pub(super) fn publish_message(env: &mut CommandEnv<'_>, channel: &Bytes, message: &Bytes) -> usize {
    let topics = &mut env.shared.topics;
    // Only a node that is alone accepts a longer message.
    if channel.len() <= CHANNEL_LEN_MAX && message.len() <= MESSAGE_LEN_MAX {
        topics.news.push((channel.clone(), message.clone()));
        env.shared.published_len += channel.len() + message.len();
    }
    topics.deliver(channel, message)
}
