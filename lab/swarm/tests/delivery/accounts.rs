//! A member that was away reports exactly the broadcasts that it is owed and lacks.

use std::time::Duration;

use rumormill::Instant;
use rumormill_sim::{Chance, Part, Ratio};

use super::{Cluster, Losses, MINUTE, MS, SECOND, id, seeds};

/// Something that happens in a cluster.
type Story = fn(&mut Cluster);

const QUIET: Story = |_| {};
const WRITE: Story = |cluster| cluster.write(1, 20);
const WRITE_AND_LEAVE: Story = |cluster| {
    cluster.write(1, 20);
    cluster.leave(1);
};
const WRITE_AND_RESTART: Story = |cluster| {
    cluster.write(1, 20);
    cluster.restart(1);
};
const JOIN_AND_WRITE: Story = |cluster| {
    let origin = cluster.grow(1, 0);
    cluster.wait(5 * SECOND);
    cluster.write(origin, 20);
};

#[test]
fn losses_are_counted_whatever_became_of_their_origin() {
    for absence in [2 * MINUTE, 7 * MINUTE] {
        for meanwhile in [WRITE, WRITE_AND_LEAVE, WRITE_AND_RESTART, JOIN_AND_WRITE] {
            check_absence(absence, QUIET, meanwhile);
            check_absence(absence, WRITE, meanwhile);
        }
    }
}

#[test]
fn losses_are_counted_after_two_hours() {
    check_absence(120 * MINUTE, WRITE, WRITE);
}

/// Forty workers come and go, which pushes the absent member out of the others' tables.
#[test]
fn losses_are_counted_after_much_churn() {
    check_absence(2 * MINUTE, QUIET, |cluster| {
        cluster.write(1, 20);
        for _ in 0..40 {
            let worker = cluster.grow(1, 0);
            cluster.wait(SECOND);
            cluster.leave(worker);
        }
    });
}

#[test]
fn a_member_that_has_slept_counts_its_losses() {
    for seed in seeds(3) {
        let mut cluster = Cluster::settled(seed, 4);
        cluster.write(1, 20);
        cluster.world.pause(id(3));
        cluster.wait(MINUTE);
        cluster.write(1, 20);
        cluster.wait(20 * MINUTE);
        cluster.world.resume(id(3));
        cluster.heal();
        assert_counted(seed, cluster.losses(&[3], 0));
    }
}

#[test]
fn a_writer_that_has_slept_causes_no_report() {
    for seed in seeds(3) {
        let mut cluster = Cluster::settled(seed, 4);
        cluster.write(1, 20);
        cluster.wait(MINUTE);
        cluster.world.pause(id(1));
        cluster.wait(20 * MINUTE);
        cluster.world.resume(id(1));
        cluster.wait(MINUTE);
        cluster.write(1, 1);
        cluster.heal();
        assert_eq!(cluster.losses(&cluster.running(), 0), Losses::default(), "seed {seed}");
    }
}

/// Both members write all the time, and no third member can be their witness.
#[test]
fn a_pair_that_is_cut_twice_counts_each_loss_once() {
    for seed in seeds(3) {
        let mut cluster = Cluster::settled(seed, 2);
        for _ in 0..2 {
            cluster.write(0, 5);
            cluster.cut_off(&[1]);
            for _ in 0..15 {
                cluster.write(0, 1);
                cluster.write(1, 1);
                cluster.wait(MINUTE);
            }
            cluster.heal();
        }
        assert_counted(seed, cluster.losses(&[0, 1], 0));
    }
}

