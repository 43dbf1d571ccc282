//! The result of a comparison in words: its conditions, its table and its findings. The terminal and the page both show
//! these texts, so that they cannot disagree.

use core::fmt;

use kv_config::settings::preset_config;
use kv_terminal::table::{Column, Sheet};

use super::plan::{PRESET, WARM_UP_BROADCASTS, copies_per_node};
use super::result::{Comparison, Effect, Failure, Gain, Omission, RowFigures, Setup, Totals};
use super::row::Row;
use crate::columns::{Field, sheet};
use crate::metrics::Runtime;
use crate::prose::{list, wrap};
use crate::report::range;
use crate::summary::estimate::{Difference, Estimate, REACH_TOLERANCE, ROUNDING, Verdict};

/// Factor by which a flood among processes may exceed the longest path without a remark.
const MACHINE_FACTOR_MAX: f64 = 1.25;

/// Number of runs below which the legend warns that the intervals may be too narrow.
pub(super) const TRUSTED_RUNS_MIN: u32 = 30;

/// The column of a table in which some row missed many nodes.
const REACHED: Field<RowFigures> =
    (Column::new("reached", 1), |figures| percent(figures.reached_percent.mean));

/// The columns of a table in which all nodes, or nearly all, were reached.
const FIELDS: [Field<RowFigures>; 7] = [
    (Column::words("sends to"), |figures| figures.row.targets().to_string()),
    (Column::words("when"), |figures| figures.row.timing().to_owned()),
    (Column::new("time\nms", 2), |figures| figures.time_ms.to_string()),
    (Column::new("copies", 2), |figures| format!("{:.0}", figures.copies.mean)),
    (Column::new("link\ncrossings", 2), |figures| figures.crossings.to_string()),
    (Column::new("busiest\nlink", 2), |figures| figures.busiest_link.to_string()),
    (Column::new("kB", 2), |figures| kilobytes(figures.bytes.mean)),
];

/// What one effect gained, in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The effect that the finding is about.
    pub effect: Effect,
    /// The name of the effect, and what the effect replaces.
    pub heading: String,
    /// One sentence for each condition under which the effect was measured.
    pub sentences: Vec<String>,
}

impl Comparison {
    /// Returns a paragraph that describes the network, the nodes and the runs.
    #[must_use]
    pub fn conditions(&self) -> String {
        let Setup { seed, repeats, broadcasts, interval_ms, payload_bytes, .. } = self.setup;
        let (nodes, topology) = (self.describe_nodes(), self.network.topology);
        let name = |node| self.node_name(node);
        let failure = match self.setup.failure {
            None => String::new(),
            Some(Failure::Node(node)) => {
                format!(" {} has crashed unnoticed, but datagrams still pass it.", name(node))
            }
            Some(Failure::Link(a, b)) => format!(
                " The link between {} and {} has failed; datagrams take a detour if there is one.",
                name(a),
                name(b)
            ),
        };
        format!(
            "{nodes} on the physical network {topology}, which has {} of {}.{failure} Each row is the \
             mean of {repeats} runs of {} with a value of {payload_bytes} bytes, from varied origins (seed {seed}). \
             Ticks come every {interval_ms} ms.{}",
            counted(self.network.links.len(), "link"),
            self.describe_links(),
            counted(broadcasts as usize, "broadcast"),
            self.fanout_remark().unwrap_or_default(),
        )
    }

    /// Returns the number and the kind of the nodes, such as `16 processes`.
    pub(super) fn describe_nodes(&self) -> String {
        let kind = match self.setup.runtime {
            Runtime::Udp => "processes",
            Runtime::Sim => "nodes in virtual time",
        };
        format!("{} {kind}", self.network.nodes.len())
    }

    /// Returns the delay and any capacity of the links, such as `10 ms and 1 Mbit/s`.
    pub(super) fn describe_links(&self) -> String {
        let capacity =
            self.setup.link_bits_per_second.map(|bits| format!(" and {}", bit_rate(bits)));
        self.link_delays() + &capacity.unwrap_or_default()
    }

    pub(super) fn node_name(&self, node: usize) -> &str {
        self.network.nodes.get(node).map_or("?", String::as_str)
    }

    /// Returns the number of links of each node, which is that node's fanout in every row.
    fn fanouts(&self) -> Vec<usize> {
        let mut fanouts = vec![0; self.network.nodes.len()];
        for &(a, b) in self.network.links.iter().map(|link| &link.ends) {
            fanouts[a] += 1;
            fanouts[b] += 1;
        }
        fanouts
    }

