//! The model of ordinary networks: MTUs, ordered jitter, bursts of loss, and streams on narrow links.

use core::time::Duration;

use rumormill::{Channel, Delivery, Event, EventKind, Instant, Params};
use rumormill_sim::{App, Bandwidth, Ctl, Firewall, Link, Network, ProcessId, Ratio, Spawn, World};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const NARROW: Bandwidth = Bandwidth { bytes_per_second: 100_000, queue_bytes_max: 10_000 };

/// The length and the arrival time of each message.
#[derive(Debug, Default)]
struct Arrivals(Vec<(usize, Duration)>);

impl App for Arrivals {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        if let EventKind::Message { payload, .. } = event.fact {
            self.0.push((payload.len(), ctl.now().saturating_since(Instant::ZERO)));
        }
    }
}

#[test]
fn an_mtu_drops_longer_datagrams_in_both_directions_and_spares_streams() {
    let mut world = trio();
    send(&mut world, 0, 2, 1_300, Delivery::BestEffort);
    let fitting = 1_252 - (world.stats().datagram_bytes as usize - 1_300);
    world.set_mtu(id(1), Some(1_280));
    for (from, to) in [(0, 1), (1, 0)] {
        send(&mut world, from, to, fitting, Delivery::BestEffort);
        send(&mut world, from, to, fitting + 1, Delivery::BestEffort);
        send(&mut world, from, to, 5_000, Delivery::Reliable);
        world.run_for(SECOND);
        assert_eq!(lengths(&world, to), [fitting, 5_000]);
    }
    send(&mut world, 0, 2, 1_301, Delivery::BestEffort);
    world.set_mtu(id(1), None);
    send(&mut world, 1, 2, 1_302, Delivery::BestEffort);
    world.run_for(SECOND);
    assert_eq!(lengths(&world, 2), [1_300, 1_301, 1_302]);
}

#[test]
fn total_loss_blocks_udp_and_spares_streams() {
    let mut world = trio();
    world.set_loss(id(1), Ratio::ONE);
    for (from, to) in [(0, 1), (1, 0)] {
        send(&mut world, from, to, 1, Delivery::BestEffort);
        send(&mut world, from, to, 2, Delivery::Reliable);
        world.run_for(SECOND);
        assert_eq!(lengths(&world, to), [2]);
    }
}

#[test]
fn a_firewall_drops_the_datagrams_of_its_directions_and_spares_streams() {
    use Firewall::{Both, Inbound, Open, Outbound};
    for (firewall, expected) in
        [(Open, [2, 2]), (Inbound, [1, 2]), (Outbound, [2, 1]), (Both, [1, 1])]
    {
        let mut world = trio();
        world.set_firewall(id(1), firewall);
        let arrived = [(0, 1), (1, 0)].map(|(from, to)| {
            send(&mut world, from, to, 1, Delivery::BestEffort);
            send(&mut world, from, to, 2, Delivery::Reliable);
            world.run_for(100 * MS);
            lengths(&world, to).len()
        });
        assert_eq!(arrived, expected, "{firewall:?}");
    }
}

#[test]
fn ordered_jitter_varies_the_delay_and_keeps_the_order() {
    let mut world = trio();
    world.set_ordered_jitter(30 * MS);
    send_series(&mut world, 500, 5 * MS, Delivery::BestEffort);
    assert!(lengths(&world, 1).into_iter().eq(1..=500));
    let delays = delays(&world, 5 * MS);
    assert!(delays[0] < 10 * MS && (25 * MS..30 * MS).contains(&delays[499]), "{delays:?}");
}

#[test]
fn bursts_lose_runs_of_datagrams_and_delay_streams() {
    let run = |delivery| {
        let mut world = trio();
        world.set_loss_bursts(id(1), 50 * MS, 200 * MS);
        send_series(&mut world, 1_000, 10 * MS, delivery);
        world
    };
    let arrived = lengths(&run(Delivery::BestEffort), 1);
    let runs = arrived.windows(2).filter(|pair| pair[1] > pair[0] + 1).count();
    assert!((740..860).contains(&arrived.len()), "a fifth is lost: {}", arrived.len());
    assert!((28..52).contains(&runs), "four bursts begin per second: {runs}");
    let world = run(Delivery::Reliable);
    assert!(lengths(&world, 1).into_iter().eq(1..=1_000));
    assert!(delays(&world, 10 * MS)[999] >= 200 * MS);
}