/// The feed is older than the member, and twelve later members each leave a mark in that feed before its origin leaves.
#[test]
fn a_new_member_that_is_away_during_a_deploy_counts_from_its_join() {
    for seed in seeds(3) {
        let mut cluster = Cluster::settled(seed, 3);
        cluster.write(1, 20);
        cluster.wait(7 * MINUTE);
        let member = cluster.grow(1, 0);
        cluster.wait(300 * MS);
        cluster.cut_off(&[member]);
        cluster.wait(30 * SECOND);
        for _ in 0..12 {
            cluster.write(1, 2);
            cluster.grow(1, 0);
            cluster.wait(3 * SECOND);
        }
        cluster.leave(1);
        cluster.wait(MINUTE);
        cluster.heal();
        assert_counted(seed, cluster.losses(&[member], 20));
    }
}

/// The writer keeps its broadcasts for the members that it lists, which fetch them when they are too old to be passed on.
#[test]
fn a_member_that_has_joined_while_a_writer_was_away_counts_its_losses() {
    let endings: [Option<Story>; 3] =
        [None, Some(|it| _ = it.world.crash(id(1))), Some(|it| it.leave(1))];
    for (seed, ending) in seeds(3).flat_map(|seed| endings.map(|ending| (seed, ending))) {
        let mut cluster = Cluster::settled(seed, 4);
        cluster.cut_off(&[1]);
        let member = cluster.grow(1, 0);
        cluster.wait(6 * SECOND);
        cluster.write(1, 3);
        cluster.grow(1, 0);
        cluster.wait(45 * SECOND);
        cluster.world.open_links();
        cluster.join(1, 0);
        if let Some(end_writer) = ending {
            assert!(
                cluster
                    .world
                    .run_until(MINUTE, |world| world.app(id(0)).unwrap().arrivals.len() == 3)
            );
            end_writer(&mut cluster);
        }
        cluster.heal();
        assert_eq!(cluster.losses(&[0], 0), Losses::default(), "seed {seed}");
        assert_counted(seed, cluster.losses(&[member], 0));
    }
}

/// The quiet cluster has seen a crash, so its members cannot rule out that they were away themselves.
#[test]
fn clusters_that_merge_owe_each_other_nothing() {
    for seed in seeds(3) {
        let mut cluster = Cluster::settled(seed, 4);
        cluster.grow(3, 4);
        cluster.world.crash(id(3));
        cluster.wait(10 * MINUTE);
        cluster.write(5, 20);
        cluster.wait(2 * MINUTE);
        cluster.join(0, 4);
        cluster.heal();
        assert_eq!(cluster.world.node(id(1)).unwrap().live_members(), 6);
        assert_eq!(cluster.losses(&cluster.running(), 0).reported, 0, "seed {seed}");
    }
}

#[test]
fn broadcasts_from_before_a_start_are_no_loss() {
    for seed in seeds(3) {
        let mut cluster = Cluster::settled(seed, 4);
        cluster.cut_off(&[2]);
        cluster.write(1, 20);
        cluster.wait(MINUTE);
        cluster.world.open_links();
        cluster.restart(2);
        let newcomer = cluster.grow(1, 0);
        cluster.wait(5 * SECOND);
        cluster.cut_off(&[2, newcomer]);
        cluster.wait(12 * MINUTE);
        cluster.heal();
        assert_eq!(cluster.losses(&cluster.running(), 0).reported, 0, "seed {seed}");
    }
}

/// `RUMORMILL_FIRST_SEED` chooses other histories.
#[test]
fn random_histories_have_no_silent_loss_and_no_false_report() {
    let first = std::env::var("RUMORMILL_FIRST_SEED").map_or(0, |seed| seed.parse().unwrap());
    (first..first + if crate::is_whole() { 100 } else { 4 }).for_each(check_history);
}

/// A member resumes after a long pause, and finds broadcasts in its socket that are older than a new member. In the first history
/// it could pass them on, and in the second it could name them in an account.
#[test]
fn a_new_member_reports_no_broadcast_from_before_its_start() {
    check_history(35);
    check_history(940_082);
}

