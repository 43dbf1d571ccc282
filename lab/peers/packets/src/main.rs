//! The same work through three implementations in one run, at the same cluster sizes:
//!
//! - *ping*: a member's probe comes in, the answer goes out;
//! - *20 known*: gossip about 20 members comes in, nothing of it new.
//!
//! | | what comes in | what is counted |
//! |---|---|---|
//! | Rumormill | memberlist's bytes | `handle_packet`, then `poll_output` until nothing is left |
//! | foca | its own bytes, by its own codec | `handle_data` with a runtime that takes all and keeps nothing |
//! | Go memberlist | the same bytes; pings always from one member | from the transport's channel until both of its queues are empty |
//!
//! foca's identity here is an address and a number, so that it reads, compares and keeps no names
//! and no meta; nor does it encrypt. Nothing is compressed or waiting to be told; no timer runs. Sizes,
//! implementations and works take turns, and the table has medians: time on the wall, allocations
//! per packet. Memory is the heap of a node with all its members minus the same node alone, minus
//! names.

mod foca_side;
mod go_side;
mod our_side;
mod sealing;
mod table;

#[path = "../../../../core/tests/util/crowd.rs"]
mod crowd;

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use crowd::SIZES;
use foca_side::FocaSide;
use go_side::GoSide;
use our_side::OurSide;
use sealing::Sealing;
use table::Row;

#[global_allocator]
static ALLOCATOR: dhat::Alloc = dhat::Alloc;

/// Turns that everybody gets for each work and size.
const ROUNDS: usize = 201;

/// How long a turn is, about: a longer one is rarely left alone by whatever else runs.
const TURN: Duration = Duration::from_millis(1);

/// Packets in one turn at least: as many as the Go program takes at once.
const PACKETS_MIN: u32 = 16;

/// Packets while allocations are counted.
const COUNTED: u32 = 200;

/// Members of the cluster that encrypts.
const SEALED_SIZE: usize = 100;

/// Packets before the first turn, and the most in one.
const WARM_UP: u32 = 2_000;

/// What a packet is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    Ping,
    Known,
}

impl Work {
    pub const ALL: [Self; 2] = [Self::Ping, Self::Known];
}

/// One implementation in one cluster.
pub trait Side {
    /// Handles the packet of this work so many times; how long all took.
    fn run(&mut self, work: Work, packets: u32) -> Duration;

    /// Allocations per packet.
    fn allocations(&mut self, work: Work, packets: u32) -> f64;

    /// Bytes of heap per member beside its name.
    fn bytes_per_member(&mut self) -> f64;
}

/// Those that are compared in a cluster: us, foca, Go. Not all of them are always there.
struct Cluster {
    size: usize,
    sealing: Sealing,
    sides: [Option<Box<dyn Side>>; 3],
}

impl Cluster {
    fn new(size: usize, sealing: Sealing, go: Option<&Path>) -> Self {
        let ours: Box<dyn Side> = Box::new(OurSide::new(size, sealing));
        let foca = || Box::new(FocaSide::new(size)) as Box<dyn Side>;
        let start = |program| {
            let side = GoSide::start(program, size, sealing);
            Box::new(side.expect("the Go program does what it is told")) as Box<dyn Side>
        };
        let sides = [Some(ours), (sealing == Sealing::Plain).then(foca), go.map(start)];
        Self { size, sealing, sides }
    }
}

fn main() -> ExitCode {
    let go = go_side::build();
    if let Err(why) = &go {
        println!("skipped: Go memberlist: {why}");
    }
    let go = go.as_deref().ok();
    let mut clusters: Vec<Cluster> =
        SIZES.iter().map(|&size| Cluster::new(size, Sealing::Plain, go)).collect();
    clusters.push(Cluster::new(SEALED_SIZE, Sealing::AesGcm, go));
    let rows: Vec<Row> = Work::ALL.iter().flat_map(|&work| measure(work, &mut clusters)).collect();
    table::print(&rows);
    let largest = clusters.iter_mut().max_by_key(|cluster| cluster.size);
    let sides = largest.into_iter().flat_map(|cluster| cluster.sides.iter_mut().flatten());
    let memory: Vec<f64> = sides.map(|side| side.bytes_per_member()).collect();
    table::print_memory(&memory);
    if table::hold_bars(&rows, &memory) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn measure(work: Work, clusters: &mut [Cluster]) -> Vec<Row> {
    let counts: Vec<[u32; 3]> = clusters
        .iter_mut()
        .map(|cluster| cluster.sides.each_mut().map(|side| packets_per_turn(work, side)))
        .collect();
    let mut times = vec![[const { Vec::new() }; 3]; clusters.len()];
    for _ in 0..ROUNDS {
        for ((cluster, counts), times) in clusters.iter_mut().zip(&counts).zip(&mut times) {
            for ((side, &packets), times) in cluster.sides.iter_mut().zip(counts).zip(times) {
                let Some(side) = side else { continue };
                times.push(side.run(work, packets).as_secs_f64() * 1e9 / f64::from(packets));
            }
        }
    }
    let rows = clusters.iter_mut().zip(times).map(|(cluster, times)| Row {
        work,
        size: cluster.size,
        sealing: cluster.sealing,
        nanos: times.map(median),
        allocations: cluster
            .sides
            .each_mut()
            .map(|side| side.as_mut().map(|side| side.allocations(work, COUNTED))),
    });
    rows.collect()
}

/// Lets a side warm up, and sees how fast it is.
fn packets_per_turn(work: Work, side: &mut Option<Box<dyn Side>>) -> u32 {
    let Some(side) = side else { return 0 };
    let warm_up = side.run(work, WARM_UP);
    let packets = TURN.as_secs_f64() / warm_up.as_secs_f64() * f64::from(WARM_UP);
    (packets as u32).clamp(PACKETS_MIN, WARM_UP)
}

fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

/// How long `work` takes.
#[allow(clippy::disallowed_methods, reason = "this is what measures")]
fn time(work: impl FnOnce()) -> Duration {
    let start = Instant::now();
    work();
    start.elapsed()
}

/// Allocations per packet while `work` handles so many of them.
fn count_allocations(packets: u32, work: impl FnOnce()) -> f64 {
    let _profiler = dhat::Profiler::builder().testing().build();
    let before = dhat::HeapStats::get().total_blocks;
    work();
    (dhat::HeapStats::get().total_blocks - before) as f64 / f64::from(packets)
}

/// Bytes of heap per member of what `build` returns.
fn heap_per_member<T>(size: usize, alone: impl FnOnce() -> T, grow: impl FnOnce(&mut T)) -> f64 {
    let _profiler = dhat::Profiler::builder().testing().build();
    let mut node = alone();
    let before = dhat::HeapStats::get().curr_bytes;
    grow(&mut node);
    let others = size - 1;
    (dhat::HeapStats::get().curr_bytes - before) as f64 / others as f64
}
