//! Futures that `select!` drops, or keeps alive without polling them.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use rumormill::{Channel, EventKind};
use rumormill_tokio::rumormill_group::multicast::Order;
use rumormill_tokio::simulation::{Simulation, simulate};
use rumormill_tokio::{ElectionMethod, GroupEvent, MapError};
use tokio::time::{sleep, timeout};

use super::map_entries::start_with_maps;
use super::{MINUTE, SECOND, start_joined};

const CHANNEL: Channel = Channel(1);

/// Polls a future once, and returns it if it is still pending.
async fn begin<F: Future>(future: F) -> Option<Pin<Box<F>>> {
    let mut future = Box::pin(future);
    poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx).is_pending())).await.then_some(future)
}

/// Begins a future that must wait. Even seeds drop it, and odd seeds return it for the caller to keep alive.
pub(super) async fn set_aside<F: Future>(sim: &Simulation, future: F) -> Option<Pin<Box<F>>> {
    let future = begin(future).await.expect("the future has to wait");
    (sim.seed() % 2 == 1).then_some(future)
}

#[test]
fn starting_joining_loading_and_leaving_can_be_repeated() {
    simulate(0..2, async |sim| {
        let ([ada], [flags]) = start_with_maps(&sim, ["ada"]).await;
        flags.set("key", "value")?;
        let routes = ada.map("routes").await?;
        routes.set("key", "value")?;
        let snapshot = routes.snapshot();
        let seeds = [ada.local_addr()];

        let _start = set_aside(&sim, sim.start("bob")).await;
        let bob = sim.start("bob").await;
        let _join = set_aside(&sim, bob.join(&seeds)).await;
        let _join_hosts = set_aside(&sim, bob.join_hosts(["ada:7946"])).await;
        timeout(SECOND, bob.join_hosts(["ada:7946"])).await??;
        let _map = set_aside(&sim, bob.map("flags")).await;
        let _restore = set_aside(&sim, bob.restore_map("routes", &snapshot)).await;
        for name in ["flags", "routes"] {
            assert!(timeout(SECOND, bob.map(name)).await??.get("key").is_some());
        }
        let _hand_off = set_aside(&sim, ada.hand_off(MINUTE)).await;
        let _leave = set_aside(&sim, ada.leave()).await;
        assert_eq!(flags.set("key", "late"), Err(MapError::Left));
        ada.hand_off(SECOND).await?;
        Ok(timeout(6 * SECOND, ada.leave()).await?)
    });
}

#[test]
fn readers_lose_no_item() {
    simulate(0..2, async |sim| {
        let ([ada, bob], maps) = start_with_maps(&sim, ["ada", "bob"]).await;
        sleep(5 * SECOND).await;
        let name = ada.name();
        let mut events = ada.events();
        let mut changes = maps[0].watch();
        let mut requests = ada.serve(CHANNEL)?;
        let mut members = ada.watch("role", "web");
        members.next().await;
        let readers = (
            set_aside(&sim, events.next()).await,
            set_aside(&sim, changes.next()).await,
            set_aside(&sim, requests.next()).await,
            set_aside(&sim, members.next()).await,
        );
        let _receipt = set_aside(&sim, bob.send(&name, CHANNEL, b"message").await?).await;
        let _request = set_aside(&sim, bob.request(&name, CHANNEL, b"first", MINUTE)).await;
        sleep(SECOND).await;
        maps[1].set("key", "value")?;
        bob.set_tags([("role", "web")])?;
        sleep(SECOND).await;
        drop(readers);
        assert!(matches!(events.next().await.unwrap().fact, EventKind::Message { .. }));
        assert_eq!(changes.next().await.unwrap().0, "key");
        assert_eq!(members.next().await.unwrap().len(), 1);
        requests.next().await.unwrap().reply("first");
        let serve = async { requests.next().await.unwrap().reply("second") };
        assert_eq!(tokio::join!(bob.request(&name, CHANNEL, b"", SECOND), serve).0?, "second");
        Ok(())
    });
}

#[test]
fn a_send_that_waits_for_room_sends_nothing_and_blocks_no_other() {
    simulate(0..2, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let mut events = bob.events();
        let name = bob.name();
        let large = vec![0; 1 << 20];
        let mut queued = 0;
        while begin(ada.send(&name, CHANNEL, &large)).await.is_none() {
            queued += 1;
        }
        let _send = set_aside(&sim, ada.send(&name, CHANNEL, &large)).await;
        timeout(SECOND, ada.send(&name, CHANNEL, &large)).await??.await?;
        let mut received = 0;
        while let Ok(Some(event)) = timeout(SECOND, events.next()).await {
            received += u32::from(matches!(event.fact, EventKind::Message { .. }));
        }
        assert_eq!(received, queued + 1);
        Ok(())
    });
}

#[test]
fn groups_and_elections_serve_other_callers() {
    simulate(0..2, async |sim| {
        let members = start_joined(&sim, ["ada", "bob"]).await;
        let elections = members
            .each_ref()
            .map(|member| member.elect("chief", ElectionMethod::majority_of(2, "vote")).unwrap());
        let _changed = set_aside(&sim, elections[0].changed()).await;
        assert!(timeout(MINUTE, elections[0].changed()).await?.is_some());

        let [group, _other] =
            members.each_ref().map(|member| member.group("talk", Order::Fifo, 2).unwrap());
        while timeout(5 * SECOND, group.next()).await.is_ok() {}
        let _next = set_aside(&sim, group.next()).await;
        let mut queued = 0;
        while begin(group.send(vec![0; 100_000])).await.is_none() {
            queued += 1;
        }
        let _send = set_aside(&sim, group.send(vec![0; 100_000])).await;
        let _settled = set_aside(&sim, group.settled()).await;
        let _flush = set_aside(&sim, group.flush(MINUTE)).await;
        timeout(MINUTE, group.send("last")).await??;
        timeout(MINUTE, group.settled()).await?;
        group.flush(SECOND).await?;
        let mut received = 0;
        while let Ok(Some(event)) = timeout(SECOND, group.next()).await {
            received += u32::from(matches!(event, GroupEvent::Message { .. }));
        }
        assert_eq!(received, queued + 1);
        Ok(())
    });
}
