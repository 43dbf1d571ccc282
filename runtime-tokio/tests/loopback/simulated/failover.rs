//! What a failed request tells its caller: whether the job may have run, or can go to another member.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rumormill::Channel;
use rumormill_tokio::simulation::{Simulation, simulate};
use rumormill_tokio::{Cluster, JoinError, NodeOptions};
use tokio::time::{Instant, sleep};

use super::{MINUTE, SECOND, choose_seeds, list_names};

const MILLISECOND: Duration = Duration::from_millis(1);
const JOBS: Channel = Channel(100);
const SEED: [&str; 1] = ["10.1.0.1:7946"];

/// A set of jobs, each of which is known by its first byte.
#[derive(Clone, Default)]
struct Jobs(Arc<Mutex<BTreeSet<u8>>>);

impl Jobs {
    fn insert(&self, job: u8) {
        self.0.lock().unwrap().insert(job);
    }

    fn list(&self) -> BTreeSet<u8> {
        self.0.lock().unwrap().clone()
    }
}

/// Starts a member at `10.1.0.HOST`.
async fn start_at(name: &str, host: u8) -> Cluster {
    let options = NodeOptions::quick(name, &format!("10.1.0.{host}:7946")).unwrap();
    Cluster::start(options).await.unwrap()
}

/// Starts `ada`, which is the seed, and `bob`, and lets them settle.
async fn start_pair() -> (Cluster, Cluster) {
    let (ada, bob) = (start_at("ada", 1).await, start_at("bob", 2).await);
    bob.join_hosts(SEED).await.unwrap();
    sleep(20 * SECOND).await;
    (ada, bob)
}

/// Serves jobs that take the time `work`, and records each in `runs` when it begins.
fn serve(sim: &Simulation, member: &Cluster, work: Duration, runs: &Jobs) {
    let (mut jobs, runs) = (member.serve(JOBS).unwrap(), runs.clone());
    sim.spawn(&member.name().to_string(), async move {
        while let Some(job) = jobs.next().await {
            runs.insert(job.payload[0]);
            tokio::spawn(async move {
                sleep(work).await;
                job.reply("done");
            });
        }
    });
}

#[test]
fn a_request_whose_connections_were_refused_has_not_run() {
    // The first request ends by its timeout, and the second one by the death of the recipient.
    for timeout in [SECOND, MINUTE] {
        simulate(0..3, async |sim| {
            let (ada, bob) = start_pair().await;
            sim.crash("bob").await;
            let error = ada.request(&bob.name(), JOBS, &[0], timeout).await.unwrap_err();
            assert!(!error.may_have_run(), "{error}");
            Ok(())
        });
    }
}

#[test]
fn a_request_whose_recipient_is_killed_at_work_may_have_run() {
    for timeout in [2 * SECOND, MINUTE] {
        simulate(0..2, async |sim| {
            let ((ada, bob), runs) = (start_pair().await, Jobs::default());
            serve(&sim, &bob, 100 * SECOND, &runs);
            let crash = async {
                sleep(SECOND).await;
                sim.crash("bob").await;
            };
            let to = bob.name();
            let (outcome, ()) = tokio::join!(ada.request(&to, JOBS, &[0], timeout), crash);
            assert!(outcome.unwrap_err().may_have_run());
            assert_eq!(runs.list(), [0].into());
            Ok(())
        });
    }
}

/// Replaces the present fault of `bob` by a random one.
async fn change_fault(sim: &Simulation, bob: &mut Cluster, runs: &Jobs) {
    sim.heal();
    sim.resume("bob");
    match sim.random(7) {
        0 => sim.partition(&["bob"]),
        1 => sim.cut("bob", "ada"),
        2 => sim.set_delay("bob", 150 * MILLISECOND),
        3 => sim.set_loss("bob", 40),
        4 => sim.pause("bob"),
        5 => sim.forget_streams("bob"),
        _ => {
            sim.crash("bob").await;
            *bob = start_at("bob", 2).await;
            serve(sim, bob, 5 * MILLISECOND, runs);
            let bob = bob.clone();
            sim.spawn("bob", async move { bob.join_hosts(SEED).await });
        }
    }
}

#[test]
fn a_request_that_is_reported_as_not_run_never_runs() {
    let mut denials = 0;
    simulate(choose_seeds(3, 12), async |sim| {
        let ((ada, mut bob), runs, denied) = (start_pair().await, Jobs::default(), Jobs::default());
        serve(&sim, &bob, 5 * MILLISECOND, &runs);
        for job in 0..200 {
            if job % 20 == 0 {
                change_fault(&sim, &mut bob, &runs).await;
            }
            let (ada, to, denied) = (ada.clone(), bob.name(), denied.clone());
            let timeout = MILLISECOND * (1 << sim.random(14));
            tokio::spawn(async move {
                let outcome = ada.request(&to, JOBS, &[job], timeout).await;
                if outcome.is_err_and(|error| !error.may_have_run()) {
                    denied.insert(job);
                }
            });
            sleep(MILLISECOND * (1 << sim.random(12))).await;
        }
        sim.heal();
        sim.resume("bob");
        sleep(40 * SECOND).await;
        let (runs, denied) = (runs.list(), denied.list());
        assert!(!runs.is_empty() && runs.is_disjoint(&denied), "{runs:?} and {denied:?}");
        denials += denied.len();
        Ok(())
    });
    assert!(denials > 0);
}

