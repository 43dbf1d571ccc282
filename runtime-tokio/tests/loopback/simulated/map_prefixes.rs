//! Reads and watches of the keys with a prefix.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use bytes::Bytes;
use rumormill_tokio::simulation::simulate;
use tokio::time::{sleep, timeout};

use super::map_entries::start_with_maps;
use super::{MINUTE, SECOND};

fn change(key: &str, value: Option<&'static str>) -> Option<(String, Option<Bytes>)> {
    Some((key.to_owned(), value.map(Bytes::from)))
}

#[test]
fn a_read_by_prefix_returns_exactly_the_visible_keys_that_begin_with_it() {
    simulate(0..1, async |sim| {
        let ([_ada, bob], [at_ada, at_bob]) = start_with_maps(&sim, ["ada", "bob"]).await;
        for key in ["a/2", "a/", "a/1", "a", "a0", "b/a/", "ä/1", "a/removed"] {
            at_bob.set(key, key)?;
        }
        at_bob.remove("a/removed")?;
        at_bob.set_with_ttl("a/expired", "", SECOND / 2)?;
        at_bob.set_owned("a/hidden", "")?;
        bob.leave().await;
        sleep(SECOND).await;
        let read = |prefix| at_ada.iter_prefix(prefix).collect::<Vec<_>>();
        assert_eq!(read("a/"), ["a/", "a/1", "a/2"].map(|key| (key.to_owned(), key.into())));
        assert_eq!([read("ä").len(), read("a/1/").len(), read("").len()], [1, 0, 7]);
        Ok(())
    });
}

#[test]
fn a_watch_by_prefix_reports_its_present_keys_and_then_only_their_changes() {
    simulate(0..1, async |sim| {
        let ([ada, bob], [at_ada, at_bob]) = start_with_maps(&sim, ["ada", "bob"]).await;
        at_ada.set("in/old", "1")?;
        at_ada.set("out/old", "1")?;
        let mut watch = at_ada.watch_prefix("in/");
        assert_eq!(watch.next().await, change("in/old", Some("1")));
        at_bob.set_owned("out/owned", "2")?;
        at_bob.set_owned("in/owned", "2")?;
        assert_eq!(watch.next().await, change("in/owned", Some("2")));
        at_bob.remove("out/old")?;
        at_bob.remove("in/old")?;
        assert_eq!(watch.next().await, change("in/old", None));
        bob.leave().await;
        assert_eq!(watch.next().await, change("in/owned", None));
        assert!(timeout(MINUTE, watch.next()).await.is_err());
        assert_eq!(tokio::join!(watch.next(), ada.leave()).0, None);
        Ok(())
    });
}

#[test]
fn a_change_of_another_key_does_not_wake_the_reader() {
    struct Flag(AtomicBool);

    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    simulate(0..1, async |sim| {
        let (_ada, [map]) = start_with_maps(&sim, ["ada"]).await;
        let was_woken = Arc::new(Flag(AtomicBool::new(false)));
        let waker = Waker::from(Arc::clone(&was_woken));
        let mut watch = map.watch_prefix("in/");
        let mut next = Box::pin(watch.next());
        assert!(next.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        for (key, wakes) in [("out/key", false), ("in/key", true)] {
            map.set(key, "1")?;
            assert_eq!(was_woken.0.load(Ordering::Relaxed), wakes, "{key}");
        }
        Ok(())
    });
}

#[test]
fn watches_that_a_loop_opens_again_are_resumed_separately_for_each_prefix() {
    simulate(0..1, async |sim| {
        let (_ada, [map]) = start_with_maps(&sim, ["ada"]).await;
        ["a1", "a2", "b1", "b2"].into_iter().try_for_each(|key| map.set(key, "v"))?;
        for (prefix, key) in [("a", "a1"), ("b", "b1"), ("a", "a2"), ("b", "b2")] {
            assert_eq!(map.watch_prefix(prefix).next().await, change(key, Some("v")));
        }
        Ok(())
    });
}
