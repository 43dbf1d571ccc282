//! Runs each reproduction of a reported failure (a *field*) with several seeds, because one run may pass by luck.
//!
//! Each run measures a figure, which must not exceed the field's threshold (its *bar*).

use core::ops::Range;
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use serde::Serialize;

use super::{Contrast, Field, Figure, Verdict};

/// Results of a field, seed by seed.
#[derive(Clone, Debug)]
pub struct Survey {
    /// The field.
    pub field: Field,
    /// The first seed. The other seeds are consecutive.
    pub start: u64,
    /// Results by seed, at least one.
    pub verdicts: Vec<Verdict>,
}

/// Results with the reporters' settings over all seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Contrasts {
    /// Range of results with these settings, all of which must miss the bar.
    Runs {
        /// Settings that differ from the defaults.
        with: &'static str,
        /// Result nearest to the bar.
        best: Figure,
        /// Result farthest from the bar.
        worst: Figure,
    },
    /// The failure needs the other library's code, and no setting of Rumormill reproduces it.
    PeerOnly {
        /// The reason why no setting reproduces the failure.
        because: &'static str,
    },
}

impl Survey {
    /// Runs fields over these seeds, on all cores. The same seeds give the same verdicts.
    ///
    /// # Panics
    ///
    /// If there is no seed.
    #[must_use]
    pub fn run(fields: &[Field], seeds: Range<u64>) -> Vec<Self> {
        Self::run_watched(fields, seeds, || {})
    }

    /// As [`run`](Self::run), with progress: `ended` is called after each run.
    ///
    /// # Panics
    ///
    /// If there is no seed.
    #[must_use]
    pub fn run_watched(fields: &[Field], seeds: Range<u64>, ended: impl Fn() + Sync) -> Vec<Self> {
        assert!(!seeds.is_empty(), "a survey has a seed");
        let count = usize::try_from(seeds.end - seeds.start).unwrap_or(usize::MAX);
        let jobs: Vec<_> =
            fields.iter().flat_map(|field| seeds.clone().map(move |seed| (field, seed))).collect();
        let mut verdicts = all(&jobs, ended).into_iter();
        let survey = |field: &Field| Self {
            field: *field,
            start: seeds.start,
            verdicts: verdicts.by_ref().take(count).collect(),
        };
        fields.iter().map(survey).collect()
    }

    /// Median of our results.
    #[must_use]
    pub fn median(&self) -> Figure {
        let ours = self.ours();
        ours[(ours.len() - 1) / 2]
    }

    /// Worst of our results.
    #[must_use]
    pub fn worst(&self) -> Figure {
        *self.ours().last().expect("a survey has a seed")
    }

    fn ours(&self) -> Vec<Figure> {
        let mut ours: Vec<_> = self.verdicts.iter().map(|verdict| verdict.ours).collect();
        ours.sort_by(Figure::compare);
        ours
    }

    /// Worst permitted result.
    #[must_use]
    pub fn bar(&self) -> Figure {
        self.verdicts[0].bar
    }

    /// Our settings.
    #[must_use]
    pub fn with(&self) -> &'static str {
        self.verdicts[0].with
    }

    /// Returns the kind of event that proves that the situation arose, and its lowest count over all seeds.
    #[must_use]
    pub fn arose(&self) -> (&'static str, u64) {
        let (what, _) = self.verdicts[0].arose;
        (what, self.verdicts.iter().map(|verdict| verdict.arose.1).min().unwrap_or_default())
    }

    /// Results with the reporters' settings.
    #[must_use]
    pub fn contrast(&self) -> Contrasts {
        let (mut figures, mut settings) = (Vec::new(), "");
        for verdict in &self.verdicts {
            match verdict.contrast {
                Contrast::Run { with, figure } => {
                    settings = with;
                    figures.push(figure);
                }
                Contrast::PeerOnly { because } => return Contrasts::PeerOnly { because },
            }
        }
        figures.sort_by(Figure::compare);
        Contrasts::Runs { with: settings, best: figures[0], worst: figures[figures.len() - 1] }
    }

    /// Seeds that miss the bar, with their verdicts.
    pub fn missed(&self) -> impl Iterator<Item = (u64, &Verdict)> {
        let numbered = (self.start..).zip(&self.verdicts);
        numbered.filter(|(_, verdict)| !verdict.holds())
    }

    /// Formats the median of our results, and the worst result if it differs.
    #[must_use]
    pub fn ours_in_words(&self) -> String {
        let (median, worst) = (self.median().to_string(), self.worst().to_string());
        if median == worst { median } else { format!("{median}, at worst {worst}") }
    }

    /// Formats the range of results with the reporters' settings.
    #[must_use]
    pub fn reported_in_words(&self) -> String {
        match self.contrast() {
            Contrasts::Runs { best, worst, .. } => span(best, worst),
            Contrasts::PeerOnly { .. } => "–".to_owned(),
        }
    }

    /// The reporters' settings, or the reason for which no setting of ours shows the failure.
    #[must_use]
    pub fn reported_with(&self) -> &'static str {
        match self.contrast() {
            Contrasts::Runs { with, .. } => with,
            Contrasts::PeerOnly { because } => because,
        }
    }

    /// A line of the table.
    pub(super) fn line(&self) -> String {
        let Field { name, reports, story, measure, .. } = self.field;
        let (ours, theirs) = (self.ours_in_words(), self.reported_in_words());
        let theirs_with = self.reported_with();
        let (bar, with) = (self.bar(), self.with());
        format!(
            "| `{name}` | {reports} | {story} | {measure} | ≤ {bar} | {ours} | {with} | {theirs} | \
             {theirs_with} |\n"
        )
    }
}

