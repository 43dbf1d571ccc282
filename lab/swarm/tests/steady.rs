//! A sick member harms nobody, and stays out of the steady view until it is well.
//!
//! By default each situation runs with 5 members and 3 seeds, and with 16 members and 1 seed. `RUMORMILL_WHOLE=1` runs
//! both sizes with 20 seeds. `--nocapture` shows the figures.
//!
//! `STEADY_MEMBERS` selects another size, `STEADY_SEEDS` the number of seeds, and `STEADY_FIRST_SEED` the first seed.
//! Hundreds of members need `--release`, because a debug build checks each node's whole table after every input.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use rumormill::{Event, EventKind, Instant, NodeName, Params};
use rumormill_sim::{App, Ctl, Latency, Network, ProcessId, Ratio, Spawn, World};

const SECOND: Duration = Duration::from_secs(1);
/// Length of a run in seconds, without the recovery.
const RUN_SECONDS: u64 = 300;
/// Time for which the cluster is healthy before a run.
const WARM_UP: Duration = Duration::from_secs(10);

/// What all healthy members have reported. A member is *out* while it is dead or excluded.
#[derive(Debug, Default)]
struct Ledger {
    faulty: BTreeSet<NodeName>,
    /// Number of pairs of a healthy member and a faulty member.
    pairs: usize,
    /// Number of such pairs in which the faulty member is out.
    pairs_out: usize,
    /// Each time at which all faulty members came to be out at all healthy members.
    all_out_at: Vec<Instant>,
    /// The most returns of one faulty member into the view of one healthy member.
    returns_max: u32,
    healthy_deaths: u32,
    healthy_exclusions: u32,
}

/// An application that records the changes of its node's view in the ledger, unless its own member is faulty.
#[derive(Debug)]
struct Observer {
    ledger: Rc<RefCell<Ledger>>,
    out: BTreeSet<NodeName>,
    returns: BTreeMap<NodeName, u32>,
}

impl Observer {
    fn new(ledger: &Rc<RefCell<Ledger>>) -> Self {
        Self { ledger: Rc::clone(ledger), out: BTreeSet::new(), returns: BTreeMap::new() }
    }
}

impl App for Observer {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        let (EventKind::Failed { name, .. }
        | EventKind::Joined { name, .. }
        | EventKind::Excluded { name, .. }
        | EventKind::Readmitted { name, .. }) = &event.fact
        else {
            assert!(!matches!(event.fact, EventKind::Resync { .. }), "no event may be missed");
            return;
        };
        let ledger = &mut *self.ledger.borrow_mut();
        let node = ctl.node();
        if ledger.faulty.contains(node.local().name) {
            return;
        }
        if !ledger.faulty.contains(name) {
            ledger.healthy_deaths += u32::from(matches!(event.fact, EventKind::Failed { .. }));
            ledger.healthy_exclusions +=
                u32::from(matches!(event.fact, EventKind::Excluded { .. }));
            return;
        }
        let is_live = node.member(name.as_bytes()).is_some_and(|member| member.state.is_live());
        let is_out = !is_live || node.exclusion(name.as_bytes()).is_some();
        if is_out && self.out.insert(name.clone()) {
            ledger.pairs_out += 1;
            if ledger.pairs_out == ledger.pairs {
                ledger.all_out_at.push(event.at);
            }
        } else if !is_out && self.out.remove(name) {
            ledger.pairs_out -= 1;
            let returns = self.returns.entry(name.clone()).or_default();
            *returns += 1;
            ledger.returns_max = ledger.returns_max.max(*returns);
        }
    }
}

/// A running cluster whose first `faulty` members are about to fall sick.
struct Cluster {
    world: World<Observer>,
    ledger: Rc<RefCell<Ledger>>,
}

impl Cluster {
    fn start(members: usize, faulty: usize, seed: u64) -> Self {
        let millisecond = Duration::from_millis(1);
        let latency = Latency::Uniform(millisecond);
        let network = Network { latency, jitter: 5 * millisecond, ..Network::default() };
        let mut world = World::new(seed, network);
        let spawn = |index| Spawn::numbered(index, Params::memberlist());
        let ledger = Rc::new(RefCell::new(Ledger {
            faulty: (0..faulty).map(|index| spawn(index).name).collect(),
            pairs: faulty * (members - faulty),
            ..Ledger::default()
        }));
        world.spawn_known((0..members).map(|index| (spawn(index), Observer::new(&ledger))));
        world.run_for(WARM_UP);
        Self { world, ledger }
    }

