//! Says how often each requested fault happened, and whether the requested rate of messages was reached.

use super::counted;
use crate::report::{Observed, Results, RunCounts, Setup, short};

/// Share of `--rate` below which the rate counts as missed. The timers of processes cause smaller deviations.
const RATE_SHARE_MIN: f64 = 0.95;

pub(super) fn kill(results: &Results, observed: &Observed) -> Option<String> {
    let kill = results.header.conditions?.kill?;
    Some(match observed.killed {
        0 => format!("No node died from --kill {kill}: give a larger number."),
        deaths => format!("--kill {kill} caused {}.", count_deaths(deaths, observed)),
    })
}

pub(super) fn churn(results: &Results, observed: &Observed) -> Option<String> {
    const FIX: &str = "raise --churn, --messages or --repeat";
    let churn = results.header.conditions?.churn?;
    if observed.churned == 0 {
        return Some(format!(
            "No node died from --churn {churn}, so the results say nothing about churn: {FIX}."
        ));
    }
    let exposure = match observed.counts.map(|counts| counts.writes_during_churn) {
        None => String::new(),
        Some(0) => format!(" No message was written while such a node was down: {FIX}."),
        Some(writes) => format!(
            " Such a node was down at {writes} of {}.",
            counted(results.runs.len(), "measured write")
        ),
    };
    Some(format!("--churn {churn} caused {}.{exposure}", count_deaths(observed.churned, observed)))
}

fn count_deaths(deaths: usize, observed: &Observed) -> String {
    format!("{} in {}", counted(deaths, "death"), counted(observed.runs, "run"))
}

pub(super) fn loss(results: &Results, observed: &Observed) -> Option<String> {
    let loss = results.header.world.filter(|world| world.loss_ppm > 0)?.loss();
    let RunCounts { datagrams, lost, .. } = observed.counts?;
    let consequence = match lost {
        0 => ", so the results say nothing about loss: raise --loss, --messages or --repeat",
        _ => "",
    };
    Some(format!("--loss {loss} discarded {lost} of {datagrams} datagrams{consequence}."))
}

pub(super) fn bandwidth(setup: &Setup, observed: &Observed) -> Option<String> {
    let bandwidth = setup.bandwidth()?;
    let RunCounts { datagrams, overflowed, .. } = observed.counts?;
    Some(format!(
        "With --bandwidth {bandwidth}, full queues dropped {overflowed} of {datagrams} datagrams."
    ))
}

pub(super) fn rate(results: &Results, observed: &Observed) -> Option<String> {
    let conditions = results.header.conditions?;
    let rate = conditions.rate?;
    if conditions.messages <= 1 {
        return Some(format!(
            "One measured message does not test --rate {rate}: raise --messages."
        ));
    }
    let gaps = f64::from(conditions.messages - 1) * observed.runs as f64;
    let reached = gaps * 1e6 / observed.counts?.writing_us.max(1) as f64;
    (reached < RATE_SHARE_MIN * f64::from(rate.get())).then(|| {
        format!(
            "The first node wrote only {} messages per second instead of {rate}: lower --rate, or add \
             --runtime sim.",
            short(reached)
        )
    })
}
