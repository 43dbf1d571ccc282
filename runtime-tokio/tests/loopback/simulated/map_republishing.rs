//! A member publishes its state on a timer, and only the changes are sent.

use std::cell::Cell;

use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Map, MapError};
use tokio::time::{sleep, timeout};

use super::map_entries::start_with_maps;
use super::{HOSTS, MINUTE, SECOND};

/// Returns the bytes that three members send in 20 s, while one of them calls `republish` ten times a second.
fn measure_traffic(republish: impl Fn(&Map) -> Result<(), MapError>) -> u64 {
    let traffic = Cell::new(0);
    simulate([1], async |sim| {
        let (members, maps) = start_with_maps(&sim, HOSTS).await;
        maps[0].set_owned("ada", [7; 500])?;
        sleep(MINUTE).await;
        let count_bytes = || -> u64 {
            members.iter().map(|member| member.call(|node, _| node.stats().bytes_sent)).sum()
        };
        let before = count_bytes();
        for _ in 0..200 {
            republish(&maps[0])?;
            sleep(SECOND / 10).await;
        }
        traffic.set(count_bytes() - before);
        Ok(())
    });
    traffic.get()
}

#[test]
fn republishing_an_unchanged_value_sends_no_more_than_an_idle_member() {
    let idle = measure_traffic(|_| Ok(()));
    assert_eq!(measure_traffic(|map| map.set_owned_if_changed("ada", [7; 500]).map(drop)), idle);
    // Programs may use the plain call as a heartbeat, so each of its values still travels to both other members.
    assert!(measure_traffic(|map| map.set_owned("ada", [7; 500])) > idle + 200 * 2 * 500);
}

#[test]
fn a_value_is_written_unless_this_member_already_owns_it() {
    simulate(0..1, async |sim| {
        let ([ada, _bob], [at_ada, at_bob]) = start_with_maps(&sim, ["ada", "bob"]).await;
        at_ada.set("plain", "v")?;
        at_ada.set_with_ttl("expiring", "v", MINUTE)?;
        at_bob.set_owned("foreign", "v")?;
        at_ada.set_owned("changed", "old")?;
        at_ada.set_owned("removed", "v")?;
        at_ada.remove("removed")?;
        sleep(SECOND).await;
        let keys = ["plain", "expiring", "foreign", "changed", "removed", "new"];
        for key in keys {
            assert_eq!(at_ada.set_owned_if_changed(key, "v"), Ok(true), "{key}");
        }
        sleep(SECOND).await;
        let mut watch = at_bob.watch();
        for _ in keys {
            assert_eq!(watch.next().await.unwrap().1, Some("v".into()));
        }
        for key in keys {
            assert_eq!(at_ada.set_owned_if_changed(key, "v"), Ok(false), "{key}");
            assert_eq!(at_bob.remove(key), Err(MapError::Owned), "{key}");
        }
        assert!(timeout(2 * MINUTE, watch.next()).await.is_err());
        assert_eq!(at_ada.set_owned_if_changed("", "v"), Err(MapError::KeyLength { len: 0 }));
        ada.leave().await;
        assert_eq!(at_ada.set_owned_if_changed("new", "v"), Err(MapError::Left));
        Ok(())
    });
}
