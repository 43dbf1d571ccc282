//! Pub/Sub commands.

use bytes::Bytes;
use rumormill_redis::reply::Reply;

use super::super::session::{CommandEnv, Session};
use super::Outcome;

pub(super) fn subscribe(
    words: &[Bytes],
    session: &mut Session,
    env: &mut CommandEnv<'_>,
) -> Outcome {
    session.subscribe(&mut env.shared.topics, words)
}

pub(super) fn publish(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    Ok(Reply::count(publish_message(env, &words[1], &words[2])))
}

/// Sends a message to its subscribers on all nodes. Returns their number.
pub(super) fn publish_message(env: &mut CommandEnv<'_>, channel: &Bytes, message: &Bytes) -> usize {
    let topics = &mut env.shared.topics;
    topics.news.push((channel.clone(), message.clone()));
    topics.deliver(channel, message)
}
