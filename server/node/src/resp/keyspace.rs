//! Keyspace notifications for subscribers of `__keyspace@0__:KEY` and `__keyevent@0__:EVENT`.

use bytes::Bytes;
use kv_store::{KeyEvent, Store};
use rumormill_redis::data::AccessTracker;
use rumormill_redis::topics::{ABOUT_KEYS, Topics};

use super::eviction;

/// Publishes the key events since the last call to local subscribers, whichever node made the write, and records
/// written keys as accessed.
pub(super) fn publish_events(
    store: &mut Store,
    topics: &mut Topics,
    access_tracker: &AccessTracker,
) {
    let has_subscribers = topics.is_any_about(ABOUT_KEYS);
    store.keep_events(has_subscribers || access_tracker.are_noted());
    let events = store.take_events();
    let written = events.iter().filter(|(_, event)| *event == KeyEvent::Set);
    eviction::record_access(access_tracker, written.map(|(key, _)| key), store.clock_ms());
    for (key, event) in events.into_iter().filter(|_| has_subscribers) {
        // Removing an element does not remove the key.
        let key_exists = store.collections(&key).next().is_some();
        let event = Bytes::from_static(match event {
            KeyEvent::Deleted | KeyEvent::Expired if key_exists => b"set",
            KeyEvent::Set => b"set",
            KeyEvent::Deleted => b"del",
            KeyEvent::Expired => b"expired",
        });
        topics.deliver(&channel(b"__keyspace@0__:", &key), &event);
        topics.deliver(&channel(b"__keyevent@0__:", &event), &key);
    }
}

fn channel(prefix: &[u8], suffix: &[u8]) -> Bytes {
    [prefix, suffix].concat().into()
}

#[cfg(test)]
mod tests {
    use kv_store::{Limits, Now, Origin, SetOptions};

    use super::*;
    use rumormill_redis::reply::Protocol;
    use rumormill_redis::topics::TopicKind;

    fn take_messages(topics: &mut Topics) -> String {
        let mut out = Vec::new();
        for (_, message) in core::mem::take(&mut topics.mail) {
            message.encode(Protocol::Resp2, &mut out);
        }
        String::from_utf8(out).unwrap().replace("\r\n", " ")
    }

    #[test]
    fn subscribers_receive_keyspace_notifications() {
        let origin = Origin { name: b"a"[..].into(), generation: 1 };
        let mut store = Store::new(origin, Limits::default(), [7; 16]);
        let mut topics = Topics::default();
        let now = |ms| Now { wall_ms: 1_000 + ms, steady_ms: ms };
        topics.subscribe(1, TopicKind::Pattern, &Bytes::from_static(b"*")).unwrap();
        publish_events(&mut store, &mut topics, &AccessTracker::default());
        store.set(now(0), b"early", b"1", SetOptions::default()).unwrap();
        publish_events(&mut store, &mut topics, &AccessTracker::default());
        assert_eq!(take_messages(&mut topics), "", "nobody asked for events");

        topics
            .subscribe(1, TopicKind::Channel, &Bytes::from_static(b"__keyevent@0__:expired"))
            .unwrap();
        topics.subscribe(2, TopicKind::Pattern, &Bytes::from_static(b"__keyspace@0__:k*")).unwrap();
        topics.unsubscribe(1, TopicKind::Pattern, &Bytes::from_static(b"*"));
        publish_events(&mut store, &mut topics, &AccessTracker::default());
        let how = SetOptions { expires: Some(1_500), ..SetOptions::default() };
        store.set(now(1), b"key", b"1", how).unwrap();
        store.delete(now(2), b"early").unwrap();
        publish_events(&mut store, &mut topics, &AccessTracker::default());
        let pattern = "$8 pmessage $17 __keyspace@0__:k* $18 __keyspace@0__:key";
        assert_eq!(take_messages(&mut topics), format!("*4 {pattern} $3 set "));
        store.pass_time(now(600));
        publish_events(&mut store, &mut topics, &AccessTracker::default());
        let expired = "*3 $7 message $22 __keyevent@0__:expired $3 key ";
        assert_eq!(take_messages(&mut topics), format!("*4 {pattern} $7 expired {expired}"));
    }
}
