//! A leaving member drains within one limit, and reports what it gives up.

use rumormill::{BroadcastError, Channel};
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{NodeOptions, RequestError};
use tokio::time::{Instant, sleep};

use super::map_entries::start_with_maps;
use super::*;

const CHANNEL: Channel = Channel(1);

#[test]
fn a_member_that_is_cut_off_reports_every_layer_within_one_limit() {
    for limit in [Duration::ZERO, SECOND, 4 * SECOND] {
        simulate(0..1, async |sim| {
            let ([ada, bob], maps) = start_with_maps(&sim, ["ada", "bob"]).await;
            let mut requests = ada.serve(CHANNEL)?;
            let (caller, name) = (bob.clone(), ada.name());
            tokio::spawn(async move { caller.request(&name, CHANNEL, b"", MINUTE).await });
            let _unanswered = requests.next().await;
            sim.partition(&["ada"]);
            maps[0].set("key", "value")?;
            ada.broadcast(CHANNEL, b"news").await?;
            ada.send(&bob.name(), CHANNEL, b"job").await?;
            let start = Instant::now();
            let error = ada.leave_within(limit).await.unwrap_err();
            assert!(start.elapsed() <= limit, "{:?}", start.elapsed());
            assert_eq!(error.maps, ["flags"]);
            assert!(error.requests == 1 && error.broadcasts > 0 && error.messages > 0, "{error}");
            Ok(())
        });
    }
}

#[test]
fn a_member_with_nothing_to_drain_leaves_at_once_whatever_its_limit() {
    simulate(0..2, async |sim| {
        let ([ada, bob], maps) = start_with_maps(&sim, ["ada", "bob"]).await;
        maps[0].set("key", "value")?;
        sleep(2 * SECOND).await;
        let start = Instant::now();
        ada.leave_within(Duration::MAX).await?;
        assert_eq!(bob.leave_within(Duration::MAX).await.unwrap_err().maps, ["flags"]);
        assert!(start.elapsed() < 2 * SECOND, "{:?}", start.elapsed());
        Ok(())
    });
}

#[test]
fn a_leaving_member_finishes_a_slow_request_and_refuses_new_work() {
    simulate(0..2, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let mut requests = ada.serve(CHANNEL)?;
        let ask = || {
            let (caller, name) = (bob.clone(), ada.name());
            tokio::spawn(async move { caller.request(&name, CHANNEL, b"", MINUTE).await })
        };
        let (slow, unread) = (ask(), ask());
        let request = requests.next().await.unwrap();
        sleep(SECOND).await;
        let leaver = ada.clone();
        let left = tokio::spawn(async move { leaver.leave_within(MINUTE).await });
        assert_eq!(unread.await?, Err(RequestError::NotServed));
        assert_eq!(ask().await?, Err(RequestError::NotServed));
        assert_eq!(ada.broadcast(CHANNEL, b"late").await, Err(BroadcastError::Left));
        sleep(8 * SECOND).await;
        request.reply("done");
        assert_eq!(slow.await??, "done");
        Ok(left.await??)
    });
}

#[test]
fn the_last_holder_waits_for_a_successor_that_it_does_not_list_yet() {
    simulate(0..3, async |sim| {
        let ([ada, bob], maps) = start_with_maps(&sim, ["ada", "bob"]).await;
        maps[0].set("key", "value")?;
        bob.leave().await;
        let moved = Cluster::start(NodeOptions::quick("bob", "10.9.9.9:7946")?).await?;
        let map = moved.map("flags").await?;
        let leave = async {
            sleep(SECOND / 10).await;
            assert_eq!(list_names(&ada), ["ada"]);
            ada.leave_within(MINUTE).await
        };
        let (joined, left) = tokio::join!(moved.join_hosts(["ada:7946"]), leave);
        assert_eq!((joined, left, map.get("key")), (Ok(()), Ok(()), Some("value".into())));
        Ok(())
    });
}
