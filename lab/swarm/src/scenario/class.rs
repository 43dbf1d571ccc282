//! The kinds (*classes*) of faults that a simulated scenario can inject.
//!
//! Each class can be disabled (*masked*) separately, to find out which fault causes a failure. A run of many seeds (a
//! *swarm*) also counts the faults of each class, to verify that every class really occurred.

// To add a kind of fault to the swarm:
//
// 1. Add the fault at the end of `classes!` in this file, and give it a `likelihood`. The position of a fault seeds its
//    random numbers, so an insertion in the middle would change existing scenarios.
// 2. Schedule the fault in `plan.rs`.
// 3. Inject and count the fault in `play.rs`. Implement faults of datagrams in `runtime-sim/src/network.rs`, and forged
//    messages in `adversary.rs`.
// 4. If the fault necessarily breaks an invariant, add an exception for the fault in `lab/swarm/src/check.rs`.
// 5. Test the fault in `runtime-sim/tests/faults.rs`.
//
// The swarm supports at most 64 kinds.

use core::fmt;
use core::str::FromStr;

use rumormill_sim::{Chance, Part, Ratio};
use thiserror::Error;

macro_rules! classes {
    ($($(#[doc = $doc:literal])* $class:ident = $name:literal,)*) => {
        /// A kind of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Class {
            $($(#[doc = $doc])* $class,)*
        }

        impl Class {
            /// All kinds, in the order of their numbers.
            pub const ALL: &[Self] = &[$(Self::$class),*];

            /// Name on the command line.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$class => $name,)*
                }
            }
        }
    };
}

classes! {
    /// Datagrams are lost.
    Loss = "loss",
    /// Datagrams arrive twice.
    Duplication = "duplication",
    /// Datagrams overtake one another.
    Reordering = "reordering",
    /// Bytes of datagrams change.
    Corruption = "corruption",
    /// Everything from and to some processes takes longer for a while.
    Delay = "delay",
    /// Some links drop all traffic in one direction.
    Cut = "cut",
    /// Two parts of the cluster are partitioned, in one or both directions.
    Partition = "partition",
    /// Links stall one after another and later resume in a random order. The queued messages arrive late.
    Swizzle = "swizzle",
    /// A process sends slowly, and loses messages that do not fit its queue.
    Bandwidth = "bandwidth",
    /// A process is paused, and receives all pending input when it resumes.
    Pause = "pause",
    /// A process crashes and restarts.
    Crash = "crash",
    /// A crashed process keeps the data that it has saved, and loses newer data.
    Unsynced = "unsynced",
    /// A process comes back under its name at another address.
    Move = "move",
    /// A process leaves gracefully and rejoins.
    Leave = "leave",
    /// Clocks drift, and may be behind after a restart.
    Clock = "clock",
    /// Streams are read in pieces of any size.
    Split = "split",
    /// Streams break in the middle of a message.
    Reset = "reset",
    /// Streams and connection attempts silently stop.
    BlackHole = "black-hole",
    /// An attacker sends pings with a forged reply address.
    Reflect = "reflect",
    /// An attacker replays captured datagrams.
    Replay = "replay",
    /// A cluster with another label tries to join the cluster under test.
    Crosstalk = "crosstalk",
    /// An attacker announces members that do not exist.
    Ghosts = "ghosts",
    /// An attacker opens connections that stay silent or never finish their message.
    Slowloris = "slowloris",
    /// An attacker sends datagrams that are encrypted with a wrong key.
    WrongKey = "wrong-key",
    /// An attacker forges messages with incarnations so high that a member can hardly refute them.
    Incarnation = "incarnation",
    /// An attacker forges a member's leave message, then claims the member's name for another address.
    Hijack = "hijack",
    /// An attacker floods the cluster with `Suspect` messages about one member.
    Suspects = "suspects",
    /// Member tables have room for at most two members beyond the real ones.
    FewMembers = "few-members",
    /// Nodes allow only a few concurrent streams.
    FewStreams = "few-streams",
    /// Small event queues.
    FewEvents = "few-events",
    /// Little memory for streams.
    SmallBuffers = "small-buffers",
    /// The source addresses of datagrams are rewritten, as by NAT, and change occasionally.
    Sources = "sources",
    /// A process gets another address while it runs, and learns of the change later.
    Renumber = "renumber",
    /// A firewall drops the datagrams of one process, in one or both directions, or those of all processes. Streams pass.
    Firewall = "firewall",
}

/// Error of parsing a [`Class`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{given}` is no kind of fault; there are {}", names(Class::ALL))]
pub struct UnknownClass {
    /// The text that could not be parsed.
    pub given: String,
}

fn names(classes: &[Class]) -> String {
    let names: Vec<_> = classes.iter().map(|class| class.name()).collect();
    names.join(", ")
}

impl Class {
    /// Index of the kind, from 0.
    #[must_use]
    pub const fn index(self) -> usize {
        self as usize
    }

    /// Returns this class' own random number generator, so that masking a class does not affect the others.
    pub(super) fn rng(self, seed: u64) -> Chance {
        Chance::child(seed, Part::Fault(self as u8))
    }

    /// Returns the probability that a scenario includes this class. Attacks are less likely than accidental faults.
    const fn likelihood(self) -> Ratio {
        match self {
            Self::Loss | Self::Duplication | Self::Reordering => Ratio::percent(60),
            Self::Crash => Ratio::percent(50),
            // These limits are reached only in combination with an attack, so they are chosen more often.
            Self::FewMembers | Self::SmallBuffers => Ratio::percent(40),
            Self::FewStreams | Self::FewEvents => Ratio::percent(20),
            Self::Sources | Self::Renumber | Self::Firewall => Ratio::percent(30),
            _ if self.index() >= Self::Reflect.index() => Ratio::percent(15),
            _ => Ratio::percent(30),
        }
    }
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Class {
    type Err = UnknownClass;

    fn from_str(text: &str) -> Result<Self, UnknownClass> {
        let named = Self::ALL.iter().find(|class| class.name() == text);
        named.copied().ok_or_else(|| UnknownClass { given: text.to_owned() })
    }
}

/// A set of kinds of faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Classes(u64);

const _: () = assert!(Class::ALL.len() <= u64::BITS as usize, "a class is a bit");

impl Classes {
    /// The empty set.
    pub const NONE: Self = Self(0);

    /// Chooses a random set of classes from a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut drawn = Self::NONE;
        // Some seeds have no fault at all: the rules must hold in quiet clusters too.
        if Chance::child(seed, Part::Fault(u8::MAX)).happens(Ratio::percent(4)) {
            return drawn;
        }
        for &class in Class::ALL {
            if class.rng(seed).happens(class.likelihood()) {
                drawn.insert(class);
            }
        }
        drawn
    }

    /// Adds a class.
    pub const fn insert(&mut self, class: Class) {
        self.0 |= 1 << class.index();
    }

    /// Adds or removes a class.
    pub const fn set(&mut self, class: Class, is_among: bool) {
        if is_among {
            self.insert(class);
        } else {
            self.0 &= !(1 << class.index());
        }
    }

    /// Returns whether a class is in the set.
    #[must_use]
    pub const fn has(self, class: Class) -> bool {
        self.0 & (1 << class.index()) != 0
    }

    /// Set without the classes of another set.
    #[must_use]
    pub const fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    /// Classes in the order of their numbers.
    pub fn iter(self) -> impl Iterator<Item = Class> {
        Class::ALL.iter().copied().filter(move |&class| self.has(class))
    }
}

impl FromIterator<Class> for Classes {
    fn from_iter<I: IntoIterator<Item = Class>>(classes: I) -> Self {
        let mut all = Self::NONE;
        classes.into_iter().for_each(|class| all.insert(class));
        all
    }
}

/// Formats the set as on the command line: comma-separated names, or `none`.
impl fmt::Display for Classes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::NONE {
            return f.pad("none");
        }
        let names: Vec<_> = self.iter().map(Class::name).collect();
        f.pad(&names.join(","))
    }
}

