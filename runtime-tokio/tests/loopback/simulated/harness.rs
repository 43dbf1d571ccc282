//! What the simulation promises to a test: crashes, reports of failures, and a bug that only some seeds show.

use std::error::Error;
use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::sync::Arc;

use rumormill_tokio::simulation::{Simulation, simulate};
use rumormill_tokio::{Cluster, ElectionMethod, MapError, NodeOptions, StartError};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{HOSTS, MINUTE, SECOND, start_joined};

/// Returns the message with which `simulate` panics.
fn report_failure(
    seeds: impl IntoIterator<Item = u64>,
    test: impl AsyncFnMut(Simulation) -> Result<(), Box<dyn Error>>,
) -> String {
    let panic = catch_unwind(AssertUnwindSafe(|| simulate(seeds, test))).unwrap_err();
    *panic.downcast().unwrap()
}

#[test]
fn a_crash_ends_the_service_with_its_join_set_and_stops_the_member_without_a_leave() {
    simulate(0..3, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let (map, mut events) = (bob.map("flags").await?, bob.events());
        let election = bob.elect("chief", ElectionMethod::highest_name())?;
        let resource = Arc::new(());
        let held = Arc::clone(&resource);
        let service = sim.spawn("bob", async move {
            let mut tasks = JoinSet::new();
            tasks.spawn(async move {
                pending::<()>().await;
                drop(held);
            });
            tasks.join_next().await;
        });
        let detached = tokio::spawn(async move { while events.next().await.is_some() {} });
        sim.wait_until(MINUTE, || election.leads()).await;

        sim.crash("bob").await;
        assert!(service.is_finished() && detached.is_finished());
        assert_eq!(Arc::strong_count(&resource), 1);
        assert_eq!((election.leads(), map.set("key", "value")), (false, Err(MapError::Left)));
        sim.wait_until(MINUTE, || ada.members().len() == 1).await;
        let state = ada.call(|node, _| node.member(b"bob").map(|member| member.state));
        assert_eq!(state, Some(rumormill::MemberState::Dead));
        Ok(())
    });
}

#[test]
fn members_keep_their_configured_addresses_and_cannot_share_one() {
    simulate([0], async |_| {
        let start = async |name, bind| Cluster::start(NodeOptions::quick(name, bind)?).await;
        let (ada, bob) =
            (start("ada", "127.0.0.1:7001").await?, start("bob", "127.0.0.1:0").await?);
        bob.join_hosts(["localhost:7001"]).await?;
        assert_eq!(ada.members()[1].addr, bob.local_addr());
        assert!(matches!(
            start("eve", "127.0.0.1:7001").await,
            Err(StartError::AddressInUse { .. })
        ));
        Ok(())
    });
}

#[test]
fn votes_survive_a_crash_but_touch_no_real_file() {
    simulate(0..2, async |sim| {
        let mut epochs = Vec::new();
        for _ in 0..2 {
            let method = ElectionMethod::majority_of(1, "no-such-directory/chief.vote");
            let ada = sim.start("ada").await;
            let election = ada.elect("chief", method)?;
            sim.wait_until(MINUTE, || election.leads()).await;
            epochs.push(election.leader().unwrap().basis);
            sim.crash("ada").await;
        }
        assert_ne!(epochs[0], epochs[1], "the second boot has forgotten the first election");
        Ok(())
    });
}

/// The planted bug: the test takes an election by name to be safe, which fails if a seed partitions the network.
async fn expect_one_leader(sim: Simulation) -> Result<(), Box<dyn Error>> {
    let members = start_joined(&sim, HOSTS).await;
    let elections =
        members.each_ref().map(|it| it.elect("chief", ElectionMethod::highest_name()).unwrap());
    sleep(SECOND).await;
    match sim.random(4) {
        0 => sim.partition(&["eve"]),
        _ => sim.crash("eve").await,
    }
    sim.wait_until(MINUTE, || elections[1].leads()).await;
    assert!(!elections[2].leads(), "two leaders");
    Ok(())
}

#[test]
fn a_planted_bug_is_found_and_the_named_seed_repeats_it() {
    let report = report_failure(1..50, expect_one_leader);
    let seed: u64 = report.split(' ').nth(1).unwrap().parse().unwrap();
    assert!(seed > 1 && report.contains("two leaders"), "{report}");
    assert!(
        report.ends_with(&format!("To repeat this run, set RUMORMILL_SEED={seed}")),
        "{report}"
    );
    assert_eq!(report_failure([seed], expect_one_leader), report);
}

#[test]
fn the_variable_replaces_the_seeds() {
    if std::env::var_os("RUMORMILL_SEED").is_some() {
        return simulate(0..3, async |sim| {
            println!("ran seed {}", sim.seed());
            Ok(())
        });
    }
    let run = |seed| {
        let mut test = Command::new(std::env::current_exe().unwrap());
        test.args(["--nocapture", "the_variable_replaces_the_seeds"]).env("RUMORMILL_SEED", seed);
        let output = test.output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let output = run("77");
    assert!(output.contains("ran seed 77") && output.matches("ran seed").count() == 1, "{output}");
    assert!(run("many").contains("RUMORMILL_SEED is \"many\": set it to a number"));
}

#[test]
fn errors_panics_of_tasks_endless_waits_and_misspelt_hosts_fail_the_seed() {
    let assert_reports = |report: String, part: &str| {
        assert!(report.starts_with("seed 5 failed after") && report.contains(part), "{report}");
    };
    assert_reports(report_failure([5], async |_| Err("out of cheese".into())), "out of cheese");
    let detached_panic = async |_| {
        tokio::spawn(async { panic!("in a task") });
        pending().await
    };
    assert_reports(report_failure([5], detached_panic), "in a task");
    assert_reports(report_failure([5], async |_| pending().await), "after 3600s");
    let limited = async |sim: Simulation| {
        sim.set_time_limit(MINUTE);
        pending().await
    };
    assert_reports(report_failure([5], limited), "after 60s");
    let in_vain = async |sim: Simulation| {
        sim.wait_until(SECOND, || false).await;
        Ok(())
    };
    assert_reports(report_failure([5], in_vain), "harness.rs");
    let misspelt = async |sim: Simulation| {
        sim.crash("adda").await;
        Ok(())
    };
    assert_reports(report_failure([5], misspelt), "no host is called \"adda\"");
}

#[test]
fn a_failure_that_its_seed_does_not_repeat_is_reported_as_such() {
    let mut runs = 0;
    let report = report_failure([0], async |sim| {
        runs += 1;
        let [ada, _bob] = start_joined(&sim, ["ada", "bob"]).await;
        // Only the traffic differs: both runs fail at the same time with the same message.
        ada.broadcast(rumormill::Channel(1), &[runs]).await?;
        sleep(SECOND).await;
        Err("failed".into())
    });
    assert!(report.contains("A second run was different"), "{report}");
}
