//! Replicated maps among members on real sockets.

use rumormill_tokio::{Bytes, MAP_BYTES_MAX, Map, MapError, MapWatch};

use super::*;

async fn member_with_map(name: &str) -> (Cluster, Map) {
    let cluster = start(name, Config::quick()).await;
    let map = cluster.map("flags").await.unwrap();
    (cluster, map)
}

async fn next_change(watch: &mut MapWatch) -> Option<(String, Option<Bytes>)> {
    timeout(TIMEOUT, watch.next()).await.unwrap()
}

fn change(key: &str, value: Option<&'static str>) -> Option<(String, Option<Bytes>)> {
    Some((key.to_owned(), value.map(Bytes::from)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_member_has_all_values_after_join_and_after_opening_the_map() {
    let (ada, at_ada) = member_with_map("ada").await;
    for number in 0..2_000 {
        at_ada.set(&format!("key-{number:04}"), [b'v'; 300]).unwrap();
    }
    at_ada.set("large", vec![7; 1 << 20]).unwrap();
    at_ada.remove("key-0000").unwrap();

    let (bob, at_bob) = member_with_map("bob").await;
    bob.join(&[ada.local_addr()]).await.unwrap();
    assert_eq!(at_bob.iter().count(), 2_000);
    assert!(at_bob.iter().eq(at_ada.iter()) && at_bob.iter().is_sorted());

    let eve = start("eve", Config::memberlist()).await;
    eve.join(&[ada.local_addr()]).await.unwrap();
    assert!(eve.map("flags").await.unwrap().iter().eq(at_ada.iter()));
    assert_eq!(eve.map("other").await.unwrap().iter().count(), 0);
}

#[tokio::test]
async fn a_watch_reports_present_keys_then_changes_of_all_members_and_ends_with_the_member() {
    let ((ada, at_ada), (bob, at_bob)) =
        (member_with_map("ada").await, member_with_map("bob").await);
    at_ada.set("a", "1").unwrap();
    let mut events = bob.events();
    bob.join(&[ada.local_addr()]).await.unwrap();
    let mut watch = at_bob.watch();
    assert_eq!(next_change(&mut watch).await, change("a", Some("1")));
    at_bob.set("b", "2").unwrap();
    assert_eq!(next_change(&mut watch).await, change("b", Some("2")));
    at_ada.remove("a").unwrap();
    assert_eq!(next_change(&mut watch).await, change("a", None));
    bob.leave().await;
    assert_eq!(next_change(&mut watch).await, None);
    assert_eq!((at_bob.set("c", "3"), at_bob.get("b")), (Err(MapError::Left), Some("2".into())));
    while let Some(event) = events.next().await {
        let is_message = matches!(event.fact, EventKind::Rumor { .. } | EventKind::Message { .. });
        assert!(!is_message, "the application sees a message of the map: {event:?}");
    }
}

#[tokio::test]
async fn the_later_write_wins_when_two_clusters_merge() {
    let ((ada, at_ada), (bob, at_bob)) =
        (member_with_map("ada").await, member_with_map("bob").await);
    at_ada.set("removed", "early").unwrap();
    at_bob.set("set", "early").unwrap();
    sleep(Duration::from_millis(5)).await;
    at_bob.remove("removed").unwrap();
    at_ada.set("set", "late").unwrap();
    bob.join(&[ada.local_addr()]).await.unwrap();
    for map in [at_ada, at_bob] {
        until(&ada, "the maps merge", |_| map.iter().eq([("set".to_owned(), "late".into())])).await;
    }
}

#[tokio::test]
async fn writes_just_before_leave_are_at_another_member_and_the_next_boot_writes_on() {
    let (ada, at_ada) = member_with_map("ada").await;
    for boot in ["first", "second"] {
        let (bob, _) = member_with_map("bob").await;
        bob.join(&[ada.local_addr()]).await.unwrap();
        until(&ada, "ada accepts bob", |ada| ada.members().len() == 2).await;
        // Too long for a broadcast, and through a handle that is dropped at once.
        bob.map("flags").await.unwrap().set(boot, vec![1; 100_000]).unwrap();
        bob.leave().await;
        assert_eq!(at_ada.get(boot).map(|value| value.len()), Some(100_000), "{boot}");
    }
}

#[tokio::test]
async fn a_loop_that_watches_in_its_head_gets_each_key_once() {
    let (ada, map) = member_with_map("ada").await;
    for key in ["a", "b", "c"] {
        map.set(key, "").unwrap();
    }
    ada.leave().await;
    let mut keys = Vec::new();
    while let Some((key, _)) = map.watch().next().await {
        keys.push(key);
        assert!(keys.len() <= 3, "{keys:?}");
    }
    assert_eq!(keys, ["a", "b", "c"]);
}

#[tokio::test]
async fn writes_beyond_the_limits_are_refused() {
    let (_ada, map) = member_with_map("ada").await;
    assert_eq!(map.set("", "v"), Err(MapError::KeyLength { len: 0 }));
    assert_eq!(map.remove(&"k".repeat(513)), Err(MapError::KeyLength { len: 513 }));
    let value = vec![0; 1 << 20];
    assert_eq!(
        map.set("k", [&value[..], b"!"].concat()),
        Err(MapError::ValueTooLong { len: value.len() + 1 })
    );
    let fitting = (0..).take_while(|key: &u32| map.set(&key.to_string(), &value).is_ok()).count();
    assert_eq!(
        (fitting, map.set("k", &value)),
        (MAP_BYTES_MAX / value.len() - 1, Err(MapError::Full))
    );
    map.remove("0").unwrap();
    assert_eq!(map.set("k", &value), Ok(()));
}

#[test]
fn blocking_members_share_a_map() {
    let start =
        |name| blocking::Cluster::start(NodeOptions::quick(name, "127.0.0.1:0").unwrap()).unwrap();
    let (ada, bob) = (start("ada"), start("bob"));
    let at_ada = ada.map("flags").unwrap();
    at_ada.set("a", "1").unwrap();
    bob.join_hosts([format!("localhost:{}", ada.local_addr().port())]).unwrap();
    let at_bob = bob.map("flags").unwrap();
    assert_eq!(at_bob.get("a"), Some("1".into()));
    let mut watch = at_ada.watch();
    assert_eq!(watch.next(), change("a", Some("1")));
    at_bob.remove("a").unwrap();
    bob.leave();
    assert_eq!((watch.next(), at_ada.iter().count()), (change("a", None), 0));

    let mut owned = at_ada.watch_prefix("own");
    at_ada.set_owned("owned", "1").unwrap();
    assert_eq!(at_ada.set_owned_if_changed("owned", "1"), Ok(false));
    at_ada.set_with_ttl("brief", "1", Duration::ZERO).unwrap();
    at_ada.set_with_ttl("lasting", "1", 100 * TIMEOUT).unwrap();
    assert_eq!(owned.next(), change("owned", Some("1")));
    assert!(at_ada.iter_prefix("last").map(|(key, _)| key).eq(["lasting"]));
    let eve = start("eve");
    let at_eve = eve.restore_map("flags", &at_ada.snapshot()).unwrap();
    assert!(at_eve.iter().map(|(key, _)| key).eq(["lasting"]) && !at_eve.is_overfull());
    eve.join(&[ada.local_addr()]).unwrap();
    assert!(eve.figures().contains("rumormill_map_keys{map=\"flags\"} 2\n"), "{}", eve.figures());
}

#[test]
fn handles_can_cross_threads_and_a_caught_panic() {
    const fn check<T: Send + Sync + std::panic::UnwindSafe + std::panic::RefUnwindSafe>() {}
    check::<Map>();
    check::<MapWatch>();
    check::<rumormill_tokio::Election>();
    check::<rumormill_tokio::Group>();
    check::<rumormill_tokio::Keys>();
    check::<rumormill_tokio::Request>();
}
