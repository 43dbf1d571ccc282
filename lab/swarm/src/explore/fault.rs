//! The faults of which a schedule consists, and their text form, such as `mute:a@2,lose:17`.

use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use clap::ValueEnum;
use rumormill_sim::ProcessId;

/// The names of the members, by index. The largest cluster has this many members.
pub(super) const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Time for which a member is mute, deaf or paused. Several such faults in a row make a longer outage.
pub(super) const OUTAGE: Duration = Duration::from_secs(1);

/// Time between a datagram and its duplicate. It exceeds two round trips, but no timeout.
pub(super) const DUPLICATE_GAP: Duration = Duration::from_millis(5);

/// Delay of a late datagram. It exceeds the probe timeout, three gossip intervals, and the retransmission timeouts.
pub(super) const DELAY: Duration = Duration::from_millis(650);

pub(super) const fn name_of(member: ProcessId) -> &'static str {
    NAMES[member.index()]
}

/// The kind of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum FaultKind {
    /// A datagram is lost
    Lose,
    /// A datagram arrives again after 5 ms
    Duplicate,
    /// A datagram is 650 ms late, so that other datagrams and timers overtake it
    Delay,
    /// A stream breaks at a write, and both ends notice
    Reset,
    /// A stream delivers nothing from a write on, and neither end notices
    Stall,
    /// Nothing that a member sends arrives for a second
    Mute,
    /// A member receives nothing for a second
    Deaf,
    /// A member starts anew and joins, after a crash if it was running
    Restart,
    /// A member leaves, and exits when it is done
    Leave,
    /// A member's process stands still for a second
    Pause,
    /// A member crashes
    Crash,
}

impl FaultKind {
    pub(super) const OF_DATAGRAMS: [Self; 3] = [Self::Lose, Self::Duplicate, Self::Delay];
    pub(super) const OF_STREAMS: [Self; 2] = [Self::Reset, Self::Stall];
    /// The faults of members, in the order in which they strike at one moment. A member can thus lose the first
    /// messages after its restart, and can be paused right after it has begun to leave.
    pub(super) const OF_MEMBERS: [Self; 6] =
        [Self::Mute, Self::Deaf, Self::Restart, Self::Leave, Self::Pause, Self::Crash];

    pub(crate) fn all() -> Vec<Self> {
        Self::value_variants().to_vec()
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no kind is hidden").get_name())
    }
}

/// The thing that a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultTarget {
    /// A datagram or a write on a stream. Both are numbered together, from the start of the window.
    Traffic { number: u32 },
    /// A member, at a time that counts from the start of the window.
    Member { member: ProcessId, at: Duration },
}

/// One fault of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ScheduledFault {
    pub(super) kind: FaultKind,
    pub(super) target: FaultTarget,
}

impl fmt::Display for ScheduledFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.target {
            FaultTarget::Traffic { number } => write!(f, "{}:{number}", self.kind),
            FaultTarget::Member { member, at } => {
                write!(f, "{}:{}@{}", self.kind, name_of(member), at.as_secs_f64())
            }
        }
    }
}

impl ScheduledFault {
    fn parse(text: &str) -> Option<Self> {
        let (kind, target) = text.split_once(':')?;
        let kind = FaultKind::from_str(kind, false).ok()?;
        let target = if FaultKind::OF_MEMBERS.contains(&kind) {
            let (name, seconds) = target.split_once('@')?;
            FaultTarget::Member {
                member: ProcessId::new(NAMES.iter().position(|known| *known == name)?),
                at: Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?,
            }
        } else {
            FaultTarget::Traffic { number: target.parse().ok()? }
        };
        Some(Self { kind, target })
    }
}

/// The faults of one run, in the order in which they happen.
#[derive(Clone, Debug, Default)]
pub(crate) struct Schedule(pub(super) Vec<ScheduledFault>);

/// The text form of the schedule without faults.
const EMPTY: &str = "none";

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let faults: Vec<_> = self.0.iter().map(ToString::to_string).collect();
        if faults.is_empty() { f.write_str(EMPTY) } else { f.write_str(&faults.join(",")) }
    }
}

impl FromStr for Schedule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == EMPTY {
            return Ok(Self::default());
        }
        let parse = |fault| {
            ScheduledFault::parse(fault).ok_or_else(|| {
                format!("`{fault}` is not a fault: write `lose:17` for a datagram, or `mute:a@2` for a member")
            })
        };
        text.split(',').map(parse).collect::<Result<_, _>>().map(Self)
    }
}
