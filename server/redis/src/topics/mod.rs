//! Subscriptions to channels, and delivery of messages.

pub mod commands;
mod event_filter;
mod remote;

use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::glob;
use crate::reply::{Fault, Reply};
pub use event_filter::EventFilter;
pub use remote::{CountReporter, Counts, DueReport, RemoteListeners};

/// Prefix of all channels for keyspace notifications.
pub const ABOUT_KEYS: &[u8] = b"__key";
/// Maximum length of a channel's name in bytes.
pub const NAME_LEN_MAX: usize = 512;
/// Maximum number of subscriptions of a client.
const SUBSCRIPTIONS_MAX: usize = 10_000;
/// Approximate memory of a subscription without the name, in bytes.
const SUBSCRIPTION_OVERHEAD: usize = 256;

/// Key of a connected client at the server.
pub type ClientKey = u64;
/// Pseudo-client that is subscribed while `notify-keyspace-events` is set, so that other servers publish notifications
/// even if no client names a notification channel.
const NOTIFIED_CLIENTS: ClientKey = ClientKey::MAX;

/// Kind of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicKind {
    /// Channel, by name.
    Channel,
    /// All channels that match a pattern.
    Pattern,
    /// Channel of `SPUBLISH`, by name. Separate from all other channels, and never matched by a pattern.
    Shard,
}

/// Subject of a subscription: a channel or a pattern.
pub type Topic = (TopicKind, Bytes);

/// Subscriptions of a client.
#[derive(Debug, Default)]
struct Subscriptions {
    topics: BTreeSet<Topic>,
    /// Memory that the subscriptions take, in bytes.
    bytes: usize,
}

/// Subscriptions of all clients of a server.
#[derive(Debug, Default)]
pub struct Topics {
    /// Subscribers of each topic, with the time of the subscription on the steady clock in milliseconds.
    listeners: BTreeMap<Topic, BTreeMap<ClientKey, u64>>,
    of_client: BTreeMap<ClientKey, Subscriptions>,
    /// Numbers of subscribers at other nodes.
    pub elsewhere: RemoteListeners,
    /// Number of changes to subscriptions so far.
    changes: u64,
    /// Present time on the steady clock in milliseconds.
    pub now_ms: u64,
    /// Messages that the server has to send to its clients.
    pub mail: Vec<(ClientKey, Reply)>,
    /// Published messages that have yet to be sent to other nodes, each after the channel.
    pub news: Vec<(Bytes, Bytes)>,
    /// Keyspace notifications that are published here.
    event_filter: EventFilter,
}

impl Topics {
    /// Number of subscriptions of a client.
    #[must_use]
    pub fn count(&self, client: ClientKey) -> usize {
        self.of_client.get(&client).map_or(0, |own| own.topics.len())
    }

    /// Memory that a client's subscriptions take, in bytes.
    #[must_use]
    pub fn bytes(&self, client: ClientKey) -> usize {
        self.of_client.get(&client).map_or(0, |own| own.bytes)
    }

    /// Clients with subscriptions, and the number of subscriptions of each.
    pub fn clients(&self) -> impl Iterator<Item = (ClientKey, usize)> {
        self.of_client.iter().map(|(&client, own)| (client, own.topics.len()))
    }

    /// Adds a subscription.
    ///
    /// # Errors
    ///
    /// The client has too many subscriptions, or the name is too long.
    pub fn subscribe(
        &mut self,
        client: ClientKey,
        kind: TopicKind,
        name: &Bytes,
    ) -> Result<(), Fault> {
        if name.len() > NAME_LEN_MAX {
            return Err(format!("a channel's name has {NAME_LEN_MAX} bytes at most").into());
        }
        let own = self.of_client.entry(client).or_default();
        if own.topics.len() >= SUBSCRIPTIONS_MAX {
            return Err(format!("a client has {SUBSCRIPTIONS_MAX} subscriptions at most").into());
        }
        // The name may be a slice of a longer buffer, and would keep the whole buffer in memory.
        let topic = (kind, Bytes::copy_from_slice(name));
        if own.topics.insert(topic.clone()) {
            own.bytes += name.len() + SUBSCRIPTION_OVERHEAD;
            self.listeners.entry(topic).or_default().insert(client, self.now_ms);
            self.changes += 1;
        }
        Ok(())
    }

    /// Removes a subscription.
    pub fn unsubscribe(&mut self, client: ClientKey, kind: TopicKind, name: &Bytes) {
        let topic = (kind, name.clone());
        if let Some(own) = self.of_client.get_mut(&client) {
            if own.topics.remove(&topic) {
                own.bytes -= name.len() + SUBSCRIPTION_OVERHEAD;
            }
            if own.topics.is_empty() {
                self.of_client.remove(&client);
            }
        }
        if let Some(listeners) = self.listeners.get_mut(&topic) {
            listeners.remove(&client);
            self.changes += 1;
            if listeners.is_empty() {
                self.listeners.remove(&topic);
            }
        }
    }