    /// Returns the fanout of the rows, such as `4` or `1 to 29`. `None` if it is the fanout of classic gossip.
    pub(crate) fn unusual_fanout(&self) -> Option<String> {
        let fanout = range(self.fanouts().into_iter());
        (fanout != preset_config(PRESET).gossip_fanout.to_string()).then_some(fanout)
    }

    /// Says how the row with random members differs from classic gossip, if it does.
    fn fanout_remark(&self) -> Option<String> {
        let fanout = self.unusual_fanout()?;
        let nodes = self.network.nodes.len();
        let copies = copies_per_node(nodes, self.fanouts().into_iter().max()?);
        Some(format!(
            " Except with relays and paths, a node's fanout is its number of links ({fanout}), and it sends {copies} copies \
             unless it prunes. Classic gossip would have a fanout of {} and send {} copies.",
            preset_config(PRESET).gossip_fanout,
            copies_per_node(nodes, 1)
        ))
    }

    pub(crate) fn link_delays(&self) -> String {
        let delays = self.network.links.iter().map(|link| link.delay_ms);
        let (least, most) = (delays.clone().fold(f64::MAX, f64::min), delays.fold(0.0, f64::max));
        if most - least < ROUNDING { format!("{most} ms") } else { format!("{least} to {most} ms") }
    }

    /// Returns whether every broadcast of every row reached all live nodes.
    fn has_reached_all(&self) -> bool {
        self.rows.iter().all(|figures| figures.reached_percent.mean > 100.0 - ROUNDING)
    }

    /// Returns whether a row missed so many nodes that its other figures cannot be compared with those of a full row.
    fn has_missed_many(&self) -> bool {
        self.rows.iter().any(|figures| figures.reached_percent.mean < 100.0 - REACH_TOLERANCE)
    }

    /// Names the rows that missed a few nodes, unless the table has a column for that.
    pub(super) fn miss_remark(&self) -> Option<String> {
        let rows = self.rows.iter().filter(|it| it.reached_percent.mean <= 100.0 - ROUNDING);
        let describe = |figures: &RowFigures| {
            let share = percent(figures.reached_percent.mean);
            format!("\"{}, {}\" reached {share}", figures.row.targets(), figures.row.timing())
        };
        let rows: Vec<String> = rows.map(describe).collect();
        (!rows.is_empty() && !self.has_missed_many())
            .then(|| format!(" Some broadcasts missed a node: {}.", rows.join("; ")))
    }

    /// Returns the table, whose first two columns name the row. If a row missed many nodes, the share of the reached
    /// nodes takes the place of the bytes, so that the table still fits a terminal of 80 columns.
    #[must_use]
    pub fn sheet(&self) -> Sheet {
        let mut fields = FIELDS.to_vec();
        if self.has_missed_many() {
            fields.pop();
            fields.insert(2, REACHED);
        }
        Sheet { keys: 2, ..sheet(&fields, &self.rows) }
    }

    /// Returns a paragraph that explains the columns and the uncertainties.
    #[must_use]
    pub(crate) fn legend(&self) -> String {
        let time = match self.has_reached_all() {
            true => "all live nodes have it",
            false => "the last of the reached nodes has it",
        };
        let bytes = match self.has_missed_many() {
            true => "",
            false => ", and kB are the copies' bytes on all links",
        };
        let is_open = |gain: &Gain| {
            [gain.time_ms, gain.crossings].iter().any(|it| it.verdict == Verdict::NotShown)
        };
        let advice = match self.gains.iter().any(is_open) {
            true => {
                " A difference that is not shown may still exist: a higher --repeat narrows the intervals."
            }
            false => "",
        };
        // No interval can allow for an event that no run has shown.
        let caveat = match self.setup.repeats < TRUSTED_RUNS_MIN {
            true => {
                " So few runs can miss a rare event, such as a broadcast that waits for a tick, and the intervals are \
                 then too narrow."
            }
            false => "",
        };
        format!(
            "Figures are per broadcast, and the time ends when {time}. A copy crosses each link on its path. The \
             busiest link is the one that most copies cross{bytes}. The random overlay is the physical graph with its \
             nodes shuffled. ± is the 95 % confidence interval over the {} runs; times and crossings without ± were \
             the same in all runs.{caveat}{advice}{}{}{}",
            self.setup.repeats,
            self.miss_remark().unwrap_or_default(),
            self.machine_remark().unwrap_or_default(),
            self.omission_remark().map(|text| format!(" {text}")).unwrap_or_default()
        )
    }

    /// Says why the rows for relays or paths are missing.
    pub(crate) fn omission_remark(&self) -> Option<String> {
        let subject = match (self.relays_omitted, self.paths_omitted) {
            (Some(_), Some(_)) => "Relays and paths",
            (Some(_), None) => "Relays",
            (None, _) => "Paths",
        };
        Some(match self.relays_omitted.or(self.paths_omitted)? {
            Omission::Expensive => format!(
                "{subject} take long to measure on this network: pass --rows pruned,relays,paths to see them."
            ),
            Omission::Overloaded => format!(
                "{subject} lose here, and have no row: they overloaded a link until its queue exceeded a minute."
            ),
        })
    }

