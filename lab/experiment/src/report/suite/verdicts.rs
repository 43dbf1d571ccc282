//! Says which of two modes is faster and which is cheaper on a topology, and at which sizes.

use kv_config::Mode;

use super::super::short::short;
use super::series::{Figure, ModeRuns, Series};
use crate::metrics::Overlay;
use crate::summary::estimate::{Better, Difference, Estimate, REACH_TOLERANCE, Verdict};

/// The verdicts on two modes for one topology.
pub(crate) struct TopologyVerdicts {
    /// Name of the largest network on which both modes ran.
    pub(crate) title: String,
    /// The statements on time and on load.
    pub(crate) statements: [Statement; 2],
}

/// The verdict on one figure.
pub(crate) struct Statement {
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
    pub(super) fn of(series: &Series<'_>, modes: [Mode; 2]) -> Option<Self> {
        let time = judge_series(series, modes, Figure::Time)?;
        let load = judge_series(series, modes, Figure::Load)?;
        Some(Self {
            title: format!("{} of {} nodes", series.topology, time.nodes),
            statements: [time.statement, load.statement],
        })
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
    let (noun, better, unit) = match figure {
        Figure::Time => ("time", "faster", String::new()),
        Figure::Load => ("load", "cheaper", format!(" copies in {} s", a.window_ms as f64 / 1e3)),
    };
    let pair = |(repeat, &value)| Some((value, *b.values(figure).get(repeat)?));
    let pairs: Vec<(f64, f64)> = a.values(figure).iter().filter_map(pair).collect();
    if let Some(evidence) = obstacle(a, b, figure, pairs.len()) {
        let claim = format!("the {noun}s are not comparable");
        return Statement { winner: None, claim, evidence };
    }
    let Difference { before, after, verdict, .. } = Difference::of_pairs(&pairs, Better::Lower);
    let [of_a, of_b] = [before, after].map(|estimate| figure.format(estimate));
    let won = |mode: Mode, own: &str, other: &str| Statement {
        winner: Some(mode),
        claim: format!("{mode} is {better}"),
        evidence: format!("{own} against {other}{unit}."),
    };
    let mut statement = match verdict {
        Verdict::Loss => won(a.group.mode, &of_a, &of_b),
        Verdict::Gain => won(b.group.mode, &of_b, &of_a),
        Verdict::Equal => Statement {
            winner: None,
            claim: format!("the {noun} is equal"),
            evidence: format!("{of_a}{unit}."),
        },
        Verdict::NotShown | Verdict::NotComparable => Statement {
            winner: None,
            claim: format!("neither is clearly {better}"),
            evidence: format!("{of_a} for {} against {of_b}{unit}.", a.group.mode),
        },
    };
    // The remarks name the modes in the order of the figures.
    let modes = if verdict == Verdict::Gain { [b, a] } else { [a, b] };
    match figure {
        Figure::Time => statement.evidence.extend(modes.into_iter().filter_map(shortcuts)),
        Figure::Load => statement.evidence.extend(control_traffic(modes)),
    }
    statement
}

/// Returns a remark if a mode that follows the links was faster than the links allow.
fn shortcuts(runs: &ModeRuns<'_>) -> Option<String> {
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
        (Figure::Load, _) if a.outlasts_window || b.outlasts_window => {
            "the window ended before convergence, so raise --window."
        }
        (Figure::Load, _) if a.window_ms != b.window_ms => "the modes had different windows.",
        (_, 0) => "the traces lack this figure.",
        (_, 1) => "one run has no interval, so raise --repeat.",
        _ => return None,
    };
    Some(reason.to_owned())
}