    /// Selects the keyspace notifications to publish. Until a client does so, all notifications are delivered, but only
    /// to clients that name the channel.
    pub fn tell_events(&mut self, filter: EventFilter) {
        let name = Bytes::from_static(ABOUT_KEYS);
        // Other servers see this subscription, so that they publish notifications, too.
        if filter.as_str().is_empty() {
            self.unsubscribe(NOTIFIED_CLIENTS, TopicKind::Channel, &name);
        } else {
            let _ = self.subscribe(NOTIFIED_CLIENTS, TopicKind::Channel, &name);
        }
        self.event_filter = filter;
    }

    /// Keyspace notifications that are published here.
    #[must_use]
    pub const fn wish(&self) -> &EventFilter {
        &self.event_filter
    }

    /// Names of a client's subscriptions of a kind.
    #[must_use]
    pub fn of(&self, client: ClientKey, kind: TopicKind) -> Vec<Bytes> {
        let own = self.of_client.get(&client).into_iter().flat_map(|own| &own.topics);
        own.filter(|topic| topic.0 == kind).map(|topic| topic.1.clone()).collect()
    }

    /// Removes all subscriptions of a client.
    pub fn remove(&mut self, client: ClientKey) {
        for kind in [TopicKind::Channel, TopicKind::Pattern, TopicKind::Shard] {
            for name in self.of(client, kind) {
                self.unsubscribe(client, kind, &name);
            }
        }
    }

    /// Delivers a message to the subscribers at this node. Returns the number of subscribers at all nodes.
    pub fn deliver(&mut self, channel: &Bytes, message: &Bytes) -> usize {
        self.deliver_from(u64::MAX, channel, message);
        self.reach(TopicKind::Channel, channel)
    }

    /// Number of clients at all nodes that receive a message to a channel.
    #[must_use]
    pub fn reach(&self, kind: TopicKind, channel: &Bytes) -> usize {
        let by_name = self.audience(kind, channel);
        if kind != TopicKind::Channel {
            return by_name;
        }
        let here = self.patterns_of(channel).map(|(_, clients)| clients.len());
        let elsewhere = self.elsewhere.sum().range(all_patterns());
        let elsewhere = elsewhere.filter(|((_, pattern), _)| glob::matches(pattern, channel));
        by_name + here.sum::<usize>() + elsewhere.map(|(_, count)| count).sum::<usize>()
    }

    /// Patterns that match a channel, each with the subscribers at this node.
    fn patterns_of(
        &self,
        channel: &Bytes,
    ) -> impl Iterator<Item = (&Bytes, &BTreeMap<ClientKey, u64>)> {
        let patterns = self.listeners.range(all_patterns());
        let patterns = patterns.map(|((_, pattern), clients)| (pattern, clients));
        patterns.filter(move |(pattern, _)| glob::matches(pattern, channel))
    }

    /// Delivers a message that was published at a time to the clients of this node that were subscribed then. Returns
    /// the number of deliveries.
    pub fn deliver_from(&mut self, at_ms: u64, channel: &Bytes, message: &Bytes) -> usize {
        if !self.event_filter.has(channel, message) {
            return 0;
        }
        let before = self.mail.len();
        self.deliver_by_name(at_ms, TopicKind::Channel, channel, message);
        let mut mail = core::mem::take(&mut self.mail);
        for (pattern, clients) in self.patterns_of(channel) {
            let push = [Reply::word("pmessage"), Reply::Bytes(pattern.clone())].into_iter();
            let push = Reply::Push(push.chain(channel_and_message(channel, message)).collect());
            mail.extend(subscribed_at(clients, at_ms).map(|client| (client, push.clone())));
        }
        self.mail = mail;
        self.mail.len() - before
    }

    /// Like [`deliver_from`](Self::deliver_from), only for subscribers to the channel itself, not to patterns.
    pub fn deliver_by_name(
        &mut self,
        at_ms: u64,
        kind: TopicKind,
        channel: &Bytes,
        message: &Bytes,
    ) {
        let what = if kind == TopicKind::Shard { "smessage" } else { "message" };
        if let Some(clients) = self.listeners.get(&(kind, channel.clone())) {
            let push = [Reply::word(what)].into_iter().chain(channel_and_message(channel, message));
            let push = Reply::Push(push.collect());
            self.mail.extend(subscribed_at(clients, at_ms).map(|client| (client, push.clone())));
        }
    }

    /// Topics, each with the number of subscribers at this node.
    pub fn listeners(&self) -> impl Iterator<Item = (&Topic, usize)> {
        self.listeners.iter().map(|(topic, clients)| (topic, clients.len()))
    }