    /// Returns a remark if the machine, and not the network, caused much of the time of processes.
    ///
    /// In an intact network a flood along the links takes no longer than the longest path, so the rest is the machine's.
    pub(super) fn machine_remark(&self) -> Option<String> {
        let is_intact = self.setup.runtime == Runtime::Udp && self.setup.failure.is_none();
        let flood_ms = self.figures(Row::NeighboursAtOnce).filter(|_| is_intact)?.time_ms.mean;
        let path_ms = self.network.longest_path_ms;
        (flood_ms > path_ms * MACHINE_FACTOR_MAX).then(|| {
            format!(
                " The times include this machine's own delays: forwarding to the neighbours at once took \
                 {flood_ms:.0} ms, and the longest path takes only {path_ms} ms. Virtual time (--runtime sim) has no \
                 such delays."
            )
        })
    }

    /// Returns what each effect gained, for the effects whose rows were measured.
    #[must_use]
    pub fn findings(&self) -> Vec<Finding> {
        let finding = |gains: &[Gain]| Finding {
            effect: gains[0].effect,
            heading: heading(gains[0].effect),
            sentences: gains.iter().map(|gain| self.sentence(gain)).collect(),
        };
        self.gains.chunk_by(|a, b| a.effect == b.effect).map(finding).collect()
    }

    /// Returns the sentence that states one gain and the condition under which it was measured.
    #[must_use]
    pub fn sentence(&self, gain: &Gain) -> String {
        let condition = match gain.effect {
            Effect::Matching => {
                format!("Instead of {}, {}", gain.before.targets(), gain.after.timing())
            }
            Effect::Relays | Effect::Paths => format!("Instead of {}", gain.rival()),
            Effect::AtOnce | Effect::Pruning | Effect::Repair => {
                format!("With {}", gain.after.targets())
            }
        };
        let condition = condition.replace("random overlay", "a random overlay");
        let mut clauses = Vec::new();
        if gain.differs_in_reach() {
            clauses.push(reach_clause(&gain.reached_percent));
        }
        if gain.time_ms.verdict == Verdict::NotComparable {
            clauses.push("time and link crossings are therefore not comparable".to_owned());
        } else {
            clauses.push(clause(&gain.time_ms, "time", " ms"));
            clauses.push(clause(&gain.crossings, "link crossings", ""));
        }
        let control = self.figures(gain.after).filter(|figures| figures.row.has_trees());
        let control = control.map(|figures| {
            format!(
                " Ids and other control messages add {} kB without headers.",
                kilobytes(figures.control_bytes.mean)
            )
        });
        let totals = gain
            .totals
            .filter(|it| gain.after.uses_relays() && it.bytes.verdict != Verdict::NotComparable);
        let totals = totals.map(|Totals { crossings, bytes }| {
            format!(
                " Counting acks, ids and pings too: {}; {}.",
                clause(&crossings, "link crossings", ""),
                clause(&bytes.in_thousands(), "bytes", " kB")
            )
        });
        format!("{condition}: {}.{}", clauses.join("; "), control.or(totals).unwrap_or_default())
    }

    /// Returns the whole result as text for a terminal of this many columns.
    #[must_use]
    pub fn to_text(&self, width: usize) -> String {
        let table = self.sheet().to_text(width);
        let mut text = format!(
            "{}\n{}\n\n{}",
            wrap(&self.conditions(), width),
            table.trim_end(),
            wrap(&self.legend(), width)
        );
        for finding in self.findings() {
            text += &format!("\n{}", list(&finding.heading, &finding.sentences, width));
        }
        text
    }
}

fn heading(effect: Effect) -> String {
    match effect {
        Effect::Matching => "Matching: sending to the physical neighbours".to_owned(),
        Effect::AtOnce => "Forwarding at once instead of at ticks".to_owned(),
        Effect::Pruning => format!(
            "Pruning, after forwarding at once, on trees warmed by {WARM_UP_BROADCASTS} broadcasts per origin"
        ),
        Effect::Repair => "Ring links and repair, added to the pruned trees".to_owned(),
        Effect::Relays => {
            "Relays: the default route, which needs no configured neighbours".to_owned()
        }
        Effect::Paths => format!(
            "Paths: relays with --follow-paths, warmed by {WARM_UP_BROADCASTS} broadcasts per origin"
        ),
    }
}

