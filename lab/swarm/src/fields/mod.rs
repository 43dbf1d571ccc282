//! Reproductions of failures that users of other gossip libraries have reported from production.
//!
//! Each reproduction is called a *field*. A field simulates the reported situation, verifies that the situation really
//! arose, and takes one measurement (its *figure*). The figure must not exceed a threshold (the *bar*).
//!
//! Where possible, a second run (the *contrast*) uses the settings or the usage pattern of the reporters. The contrast
//! must exceed the bar, which proves that the simulation can expose the failure. If no setting of Rumormill reproduces
//! the failure, the field states the reason instead.
//!
//! | file | contents |
//! |---|---|
//! | `cluster` | test clusters, and a recording application |
//! | `detection` | false positives of failure detection |
//! | `healing` | recovery from partitions, restarts and moves |
//! | `joining` | failures of joins |
//! | `news` | dissemination, and the end of its traffic |
//! | `survey` | results over several seeds |

mod cluster;
mod detection;
mod healing;
mod joining;
mod news;
mod survey;

use core::cmp::Ordering;
use core::fmt;
use core::time::Duration;

use serde::{Serialize, Serializer};

pub use survey::{Contrasts, Survey};

/// A reproduction of a failure reported from the field.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// Name of the field.
    pub name: &'static str,
    /// Sources of the report: issues and pull requests on GitHub.
    pub reports: &'static str,
    /// Description of the situation in a sentence.
    pub story: &'static str,
    /// Name of the measurement.
    pub measure: &'static str,
    run: fn(u64) -> Verdict,
}

/// The text that reports show for a run with default settings.
const DEFAULTS: &str = "defaults";

/// All fields, in the order of the table.
pub const FIELDS: &[Field] = &[
    healing::PARTITION,
    healing::MASS_RESTART,
    healing::REVIVAL,
    healing::MOVED,
    joining::DEAD_SEEDS,
    joining::SEED_RUSH,
    joining::REFUSED_JOIN,
    detection::STARVED,
    detection::SMALL_CLUSTER,
    detection::ONE_WAY,
    detection::SLEEPER,
    detection::STREAMS_DOWN,
    news::CHURN,
    news::MISSED,
    news::STORM,
    news::LEAVERS,
    news::ZOMBIE,
];

impl Field {
    /// The field with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        FIELDS.iter().copied().find(|field| field.name == name)
    }

    /// Runs the field. The same seed gives the same verdict.
    #[must_use]
    pub fn run(&self, seed: u64) -> Verdict {
        (self.run)(seed)
    }
}

/// Result of a measurement. Smaller is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Figure {
    /// Duration; `None` if the event had not happened when the run ended.
    Time(Option<Duration>),
    /// Number of events.
    Count(u64),
    /// Part and total.
    Share(u64, u64),
}

impl Figure {
    /// Compares two figures of the same kind, where less is better. `Time(None)` is worse than any duration.
    fn compare(&self, other: &Self) -> Ordering {
        match (*self, *other) {
            (Self::Time(one), Self::Time(other)) => {
                one.unwrap_or(Duration::MAX).cmp(&other.unwrap_or(Duration::MAX))
            }
            (Self::Count(one), Self::Count(other)) => one.cmp(&other),
            (Self::Share(one, of), Self::Share(other, of_all)) => (one * of_all).cmp(&(other * of)),
            _ => Ordering::Equal,
        }
    }

    /// Returns whether this result is no worse than a bar.
    fn meets(self, bar: Self) -> bool {
        match (self, bar) {
            (Self::Time(taken), Self::Time(most)) => {
                taken.zip(most).is_some_and(|(taken, most)| taken <= most)
            }
            (Self::Count(count), Self::Count(most)) => count <= most,
            (Self::Share(some, of), Self::Share(most, of_all)) => some * of_all <= most * of,
            _ => false,
        }
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time(Some(time)) => write!(f, "{:.1} s", time.as_secs_f64()),
            Self::Time(None) => f.write_str("never"),
            Self::Count(count) => write!(f, "{count}"),
            Self::Share(_, 0) => f.write_str("0 %"),
            Self::Share(some, of) => write!(f, "{}.{} %", some * 100 / of, some * 1_000 / of % 10),
        }
    }
}

