//! Text output of the summary as tables.

use kv_terminal::table::{Column, Sheet, wrapped};
use kv_terminal::terminal::escape;

use super::grid::{self, Section, cell, groups, sections};
use super::short::short;
use super::{
    Answer, Barrier, Flood, Header, Placement, Results, caveats, checks, clocks, delivery,
    differences, sentences, world,
};
use crate::columns::{Field, sheet};
use crate::prose;
use crate::summary::GroupSummary;
use crate::topology;

const COLUMNS: [Field<GroupSummary>; 12] = [
    (Column::words("\nmode"), |group| group.mode.to_string()),
    (Column::new("\nrate", 2).unless("1.000"), |group| format!("{:.3}", group.convergence_rate)),
    (Column::new("convergence\nms ± 95 %", 2), convergence),
    (Column::new("median\nms", 1), |group| cell(group.median)),
    (Column::new("ticks\nuntil", 2), |group| cell(group.tick_copies_until_convergence)),
    (Column::new("ticks\nwindow", 1), |group| cell(group.tick_copies_in_window)),
    (Column::new("at\nonce", 1), |group| cell(group.immediate_copies)),
    (Column::new("piggy-\nback", 1).unless("0"), |group| cell(group.piggybacked_copies)),
    (Column::new("data-\ngrams", 2), |group| cell(group.datagrams_in_window)),
    (Column::new("\nbytes", 1), |group| cell(group.bytes_in_window)),
    (Column::new("\nRMR", 2), |group| cell(group.rmr)),
    (Column::new("last\nhop", 1), |group| cell(group.last_delivery_hop)),
];

const LEGEND: &str = "\
Convergence: creation to latest first receipt, mean ± 95 % confidence over the runs. Copies of the
rumour: sent by gossip ticks, until convergence and in the window; forwarded at once; riding on
probes. Datagrams and bytes carried them. RMR = copies in the window / (nodes reached − 1) − 1.
";

