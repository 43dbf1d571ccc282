//! The promises of elections, under partitions and restarts.

use rumormill_group::election::Basis;
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Election, ElectionMethod};
use tokio::time::{Instant, sleep, timeout};

use super::*;

fn elect(cluster: &Cluster) -> Election {
    cluster.elect("chief", ElectionMethod::majority_of(3, "chief.vote")).unwrap()
}

fn leaders(elections: &[Election]) -> Vec<usize> {
    (0..elections.len()).filter(|&index| elections[index].leads()).collect()
}

fn epoch(election: &Election) -> u64 {
    match election.leader().unwrap().basis {
        Basis::Quorum { epoch } => epoch,
        Basis::Hint { .. } => panic!("a majority gives no hints"),
    }
}

/// Lets time pass, and checks that at most one member leads and that each new leader has a higher epoch. `last` holds
/// the epoch and the index of the latest leader.
async fn check_for(duration: Duration, elections: &[Election], last: &mut (u64, usize)) {
    let end = Instant::now() + duration;
    while Instant::now() < end {
        match leaders(elections)[..] {
            [] => {}
            [index] => {
                let present = (epoch(&elections[index]), index);
                assert!(present == *last || present.0 > last.0, "{present:?} follows {last:?}");
                *last = present;
            }
            ref several => panic!("{several:?} lead together"),
        }
        sleep(SECOND / 100).await;
    }
}

#[test]
fn a_majority_never_has_two_leaders_and_its_epochs_grow() {
    simulate(choose_seeds(1, 3), async |sim| {
        let mut members = start_joined(&sim, HOSTS).await;
        let (mut elections, mut last) = (members.each_ref().map(elect), (0, 0));
        for _ in 0..12 {
            let victim = if sim.random(2) == 0 { last.1 } else { sim.random(3) };
            match sim.random(5) {
                0 => sim.partition(&[HOSTS[victim]]),
                1 => sim.set_delay(HOSTS[victim], SECOND * 7 / 10),
                2 => sim.set_loss(HOSTS[victim], 40),
                3 => sim.heal(),
                _ => {
                    sim.crash(HOSTS[victim]).await;
                    members[victim] = sim.start(HOSTS[victim]).await;
                    elections[victim] = elect(&members[victim]);
                    let seeds = members.each_ref().map(Cluster::local_addr);
                    members[victim].call(|node, now| node.join(now, &seeds));
                }
            }
            let pause = SECOND * u32::try_from(sim.random(100))? / 10;
            check_for(pause, &elections, &mut last).await;
        }
        sim.heal();
        check_for(MINUTE + MINUTE / 2, &elections, &mut last).await;
        assert_eq!(leaders(&elections).len(), 1);
        Ok(())
    });
}

#[test]
fn a_restart_of_all_members_does_not_repeat_an_epoch() {
    simulate(0..2, async |sim| {
        let mut previous = 0;
        for _ in 0..3 {
            let members = start_joined(&sim, HOSTS).await;
            let elections = members.each_ref().map(elect);
            sim.wait_until(MINUTE, || leaders(&elections).len() == 1).await;
            let present = epoch(&elections[leaders(&elections)[0]]);
            assert!(present > std::mem::replace(&mut previous, present));
            for host in HOSTS {
                sim.crash(host).await;
            }
            assert_eq!(leaders(&elections), [0; 0]);
        }
        Ok(())
    });
}

#[test]
fn the_epoch_grows_although_all_members_have_lost_their_votes() {
    simulate(0..2, async |sim| {
        let mut previous = 0;
        for file in ["first.vote", "second.vote", "third.vote"] {
            let members = start_joined(&sim, HOSTS).await;
            let method = ElectionMethod::majority_of(3, file);
            let elections = members.each_ref().map(|it| it.elect("chief", method.clone()).unwrap());
            sim.wait_until(MINUTE, || leaders(&elections).len() == 1).await;
            let present = epoch(&elections[leaders(&elections)[0]]);
            assert!(present > previous, "{present} follows {previous}");
            previous = present;
            for host in HOSTS {
                sim.crash(host).await;
            }
        }
        Ok(())
    });
}