/// Describes the difference in a figure for which less is better.
fn clause(difference: &Difference, figure: &str, unit: &str) -> String {
    let Difference { before, after, change, verdict } = *difference;
    let size = Estimate { mean: change.mean.abs(), ..change };
    let verb = match verdict {
        Verdict::Gain => "saves",
        Verdict::Loss => "adds",
        Verdict::Equal => return format!("equal {figure} ({after}{unit})"),
        Verdict::NotShown | Verdict::NotComparable => {
            return format!("a difference in {figure} is not shown ({size}{unit} includes zero)");
        }
    };
    let share = match before.mean > ROUNDING {
        true => format!("{} %, ", difference.percent()),
        false => String::new(),
    };
    let unit = if unit.is_empty() { format!(" {figure}") } else { unit.to_owned() };
    let plain = |estimate: Estimate| format!("{:.*}", estimate.decimals(), estimate.mean);
    format!("{verb} {size}{unit} ({share}from {} to {})", plain(before), plain(after))
}

fn reach_clause(reach: &Difference) -> String {
    let Difference { before, after, verdict, .. } = *reach;
    let remark = if verdict == Verdict::NotShown { ", a difference that is not shown" } else { "" };
    format!(
        "reaches {} of the nodes instead of {}{remark}",
        percent(after.mean),
        percent(before.mean)
    )
}

/// Formats a percentage, rounded down so that 100 % means all.
pub(super) fn percent(value: f64) -> String {
    format!("{} %", ((value + ROUNDING) * 10.0).floor() / 10.0)
}

fn kilobytes(bytes: f64) -> String {
    format!("{:.*}", usize::from(bytes < 10_000.0), bytes / 1_000.0)
}

fn bit_rate(bits_per_second: u64) -> String {
    let units = [(1e9, "Gbit/s"), (1e6, "Mbit/s"), (1e3, "kbit/s")];
    let bits = bits_per_second as f64;
    let (size, unit) = units.into_iter().find(|&(size, _)| bits >= size).unwrap_or((1.0, "bit/s"));
    format!("{} {unit}", bits / size)
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

impl Gain {
    /// Names the route with which relays or paths are compared.
    pub(crate) const fn rival(&self) -> &'static str {
        match self.before {
            Row::Pruned => "neighbours with pruning",
            Row::Repaired => "neighbours with repair",
            Row::Relays => "default relays",
            _ => "random members at ticks",
        }
    }

    /// Returns whether this pair compares what a node does without any settings with classic gossip.
    pub(crate) const fn is_default_against_classic(&self) -> bool {
        matches!((self.before, self.after), (Row::MembersTicks, Row::Relays))
    }

    /// Returns whether the difference in the reached nodes is worth a statement: the runs show it, or it is too large
    /// for a comparison of the other figures.
    pub(crate) fn differs_in_reach(&self) -> bool {
        matches!(self.reached_percent.verdict, Verdict::Gain | Verdict::Loss)
            || self.time_ms.verdict == Verdict::NotComparable
    }
}

impl Difference {
    /// Converts a difference in bytes to kilobytes.
    fn in_thousands(self) -> Self {
        let [before, after, change] =
            [self.before, self.after, self.change].map(Estimate::in_thousands);
        Self { before, after, change, ..self }
    }

    /// Returns the size of the change in whole percent of the former value, which must not be zero. A saving is never
    /// rounded up to 100 %, which would say that nothing is left. For a similar reason, a change of less than 1 % keeps
    /// its first significant digit.
    pub(crate) fn percent(&self) -> f64 {
        let percent = 100.0 * self.change.mean.abs() / self.before.mean;
        if percent < 1.0 {
            return format!("{percent:.0e}").parse().unwrap_or(percent);
        }
        if (99.0..100.0).contains(&percent) { 99.0 } else { percent.round() }
    }
}

impl Estimate {
    /// Converts bytes to kilobytes.
    pub(crate) fn in_thousands(self) -> Self {
        Self { mean: self.mean / 1e3, ci95: self.ci95 / 1e3 }
    }

    /// Returns the number of decimals that the uncertainty justifies.
    fn decimals(self) -> usize {
        let is_integer = (self.mean - self.mean.round()).abs() < ROUNDING;
        usize::from(if self.ci95 < ROUNDING { !is_integer } else { self.ci95 < 2.0 })
    }
}

impl fmt::Display for Estimate {
    /// Formats the mean and its interval, such as `412 ± 35`. An interval of zero is left out, and no other interval is
    /// rounded to zero.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let decimals = self.decimals();
        write!(f, "{:.decimals$}", self.mean)?;
        if self.ci95 >= ROUNDING {
            write!(f, " ± {:.decimals$}", self.ci95.max(0.1))?;
        }
        Ok(())
    }
}