    /// Returns whether there are no subscriptions at this node.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.listeners.is_empty()
    }

    /// Number that differs after each change to the subscriptions at this node.
    #[must_use]
    pub const fn changes(&self) -> u64 {
        self.changes
    }

    /// Topics of a kind that have subscribers at any node.
    fn all(&self, kind: TopicKind) -> impl Iterator<Item = &Bytes> {
        let elsewhere = self.elsewhere.sum().keys();
        let elsewhere = elsewhere.filter(|topic| !self.listeners.contains_key(*topic));
        let all = self.listeners.keys().chain(elsewhere);
        all.filter(move |(found, name)| *found == kind && name != ABOUT_KEYS).map(|(_, name)| name)
    }

    /// Number of clients at all nodes that are subscribed to the channel by name.
    #[must_use]
    pub fn audience(&self, kind: TopicKind, channel: &Bytes) -> usize {
        let topic = (kind, channel.clone());
        let elsewhere = self.elsewhere.sum().get(&topic).copied().unwrap_or(0);
        self.listeners.get(&topic).map_or(0, BTreeMap::len) + elsewhere
    }

    /// Returns whether anyone at this node is subscribed to a channel or a pattern with a prefix.
    #[must_use]
    pub fn is_any_about(&self, prefix: &'static [u8]) -> bool {
        has_any_about(&self.listeners, prefix)
    }
}

fn has_any_about<T>(topics: &BTreeMap<Topic, T>, prefix: &'static [u8]) -> bool {
    [TopicKind::Channel, TopicKind::Pattern].into_iter().any(|kind| {
        let next = topics.range((kind, Bytes::from_static(prefix))..).next();
        next.is_some_and(|((found, name), _)| *found == kind && name.starts_with(prefix))
    })
}

/// Range of all topics that are patterns.
const fn all_patterns() -> Range<Topic> {
    (TopicKind::Pattern, Bytes::new())..(TopicKind::Shard, Bytes::new())
}

fn channel_and_message(channel: &Bytes, message: &Bytes) -> [Reply; 2] {
    [Reply::Bytes(channel.clone()), Reply::Bytes(message.clone())]
}

fn subscribed_at(
    clients: &BTreeMap<ClientKey, u64>,
    at_ms: u64,
) -> impl Iterator<Item = ClientKey> {
    clients.iter().filter(move |&(_, &since_ms)| since_ms <= at_ms).map(|(&client, _)| client)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_of_a_subscription_is_counted_once() {
        let (mut topics, name) = (Topics::default(), Bytes::from_static(b"news"));
        for _ in 0..2 {
            topics.subscribe(1, TopicKind::Channel, &name).unwrap();
        }
        assert_eq!(topics.bytes(1), name.len() + SUBSCRIPTION_OVERHEAD);
        topics.subscribe(1, TopicKind::Pattern, &name).unwrap();
        for _ in 0..2 {
            topics.unsubscribe(1, TopicKind::Channel, &name);
        }
        assert_eq!(topics.bytes(1), name.len() + SUBSCRIPTION_OVERHEAD);
        topics.remove(1);
        assert_eq!(topics.bytes(1), 0);
    }

    #[test]
    fn remote_subscribers_are_counted_and_old_messages_not_delivered() {
        let mut topics = Topics::default();
        let name = |name: &'static str| Bytes::from_static(name.as_bytes());
        topics.now_ms = 100;
        topics.subscribe(1, TopicKind::Channel, &name("news")).unwrap();
        topics.now_ms = 200;
        topics.subscribe(2, TopicKind::Pattern, &name("n*")).unwrap();
        topics.subscribe(1, TopicKind::Channel, &name("news")).unwrap();
        let receivers = |topics: &mut Topics| -> Vec<ClientKey> {
            core::mem::take(&mut topics.mail).into_iter().map(|(client, _)| client).collect()
        };
        for (at_ms, clients) in [(99, &[][..]), (100, &[1]), (200, &[1, 2])] {
            topics.deliver_from(at_ms, &name("news"), &name("hello"));
            assert_eq!(receivers(&mut topics), clients, "published at {at_ms}");
        }
        let counts =
            [((TopicKind::Channel, name("news")), 3), ((TopicKind::Channel, name("old")), 1)];
        let patterns =
            [((TopicKind::Pattern, name("n*")), 5), ((TopicKind::Pattern, name("x")), 7)];
        let counts = Counts::from_iter(counts.into_iter().chain(patterns));
        topics.elsewhere.hear(name("b"), 1, counts);
        let count = |kind| topics.all(kind).count();
        assert_eq!((count(TopicKind::Channel), count(TopicKind::Pattern)), (2, 2));
        assert_eq!(topics.audience(TopicKind::Channel, &name("news")), 4);
        assert_eq!(topics.deliver(&name("news"), &name("hello")), 2 + 3 + 5);
    }
}