    fn set_loss(&mut self, members: usize, loss: Loss) {
        for id in (0..members).map(ProcessId::new) {
            let Loss { inbound, outbound } = loss;
            self.world.set_interface_loss(id, Ratio::percent(inbound), Ratio::percent(outbound));
        }
    }
}

/// Percentages of lost packets. Streams lose packets too.
#[derive(Clone, Copy, Debug, Default)]
struct Loss {
    inbound: u32,
    outbound: u32,
}

/// The seeds for a cluster of one size.
struct Series {
    members: usize,
    seeds: Range<u64>,
}

fn all_series() -> Vec<Series> {
    let variable = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let first = variable("STEADY_FIRST_SEED").unwrap_or(1);
    let sizes = variable("STEADY_MEMBERS").map_or(vec![5, 16], |members| vec![members as usize]);
    let series = |members| {
        let usual = match members {
            _ if crate::is_whole() => 20,
            5 => 3,
            _ => 1,
        };
        Series { members, seeds: first..first + variable("STEADY_SEEDS").unwrap_or(usual) }
    };
    sizes.into_iter().map(series).collect()
}

// ── Sick members ────────────────────────────────────────────────────────────────────────────────

/// The result of one run. A time is [`Duration::MAX`] if the condition never came true.
#[derive(Debug)]
struct Outcome {
    /// Time until all faulty members were first out at all healthy members.
    out_after: Duration,
    /// Time from which they stayed out to the end of the fault.
    out_for_good_after: Duration,
    returns_max: u32,
    /// Time from the end of the fault until all healthy members had all faulty members back in their views.
    back_after: Duration,
    /// Deaths and exclusions of healthy members at healthy members.
    wrongs: u32,
}

/// Lets one percent of the members suffer the loss that `loss_in` returns for each second, and then heals them.
fn run_sick(members: usize, seed: u64, loss_in: fn(u64) -> Loss) -> Outcome {
    let faulty = members.div_ceil(100);
    let mut cluster = Cluster::start(members, faulty, seed);
    let start = cluster.world.now();
    for second in 0..RUN_SECONDS {
        cluster.set_loss(faulty, loss_in(second));
        cluster.world.run_for(SECOND);
    }
    cluster.set_loss(faulty, Loss::default());
    let Cluster { mut world, ledger } = cluster;
    let end = world.now();
    let since_start =
        |at: Option<&Instant>| at.map_or(Duration::MAX, |at| at.saturating_since(start));
    let sick = ledger.borrow();
    let out_after = since_start(sick.all_out_at.first());
    let out_for_good_after =
        since_start(sick.all_out_at.last().filter(|_| sick.pairs_out == sick.pairs));
    let returns_max = sick.returns_max;
    drop(sick);
    let is_back = world.run_until(180 * SECOND, |_| ledger.borrow().pairs_out == 0);
    let back_after = if is_back { world.now().saturating_since(end) } else { Duration::MAX };
    let wrongs = ledger.borrow().healthy_deaths + ledger.borrow().healthy_exclusions;
    Outcome { out_after, out_for_good_after, returns_max, back_after, wrongs }
}

/// The median and the maximum of one time over all seeds.
struct Spread {
    median: Duration,
    max: Duration,
}

impl Spread {
    fn of(outcomes: &[Outcome], time: fn(&Outcome) -> Duration) -> Self {
        let mut times: Vec<_> = outcomes.iter().map(time).collect();
        times.sort_unstable();
        Self { median: times[times.len() / 2], max: times[times.len() - 1] }
    }
}

impl std::fmt::Display for Spread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let text =
            |time| if time == Duration::MAX { "never".into() } else { format!("{time:.1?}") };
        write!(f, "{} (worst {})", text(self.median), text(self.max))
    }
}

