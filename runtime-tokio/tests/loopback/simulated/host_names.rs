//! The times at which a member looks up the names of its seeds, and the addresses that it joins as a result.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use rumormill::MemberState;
use rumormill_net::{Addresses, HostName};
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Cluster, NodeOptions};
use tokio::time::sleep;

use super::{MINUTE, SECOND, start_joined};

/// The answer for a name, which is `None` while lookups fail, and the number of lookups so far.
#[derive(Clone, Default)]
struct Record(Arc<Mutex<(Option<Addresses>, u32)>>);

impl Record {
    fn follow(member: &Cluster, answer: Addresses) -> Self {
        let record = Self::default();
        record.set(Some(answer));
        let shared = record.clone();
        member.follow_seeds(vec![HostName::new("seeds".to_owned(), move || {
            let (answer, lookups) = &mut *shared.0.lock().unwrap();
            *lookups += 1;
            answer.clone().ok_or_else(|| "no such name".to_owned())
        })]);
        record
    }

    fn set(&self, answer: Option<Addresses>) {
        self.0.lock().unwrap().0 = answer;
    }

    async fn count_lookups_of_a_minute(&self) -> u32 {
        self.0.lock().unwrap().1 = 0;
        sleep(MINUTE).await;
        self.0.lock().unwrap().1
    }
}

/// Starts a member that does not heal partitions, so that only its names can lead it to others.
async fn start_without_healer(name: &str, addr: &str) -> Cluster {
    let options = NodeOptions::quick(name, addr).unwrap();
    Cluster::start(options.configure(|config| config.heal_interval = None).unwrap()).await.unwrap()
}

fn addr(text: &str) -> SocketAddr {
    text.parse().unwrap()
}

/// The member is never alone, and the DNS repeats the old answer for a while.
#[test]
fn members_that_all_return_at_new_addresses_are_found_within_seconds() {
    for lag in [0, 7, 20, 45, 100] {
        simulate([1], async |sim| {
            let [ada, _bystander, bob, eve] =
                start_joined(&sim, ["ada", "max", "bob", "eve"]).await;
            sim.set_dns("servers", &["bob", "eve"]);
            ada.join_hosts(["servers:7946"]).await?;
            sleep(5 * MINUTE).await;
            bob.leave().await;
            sim.crash("eve").await;
            drop(eve);
            let _successor = sim.start("zoe").await;
            sleep(lag * SECOND).await;
            sim.set_dns("servers", &["zoe"]);
            let limit = if lag < 60 { 3 * SECOND } else { 6 * SECOND };
            sim.wait_until(limit, || ada.members().iter().any(|it| it.name.as_bytes() == b"zoe"))
                .await;
            Ok(())
        });
    }
}

#[test]
fn a_name_that_lists_only_the_new_member_at_first_is_looked_up_again_soon() {
    for lag_ms in [3_200, 7_200] {
        simulate([1], async |sim| {
            let (ada, bob) = (sim.start("ada").await, sim.start("bob").await);
            let record = Record::follow(&ada, vec![ada.local_addr()].into());
            sleep(lag_ms * SECOND / 1_000).await;
            record.set(Some(vec![ada.local_addr(), bob.local_addr()].into()));
            let has_met = || ada.members().iter().any(|it| it.name.as_bytes() == b"bob");
            sim.wait_until(5 * SECOND / 2, has_met).await;
            Ok(())
        });
    }
}

#[test]
fn a_suspicion_starts_the_lookups_before_the_member_is_declared_dead() {
    simulate(0..3, async |sim| {
        let [ada, bob, _eve] = start_joined(&sim, ["ada", "bob", "eve"]).await;
        let record = Record::follow(&ada, vec![bob.local_addr()].into());
        sleep(2 * MINUTE + 5 * SECOND).await;
        sim.crash("bob").await;
        let zoe = sim.start("zoe").await;
        record.set(Some(vec![zoe.local_addr()].into()));
        let state = |name: &[u8]| ada.call(|node, _| node.member(name).map(|it| it.state));
        sim.wait_until(MINUTE, || state(b"zoe").is_some()).await;
        assert_eq!(state(b"bob"), Some(MemberState::Suspect));
        Ok(())
    });
}

#[test]
fn lookups_are_frequent_only_after_a_departure_and_while_a_name_leads_nowhere() {
    simulate([1], async |sim| {
        let [ada, bob, eve, max] = start_joined(&sim, ["ada", "bob", "eve", "max"]).await;
        let record = Record::follow(&ada, vec![bob.local_addr(), eve.local_addr()].into());
        sleep(2 * MINUTE).await;
        max.leave().await;
        assert_eq!(record.count_lookups_of_a_minute().await, 2, "max was not behind the name");
        for (seed, later) in [(bob, 2), (eve, 12)] {
            seed.leave().await;
            let urgent = record.count_lookups_of_a_minute().await;
            assert!((28..=32).contains(&urgent), "{urgent}");
            sleep(10 * SECOND).await;
            assert_eq!(record.count_lookups_of_a_minute().await, later);
        }
        Ok(())
    });
}

#[test]
fn a_seed_that_restarts_while_its_name_does_not_resolve_is_joined_at_its_last_address() {
    simulate([1], async |sim| {
        let ada = start_without_healer("ada", "192.0.2.1:7946").await;
        let bob = start_without_healer("bob", "192.0.2.2:7946").await;
        let record = Record::follow(&ada, vec![bob.local_addr()].into());
        sim.wait_until(SECOND, || ada.members().len() == 2).await;
        record.set(None);
        bob.leave().await;
        sleep(5 * MINUTE).await;
        let _bob = start_without_healer("bob", "192.0.2.2:7946").await;
        sim.wait_until(31 * SECOND, || ada.members().len() == 2).await;
        Ok(())
    });
}

#[test]
fn the_second_port_is_tried_only_if_nobody_answers_at_the_first() {
    for (first, found) in [("192.0.2.2:8000", "bob"), ("192.0.2.2:8001", "other")] {
        simulate([1], async |sim| {
            let ada = sim.start("ada").await;
            let _bob = start_without_healer("bob", "192.0.2.2:8000").await;
            let _other = start_without_healer("other", "192.0.2.2:7946").await;
            let (first, otherwise) = (vec![addr(first)], vec![addr("192.0.2.2:7946")]);
            Record::follow(&ada, Addresses { first, otherwise });
            sleep(2 * MINUTE).await;
            let names: Vec<_> = ada.members().iter().map(|it| it.name.to_string()).collect();
            assert_eq!(names, ["ada", found]);
            Ok(())
        });
    }
}
