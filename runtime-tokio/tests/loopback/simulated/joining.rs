//! What `Cluster::join` and `Cluster::join_hosts` promise, under bursts, restarts and partitions.

use std::net::SocketAddr;

use rumormill::SEEDS_MAX;
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Cluster, JoinError, NodeOptions};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::{HOSTS, MINUTE, SECOND, list_names, start_joined};

/// Addresses at which no simulated host answers.
fn silent_seeds(count: usize) -> Vec<SocketAddr> {
    (1..).take(count).map(|port| SocketAddr::from(([192, 0, 2, 1], port))).collect()
}

#[test]
fn members_that_start_at_once_with_the_same_list_all_join() {
    simulate(0..2, async |sim| {
        let mut members = Vec::new();
        for index in 0..20 {
            members.push(sim.start(&format!("member-{index}")).await);
        }
        let seeds = [members[0].local_addr(), members[1].local_addr()];
        let joins = members.iter().cloned().map(|it| async move { it.join(&seeds).await });
        for joined in joins.collect::<JoinSet<_>>().join_all().await {
            joined?;
        }
        sim.wait_until(MINUTE, || members.iter().all(|it| it.members().len() == 20)).await;
        Ok(())
    });
}

#[test]
fn a_list_without_other_addresses_succeeds_at_once_unless_the_member_has_ended() {
    simulate([0], async |sim| {
        let (ada, bob) = (sim.start("ada").await, sim.start("bob").await);
        let start = Instant::now();
        ada.join(&[]).await?;
        ada.join(&[ada.local_addr()]).await?;
        ada.join_hosts(["ada:7946"]).await?;
        assert!(start.elapsed().is_zero());
        ada.leave().await;
        sim.crash("bob").await;
        for ended in [ada, bob] {
            assert_eq!(ended.join(&[]).await, Err(JoinError::Left));
            assert_eq!(ended.join_hosts(["unknown:7946"]).await, Err(JoinError::Left));
        }
        Ok(())
    });
}

#[test]
fn a_restarted_member_has_a_burst_of_values_when_join_returns() {
    simulate(0..3, async |sim| {
        let [ada, _bob] = start_joined(&sim, ["ada", "bob"]).await;
        let flags = ada.map("flags").await?;
        for key in 0..1_000 {
            flags.set(&key.to_string(), "on")?;
        }
        for _ in 0..2 {
            sim.crash("bob").await;
            let bob = sim.start("bob").await;
            let copy = bob.map("flags").await?;
            bob.join(&[ada.local_addr()]).await?;
            assert_eq!(copy.iter().count(), 1_000);
        }
        Ok(())
    });
}

#[test]
fn each_seed_is_retried_after_an_error_a_cancelled_call_and_another_seeds_answer() {
    simulate(0..3, async |sim| {
        let (ada, bob) = (sim.start("ada").await, sim.start("bob").await);
        let (eve, max) = (sim.start("eve").await, sim.start("max").await);
        sim.partition(&["ada"]);
        for _ in 0..2 {
            let error = ada.join(&[bob.local_addr()]).await.unwrap_err();
            assert!(
                matches!(error, JoinError::Unanswered { seed, .. } if seed == bob.local_addr())
            );
        }
        assert!(timeout(SECOND, ada.join(&[eve.local_addr()])).await.is_err());
        sim.crash("max").await;
        sim.heal();
        sim.wait_until(MINUTE, || list_names(&ada) == HOSTS).await;
        ada.join(&[max.local_addr(), bob.local_addr()]).await?;
        let max = sim.start("max").await;
        sim.wait_until(MINUTE, || max.members().len() == 4).await;
        Ok(())
    });
}