/// Runs a fault with all sizes and seeds, and checks that `is_prompt` accepts the times until the members were out.
fn check_sick(title: &str, loss_in: fn(u64) -> Loss, is_prompt: fn(&Spread) -> bool) {
    let mut failed_sizes = Vec::new();
    for Series { members, seeds } in all_series() {
        let outcomes: Vec<_> = seeds.map(|seed| run_sick(members, seed, loss_in)).collect();
        let out = Spread::of(&outcomes, |outcome| outcome.out_after);
        let for_good = Spread::of(&outcomes, |outcome| outcome.out_for_good_after);
        let back = Spread::of(&outcomes, |outcome| outcome.back_after);
        let returns = outcomes.iter().map(|outcome| outcome.returns_max).max().unwrap();
        let wrongs: u32 = outcomes.iter().map(|outcome| outcome.wrongs).sum();
        println!(
            "{title}, {members} members: out after {out}, for good after {for_good}, at most {returns} returns, \
             back after {back}, {wrongs} healthy members dead or excluded"
        );
        if wrongs > 0 || !is_prompt(&out) || returns > 1 || back.max > 90 * SECOND {
            failed_sizes.push(members);
        }
    }
    assert!(failed_sizes.is_empty(), "{title} fails with {failed_sizes:?} members");
}

fn is_median_within_30_s(out: &Spread) -> bool {
    out.median <= 30 * SECOND
}

#[test]
fn a_member_that_loses_80_percent_outbound_stays_out_until_it_is_well() {
    check_sick("80 % outbound", |_| Loss { inbound: 0, outbound: 80 }, is_median_within_30_s);
}

#[test]
fn a_member_that_loses_80_percent_inbound_stays_out_until_it_is_well() {
    check_sick("80 % inbound", |_| Loss { inbound: 80, outbound: 0 }, is_median_within_30_s);
}

#[test]
fn a_member_that_is_cut_off_again_and_again_stays_out_until_it_is_well() {
    let loss_in = |second| {
        let percent = if second % 40 < 20 { 100 } else { 0 };
        Loss { inbound: percent, outbound: percent }
    };
    check_sick("cut off for 20 s in 40 s", loss_in, is_median_within_30_s);
}

#[test]
fn a_member_that_loses_50_percent_outbound_stays_out_until_it_is_well() {
    let loss_in = |_| Loss { inbound: 0, outbound: 50 };
    check_sick("50 % outbound", loss_in, |out| out.max <= 90 * SECOND);
}

// ── Nobody is sick ──────────────────────────────────────────────────────────────────────────────

/// Disturbs a healthy cluster with all sizes and seeds, and checks that no member ever excludes another.
fn check_healthy(title: &str, disturb: impl Fn(&mut Cluster, u64)) {
    let mut total = 0;
    for Series { members, seeds } in all_series() {
        let mut exclusions = 0;
        let mut deaths = 0;
        for seed in seeds {
            let mut cluster = Cluster::start(members, 0, seed);
            let end = cluster.world.now() + Duration::from_secs(RUN_SECONDS);
            disturb(&mut cluster, seed);
            cluster.world.run_for(end.saturating_since(cluster.world.now()));
            exclusions += cluster.ledger.borrow().healthy_exclusions;
            deaths += cluster.ledger.borrow().healthy_deaths;
        }
        println!("{title}, {members} members: {exclusions} exclusions, {deaths} deaths in tables");
        total += exclusions;
    }
    assert_eq!(total, 0, "{title}");
}

#[test]
fn a_network_that_is_bad_for_everybody_excludes_nobody() {
    check_healthy("all lose 20 %", |cluster, _| {
        cluster.set_loss(cluster.world.size(), Loss { inbound: 0, outbound: 20 });
    });
}

#[test]
fn a_single_restart_excludes_nobody() {
    check_healthy("one restart", |Cluster { world, ledger }, seed| {
        let id = ProcessId::new(0);
        let seed_addr = world.addr(ProcessId::new(1));
        world.crash(id);
        // Some restarts come before the death is noticed, and some after.
        world.run_for(Duration::from_secs(1 + seed * 7 % 30));
        world.restart(id, Params::memberlist(), Observer::new(ledger));
        world.call(id, |ctl, _| ctl.call(|node, now| node.join(now, &[seed_addr])));
    });
}

#[test]
fn a_partition_that_heals_excludes_nobody() {
    check_healthy("a partition of 10 s", |Cluster { world, .. }, _| {
        let minority: Vec<_> = world.ids().take(world.size() * 2 / 5).collect();
        world.set_partition(&minority);
        world.run_for(10 * SECOND);
        world.open_links();
    });
}