/// Number of faults that really happened, by kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fired(Vec<u64>);

impl Default for Fired {
    fn default() -> Self {
        Self(vec![0; Class::ALL.len()])
    }
}

impl Fired {
    /// Adds to the count of a kind.
    pub fn add(&mut self, class: Class, times: u64) {
        self.0[class.index()] += times;
    }

    /// Number of faults of a kind.
    #[must_use]
    pub fn times(&self, class: Class) -> u64 {
        self.0[class.index()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_class_reads_back_and_has_its_number() {
        for (index, &class) in Class::ALL.iter().enumerate() {
            assert_eq!(class.name().parse(), Ok(class));
            assert_eq!(class.index(), index);
        }
        let error = "plague".parse::<Class>().unwrap_err().to_string();
        assert!(error.contains("`plague`") && error.contains("black-hole"), "{error}");
    }

    #[test]
    fn every_class_is_drawn_by_some_seeds_and_some_seeds_draw_none() {
        let drawn: Vec<_> = (0..400).map(Classes::draw).collect();
        for &class in Class::ALL {
            let times = drawn.iter().filter(|drawn| drawn.has(class)).count();
            assert!((20..300).contains(&times), "{class}: {times}");
        }
        assert!(drawn.contains(&Classes::NONE));
    }
}
