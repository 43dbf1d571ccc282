//! Prints the peak heap of a member in a cluster of ten, for several settings and loads, in virtual time.

use std::alloc::{GlobalAlloc, Layout, System};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use rumormill::{
    BootEpoch, Channel, Config, EventKind, Identity, Incarnation, Instant, Node, NodeName, Output,
    Params, StreamId, StreamInput,
};

const MEMBERS: usize = 10;

/// Duration of the load. A node remembers an id for up to four minutes, so its heap grows for that long.
const LOAD_SECONDS: u32 = 300;

/// Time for the join before the load, and for the last deliveries after it.
const CALM: Duration = Duration::from_secs(10);

/// Broadcasts per second in the whole cluster, and the length of each in bytes.
const LOADS: [(u32, usize); 3] = [(0, 0), (10, 100), (100, 1_000)];

static HEAP_BYTES: AtomicUsize = AtomicUsize::new(0);
static PEAK_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The system's allocator, with a count of the requested bytes.
struct CountingAllocator;

// SAFETY: All calls go to the system's allocator unchanged.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        PEAK_BYTES.fetch_max(HEAP_BYTES.fetch_add(layout.size(), Relaxed) + layout.size(), Relaxed);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        HEAP_BYTES.fetch_sub(layout.size(), Relaxed);
        unsafe { System.dealloc(block, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// Nodes on a network without delay or loss. The network holds no datagram, so nearly all of the heap is the nodes'.
struct Cluster {
    now: Instant,
    nodes: Vec<Node>,
    deadlines: [Option<Instant>; MEMBERS],
    /// The other end of each open stream.
    peers: BTreeMap<(usize, StreamId), (usize, StreamId)>,
    deliveries: u32,
}

fn addr(index: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1 + index as u8], 7_000 + index as u16))
}

fn index_of(addr: SocketAddr) -> usize {
    usize::from(addr.port() - 7_000)
}

impl Cluster {
    fn join(params: &Params) -> Self {
        let now = Instant::ZERO;
        let start_node = |index| {
            let identity = Identity {
                name: NodeName::new(format!("node-{index}")).expect("the name is short"),
                addr: addr(index),
                incarnation: Incarnation(1),
                boot_epoch: BootEpoch(1),
            };
            Node::new(now, identity, params.clone(), [index as u8; 32])
        };
        let nodes = (0..MEMBERS).map(start_node).collect();
        let mut cluster =
            Self { now, nodes, deadlines: [None; MEMBERS], peers: BTreeMap::new(), deliveries: 0 };
        for index in 1..MEMBERS {
            cluster.nodes[index].join(now, &[addr(0)]);
            cluster.drain(index);
        }
        cluster.run_for(CALM);
        assert!(cluster.nodes.iter().all(|node| node.live_members() == MEMBERS), "all have joined");
        cluster
    }

    /// Carries out the outputs of a node, and of all nodes that get input from them.
    fn drain(&mut self, first: usize) {
        let (mut waiting, mut buf) = (VecDeque::from([first]), [0; 1_400]);
        while let Some(&index) = waiting.front() {
            match self.nodes[index].poll_output(&mut buf) {
                Output::Timer(deadline) => {
                    self.deadlines[index] = deadline;
                    waiting.pop_front();
                }
                output => waiting.extend(self.carry_out(index, output, &buf)),
            }
        }
    }

    /// Carries out one output. Returns the other node that got an input from it.
    fn carry_out(&mut self, index: usize, output: Output, buf: &[u8]) -> Option<usize> {
        let (peer, input) = match output {
            Output::Send { to, len } => {
                let node = &mut self.nodes[index_of(to)];
                node.handle_packet(self.now, addr(index), &buf[..len]).expect("it is valid");
                return Some(index_of(to));
            }
            Output::Connect { stream, to } => {
                let accepted = self.nodes[index_of(to)].handle_accept(self.now, addr(index));
                let (end, peer) = ((index, stream), (index_of(to), accepted.expect("it has room")));
                self.peers.extend([(end, peer), (peer, end)]);
                self.feed_stream(end, StreamInput::Connected);
                return Some(peer.0);
            }
            Output::Write { stream, len } => {
                self.feed_stream((index, stream), StreamInput::Written);
                (*self.peers.get(&(index, stream))?, StreamInput::Bytes(&buf[..len]))
            }
            Output::Close { stream } => (self.peers.remove(&(index, stream))?, StreamInput::Closed),
            Output::Event(event) => {
                self.deliveries += u32::from(matches!(event.fact, EventKind::Rumor { .. }));
                return None;
            }
            Output::Timer(_) => return None,
        };
        self.feed_stream(peer, input);
        Some(peer.0)
    }

    fn feed_stream(&mut self, (index, stream): (usize, StreamId), input: StreamInput<'_>) {
        // The node may have closed the stream already.
        _ = self.nodes[index].handle_stream(self.now, stream, input);
    }

    fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        loop {
            let timers = (0..MEMBERS).filter_map(|index| Some((self.deadlines[index]?, index)));
            let Some((at, index)) = timers.min().filter(|&(at, _)| at <= end) else { break };
            self.now = self.now.max(at);
            self.nodes[index].handle_tick(self.now);
            self.drain(index);
        }
        self.now = end;
    }
}

/// Returns the peak heap per member, and the share of the broadcasts that arrived, as the cell of a table.
fn measure(params: &Params, (per_second, len): (u32, usize)) -> String {
    let mut payload = vec![0; len];
    let before = HEAP_BYTES.load(Relaxed);
    PEAK_BYTES.store(before, Relaxed);
    let mut cluster = Cluster::join(params);
    let broadcasts = per_second * LOAD_SECONDS;
    for number in 0..broadcasts {
        let origin = number as usize % MEMBERS;
        payload[..4].copy_from_slice(&number.to_be_bytes());
        cluster.nodes[origin].broadcast(cluster.now, Channel(1), &payload).expect("it is short");
        cluster.drain(origin);
        cluster.run_for(Duration::from_secs(1) / per_second);
    }
    cluster.run_for(if broadcasts == 0 { Duration::from_secs(LOAD_SECONDS.into()) } else { CALM });
    let kilobytes = (PEAK_BYTES.load(Relaxed) - before).div_ceil(MEMBERS * 1_000);
    match (100 * cluster.deliveries).checked_div(broadcasts * (MEMBERS as u32 - 1)) {
        Some(percent) => format!("{kilobytes} kB, {percent} % delivered"),
        None => format!("{kilobytes} kB"),
    }
}

fn with_small_limits(config: Config) -> Params {
    let config = Config {
        relay_bytes_max: 64 << 10,
        seen_max: 1_024,
        rumor_queue_bytes_max: 64 << 10,
        payload_cache_bytes_max: 64 << 10,
        ..config
    };
    Params::try_from(config).expect("the limits are valid")
}

fn main() {
    let loads = LOADS.map(|(per_second, len)| format!("{per_second} x {len} bytes a second"));
    println!("| settings | {} |", loads.join(" | "));
    for (name, params) in [
        ("lan", Params::memberlist()),
        ("lan, small limits", with_small_limits(Config::memberlist())),
        ("quick", Params::quick()),
        ("quick, small limits", with_small_limits(Config::quick())),
    ] {
        println!("| {name} | {} |", LOADS.map(|load| measure(&params, load)).join(" | "));
    }
}