#[test]
fn a_member_that_is_far_away_stays_in_the_view() {
    // With these round trips, a relay's answer comes too late for a probe, or even the member's own answer does.
    for (round_trip_ms, loss) in [(700, 3), (1_200, 0), (2_000, 0)] {
        check_healthy(&format!("{round_trip_ms} ms away"), |cluster, _| {
            cluster.world.set_lag(ProcessId::new(0), Duration::from_millis(round_trip_ms / 2));
            cluster.set_loss(1, Loss { inbound: loss, outbound: loss });
        });
    }
}

// ── Several members at once ─────────────────────────────────────────────────────────────────────

/// Size of the clusters that have a second site.
const MEMBERS: usize = 16;

/// Lets `disturb` act on a cluster whose first members form a site, and checks that the site stays in the view.
///
/// One member of the site can collect its strikes before the others do, and a node may exclude that member for a while.
/// All such exclusions of a run together must be fewer than it takes to put a single member out at the other site.
fn check_site(title: &str, disturb: fn(&mut World<Observer>, &[ProcessId])) {
    let (sizes, seeds) = if crate::is_whole() { (&[4, 8][..], 1..11) } else { (&[4][..], 1..2) };
    for &size in sizes {
        for seed in seeds.clone() {
            let Cluster { mut world, ledger } = Cluster::start(MEMBERS, 0, seed);
            let site: Vec<_> = world.ids().take(size).collect();
            disturb(&mut world, &site);
            let exclusions = ledger.borrow().healthy_exclusions as usize;
            println!("{title}, {size} of {MEMBERS} members, seed {seed}: {exclusions} exclusions");
            assert!(exclusions < MEMBERS - size, "{title}, {size} members, seed {seed}");
        }
    }
}

/// Cuts a site off again and again, for `down` in each `period`.
fn flap(world: &mut World<Observer>, site: &[ProcessId], down: Duration, period: Duration) {
    let end = world.now() + Duration::from_secs(RUN_SECONDS);
    while world.now() < end {
        world.set_partition(site);
        world.run_for(down);
        world.open_links();
        world.run_for(period - down);
    }
}

#[test]
fn a_site_whose_link_comes_and_goes_stays_in_the_view() {
    check_site("down for 20 s in 50 s", |world, site| flap(world, site, 20 * SECOND, 50 * SECOND));
    check_site("down for 3 s in 7 s", |world, site| flap(world, site, 3 * SECOND, 7 * SECOND));
}

#[test]
fn a_site_behind_a_lossy_link_stays_in_the_view() {
    // The period shares no factor with the probe interval, so the outages hit about half of all packets.
    check_site("a lossy link", |world, site| {
        flap(world, site, Duration::from_millis(18), Duration::from_millis(37));
    });
}

#[test]
fn a_site_that_is_far_away_stays_in_the_view() {
    check_site("1 200 ms away", |world, site| {
        let distance = |from: usize, to: usize| match (from < site.len()) == (to < site.len()) {
            true => Duration::ZERO,
            false => Duration::from_millis(600),
        };
        let row = |from| (0..MEMBERS).map(|to| distance(from, to)).collect();
        world.set_distances((0..MEMBERS).map(row).collect());
        world.run_for(Duration::from_secs(RUN_SECONDS));
    });
}

#[test]
fn a_fifth_of_the_members_can_be_out_at_once() {
    let faulty = MEMBERS / 5;
    for seed in if crate::is_whole() { 1..11 } else { 1..2 } {
        let mut cluster = Cluster::start(MEMBERS, faulty, seed);
        cluster.set_loss(faulty, Loss { inbound: 0, outbound: 80 });
        let Cluster { mut world, ledger } = cluster;
        let is_out = world.run_until(120 * SECOND, |_| !ledger.borrow().all_out_at.is_empty());
        println!("{faulty} of {MEMBERS} members, seed {seed}: out at {:?}", world.now());
        assert!(is_out && ledger.borrow().healthy_exclusions == 0, "seed {seed}");
    }
}

/// Its answers are often late too, but that must not pass for distance.
#[test]
fn a_member_that_stalls_again_and_again_is_excluded() {
    let Cluster { mut world, ledger } = Cluster::start(MEMBERS, 1, 1);
    for _ in 0..12 {
        world.pause(ProcessId::new(0));
        world.run_for(3 * SECOND);
        world.resume(ProcessId::new(0));
        world.run_for(4 * SECOND);
    }
    let ledger = ledger.borrow();
    assert_eq!((ledger.pairs_out, ledger.healthy_exclusions), (ledger.pairs, 0));
}
