//! Reliable direct messages over long distances, over narrow links, and to recipients that fall behind.

use core::time::Duration;

use rumormill::{Channel, Config, Event, EventKind, Params};
use rumormill_sim::{App, Bandwidth, Ctl, Latency, Network, ProcessId, Spawn, World};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// An application that pauses after each message if it is slow.
#[derive(Debug, Default)]
struct Reader {
    messages: usize,
    is_slow: bool,
}

impl App for Reader {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        if matches!(event.fact, EventKind::Message { .. }) {
            self.messages += 1;
            ctl.call(|node, _| node.set_messages_paused(self.is_slow));
        }
    }
}

#[test]
fn distant_recipients_that_outnumber_the_streams_all_get_their_message() {
    // Eight streams serve the first cluster in more than a timeout. In the second, one round trip exceeds a turn.
    for (size, one_way) in [(60, 400 * MS), (13, 700 * MS)] {
        let mut world = start(size, one_way, Config { streams_max: 16, ..Config::memberlist() });
        (1..size).for_each(|to| send(&mut world, 0, to, 10));
        world.run_for(25 * SECOND);
        assert_eq!(outcomes(&world), (size - 1, 0), "{one_way:?}");
    }
}

#[test]
fn a_long_message_times_out_only_when_its_bytes_stop() {
    for (stops, expected) in [(false, (2, 0)), (true, (0, 2))] {
        let mut world = start(2, 20 * MS, Config::memberlist());
        let link = |bytes_per_second| Some(Bandwidth { bytes_per_second, queue_bytes_max: 8_000 });
        world.set_bandwidth(ProcessId::new(0), link(10_000));
        send(&mut world, 0, 1, 350_000);
        send(&mut world, 0, 1, 10);
        world.run_for(25 * SECOND);
        assert_eq!(outcomes(&world), (0, 0));
        if stops {
            world.set_downlink(ProcessId::new(1), link(1));
        }
        world.run_for(11 * SECOND);
        assert_eq!(outcomes(&world), expected);
    }
}

#[test]
fn many_senders_do_not_flood_a_recipient_that_is_paused_or_slow() {
    for is_slow in [false, true] {
        // The recipient has room for four of the six windows.
        let mut world =
            start(7, MS, Config { stream_buffers_max: 16 << 20, ..Config::memberlist() });
        let set_paused = |world: &mut World<Reader>, is_paused| {
            world.call(ProcessId::new(0), |ctl, reader| {
                reader.is_slow = is_slow;
                ctl.call(|node, _| node.set_messages_paused(is_paused));
            });
        };
        set_paused(&mut world, true);
        (0..600).for_each(|number| send(&mut world, 1 + number % 6, 0, 40_000));
        world.run_for(SECOND);
        let written = world.stats().stream_bytes;
        world.run_for(6 * SECOND);
        assert!(world.stats().stream_bytes - written < 10_000, "only handshakes are repeated");
        for _ in 0..700 {
            set_paused(&mut world, false);
            world.run_for(100 * MS);
        }
        assert_eq!(outcomes(&world), (600, 0));
        let wasted = world.stats().stream_bytes - 600 * 40_000;
        assert!(wasted < 6 * 2_200_000, "each sender loses one window at most: {wasted}");
    }
}

fn start(size: usize, one_way: Duration, config: Config) -> World<Reader> {
    let config = Config { probe_interval: None, push_pull_interval: None, ..config };
    let params = Params::try_from(config).unwrap();
    let network = Network { latency: Latency::Uniform(one_way), ..Network::default() };
    let mut world = World::new(1, network);
    world.spawn_known((0..size).map(|it| (Spawn::numbered(it, params.clone()), Reader::default())));
    world
}

fn send(world: &mut World<Reader>, from: usize, to: usize, len: usize) {
    let to = world.name(ProcessId::new(to)).clone();
    world.call(ProcessId::new(from), |ctl, _| {
        ctl.call(|node, now| node.send_reliable(now, &to, Channel(1), &vec![7; len])).unwrap();
    });
}

/// Returns the numbers of delivered and of failed messages in the whole cluster.
fn outcomes(world: &World<Reader>) -> (usize, u64) {
    let delivered = world.ids().map(|id| world.app(id).unwrap().messages).sum();
    (delivered, world.ids().map(|id| world.node(id).unwrap().stats().messages_failed).sum())
}