/// Returns the value of a metric of the election `chief`.
fn metric(cluster: &Cluster, name: &str) -> Option<u64> {
    let prefix = format!("rumormill_election_{name}{{election=\"chief\"}} ");
    cluster.figures().lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}

#[test]
fn a_leader_that_is_cut_off_learns_that_and_the_metrics_show_it() {
    simulate(0..2, async |sim| {
        let members = start_joined(&sim, HOSTS).await;
        let elections = members.each_ref().map(elect);
        sim.wait_until(MINUTE, || elections.iter().all(|one| one.leader().is_some())).await;
        let old = leaders(&elections)[0];
        let state = |index: usize| {
            ["leads", "has_leader", "leader_changes_total", "epoch"]
                .map(|name| metric(&members[index], name))
        };
        assert_eq!(state(old), [1, 1, 1, epoch(&elections[old])].map(Some));
        assert_eq!(elections[old].changed().await, Some(elections[old].leader()));

        sim.partition(&[HOSTS[old]]);
        assert_eq!(timeout(MINUTE, elections[old].changed()).await?, Some(None));
        sleep(MINUTE).await;
        let [new] = leaders(&elections)[..] else { panic!("the majority has no leader") };
        assert_eq!(state(old), [Some(0), Some(0), Some(1), None]);
        assert_eq!(state(new), [1, 1, 2, epoch(&elections[new])].map(Some));

        members[old].leave().await;
        assert_eq!(elections[old].changed().await, None);
        drop(elections);
        assert_eq!(state(new), [None; 4]);
        Ok(())
    });
}

#[test]
fn the_highest_name_leads_on_each_side_of_a_partition_and_alone_afterwards() {
    simulate(0..2, async |sim| {
        let members = start_joined(&sim, HOSTS).await;
        let elect =
            |member: &Cluster| member.elect("chief", ElectionMethod::highest_name()).unwrap();
        let [ada, bob, eve] = members.each_ref().map(elect);
        let leading = || [ada.leads(), bob.leads(), eve.leads()];
        sim.wait_until(MINUTE, || leading() == [false, false, true]).await;
        sim.partition(&["eve"]);
        sim.wait_until(MINUTE, || leading() == [false, true, true]).await;
        sim.heal();
        sim.wait_until(2 * MINUTE, || leading() == [false, false, true]).await;
        // A participation ends with its handle, although the member stays.
        drop(eve);
        sim.wait_until(MINUTE, || bob.leads() && !ada.leads()).await;
        Ok(())
    });
}

#[test]
fn a_draining_leader_makes_way_and_still_votes() {
    for method in [ElectionMethod::majority_of(2, "chief.vote"), ElectionMethod::highest_name()] {
        simulate(0..3, async |sim| {
            let members = start_joined(&sim, ["ada", "bob"]).await;
            let elections = members.each_ref().map(|it| it.elect("chief", method.clone()).unwrap());
            sleep(10 * SECOND).await;
            let old = leaders(&elections)[0];
            let leaver = members[old].clone();
            let _request = leaving::occupy(&leaver).await;
            tokio::spawn(async move { leaver.leave().await });
            sleep(2 * SECOND).await;
            assert_eq!(leaders(&elections), [old], "the handler has had no time");
            sleep(3 * SECOND).await;
            assert_eq!(leaders(&elections), [1 - old]);
            Ok(())
        });
    }
}

#[test]
fn a_draining_member_leads_if_no_voter_stays() {
    for (size, settles_within) in [(1, 4 * SECOND), (2, 12 * SECOND)] {
        simulate(0..2, async |sim| {
            let members = start_joined(&sim, ["ada", "bob"]).await;
            let method = ElectionMethod::majority_of(size, "chief.vote");
            let voters = members[..size].iter();
            let elections: Vec<_> =
                voters.map(|it| it.elect("chief", method.clone()).unwrap()).collect();
            sleep(10 * SECOND).await;
            for member in members {
                tokio::spawn(async move {
                    let _request = leaving::occupy(&member).await;
                    member.leave().await;
                });
            }
            sleep(settles_within).await;
            assert_eq!(leaders(&elections).len(), 1);
            Ok(())
        });
    }
}
