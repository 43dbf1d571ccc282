//! Says which of two modes is faster and which is cheaper on a topology, and at which sizes.

use kv_config::Mode;

use super::super::short::short;
use super::series::{Figure, ModeRuns, Series};
use crate::metrics::Overlay;
use crate::summary::estimate::{Better, Difference, Estimate, REACH_TOLERANCE, Verdict};
use crate::topology::Topology;

/// The verdicts on two modes for one topology.
pub(crate) struct TopologyVerdicts {
    pub(crate) topology: Topology,
    /// Size of the largest network on which both modes ran.
    pub(crate) nodes: u32,
    /// One statement for each figure.
    pub(crate) statements: Vec<Statement>,
}

/// The verdict on one figure.
pub(crate) struct Statement {
    pub(crate) figure: Figure,
    /// The change from the second mode to the first on the largest network, or the reason why they are not comparable.
    pub(crate) change: Result<Difference, String>,
    /// The better mode on the largest network, if the runs show one.
    pub(crate) winner: Option<Mode>,
    /// The verdict in words, such as `matching is faster`.
    pub(crate) claim: String,
    /// The figures behind the claim, and the smaller networks with another verdict.
    pub(crate) evidence: String,
}

impl Statement {
    /// Returns the claim as the beginning of a sentence. The name of a mode keeps its small letter.
    pub(crate) fn opening(&self) -> String {
        let mut claim = self.claim.clone();
        if self.winner.is_none() {
            claim[..1].make_ascii_uppercase();
        }
        claim
    }
}

/// The verdict on one figure of one network.
struct Judgement {
    nodes: u32,
    statement: Statement,
}

impl TopologyVerdicts {
    /// Compares two modes. `None` if no network of the series has both.
    pub(super) fn of(series: &Series<'_>, modes: [Mode; 2], figures: &[Figure]) -> Option<Self> {
        let judgements = figures.iter().map(|&figure| judge_series(series, modes, figure));
        let judgements: Vec<Judgement> = judgements.collect::<Option<_>>()?;
        Some(Self {
            topology: series.topology,
            nodes: judgements.first()?.nodes,
            statements: judgements.into_iter().map(|it| it.statement).collect(),
        })
    }

    pub(crate) fn title(&self) -> String {
        format!("{} of {} nodes", self.topology, self.nodes)
    }
}

/// Judges the largest network, and adds a sentence for each other verdict that a smaller network has.
fn judge_series(series: &Series<'_>, [a, b]: [Mode; 2], figure: Figure) -> Option<Judgement> {
    let judgements = series.networks.iter().filter_map(|network| {
        let statement = judge(network.mode(a)?, network.mode(b)?, figure);
        Some(Judgement { nodes: network.nodes, statement })
    });
    let mut smaller: Vec<Judgement> = judgements.collect();
    let mut largest = smaller.pop()?;
    let mut exceptions: indexmap::IndexMap<&str, Vec<String>> = indexmap::IndexMap::new();
    for span in smaller.chunk_by(|a, b| a.statement.claim == b.statement.claim) {
        let sizes = exceptions.entry(&span[0].statement.claim).or_default();
        match span {
            [first, _, .., last] => sizes.push(format!("{} to {}", first.nodes, last.nodes)),
            _ => sizes.extend(span.iter().map(|it| it.nodes.to_string())),
        }
    }
    exceptions.shift_remove(largest.statement.claim.as_str());
    for (claim, sizes) in exceptions {
        let sizes = match &sizes[..] {
            [others @ .., last] if !others.is_empty() => format!("{} or {last}", others.join(", ")),
            _ => sizes.concat(),
        };
        largest.statement.evidence += &format!(" With {sizes} nodes, {claim}.");
    }
    Some(largest)
}