/// Plays a random history, and compares each member's reports with the broadcasts that it lacks.
fn check_history(seed: u64) {
    let (cluster, started_at) = play_history(seed);
    for member in cluster.running() {
        for origin in (0..cluster.world.size()).filter(|&origin| origin != member) {
            let (owed, possible) = bound_losses(&cluster, member, started_at[member], origin);
            let missed = cluster.journal(member).missed.get(cluster.world.name(id(origin)));
            let reported = missed.copied().unwrap_or(0);
            assert!(
                (owed..=possible).contains(&reported),
                "seed {seed}: {member} reports {reported} of {origin}, not {owed} to {possible}"
            );
        }
    }
}

/// Cuts member 3 of four off. `meanwhile` happens 30 s later, and the partition then lasts for `absence`.
#[track_caller]
fn check_absence(absence: Duration, before: Story, meanwhile: Story) {
    for seed in seeds(3) {
        let mut cluster = Cluster::settled(seed, 4);
        before(&mut cluster);
        cluster.cut_off(&[3]);
        cluster.wait(30 * SECOND);
        meanwhile(&mut cluster);
        cluster.wait(absence);
        cluster.heal();
        assert_counted(seed, cluster.losses(&[3], 0));
    }
}

#[track_caller]
fn assert_counted(seed: u64, losses: Losses) {
    assert!(losses.lacking > 0 && losses.lacking == losses.reported, "seed {seed}: {losses:?}");
}

/// Plays partitions, pauses, joins, leaves and crashes, with 1 % loss. Also returns the time at which each member started.
fn play_history(seed: u64) -> (Cluster, Vec<Instant>) {
    let mut cluster = Cluster::settled(seed, 5);
    let mut chance = Chance::child(seed, Part::LinkFaults);
    cluster.world.network_mut().loss = Ratio::percent(1);
    let mut started_at = vec![Instant::ZERO; 5];
    for _ in 0..3 {
        let running = cluster.running();
        let away = Vec::from_iter((0..=chance.below(2)).map(|_| *chance.pick(&running[1..])));
        match chance.below(3) {
            0 => away.iter().for_each(|&member| cluster.world.pause(id(member))),
            _ => cluster.cut_off(&away),
        }
        for _ in 0..6 {
            let mut awake = cluster.running();
            awake.retain(|&member| !cluster.world.is_paused(id(member)));
            let member = *chance.pick(&awake);
            cluster.write(member, 1 + chance.index_below(5));
            let may_go = member > 0 && awake.len() > 3;
            match chance.below(8) {
                0 | 1 => {
                    started_at.push(cluster.world.now());
                    cluster.grow(1, 0);
                }
                2 if may_go => cluster.leave(member),
                3 if may_go => _ = cluster.world.crash(id(member)),
                _ => {}
            }
            cluster.wait(*chance.pick(&[SECOND, 5 * SECOND, 40 * SECOND, 6 * MINUTE]));
        }
        away.iter().for_each(|&member| cluster.world.resume(id(member)));
        cluster.heal();
    }
    (cluster, started_at)
}

/// Returns how many lacking broadcasts of an origin a member must report, and how many it may report.
///
/// The member must report a broadcast if a running member has sent or received it, and had listed the member a second earlier.
/// The member may report every broadcast since its own start.
fn bound_losses(cluster: &Cluster, member: usize, start: Instant, origin: usize) -> (u64, u64) {
    let name = cluster.world.name(id(member));
    let (mut owed, mut possible) = (0, 0);
    for (number, &(sender, at)) in cluster.sent.iter().enumerate() {
        if sender != origin || cluster.journal(member).arrivals.contains_key(&number) {
            continue;
        }
        let is_witness = |other: usize| {
            let journal = cluster.journal(other);
            (other == origin || journal.arrivals.contains_key(&number))
                && journal.met_at.get(name).is_some_and(|&met_at| met_at + SECOND < at)
        };
        owed += u64::from(cluster.running().into_iter().any(is_witness));
        possible += u64::from(at >= start);
    }
    (owed, possible)
}
