//! Tells the other servers of the cell how many Redis pub/sub subscribers this server has.
//!
//! Each server knows only its own clients. Whenever its subscriptions change, a server therefore sends a *report* to
//! the other servers over the gossip layer. A report lists the number of subscribers for each *topic*, which is a
//! channel, a pattern or a shard channel.

use core::time::Duration;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use rumormill::{Channel, Delivery, EventKind, NodeName};
use rumormill_redis::topics::{CountReporter, Counts, NAME_LEN_MAX, Topic, TopicKind, Topics};
use rumormill_tokio::Cluster;
use tokio::time::interval;

use super::pubsub::PubSub;
use super::{gossip, wall_ms};
use crate::form::{Count, List, UpTo, form, from_bytes, to_bytes};

/// The gossip channel on which reports are sent.
const CHANNEL: Channel = Channel(8);
/// Interval at which changed counts are reported.
///
/// The first subscription to keyspace notifications is an exception: it is reported immediately.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of topics in a report.
const TOPICS_MAX: usize = 50_000;
/// Maximum length of all topic names in a report, in bytes.
const NAMES_LEN_MAX: usize = 256 << 10;

/// The subscriber counts of one server.
#[derive(Debug)]
struct SubscriberReport {
    server: Bytes,
    /// Time of the report on the sender's wall clock. Receivers use it to order the reports of one sender.
    at_ms: u64,
    topics: Vec<TopicCount>,
}

#[derive(Debug)]
struct TopicCount {
    kind: TopicKind,
    name: Bytes,
    clients: usize,
}

form!(
    impl struct SubscriberReport {
        server: UpTo<NAME_LEN_MAX>,
        at_ms: u64,
        topics: List<TopicCount, TOPICS_MAX>,
    }
);

form!(
    impl struct TopicCount {
        kind: TopicKind,
        name: UpTo<NAME_LEN_MAX>,
        clients: Count<{ u32::MAX as usize }>,
    }
);

form!(impl enum TopicKind {
    0 => Channel,
    1 => Pattern,
    2 => Shard,
});

impl SubscriberReport {
    fn new(server: &NodeName, at_ms: u64, topics: &Topics) -> Self {
        let mut budget = NAMES_LEN_MAX;
        let fits = |topic: &TopicCount| {
            let left = budget.checked_sub(topic.name.len());
            budget = left.unwrap_or_default();
            left.is_some()
        };
        let all = topics.listeners().map(|((kind, name), clients)| TopicCount {
            kind: *kind,
            name: name.clone(),
            clients,
        });
        let topics = all.take_while(fits).take(TOPICS_MAX).collect();
        Self { server: Bytes::copy_from_slice(server.as_bytes()), at_ms, topics }
    }

    fn counts(self) -> Counts {
        let topics = self.topics.into_iter();
        let pair =
            |TopicCount { kind, name, clients }| -> (Topic, usize) { ((kind, name), clients) };
        topics.map(pair).collect()
    }
}

/// Sends this server's counts and receives the other servers' counts, as long as the server runs.
pub(super) async fn exchange(cluster: Cluster, pubsub: Weak<PubSub>) {
    let mut events = cluster.events();
    let mut ticks = interval(REPORT_INTERVAL);
    let mut reporter = CountReporter::default();
    reporter.request_first_report();
    let Some(subscriptions_changed) =
        pubsub.upgrade().map(|pubsub| Arc::clone(&pubsub.subscriptions_changed))
    else {
        return;
    };
    loop {
        let event = tokio::select! {
            event = events.next() => match event {
                Some(event) => Some(event.fact),
                None => return,
            },
            _ = ticks.tick() => None,
            () = subscriptions_changed.notified() => None,
        };
        let Some(pubsub) = pubsub.upgrade() else { return };
        match event {
            Some(EventKind::Message { channel: CHANNEL, payload, .. }) => {
                if let Ok(report) = from_bytes::<SubscriberReport>(&payload, "listeners") {
                    let (server, at_ms) = (report.server.clone(), report.at_ms);
                    pubsub.topics().elsewhere.hear(server, at_ms, report.counts());
                }
            }
            Some(_) => {}
            None => {
                let others = gossip::other_servers(&cluster);
                let mut topics = pubsub.topics();
                if *reporter.peers() != others {
                    let is_live = |name: &[u8]| others.iter().any(|it| it.0.as_bytes() == name);
                    topics.elsewhere.keep(is_live);
                }
                let Some(due) = reporter.poll(topics.changes(), others, wall_ms()) else {
                    continue;
                };
                let own = cluster.call(|node, _| node.local().name.clone());
                let payload = to_bytes(&SubscriberReport::new(&own, due.at_ms, &topics));
                drop(topics);
                for (name, _) in &due.recipients {
                    // There is no need to retry: an unreachable server is sent a new report when it comes back.
                    let sent = cluster.call(|node, now| {
                        node.send(now, name, CHANNEL, &payload, Delivery::Reliable)
                    });
                    if let Err(error) = sent {
                        tracing::debug!(%name, %error, "cannot report subscriber counts to a server");
                    }
                }
            }
        }
    }
}