#[test]
fn a_stream_pays_for_its_bytes_and_leaves_half_of_the_queue_to_datagrams() {
    for is_uplink in [true, false] {
        let mut world = trio();
        world.set_bandwidth(id(0), is_uplink.then_some(NARROW));
        world.set_downlink(id(1), (!is_uplink).then_some(NARROW));
        send(&mut world, 0, 1, 300_000, Delivery::Reliable);
        world.run_for(SECOND);
        send(&mut world, 0, 1, 100, Delivery::BestEffort);
        world.run_for(3 * SECOND);
        let [(100, datagram), (300_000, stream)] = *arrivals(&world, 1) else { panic!("lost") };
        assert!((1_050 * MS..1_070 * MS).contains(&datagram), "{datagram:?}");
        assert!((3_000 * MS..3_050 * MS).contains(&stream), "{stream:?}");
    }
}

#[test]
fn a_stream_and_the_datagrams_of_another_process_share_a_line_in_one_direction() {
    let mut world = trio();
    world.set_bandwidth(id(0), Some(Bandwidth { bytes_per_second: 10_000_000, ..NARROW }));
    let line = world.add_line(&[id(0), id(2)], &[id(1)], NARROW);
    send(&mut world, 0, 1, 300_000, Delivery::Reliable);
    world.run_for(SECOND);
    send(&mut world, 2, 1, 100, Delivery::BestEffort);
    send(&mut world, 1, 2, 100, Delivery::BestEffort);
    world.run_for(3 * SECOND);
    let [(100, datagram), (300_000, stream)] = *arrivals(&world, 1) else { panic!("lost") };
    assert!((1_050 * MS..1_070 * MS).contains(&datagram), "{datagram:?}");
    assert!((3_000 * MS..3_050 * MS).contains(&stream), "{stream:?}");
    assert!(arrivals(&world, 2)[0].1 < 1_020 * MS, "the way back is free");
    assert!((300_100..305_000).contains(&world.line_bytes(line)));
}

#[test]
fn streams_share_an_uplink_equally() {
    let mut world = trio();
    world.set_bandwidth(id(0), Some(NARROW));
    send(&mut world, 0, 1, 300_000, Delivery::Reliable);
    send(&mut world, 0, 2, 50_000, Delivery::Reliable);
    world.run_for(4 * SECOND);
    let [long, short] = [1, 2].map(|to| arrivals(&world, to)[0].1);
    assert!((950 * MS..1_150 * MS).contains(&short), "{short:?}");
    assert!((3_500 * MS..3_550 * MS).contains(&long), "{long:?}");
}

#[test]
fn bytes_that_waited_for_a_cut_link_pay_until_the_limit_is_removed() {
    let mut world = trio();
    world.set_bandwidth(id(0), Some(NARROW));
    send(&mut world, 0, 1, 1, Delivery::Reliable);
    world.run_for(SECOND);
    world.set_link(id(0), id(1), Link::Cut);
    send(&mut world, 0, 1, 300_000, Delivery::Reliable);
    world.run_for(SECOND);
    world.open_links();
    world.run_for(2 * SECOND);
    assert_eq!(lengths(&world, 1), [1]);
    world.set_bandwidth(id(0), None);
    send(&mut world, 0, 1, 2, Delivery::Reliable);
    world.run_for(100 * MS);
    assert_eq!(lengths(&world, 1), [1, 300_000, 2]);
}

/// Returns three members that do not probe each other, on a network without delay.
fn trio() -> World<Arrivals> {
    let params =
        Params::memberlist().configure(|it| (it.probe_interval, it.compression) = (None, false));
    let params = params.unwrap();
    let mut world = World::new(1, Network::default());
    world.spawn_known((0..3).map(|it| (Spawn::numbered(it, params.clone()), Arrivals::default())));
    world
}

fn id(index: usize) -> ProcessId {
    ProcessId::new(index)
}

fn send(world: &mut World<Arrivals>, from: usize, to: usize, len: usize, delivery: Delivery) {
    let to = world.name(id(to)).clone();
    world.call(id(from), |ctl, _| {
        ctl.call(|node, now| node.send(now, &to, Channel(1), &vec![7; len], delivery)).unwrap();
    });
}

/// Sends `count` messages from member 0 to member 1. The message of `n` bytes is sent after `n` intervals.
fn send_series(world: &mut World<Arrivals>, count: usize, interval: Duration, delivery: Delivery) {
    for len in 1..=count {
        world.run_for(interval);
        send(world, 0, 1, len, delivery);
    }
    world.run_for(SECOND);
}

/// Returns the delays of a series in ascending order.
fn delays(world: &World<Arrivals>, interval: Duration) -> Vec<Duration> {
    let delay = |&(len, at): &(usize, Duration)| at.saturating_sub(interval * len as u32);
    let mut delays: Vec<_> = arrivals(world, 1).iter().map(delay).collect();
    delays.sort();
    delays
}

fn arrivals(world: &World<Arrivals>, index: usize) -> &[(usize, Duration)] {
    &world.app(id(index)).unwrap().0
}

fn lengths(world: &World<Arrivals>, index: usize) -> Vec<usize> {
    arrivals(world, index).iter().map(|arrival| arrival.0).collect()
}