fn span(best: Figure, worst: Figure) -> String {
    let (best, worst) = (best.to_string(), worst.to_string());
    if best == worst { best } else { format!("{best} to {worst}") }
}

/// Runs all jobs, and returns their results in order.
fn all(jobs: &[(&Field, u64)], ended: impl Fn() + Sync) -> Vec<Verdict> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut done = Vec::new();
        while let number = next.fetch_add(1, Ordering::Relaxed)
            && let Some((field, seed)) = jobs.get(number)
        {
            done.push((number, field.run(*seed)));
            ended();
        }
        done
    };
    let workers = thread::available_parallelism().map_or(1, NonZero::get).min(jobs.len());
    let mut done: Vec<_> = thread::scope(|scope| {
        let workers: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().expect("a field does not panic"))
            .collect()
    });
    done.sort_unstable_by_key(|&(number, _)| number);
    done.into_iter().map(|(_, verdict)| verdict).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(ours: u64, theirs: u64) -> Verdict {
        Verdict {
            arose: ("x", ours + 1),
            with: "y",
            ours: Figure::Count(ours),
            bar: Figure::Count(3),
            contrast: Contrast::Run { with: "z", figure: Figure::Count(theirs) },
        }
    }

    #[test]
    fn a_survey_tells_the_middle_the_worst_and_whoever_missed() {
        let verdicts = vec![verdict(2, 9), verdict(0, 5), verdict(4, 7), verdict(1, 3)];
        let field = Field::named("moved").unwrap();
        let survey = Survey { field, start: 10, verdicts };
        assert_eq!((survey.median(), survey.worst()), (Figure::Count(1), Figure::Count(4)));
        assert_eq!(survey.arose(), ("x", 1));
        let (best, worst) = (Figure::Count(3), Figure::Count(9));
        assert_eq!(survey.contrast(), Contrasts::Runs { with: "z", best, worst });
        let missed: Vec<_> = survey.missed().map(|(seed, _)| seed).collect();
        assert_eq!(missed, [12, 13], "one over the bar, one contrast that is not");
        assert!(survey.line().contains("| 1, at worst 4 | y | 3 to 9 | z |"), "{}", survey.line());
    }

    #[test]
    fn what_is_the_same_with_all_seeds_is_told_once() {
        let field = Field::named("moved").unwrap();
        let survey = Survey { field, start: 0, verdicts: vec![verdict(2, 9); 3] };
        assert!(survey.line().contains("| ≤ 3 | 2 | y | 9 | z |"), "{}", survey.line());
    }

    #[test]
    fn verdicts_stay_with_their_fields_and_seeds() {
        let fields = ["moved", "dead-seeds"].map(|name| Field::named(name).unwrap());
        let surveys = Survey::run(&fields, 5..8);
        for (survey, field) in surveys.iter().zip(fields) {
            let alone: Vec<_> = (5..8).map(|seed| field.run(seed)).collect();
            assert_eq!((survey.field.name, &survey.verdicts), (field.name, &alone));
        }
    }
}
