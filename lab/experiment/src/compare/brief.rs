//! The result of a comparison on one screen: the table, the verdict on the default, and one verdict for each effect.

use kv_terminal::table::{HEIGHT, WIDTH};

use super::text::{TRUSTED_RUNS_MIN, percent};
use super::{Comparison, Difference, Effect, Failure, Gain, Verdict};
use crate::prose::wrap;
use crate::summary::estimate::ROUNDING;

/// Maximum number of verdicts below the table.
const VERDICTS_MAX: usize = 6;
/// The effects whose verdicts give way if the screen is full, in that order. After a failure, repair matters more.
const DISPENSABLE: [Effect; 2] = [Effect::AtOnce, Effect::Pruning];
/// Number of lines that a standard terminal has above the page's path and the next prompt.
const LINES_MAX: usize = HEIGHT - 2;

impl Comparison {
    /// Returns the table and the main verdicts for a terminal of this many columns.
    pub(crate) fn to_brief_text(&self, width: usize) -> String {
        let mut gains = self.main_gains();
        for effect in DISPENSABLE {
            if gains.len() > VERDICTS_MAX || self.lay_out(&gains, width).lines().count() > LINES_MAX
            {
                gains.retain(|gain| gain.effect != effect);
            }
        }
        self.lay_out(&gains, width)
    }

    /// Returns the table with the verdicts on these pairs. Blank lines separate the parts if the screen has room.
    fn lay_out(&self, gains: &[&Gain], width: usize) -> String {
        let verdicts = gains.iter().copied().map(verdict);
        let parts = [
            wrap(&self.caption(), width),
            format!("{}\n", self.sheet().to_text(width).trim_end()),
            verdicts.chain(self.caveats()).map(|text| wrap(&text, width)).collect(),
        ];
        let spaced = parts.join("\n");
        if spaced.lines().count() <= LINES_MAX { spaced } else { parts.concat() }
    }

    fn caption(&self) -> String {
        let name = |node| self.node_name(node);
        let failure = match self.setup.failure {
            None => String::new(),
            Some(Failure::Node(node)) => format!(", {} down", name(node)),
            Some(Failure::Link(a, b)) => format!(", link {} – {} down", name(a), name(b)),
        };
        format!(
            "{} ({}, links of {}{failure}). Means per broadcast over {} runs, with 95 % confidence intervals:",
            self.describe_nodes(),
            self.network.topology,
            self.describe_links(),
            self.setup.repeats
        )
    }

    /// Selects the pair of the default and classic gossip, and then one pair for each effect, whatever its result. If all
    /// rows were measured, the further pairs lead step by step from classic gossip to relays and paths.
    fn main_gains(&self) -> Vec<&Gain> {
        let default = self.gains.iter().find(|gain| gain.is_default_against_classic());
        let effects = self.gains.chunk_by(|a, b| a.effect == b.effect);
        let steps = effects.filter_map(|pairs| match pairs[0].effect {
            Effect::Matching => pairs.first(),
            _ => pairs.last().filter(|gain| !gain.is_default_against_classic()),
        });
        default.into_iter().chain(steps).collect()
    }

    /// Returns the legend's warnings in short, because the table would mislead without them.
    fn caveats(&self) -> Option<String> {
        let (misses, omission) = (self.miss_remark(), self.omission_remark());
        let caveats = [
            (self.setup.repeats < TRUSTED_RUNS_MIN).then_some("So few runs can miss rare events."),
            misses.as_deref().map(|remark| match remark.len() <= WIDTH {
                true => remark.trim_start(),
                // The names of several rows would not fit the screen.
                false => "Some broadcasts missed a node.",
            }),
            self.machine_remark().and(Some("The times include this machine's own delays.")),
            omission.as_deref(),
        ];
        let caveats: Vec<&str> = caveats.into_iter().flatten().collect();
        (!caveats.is_empty()).then(|| caveats.join(" "))
    }
}

/// States the verdict on one pair of rows, usually within 80 columns.
fn verdict(gain: &Gain) -> String {
    let pair = match gain.effect {
        Effect::Matching => format!("Neighbours vs {}", gain.before),
        Effect::AtOnce => format!("At once vs at ticks, to {}", gain.after.targets()),
        Effect::Pruning => "Pruning vs no pruning".to_owned(),
        Effect::Repair => "Repair vs pruning alone".to_owned(),
        Effect::Relays if gain.is_default_against_classic() => {
            "Default relays vs classic gossip".to_owned()
        }
        Effect::Relays => format!("Relays vs {}", gain.rival()),
        Effect::Paths => format!("Paths vs {}", gain.rival()),
    };
    if gain.time_ms.verdict == Verdict::NotComparable {
        let Difference { before, after, .. } = gain.reached_percent;
        return format!(
            "{pair}: {} reached instead of {}.",
            percent(after.mean),
            percent(before.mean)
        );
    }
    format!(
        "{pair}: {}, {}.",
        change(&gain.time_ms, "less", "time"),
        change(&gain.crossings, "fewer", "crossings")
    )
}

/// Describes the change of a figure, using the word `less` for a saving.
fn change(difference: &Difference, less: &str, figure: &str) -> String {
    let direction = match difference.verdict {
        Verdict::Gain => less,
        Verdict::Loss => "more",
        Verdict::Equal => return format!("equal {figure}"),
        Verdict::NotShown | Verdict::NotComparable => {
            return format!("no clear change in {figure}");
        }
    };
    // No percentage describes a change from zero.
    match difference.before.mean > ROUNDING {
        true => format!("{} % {direction} {figure}", difference.percent()),
        false => format!("{direction} {figure}"),
    }
}