pub(super) fn judge(a: &ModeRuns<'_>, b: &ModeRuns<'_>, figure: Figure) -> Statement {
    let (nouns, better, unit) = match figure {
        Figure::Time => ("times", "faster", String::new()),
        Figure::Load => {
            ("numbers of copies", "cheaper", format!(" copies in {} s", a.window_ms as f64 / 1e3))
        }
        Figure::SlowLoad => {
            ("loads on the slow links", "cheaper on the slow links", format!(" {}", figure.name()))
        }
    };
    let pair = |(repeat, &value)| Some((*b.values(figure).get(repeat)?, value));
    let pairs: Vec<(f64, f64)> = a.values(figure).iter().filter_map(pair).collect();
    if let Some(evidence) = obstacle(a, b, figure, pairs.len()) {
        let claim = format!("the {nouns} are not comparable");
        return Statement { figure, change: Err(evidence.clone()), winner: None, claim, evidence };
    }
    let change = Difference::of_pairs(&pairs, Better::Lower);
    let [of_a, of_b] = [change.after, change.before].map(|estimate| figure.format(estimate));
    let won = |mode: Mode, own: &str, other: &str| {
        (Some(mode), format!("{mode} is {better}"), format!("{own} against {other}{unit}."))
    };
    let (winner, claim, mut evidence) = match change.verdict {
        Verdict::Gain => won(a.group.mode, &of_a, &of_b),
        Verdict::Loss => won(b.group.mode, &of_b, &of_a),
        Verdict::Equal => (None, format!("the {nouns} are equal"), format!("{of_a}{unit}.")),
        Verdict::NotShown | Verdict::NotComparable => (
            None,
            format!("neither is clearly {better}"),
            format!("{of_a} for {} against {of_b}{unit}.", a.group.mode),
        ),
    };
    // The remarks name the modes in the order of the figures.
    let modes = if change.verdict == Verdict::Loss { [b, a] } else { [a, b] };
    match figure {
        Figure::Time => evidence.extend(modes.into_iter().filter_map(shortcuts)),
        Figure::Load => evidence.extend(control_traffic(modes)),
        Figure::SlowLoad => {}
    }
    Statement { figure, change: Ok(change), winner, claim, evidence }
}

/// Returns a remark if a mode that follows the links was faster than the links allow.
pub(super) fn shortcuts(runs: &ModeRuns<'_>) -> Option<String> {
    let (mode, delivery) = (runs.group.mode, &runs.group.delivery);
    if runs.group.overlay != Overlay::Static || delivery.stretch? >= 1.0 {
        return None;
    }
    let flood = Figure::Time.format(Estimate { mean: delivery.floor_ms?, ci95: 0.0 });
    let flags = if mode == Mode::Matching { "--floor off --repair off" } else { "--piggyback off" };
    Some(format!(
        " {mode} takes shortcuts: a flood along the links needs {flood}. To measure the links alone, pass {flags}."
    ))
}

/// Returns a remark if a mode sent control messages, which the number of copies omits.
fn control_traffic([a, b]: [&ModeRuns<'_>; 2]) -> Option<String> {
    let sender = [a, b].into_iter().find(|runs| runs.group.delivery.control_bytes > Some(0.0))?;
    let subject = format!("the control messages of {}", sender.group.mode);
    let kilobytes = |runs: &ModeRuns<'_>| Some(short(runs.bytes_with_control()? / 1e3));
    Some(match kilobytes(a).zip(kilobytes(b)) {
        Some((a, b)) => format!(" Including {subject}, that is about {a} against {b} kB."),
        None => format!(" This omits {subject}."),
    })
}

/// Returns the reason why a verdict from so many pairs of runs would mislead, if there is one.
fn obstacle(a: &ModeRuns<'_>, b: &ModeRuns<'_>, figure: Figure, pairs: usize) -> Option<String> {
    let gap = a.group.delivery.reliability - b.group.delivery.reliability;
    if 100.0 * gap.abs() > REACH_TOLERANCE {
        let [a, b] = [a, b].map(|runs| format!("{} reached {}", runs.group.mode, runs.reach()));
        return Some(format!("{a} of the live nodes, and {b}."));
    }
    let reason = match (figure, pairs) {
        _ if a.group.median.is_none() && b.group.median.is_none() => "nobody received the message.",
        (Figure::Load | Figure::SlowLoad, _) if a.outlasts_window || b.outlasts_window => {
            "the window ended before convergence, so raise --window."
        }
        (Figure::Load | Figure::SlowLoad, _) if a.window_ms != b.window_ms => {
            "the modes had different windows."
        }
        (_, 0) => "the traces lack this figure.",
        (_, 1) => "one run has no interval, so raise --repeat.",
        _ => return None,
    };
    Some(reason.to_owned())
}