impl Serialize for Figure {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Result of the same run with the reporters' settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Contrast {
    /// Result with these settings, which must miss the bar.
    Run {
        /// Settings that differ from the defaults.
        with: &'static str,
        /// Result of the measurement.
        figure: Figure,
    },
    /// The failure needs the other library's code, and no setting of Rumormill reproduces it.
    PeerOnly {
        /// The reason why no setting reproduces the failure.
        because: &'static str,
    },
}

/// Result of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Verdict {
    /// Evidence that the situation arose: the name and number of counted events.
    pub arose: (&'static str, u64),
    /// The settings of the main run that differ from the LAN defaults.
    pub with: &'static str,
    /// Our result.
    pub ours: Figure,
    /// Worst permitted result.
    pub bar: Figure,
    /// Result with the reporters' settings.
    pub contrast: Contrast,
}

impl Verdict {
    /// Returns whether the situation arose, our result meets the bar, and the contrast, if any, does not.
    #[must_use]
    pub fn holds(&self) -> bool {
        let differs = match self.contrast {
            Contrast::Run { figure, .. } => !figure.meets(self.bar),
            Contrast::PeerOnly { .. } => true,
        };
        self.arose.1 > 0 && self.ours.meets(self.bar) && differs
    }
}

/// Formats the results of surveys as a Markdown table.
#[must_use]
pub fn table(surveys: &[Survey]) -> String {
    let head = "| name | reported in | what happens | measured | bar | ours | with | as reported | with |\n\
                |---|---|---|---|---|---|---|---|---|\n";
    core::iter::once(head.to_owned()).chain(surveys.iter().map(Survey::line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_met_up_to_themselves() {
        let time = |seconds| Figure::Time(Some(Duration::from_secs(seconds)));
        assert!(time(5).meets(time(5)));
        assert!(!time(6).meets(time(5)));
        assert!(!Figure::Time(None).meets(time(5)), "never is no time");
        assert!(Figure::Count(0).meets(Figure::Count(0)));
        assert!(Figure::Share(1, 200).meets(Figure::Share(1, 100)));
        assert!(!Figure::Share(3, 200).meets(Figure::Share(1, 100)));
        assert!(!Figure::Count(0).meets(time(5)), "of another kind");
    }

    #[test]
    fn figures_are_ordered_from_good_to_bad() {
        let time = |seconds| Figure::Time(Some(Duration::from_secs(seconds)));
        for (better, worse) in [
            (time(5), time(6)),
            (time(6), Figure::Time(None)),
            (Figure::Count(0), Figure::Count(1)),
            (Figure::Share(1, 200), Figure::Share(1, 100)),
        ] {
            assert_eq!(better.compare(&worse), Ordering::Less);
            assert_eq!(worse.compare(&better), Ordering::Greater);
            assert_eq!(better.compare(&better), Ordering::Equal);
        }
    }

    #[test]
    fn a_verdict_needs_the_situation_the_bar_and_the_difference() {
        let good = Verdict {
            arose: ("x", 1),
            with: DEFAULTS,
            ours: Figure::Count(1),
            bar: Figure::Count(1),
            contrast: Contrast::Run { with: "y", figure: Figure::Count(2) },
        };
        assert!(good.holds());
        assert!(!Verdict { arose: ("x", 0), ..good }.holds());
        assert!(!Verdict { ours: Figure::Count(2), ..good }.holds());
        let same = Contrast::Run { with: "y", figure: Figure::Count(1) };
        assert!(!Verdict { contrast: same, ..good }.holds());
        assert!(Verdict { contrast: Contrast::PeerOnly { because: "z" }, ..good }.holds());
    }

    #[test]
    fn figures_are_told_in_their_units() {
        let told = [
            Figure::Time(Some(Duration::from_millis(1_250))),
            Figure::Time(None),
            Figure::Count(7),
            Figure::Share(1, 8),
            Figure::Share(0, 0),
        ];
        assert_eq!(told.map(|figure| figure.to_string()), ["1.2 s", "never", "7", "12.5 %", "0 %"]);
    }
}
