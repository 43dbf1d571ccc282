//! What each effect gained: first in short, over all its pairs of rows, and then pair by pair with bars.

use indexmap::IndexSet;

use super::network::{colour, missed};
use crate::compare::{
    Comparison, Difference, Effect, Estimate, Gain, Row, RowFigures, Targets, Verdict,
};
use crate::markup::escaped;
use crate::metrics::Runtime;
use crate::topology::Topology;

/// Renders the top of the page: the verdicts on the default, matching, relays and paths, and bars for the rows that users can choose.
pub(super) fn overview(comparison: &Comparison) -> String {
    let gains = || comparison.gains.iter();
    let first = gains().find(|gain| !gain.after.uses_relays());
    let default = gains().find(|gain| gain.is_default_against_classic());
    let relays =
        gains().rfind(|gain| gain.effect == Effect::Relays && !gain.is_default_against_classic());
    let paths = gains().find(|gain| gain.effect == Effect::Paths);
    let mut verdicts: String =
        [default, first, relays, paths].into_iter().flatten().map(headline).collect();
    verdicts.extend(comparison.omission_remark().map(|text| format!("<p>{text}</p>\n")));
    let is_shown = |row: Row| {
        first.is_none_or(|gain| row == gain.before || row == gain.after) || row.learns_routes()
    };
    let rows: Vec<_> = comparison.rows.iter().filter(|figures| is_shown(figures.row)).collect();
    let chart = |title: &str, figure: fn(&RowFigures) -> Option<Estimate>| {
        let values: Vec<Estimate> = rows.iter().map(|row| figure(row)).collect::<Option<_>>()?;
        let scale_max = values.iter().map(|it| it.mean + it.ci95).fold(0.0, f64::max);
        let labelled = |(figures, value): (&&RowFigures, Estimate)| {
            let remark = missed(figures).map(|text| format!(". <b>{text}</b>")).unwrap_or_default();
            format!(
                "<p class=\"way\">{}{remark}</p>\n{}",
                figures.row,
                bar(colour(figures), value, scale_max)
            )
        };
        Some(card(title, &rows.iter().zip(values).map(labelled).collect::<String>()))
    };
    let charts = [
        chart("Link crossings of the copies", |row| Some(row.crossings)),
        chart("Time until the last receipt, ms", |row| Some(row.time_ms)),
        chart("kB on all links, with acks and ids", |row| Some(row.totals?.bytes.in_thousands())),
    ];
    format!(
        "{verdicts}<div class=\"cards\">\n{}</div>\n",
        charts.into_iter().flatten().collect::<String>()
    )
}

/// States the verdicts on one pair of rows.
fn headline(gain: &Gain) -> String {
    let subject = match gain.effect {
        Effect::Relays if gain.is_default_against_classic() => {
            "The default relays instead of classic gossip".to_owned()
        }
        Effect::Relays => format!("The default relays instead of {}", gain.rival()),
        Effect::Paths => {
            "Paths, with <code>--follow-paths</code>, instead of the default relays".to_owned()
        }
        Effect::Matching => format!("Neighbours instead of {}", gain.before),
        effect => format!("With {}", describe(effect).0),
    };
    let phrase = |figure: &str, it: Difference| {
        let percent = match it.before.mean > 0.0 {
            true => format!("{}&nbsp;% ", it.percent()),
            false => String::new(),
        };
        match it.verdict {
            Verdict::Gain => format!("<b class=\"matching\">{percent}less {figure}</b>"),
            Verdict::Loss => format!("<b class=\"loss\">{percent}more {figure}</b>"),
            Verdict::Equal => format!("<b>equal {figure}</b>"),
            Verdict::NotShown | Verdict::NotComparable => {
                format!("no clear difference in {figure}")
            }
        }
    };
    let mut phrases =
        vec![phrase("load from copies", gain.crossings), phrase("time", gain.time_ms)];
    let totals = gain.totals.filter(|_| gain.after.learns_routes());
    phrases.extend(totals.map(|totals| phrase("traffic in bytes", totals.bytes)));
    if gain.time_ms.verdict == Verdict::NotComparable {
        let direction = if gain.reached_percent.change.mean < 0.0 { "fewer" } else { "more" };
        phrases = vec![format!(
            "<b>{direction} nodes were reached</b>, so load and time are not comparable"
        )];
    }
    format!("<p>{subject}: {}.</p>\n", phrases.join(", "))
}