#[test]
fn an_outage_withdraws_only_the_request_whose_timeout_has_passed() {
    simulate(0..3, async |sim| {
        let ((ada, bob), runs) = (start_pair().await, Jobs::default());
        serve(&sim, &bob, MILLISECOND, &runs);
        sim.partition(&["bob"]);
        let heal = async {
            sleep(2 * SECOND).await;
            sim.heal();
        };
        let to = bob.name();
        let (impatient, patient, receipt, ()) = tokio::join!(
            ada.request(&to, JOBS, &[0], 200 * MILLISECOND),
            ada.request(&to, JOBS, &[1], 20 * SECOND),
            async { ada.send(&to, JOBS, b"note").await.unwrap().await },
            heal
        );
        assert!(!impatient.unwrap_err().may_have_run());
        assert_eq!((patient?, receipt), ("done".into(), Ok(())));
        sleep(30 * SECOND).await;
        assert_eq!(runs.list(), [1].into());
        Ok(())
    });
}

#[test]
fn a_member_that_has_moved_runs_no_job_whose_answer_it_would_miss() {
    simulate(0..3, async |sim| {
        let ((ada, _old), runs) = (start_pair().await, Jobs::default());
        serve(&sim, &ada, MILLISECOND, &runs);
        sim.crash("bob").await;
        let bob = start_at("bob", 3).await;
        bob.join_hosts(SEED).await?;
        assert!(!bob.is_accepted());
        let outcome = bob.request(&ada.name(), JOBS, &[0], 3 * SECOND).await;
        sleep(30 * SECOND).await;
        if let Err(error) = outcome {
            assert!(!error.may_have_run() && runs.list().is_empty(), "{error}");
        }
        assert!(bob.is_accepted());
        bob.request(&ada.name(), JOBS, &[1], SECOND).await?;
        Ok(())
    });
}

#[test]
fn a_join_with_a_taken_name_does_not_wait_to_be_accepted() {
    simulate(0..2, async |_| {
        let (_pair, start) = (start_pair().await, Instant::now());
        let outcome = start_at("bob", 3).await.join_hosts(SEED).await;
        assert!(matches!(outcome, Err(JoinError::NameTaken { .. })), "{outcome:?}");
        assert!(start.elapsed() < 4 * SECOND);
        Ok(())
    });
}

#[test]
fn a_join_ends_although_the_owner_of_its_name_is_out_of_reach() {
    simulate(0..2, async |sim| {
        let (_pair, second) = (start_pair().await, start_at("bob", 3).await);
        // Members with the same name share a simulated host.
        sim.cut("bob", "bob");
        let _ = tokio::time::timeout(MINUTE, second.join_hosts(SEED)).await?;
        Ok(())
    });
}

#[test]
fn an_outage_long_after_a_move_does_not_hold_requests_back() {
    simulate(choose_seeds(3, 9), async |sim| {
        let ((ada, _old), eve) = (start_pair().await, start_at("eve", 4).await);
        eve.join_hosts(SEED).await?;
        serve(&sim, &ada, MILLISECOND, &Jobs::default());
        sim.crash("bob").await;
        let bob = start_at("bob", 3).await;
        bob.join_hosts(SEED).await?;
        sleep(40 * SECOND).await;
        match sim.seed() % 3 {
            1 => sim.pause("bob"),
            _ => sim.partition(&["bob"]),
        }
        sleep(MINUTE).await;
        sim.heal();
        sim.resume("bob");
        if sim.seed() % 3 == 2 {
            sim.block_udp("bob");
        }
        let lists = |member: &Cluster, name: &str| list_names(member).iter().any(|it| it == name);
        sim.wait_until(5 * MINUTE, || lists(&ada, "bob") && lists(&bob, "ada")).await;
        let start = Instant::now();
        while bob.request(&ada.name(), JOBS, &[0], SECOND).await.is_err() {
            sleep(10 * MILLISECOND).await;
        }
        assert!(start.elapsed() < 2 * SECOND, "{:?}", start.elapsed());
        Ok(())
    });
}

#[test]
fn a_successor_that_joins_before_it_opens_its_map_inherits_the_values() {
    simulate(0..3, async |sim| {
        let (ada, old) = start_pair().await;
        ada.map("flags").await?.set("dark-mode", "on")?;
        let _copy = old.map("flags").await?;
        sim.crash("bob").await;
        let bob = start_at("bob", 3).await;
        let start = async {
            let _ = bob.join_hosts(SEED).await;
            bob.map("flags").await
        };
        let leave = async {
            sleep(8 * SECOND).await;
            ada.leave_within(25 * SECOND).await
        };
        let (flags, left) = tokio::join!(start, leave);
        left?;
        sleep(10 * SECOND).await;
        assert_eq!(flags?.get("dark-mode").unwrap(), "on");
        Ok(())
    });
}