/// Builds all tables: time and copies; delivery to live nodes; and, if known, the comparison with the physical limits
/// of the network.
pub(crate) fn sheets(sections: &[Section<'_>]) -> Vec<Sheet> {
    let mut sheets = vec![sheet(&COLUMNS, groups(sections)), delivery::sheet(sections)];
    sheets.extend(world::sheet(sections));
    sheets
}

/// Returns the outcome that stands above the tables: the findings of the checks, how fast each mode is, and which
/// differences are shown.
pub(crate) fn answers(results: &Results) -> Vec<Answer> {
    let mut answers = Vec::from_iter(checks::answer(results));
    // Sentences about runs with different settings would credit the modes with the effect of those settings.
    if !results.has_mixed_runs() {
        answers.extend(sentences::of(results));
        answers.extend(differences::answer(results));
    }
    answers
}

/// Returns the paragraphs after the answers: the hosts, and what a reader must not conclude.
pub(crate) fn remarks(results: &Results) -> Vec<String> {
    let mut paragraphs = Vec::from_iter(caveats::varied(results));
    paragraphs.extend(results.placements.iter().map(Placement::describe));
    paragraphs
}

/// Returns the notes below the tables, one paragraph each: explanation of the columns, start phase, time of a bare
/// flood, and incomplete results.
pub(crate) fn notes(results: &Results) -> Vec<String> {
    let mut notes = vec![LEGEND.to_owned(), delivery::LEGEND.to_owned()];
    notes.extend(world::legend(results));
    notes.extend(delivery::faster_than_flood(results));
    notes.extend(delivery::conditions(results));
    notes.extend(delivery::restarted(results));
    notes.extend(results.setup.notes());
    if !results.header.overrides.is_empty() {
        notes.push(format!("With {}.", results.header.overrides.join(" ")));
    }
    notes.extend(results.header.barrier.iter().map(|barrier| barrier_line(barrier, results)));
    let header = &results.header;
    notes.extend(header.world.iter().map(|world| format!("Virtual time: {world}.")));
    notes.extend(header.delay.iter().map(|delay| format!("Nodes held datagrams back: {delay}.")));
    notes.extend(header.calibrate.iter().map(|flood| flood_line(flood, header)));
    notes.extend(header.hosts.iter().map(clocks::line));
    let groups = sections(results).into_iter().flat_map(|section| section.groups);
    notes.extend(delivery::unreached(results));
    notes.extend(groups.filter_map(|group| incomplete_line(group, results)));
    notes
}

impl Results {
    /// Formats the summary for a terminal of the given width: sentences, tables, and notes. On narrow terminals, tables
    /// are split. Ends with a line feed.
    #[must_use]
    pub(crate) fn to_table_within(&self, width: usize) -> String {
        if self.setup.is_suite {
            return super::suite::to_text(self, width);
        }
        let sections = sections(self);
        // A paragraph may contain text of a user, so it is escaped and wrapped again.
        let paragraph =
            |text: &String| wrapped(&escape(&text.trim_end().replace('\n', " ")), width);
        let mut text = String::new();
        for Answer { heading, sentences } in answers(self) {
            let sentences: Vec<_> = sentences.iter().map(|it| escape(it).into_owned()).collect();
            text += &prose::list(&escape(&heading), &sentences, width);
            text.push('\n');
        }
        let remarks: String = remarks(self).iter().map(paragraph).collect();
        if !remarks.is_empty() {
            text += &format!("{remarks}\n");
        }
        text.push_str(&grid::render(sheets(&sections), &sections, width));
        text.push('\n');
        text.extend(notes(self).iter().map(paragraph));
        text
    }
}

fn convergence(group: &GroupSummary) -> String {
    match (group.mean, group.ci95) {
        (Some(mean), Some(ci95)) => format!("{} ± {}", short(mean), short(ci95)),
        (mean, _) => cell(mean),
    }
}

fn barrier_line(barrier: &Barrier, results: &Results) -> String {
    let Barrier { push_pull_ms, retransmit_mult, spacing_ms, warm_up_ms } = barrier;
    let warm_up = match warm_up_ms {
        0 => String::new(),
        ms => format!("The key was written {ms} ms after the first start or later."),
    };
    if results.observed.as_ref().is_some_and(|observed| observed.is_start_known) {
        return format!(
            "Nodes knew each other, and started within one interval, at most {spacing_ms} ms apart. {warm_up}"
        );
    }
    format!(
        "Nodes started {spacing_ms} ms apart; until all saw all, push/pull every {push_pull_ms} ms \
         and factor {retransmit_mult}. {warm_up}"
    )
}

fn flood_line(flood: &Flood, header: &Header) -> String {
    let Flood { topology, nodes, median_ms, repeats, .. } = *flood;
    let network = topology::short_title(topology, nodes as usize);
    let median = short(median_ms);
    if header.world.is_some() || header.delay.is_some() {
        return format!("A bare flood of {network} would take {median} ms with these delays.");
    }
    let place = if header.hosts.is_empty() { "on this machine" } else { "on these hosts" };
    format!("A bare flood of {network} takes {median} ms {place} (median of {repeats}).")
}

fn incomplete_line(group: &GroupSummary, results: &Results) -> Option<String> {
    let GroupSummary { topology, nodes, mode, repeats, incomplete_repeats, .. } = group;
    let mut of_group = results.runs.iter().filter(|run| group.sums_up(run));
    let why = of_group.find_map(|run| run.error.as_deref()).unwrap_or("see `error`");
    let network = topology::short_title(*topology, *nodes as usize);
    (*incomplete_repeats > 0).then(|| {
        format!(
            "Traces are not whole: {network} {mode}, {incomplete_repeats} of {repeats} repeats ({why}). \
             Nodes without one count for nothing, and the copies that they sent are not known."
        )
    })
}

#[cfg(test)]
mod tests {
    use kv_config::Mode;

    use super::super::tests::results;
    use crate::metrics::RunFigures;

    #[test]
    fn the_table_looks_like_this() {
        let table = results().to_table();
        let start = "

                          convergence median  ticks  ticks   at piggy-  data-             last
  mode              rate    ms ± 95 %     ms  until window once   back  grams bytes   RMR  hop
──────────────────────────────────────────────────────────────────────────────────────────────
bus: 4 nodes, 3 repeats, udp, preset lan
  thesis-classic   1.000   228 ± 43.5    228   2848  11.4k    0      1   5696  684k  3796    2
  thesis-matching  1.000   292 ± 55.9    292     80    320    0      1    160 19.2k   106    2
  classic          1.000   260 ± 49.7    260     72    291    0      1    145 17.5k    96    2
  matching         1.000  0.33 ± 0.06   0.33      0      0    7      1      7   630  1.33    2
hypercube of dimension 4: 16 nodes, 3 repeats, udp, preset lan
  thesis-classic   1.000  1068 ± 43.5   1068   2848  11.4k    0      1   5696  684k   758    4
";
        assert!(
            table.starts_with("bus of 4: How fast is each mode?\n- matching ")
                && table.contains(start),
            "{table}"
        );
    }

    #[test]
    fn in_eighty_columns_the_table_is_split_and_omits_constant_columns() {
        let mut results = results();
        results.summary.truncate(4);
        let table = results.to_table_within(80);
        let start = "
                   convergence median  ticks  ticks   at piggy-  data-
  mode               ms ± 95 %     ms  until window once   back  grams bytes
────────────────────────────────────────────────────────────────────────────
bus: 4 nodes, 3 repeats, udp, preset lan
  thesis-classic    228 ± 43.5    228   2848  11.4k    0      1   5696  684k
";
        assert!(table.contains(start), "{table}");
        assert!(
            table.contains("\nThe same for all: rate 1.000, reliability 1.0000, flood"),
            "{table}"
        );
        assert_eq!(table.matches("  matching  ").count(), 2, "{table}");
    }

    #[test]
    fn it_stays_readable_at_every_width() {
        for width in [100, 80, 60] {
            readable_at(width);
        }
    }

    fn readable_at(width: usize) {
        let mut results = results();
        for group in &mut results.summary {
            group.mode = Mode::ThesisMatching;
            let widest = Some(99_949.0);
            for figure in [
                &mut group.mean,
                &mut group.ci95,
                &mut group.median,
                &mut group.tick_copies_until_convergence,
                &mut group.tick_copies_in_window,
                &mut group.immediate_copies,
                &mut group.piggybacked_copies,
                &mut group.datagrams_in_window,
                &mut group.bytes_in_window,
                &mut group.rmr,
                &mut group.last_delivery_hop,
            ] {
                *figure = widest;
            }
            group.incomplete_repeats = 1_000;
        }
        for line in results.to_table_within(width).lines() {
            assert!(line.chars().count() <= width, "{width}: {line}");
        }
    }

    #[test]
    fn the_time_of_a_flood_stands_below_when_it_is_known() {
        let mut results = results();
        let line = "\nA bare flood of hypercube 4 takes 0.42 ms on this machine (median of 20).\n";
        assert!(results.to_table().ends_with(line));
        results.header.calibrate.clear();
        assert!(!results.to_table().contains("A bare flood"));
    }

    #[test]
    fn overridden_parameters_are_named() {
        let mut results = results();
        results.header.overrides = vec!["--prune".into(), "off".into()];
        assert!(results.to_table().contains("\nWith --prune off.\n"));
    }

    #[test]
    fn incomplete_repeats_are_reported() {
        let mut results = results();
        results.summary[1].incomplete_repeats = 2;
        let is_it = |run: &&mut RunFigures| run.dim == 2 && run.mode == Mode::ThesisMatching;
        let run = results.runs.iter_mut().find(is_it).unwrap();
        run.error = Some("1 of 4 traces missing or empty: Node3".into());
        let table = results.to_table().replace('\n', " ");
        let told =
            "bus of 4 thesis-matching, 2 of 3 repeats (1 of 4 traces missing or empty: Node3). ";
        assert!(table.contains(told), "{table}");
    }

    #[test]
    fn missing_figures_are_dashes() {
        let mut results = results();
        results.summary.truncate(1);
        let group = &mut results.summary[0];
        (group.mean, group.ci95, group.rmr, group.last_delivery_hop) = (None, None, None, None);
        let table = results.to_table();
        let row = table.lines().find(|line| line.starts_with("  thesis-classic")).unwrap();
        assert_eq!(row.matches('–').count(), 3, "{row}");
    }
}