/// Renders one card for each measured effect, and one that says how sure the answers are.
pub(super) fn summary(comparison: &Comparison) -> String {
    let network = &comparison.network;
    let kind = match network.topology {
        Topology::File(_) => "network".to_owned(),
        Topology::Full => "complete network".to_owned(),
        Topology::RandomRegular(_) | Topology::Geometric => "random network".to_owned(),
        topology => topology.to_string(),
    };
    let place = format!(
        "On this {kind} of {} nodes, with links of {}{}",
        network.nodes.len(),
        comparison.link_delays().replace(" ms", "&nbsp;ms"),
        if comparison.setup.failure.is_some() { " and the failure" } else { "" }
    );
    let mut html = String::new();
    for gains in comparison.gains.chunk_by(|a, b| a.effect == b.effect) {
        let (name, meaning) = describe(gains[0].effect);
        let mut body = format!("<p class=\"way\">{meaning}</p>\n<p>{place}:</p>\n");
        if gains.iter().any(Gain::differs_in_reach) {
            body +=
                &answer("Nodes reached", "percentage points", gains, |gain| gain.reached_percent);
        }
        body += &answer("Time", "ms", gains, |gain| gain.time_ms);
        body += &answer("Link crossings", "per broadcast", gains, |gain| gain.crossings);
        html += &card(&format!("What does {name} gain?"), &body);
    }
    format!(
        "<div class=\"cards\">\n{html}</div>\n{}",
        card("How sure is that?", &certainty(comparison))
    )
}

fn card(question: &str, body: &str) -> String {
    format!("<section class=\"panel\">\n<h2>{question}</h2>\n{body}</section>\n")
}

/// Returns the name of an effect, and a sentence that explains it.
const fn describe(effect: Effect) -> (&'static str, &'static str) {
    match effect {
        Effect::Matching => (
            "matching",
            "Nodes send to their physical neighbours, instead of random members or their neighbours in a random \
             overlay. The timing stays the same.",
        ),
        Effect::AtOnce => (
            "forwarding at once",
            "Nodes forward without waiting for a tick, to the same kind of targets.",
        ),
        Effect::Pruning => (
            "pruning",
            "After a warm-up, links that brought duplicates carry only the id of a broadcast.",
        ),
        Effect::Repair => (
            "repair",
            "Nodes add links to the pruned trees, and ask for broadcasts that they have missed.",
        ),
        Effect::Relays => (
            "relaying",
            "Nodes know no links. They form regions by their round trips, and acknowledge every copy.",
        ),
        Effect::Paths => (
            "following paths",
            "Relays reach a distant region through the regions on its path, which they infer from round trips.",
        ),
    }
}

/// Sums up one figure over the pairs of rows of an effect.
fn answer(figure: &str, unit: &str, gains: &[Gain], difference: fn(&Gain) -> Difference) -> String {
    // Relays are compared with unrelated routes, so a range over their pairs would mean nothing.
    let pairs_per_line = if gains[0].effect == Effect::Relays { 1 } else { gains.len() };
    let line = |gains| format!("<p>{figure}: {}.</p>\n", clauses(unit, gains, difference));
    gains.chunks(pairs_per_line).map(line).collect()
}

