//! Commands on subscriptions: `SUBSCRIBE`, `PUBLISH`, `PUBSUB` and the like.

use bytes::Bytes;

use super::{ClientKey, TopicKind, Topics};
use crate::commands::{self, Command};
use crate::glob;
use crate::reply::{Fault, Protocol, Reply};
use crate::words::option;

/// Checks whether a subscriber may use a command. In RESP2, other replies could not be distinguished from messages.
///
/// # Errors
///
/// The command is not allowed.
pub fn permit<R>(command: &Command<R>, protocol: Protocol) -> Result<(), Fault> {
    let is_allowed = command.kind == commands::CommandKind::Listening
        || protocol == Protocol::Resp3
        || matches!(command.name, "quit" | "reset");
    if is_allowed {
        return Ok(());
    }
    Err(format!("Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context", command.name).into())
}

/// Kind of the topics that a command names.
fn topic_kind(name: &Bytes) -> TopicKind {
    match option(name).as_str() {
        "PSUBSCRIBE" | "PUNSUBSCRIBE" => TopicKind::Pattern,
        "SSUBSCRIBE" | "SUNSUBSCRIBE" | "SPUBLISH" => TopicKind::Shard,
        _ => TopicKind::Channel,
    }
}

/// Replies to `SUBSCRIBE` and similar commands: a reply for each name, with the number of subscriptions then.
/// Subscriptions of `SSUBSCRIBE` are counted separately.
struct SubscriptionReplies {
    command: String,
    /// Number of subscriptions that are not counted.
    uncounted: usize,
    all: Vec<Reply>,
}

impl SubscriptionReplies {
    fn new(topics: &Topics, client: ClientKey, command: &Bytes) -> Self {
        let shards = topics.of(client, TopicKind::Shard).len();
        let uncounted = match topic_kind(command) {
            TopicKind::Shard => topics.count(client) - shards,
            TopicKind::Channel | TopicKind::Pattern => shards,
        };
        Self { command: option(command).to_ascii_lowercase(), uncounted, all: Vec::new() }
    }

    fn add(&mut self, topics: &Topics, client: ClientKey, name: Option<Bytes>) {
        let count = Reply::count(topics.count(client) - self.uncounted);
        self.all.push(Reply::Push(vec![Reply::text(&self.command), Reply::maybe(name), count]));
    }
}

/// `SUBSCRIBE`, `PSUBSCRIBE`, `SSUBSCRIBE`.
///
/// # Errors
///
/// As [`Topics::subscribe`].
pub fn subscribe(topics: &mut Topics, client: ClientKey, words: &[Bytes]) -> Result<Reply, Fault> {
    let mut replies = SubscriptionReplies::new(topics, client, &words[0]);
    for name in &words[1..] {
        topics.subscribe(client, topic_kind(&words[0]), name)?;
        replies.add(topics, client, Some(name.clone()));
    }
    Ok(Reply::Several(replies.all))
}

/// `UNSUBSCRIBE`, `PUNSUBSCRIBE`, `SUNSUBSCRIBE`.
pub fn unsubscribe(topics: &mut Topics, client: ClientKey, words: &[Bytes]) -> Reply {
    let kind = topic_kind(&words[0]);
    let mut replies = SubscriptionReplies::new(topics, client, &words[0]);
    let names = if words.len() > 1 { words[1..].to_vec() } else { topics.of(client, kind) };
    for name in &names {
        topics.unsubscribe(client, kind, name);
        replies.add(topics, client, Some(name.clone()));
    }
    if names.is_empty() {
        // There is always a reply.
        replies.add(topics, client, None);
    }
    Reply::Several(replies.all)
}

/// Arguments of `PUBLISH` and `SPUBLISH`: kind of the channel, channel and message.
#[must_use]
pub fn published(words: &[Bytes]) -> (TopicKind, &Bytes, &Bytes) {
    (topic_kind(&words[0]), &words[1], &words[2])
}

/// `PUBSUB`.
///
/// # Errors
///
/// There are too many arguments.
pub fn pubsub(topics: &Topics, words: &[Bytes]) -> Result<Reply, Fault> {
    let subcommand = option(&words[1]);
    let kind = if subcommand.starts_with("SHARD") { TopicKind::Shard } else { TopicKind::Channel };
    match subcommand.as_str() {
        "NUMPAT" => return Ok(Reply::count(topics.all(TopicKind::Pattern).count())),
        "NUMSUB" | "SHARDNUMSUB" => {
            let count = |name| Reply::count(topics.audience(kind, name));
            let pairs =
                words[2..].iter().flat_map(|name| [Reply::Bytes(name.clone()), count(name)]);
            return Ok(Reply::List(pairs.collect()));
        }
        _ if words.len() > 3 => {
            let subcommand = subcommand.to_ascii_lowercase();
            return Err(format!(
                "unknown subcommand or wrong number of arguments for '{subcommand}'. Try PUBSUB HELP."
            )
            .into());
        }
        _ => {}
    }
    let is_wanted = |name: &&Bytes| words.get(2).is_none_or(|pattern| glob::matches(pattern, name));
    let names = topics.all(kind).filter(is_wanted);
    Ok(Reply::List(names.cloned().map(Reply::Bytes).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::words::words;

    fn line(reply: &Reply) -> String {
        let mut out = Vec::new();
        reply.encode(Protocol::Resp2, &mut out);
        String::from_utf8(out).unwrap().replace("\r\n", " ")
    }

    #[test]
    fn channels_of_spublish_are_separate() {
        let mut topics = Topics::default();
        let mut reply_to = |command: &str| {
            let words = words(command);
            line(&match &command[..3] {
                "uns" | "sun" => unsubscribe(&mut topics, 1, &words),
                "pub" => pubsub(&topics, &words).unwrap(),
                "spu" => {
                    let (kind, channel, message) = published(&words);
                    topics.deliver_by_name(0, kind, channel, message);
                    let mail = core::mem::take(&mut topics.mail);
                    Reply::List(mail.into_iter().map(|(_, message)| message).collect())
                }
                _ => subscribe(&mut topics, 1, &words).unwrap(),
            })
        };
        assert_eq!(reply_to("subscribe a b"), "*3 $9 subscribe $1 a :1 *3 $9 subscribe $1 b :2 ");
        assert_eq!(reply_to("ssubscribe a"), "*3 $10 ssubscribe $1 a :1 ");
        assert_eq!(reply_to("psubscribe *"), "*3 $10 psubscribe $1 * :3 ");
        assert_eq!(reply_to("pubsub shardchannels"), "*1 $1 a ");
        assert_eq!(reply_to("pubsub channels [b-z]"), "*1 $1 b ");
        assert_eq!(reply_to("spublish a hi"), "*1 *3 $8 smessage $1 a $2 hi ");
        assert_eq!(reply_to("sunsubscribe"), "*3 $12 sunsubscribe $1 a :0 ");
        assert_eq!(reply_to("sunsubscribe"), "*3 $12 sunsubscribe $-1 :0 ");
        assert_eq!(reply_to("unsubscribe a"), "*3 $11 unsubscribe $1 a :2 ");
    }
}