#[test]
fn a_join_ends_although_more_seeds_are_unanswered_than_a_member_retries() {
    simulate([0], async |sim| {
        let (ada, bob) = (sim.start("ada").await, sim.start("bob").await);
        assert!(ada.join(&silent_seeds(SEEDS_MAX + 10)).await.is_err_and(|it| it.is_retried()));
        timeout(2 * MINUTE, ada.join(&[bob.local_addr()])).await??;
        assert_eq!(list_names(&ada), ["ada", "bob"]);
        // Two calls at once have no room for all their seeds.
        let seeds = silent_seeds(2 * SEEDS_MAX);
        let both =
            async { tokio::join!(ada.join(&seeds[..SEEDS_MAX]), ada.join(&seeds[SEEDS_MAX..])) };
        let (first, second) = timeout(2 * MINUTE, both).await?;
        assert!(first.is_err() && second.is_err());
        Ok(())
    });
}

#[test]
fn a_taken_name_is_reported_by_each_call() {
    simulate(0..3, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let twin = Cluster::start(NodeOptions::quick("bob", "192.0.2.9:7946")?).await?;
        for _ in 0..2 {
            let joined = timeout(MINUTE, twin.join(&[ada.local_addr()])).await?;
            assert!(
                matches!(joined, Err(JoinError::NameTaken { by, .. }) if by == bob.local_addr()),
                "{joined:?}"
            );
        }
        Ok(())
    });
}

#[test]
fn a_member_that_restarts_at_another_address_keeps_its_name() {
    simulate(0..3, async |sim| {
        let [ada, _bob, _eve] = start_joined(&sim, HOSTS).await;
        sim.crash("bob").await;
        let bob = Cluster::start(NodeOptions::quick("bob", "192.0.2.9:7946")?).await?;
        bob.join(&[ada.local_addr()]).await?;
        sim.wait_until(MINUTE, || ada.members()[1].addr == bob.local_addr()).await;
        Ok(())
    });
}

#[test]
fn a_name_that_appears_late_or_moves_is_followed_and_only_that_of_the_last_call() {
    simulate(0..3, async |sim| {
        let (ada, _bob, eve) =
            (sim.start("ada").await, sim.start("bob").await, sim.start("eve").await);
        let max = sim.start("max").await;
        for name in ["earlier:7946", "seeds:7946"] {
            assert!(matches!(ada.join_hosts([name]).await, Err(JoinError::UnknownHost { .. })));
        }
        // A call that fails in this way tries no seed, and replaces no names.
        let refused = ada.join_hosts(["max:7946", "no-port"]).await;
        assert!(matches!(refused, Err(JoinError::BadAddress { .. })));
        sim.set_dns("earlier", &["max"]);
        sim.set_dns("seeds", &["bob"]);
        sim.wait_until(MINUTE, || list_names(&ada) == ["ada", "bob"]).await;
        sim.partition(&["eve"]);
        sim.set_dns("seeds", &["eve"]);
        sleep(MINUTE).await;
        sim.heal();
        sim.wait_until(MINUTE, || list_names(&eve) == HOSTS).await;
        assert_eq!(list_names(&max), ["max"]);
        Ok(())
    });
}

#[test]
fn a_call_ends_although_its_name_moves_while_it_waits() {
    simulate(0..3, async |sim| {
        let (ada, _bob, _eve) =
            (sim.start("ada").await, sim.start("bob").await, sim.start("eve").await);
        sim.partition(&["bob"]);
        sim.set_dns("seeds", &["bob"]);
        let move_name = async {
            sleep(SECOND / 2).await;
            sim.set_dns("seeds", &["eve"]);
        };
        let (joined, ()) = tokio::join!(timeout(MINUTE, ada.join_hosts(["seeds:7946"])), move_name);
        assert!(matches!(joined?, Err(JoinError::Unanswered { .. })), "only bob was asked");
        assert_eq!(list_names(&ada), ["ada", "eve"]);
        Ok(())
    });
}

#[test]
fn a_seed_that_restarts_without_seeds_of_its_own_is_found_again() {
    simulate(0..3, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        ada.leave().await;
        sleep(MINUTE).await;
        let ada = sim.start("ada").await;
        sim.wait_until(3 * MINUTE, || ada.members().len() == 2 && bob.members().len() == 2).await;
        Ok(())
    });
}