/// Describes one figure of related pairs, with one clause for each verdict that occurs.
fn clauses(unit: &str, gains: &[Gain], difference: fn(&Gain) -> Difference) -> String {
    use Verdict::{Equal, Loss, NotComparable, NotShown};
    let mut clauses = Vec::new();
    for verdict in [Verdict::Gain, Loss, NotShown, Equal, NotComparable] {
        let mut pairs: Vec<&Gain> =
            gains.iter().filter(|gain| difference(gain).verdict == verdict).collect();
        // Readers match the conditions to the ends of a range, so both must be in the same order.
        if matches!(verdict, Verdict::Gain | Loss) {
            pairs.sort_by(|a, b| difference(a).percent().total_cmp(&difference(b).percent()));
        }
        if pairs.is_empty() {
            continue;
        }
        let differences: Vec<Difference> = pairs.iter().map(|gain| difference(gain)).collect();
        let words = match verdict {
            Verdict::Gain => change(&differences, "matching", unit),
            Loss => change(&differences, "loss", unit),
            NotShown => "<b>no difference is shown</b>".to_owned(),
            Equal => "<b>equal</b>".to_owned(),
            NotComparable => "<b>not comparable</b>".to_owned(),
        };
        clauses.push(words + &condition(&pairs, gains));
    }
    clauses.join("; ")
}

/// Names the condition under which `pairs`, which are some of the `all` pairs of an effect, were measured.
fn condition(pairs: &[&Gain], all: &[Gain]) -> String {
    let targets = |gain: &Gain| match gain.before.targets() {
        Targets::Overlay => "a random overlay".to_owned(),
        targets => targets.to_string(),
    };
    let list = |words: &dyn Fn(&Gain) -> String| {
        let words: IndexSet<String> = pairs.iter().map(|gain| words(gain)).collect();
        format!(" {}", Vec::from_iter(words).join(" and "))
    };
    let timing = |gain: &Gain| match gain.after.is_immediate() {
        true => "when nodes forward at once".to_owned(),
        false => "when nodes wait for ticks".to_owned(),
    };
    // The timing alone names the pairs if no other pair has the timing of one of them.
    let shares_timing = |other: &&Gain| pairs.iter().any(|gain| gain.after == other.after);
    let is_named_by_timing = all.iter().filter(shares_timing).count() == pairs.len();
    let has_both_timings = pairs.iter().any(|gain| gain.after != pairs[0].after);
    let has_same_targets = pairs.iter().all(|gain| targets(gain) == targets(pairs[0]));
    match all[0].effect {
        Effect::Matching if has_both_timings && has_same_targets => {
            format!(" against {}, at ticks and at once", targets(pairs[0]))
        }
        Effect::Matching if has_both_timings && pairs.len() == all.len() => {
            ", at ticks and at once".to_owned()
        }
        Effect::Matching if is_named_by_timing => list(&timing),
        Effect::Matching => list(&|gain| format!("against {} {}", targets(gain), timing(gain))),
        Effect::AtOnce => list(&|gain| format!("with {}", targets(gain))),
        Effect::Relays => list(&|gain| format!("against {}", gain.rival())),
        Effect::Pruning | Effect::Repair | Effect::Paths => String::new(),
    }
}

/// Formats the range of some changes that all have the same direction, such as `25 to 50 % less (by 10 to 30 ms)`.
fn change(differences: &[Difference], class: &str, unit: &str) -> String {
    let range = |value: &dyn Fn(&Difference) -> f64| {
        let values = differences.iter().map(value);
        let (least, most) =
            (values.clone().fold(f64::INFINITY, f64::min), values.fold(0.0, f64::max));
        if least < most { format!("{least} to {most}") } else { most.to_string() }
    };
    // No percentage describes a change from zero.
    let percent = match differences.iter().all(|it| it.before.mean > 0.0) {
        true => range(&Difference::percent) + "&nbsp;% ",
        false => String::new(),
    };
    let size = match differences {
        [only] => Estimate { mean: only.change.mean.abs(), ..only.change }.to_string(),
        _ => range(&|it| match it.change.mean.abs() {
            size if size < 10.0 => (size * 10.0).round() / 10.0,
            size => size.round(),
        }),
    };
    let direction = if differences[0].change.mean < 0.0 { "less" } else { "more" };
    format!("<b class=\"{class}\">{percent}{direction}</b> (by {size} {unit})")
}

