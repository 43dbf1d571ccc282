//! What comes out.

use crate::Work;
use crate::sealing::Sealing;

/// Ours first, then foca, then Go if there is one.
const NAMES: [&str; 3] = ["Rumormill", "foca 2.0.0", "Go memberlist 0.7.0"];

/// Maximum heap bytes per member, beside name and meta.
const BYTES_PER_MEMBER_MAX: f64 = 128.0;

pub struct Row {
    pub work: Work,
    pub size: usize,
    pub sealing: Sealing,
    /// Per packet, in the order of [`NAMES`].
    pub nanos: [Option<f64>; 3],
    pub allocations: [Option<f64>; 3],
}

impl Row {
    /// How many times as long as ours another one takes.
    fn ratio(&self, other: usize) -> Option<f64> {
        Some(self.nanos[other]? / self.nanos[0]?)
    }

    /// How many times as long as ours foca and Go must take at least.
    fn bars(&self) -> [f64; 2] {
        match (self.sealing, self.work, self.size) {
            (Sealing::AesGcm, _, _) => [0.0, 8.0],
            (_, Work::Ping, ..=100) => [1.0 / 1.1, 10.0],
            (_, Work::Ping, ..=1_000) => [0.8, 10.0],
            (_, Work::Ping, _) => [5.0, 10.0],
            (_, Work::Known, ..=10) => [1.0 / 2.5, 40.0],
            (_, Work::Known, ..=100) => [1.0, 40.0],
            (_, Work::Known, ..=1_000) => [1.5, 40.0],
            (_, Work::Known, _) => [15.0, 40.0],
        }
    }

    fn name(&self) -> String {
        let work = match self.work {
            Work::Ping => "ping → ack",
            Work::Known => "20 known updates",
        };
        let encrypted = if self.sealing == Sealing::AesGcm { ", encrypted" } else { "" };
        format!("{work}{encrypted} | {}", self.size)
    }
}

pub fn print(rows: &[Row]) {
    println!(
        "\n| work | members | Rumormill | foca 2.0.0 | | Go memberlist 0.7.0 | | allocations |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    for row in rows {
        let count = |count: Option<f64>| count.map_or("–".into(), |count| format!("{count:.0}"));
        println!(
            "| {} | {} | {} | {} | {} | {} | {} |",
            row.name(),
            time(row.nanos[0]),
            time(row.nanos[1]),
            times(row.ratio(1)),
            time(row.nanos[2]),
            times(row.ratio(2)),
            row.allocations.map(count).join(" / "),
        );
    }
}

pub fn print_memory(memory: &[f64]) {
    println!("\nHeap per member beside its name of 12 bytes, 10 000 members:");
    for (name, bytes) in NAMES.iter().zip(memory) {
        println!("{name}: {bytes:.1} B");
    }
}

/// Says which bars are missed, if any.
pub fn hold_bars(rows: &[Row], memory: &[f64]) -> bool {
    let mut missed = Vec::new();
    for row in rows {
        for (other, min) in (1..).zip(row.bars()) {
            if let Some(ratio) = row.ratio(other).filter(|&ratio| ratio < min) {
                let other = NAMES[other];
                missed.push(format!("{}: {ratio:.2} x {other}, not {min:.2} x", row.name()));
            }
        }
        if row.allocations[0].is_some_and(|count| count > 0.0) {
            missed.push(format!("{}: it allocates", row.name()));
        }
    }
    if memory.first().is_some_and(|&bytes| bytes > BYTES_PER_MEMBER_MAX) {
        missed.push(format!("a member takes more than {BYTES_PER_MEMBER_MAX} B"));
    }
    for bar in &missed {
        println!("missed: {bar}");
    }
    missed.is_empty()
}

fn time(nanos: Option<f64>) -> String {
    match nanos {
        None => "–".into(),
        Some(nanos) if nanos < 1_000.0 => format!("{nanos:.0} ns"),
        Some(nanos) => format!("{:.2} µs", nanos / 1_000.0),
    }
}

fn times(ratio: Option<f64>) -> String {
    ratio.map_or("–".into(), |ratio| format!("× {ratio:.2}"))
}