fn certainty(comparison: &Comparison) -> String {
    let differences = || comparison.gains.iter().flat_map(|gain| [gain.time_ms, gain.crossings]);
    let count = |verdicts: &[Verdict]| {
        differences().filter(|difference| verdicts.contains(&difference.verdict)).count()
    };
    let mut counts = Vec::new();
    for (verdicts, words) in [
        (&[Verdict::Gain, Verdict::Loss][..], "shown"),
        (&[Verdict::NotShown], "not shown"),
        (&[Verdict::Equal], "zero in every run"),
        (&[Verdict::NotComparable], "not comparable, because the rows reached different nodes"),
    ] {
        match count(verdicts) {
            0 => {}
            1 => counts.push(format!("<b>1 is {words}</b>")),
            count => counts.push(format!("<b>{count} are {words}</b>")),
        }
    }
    let counts = match differences().count() {
        0 => "No two rows differ in exactly one thing, so nothing is compared".to_owned(),
        all => {
            format!("Of the {all} differences in time and link crossings, {}", counts.join(", "))
        }
    };
    let runtime = match comparison.setup.runtime {
        Runtime::Sim => "Virtual time leaves out the time that nodes need to compute.",
        Runtime::Udp => "The processes shared one machine, whose load adds to the times.",
    };
    format!(
        "<p>A difference counts as shown if its own 95&nbsp;% confidence interval, over {} pairs of runs, \
         excludes zero. {counts}. A difference that is not shown may still exist.</p>\n\
         <p class=\"way\">A range such as “a to b” spans several pairs of rows, and is no confidence interval: \
         <a href=\"#pairs\">each pair</a> has its own. The intervals hold for this network only. {runtime}</p>\n",
        comparison.setup.repeats
    )
}

/// Renders each pair of rows with the terminal's sentence, and with bars that share one scale per figure.
pub(super) fn pairs(comparison: &Comparison) -> String {
    let (mut time_max, mut crossings_max) = (0.0_f64, 0.0_f64);
    for figures in &comparison.rows {
        time_max = time_max.max(figures.time_ms.mean + figures.time_ms.ci95);
        crossings_max = crossings_max.max(figures.crossings.mean + figures.crossings.ci95);
    }
    let mut html = String::new();
    let mut gains = comparison.gains.iter();
    for finding in comparison.findings() {
        html += &format!("<h3>{}</h3>\n", escaped(&finding.heading));
        for (sentence, gain) in finding.sentences.iter().zip(gains.by_ref()) {
            let bars = match gain.time_ms.verdict {
                Verdict::NotComparable => bars("nodes reached, %", &gain.reached_percent, 100.0),
                _ => {
                    bars("time, ms", &gain.time_ms, time_max)
                        + &bars("link crossings", &gain.crossings, crossings_max)
                }
            };
            html += &format!("<div class=\"pair\">\n<p>{}</p>\n{bars}</div>\n", escaped(sentence));
        }
    }
    if html.is_empty() {
        return html;
    }
    format!(
        "<h2 id=\"pairs\">Each pair of rows</h2>\n<p class=\"notes\">The two rows of a pair differ in one thing, or with relays in the whole route. \
         The upper bar is the row without it, and the lower bar the row with it. A line across the end of a bar, \
         like ±, is the 95&nbsp;% confidence interval. A blue bar is a gain, and a red bar a loss.</p>\n{html}"
    )
}

fn bar(class: &str, estimate: Estimate, scale_max: f64) -> String {
    let percent =
        |value: f64| 100.0 * value.min(scale_max).max(0.0) / scale_max.max(f64::MIN_POSITIVE);
    let Estimate { mean, ci95 } = estimate;
    format!(
        "<div class=\"bar {class}\"><span>{estimate}</span><svg aria-hidden=\"true\">\
         <rect width=\"{:.1}%\" height=\"14\"/><line x1=\"{:.1}%\" x2=\"{:.1}%\" y1=\"7\" y2=\"7\"/></svg></div>\n",
        percent(mean),
        percent(mean - ci95),
        percent(mean + ci95)
    )
}

fn bars(figure: &str, difference: &Difference, scale_max: f64) -> String {
    let after = match difference.verdict {
        Verdict::Gain => "gain",
        Verdict::Loss => "loss",
        _ => "",
    };
    format!(
        "<div class=\"bars\"><span class=\"notes\">{figure}</span>\n{}{}</div>\n",
        bar("", difference.before, scale_max),
        bar(after, difference.after, scale_max)
    )
}
