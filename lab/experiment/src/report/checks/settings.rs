//! Finds flags that had no effect, and defaults that decide the result.

use kv_config::settings::Settings;
use kv_config::{Mode, Overrides, Phase};
use rumormill::Stagger;

use super::{join_names, name_modes};
use crate::conditions::Kill;
use crate::metrics::Overlay;
use crate::report::{Header, Observed, Results, common};
use crate::summary::GroupSummary;
use crate::topology::Topology;
use crate::world::Delay;

/// Time that a few hundred nodes need to form their regions with the preset `thesis`, in milliseconds.
const REGIONS_FORM_MS: u64 = 60_000;

pub(super) fn mixed_runs(observed: &Observed) -> Option<String> {
    Some(format!(
        "The runs in this directory differ in {}, so their results are not comparable. Give each set of flags \
         its own --out.",
        join_names(&observed.mixed_settings)?
    ))
}

pub(super) fn delays(results: &Results) -> Option<String> {
    if let Some(networks) = results.observed.as_ref().and_then(|it| join_names(&it.unused_delays)) {
        return Some(format!(
            "The delays or weights in {networks} were not used. To use them, choose --delay file."
        ));
    }
    let text = "The simulated network has no delay, so the times do not include any travel between nodes. Add a \
                delay, such as --delay thesis.";
    matches!(results.header.world?.delay, Delay::None | Delay::Uniform(0)).then(|| text.to_owned())
}

/// Returns whether the messages of a group waited for ticks whose phases follow from the order of the starts.
pub(in crate::report) fn depends_on_start_order(group: &GroupSummary, header: &Header) -> bool {
    let overrides = header.parse_overrides();
    let config = Settings::new(group.preset, group.mode, overrides).config();
    // With `--phase aligned`, all nodes start together, so the starts have no order.
    config.stagger == Stagger::Start
        && overrides.phase != Some(Phase::Aligned)
        && group.tick_copies_until_convergence.is_some_and(|copies| copies > 0.0)
}

pub(super) fn start_order(results: &Results) -> Option<String> {
    // The header omits settings that differ between runs, so the phases of such runs are unknown.
    if results.has_mixed_runs() {
        return None;
    }
    let modes = name_modes(results, |group| depends_on_start_order(group, &results.header))?;
    Some(format!(
        "The times of {modes} depend on the order of the starts, because the nodes tick in that order. This \
         can reverse the ranking, above all on a bus or ring. For independent timers, use --phase random."
    ))
}

/// Remarks that nodes may have been measured while they were still looking for their routes. `None` if no node finds its
/// links, if there are no distances to learn, or after a sufficient warm-up.
pub(super) fn unsettled_routes(results: &Results) -> Option<String> {
    let header = &results.header;
    let delay = header.world.map(|world| world.delay).or(header.delay)?;
    let finds_links = results.summary.iter().any(|group| group.overlay == Overlay::Auto);
    let text = "Nodes that find their own routes need up to a minute to learn which members are near. To measure \
                them afterwards, add --warm-up 60s.";
    let is_early = header.barrier?.warm_up_ms < REGIONS_FORM_MS;
    (finds_links && delay != Delay::None && is_early).then(|| text.to_owned())
}

/// Describes each flag that a mode ignores, or whose feature the runs never used.
pub(super) fn ineffective_flags(results: &Results) -> impl Iterator<Item = String> {
    let overrides = results.header.parse_overrides();
    // The words alternate between flags and their values.
    let ignored = results.header.overrides.iter().step_by(2).map(move |flag| {
        let ignores =
            |group: &GroupSummary| !overrides.obeyed_by(group.mode).words().contains(flag);
        Some(format!("{flag} does not apply to {}.", name_modes(results, ignores)?))
    });
    let unused = [
        skipped_warm_up(results),
        untested_recovery(results, overrides),
        unused_ticks(results, overrides),
        unused_piggyback(results, overrides),
        unused_pruning(results, overrides),
        missing_links(results, overrides),
        unused_topologies(results),
    ];
    ignored.chain(unused).flatten()
}

/// Returns whether a mode was measured, and its count of some copies is zero on every network.
fn sent_none(results: &Results, mode: Mode, copies: fn(&GroupSummary) -> Option<f64>) -> bool {
    let groups = results.summary.iter().filter(|group| group.mode == mode);
    common(groups.map(|group| copies(group).is_some_and(|copies| copies <= 0.0))) == Some(true)
}

fn skipped_warm_up(results: &Results) -> Option<String> {
    let conditions = results.header.conditions?;
    let modes = name_modes(results, |group| conditions.warm_in(group.mode) < conditions.warm)?;
    Some(format!("--warm does not apply to {modes}."))
}

fn untested_recovery(results: &Results, overrides: Overrides) -> Option<String> {
    let flags = [overrides.repair.and(Some("--repair")), overrides.floor.and(Some("--floor"))];
    let flags = join_names(flags.into_iter().flatten())?;
    let header = &results.header;
    // A full queue or a real network can also lose copies, which shows as a repair or as a missed node.
    let has_faults = header.conditions.is_some_and(|it| it.kill.is_some() || it.churn.is_some())
        || header.world.is_some_and(|world| world.loss_ppm > 0)
        || !sent_none(results, Mode::Matching, |group| group.delivery.repair_copies)
        || results
            .runs
            .iter()
            .any(|run| run.mode == Mode::Matching && run.delivery.unreached.is_some());
    (!has_faults).then(|| {
        format!("Runs without faults do not show the benefit of {flags}: add --kill or --loss.")
    })
}

fn unused_ticks(results: &Results, overrides: Overrides) -> Option<String> {
    let flags = [
        overrides.gossip_interval_ms.and(Some("--interval")),
        overrides.fanout.and(Some("--fanout")),
    ];
    let flags = join_names(flags.into_iter().flatten())?;
    let copies: fn(&GroupSummary) -> _ =
        |group| Some(group.tick_copies_in_window? + group.tick_copies_until_convergence?);
    sent_none(results, Mode::Matching, copies).then(|| {
        format!(
            "No copy of matching was sent at a tick, so {flags} could change only its repair and its \
             membership gossip."
        )
    })
}

fn unused_piggyback(results: &Results, overrides: Overrides) -> Option<String> {
    let modes = name_modes(results, |group| {
        overrides.obeyed_by(group.mode).piggyback == Some(true)
            && sent_none(results, group.mode, |group| group.piggybacked_copies)
    })?;
    Some(format!(
        "Despite --piggyback on, no probe carried a copy of {modes} in the window. --warm-up moves the window \
         relative to the probes."
    ))
}

fn unused_pruning(results: &Results, overrides: Overrides) -> Option<String> {
    let conditions = results.header.conditions.unwrap_or_default();
    let has_trees = results.summary.iter().any(|group| group.overlay == Overlay::Static);
    let text = "Despite --prune on, the only message was a flood, because the first message builds the tree. To \
                measure the tree, add --warm 3.";
    let is_first = conditions.warm == 0 && conditions.messages == 1;
    (overrides.prune == Some(true) && has_trees && is_first).then(|| text.to_owned())
}

fn missing_links(results: &Results, overrides: Overrides) -> Option<String> {
    let lacks_list = results.summary.iter().any(|group| group.topology == Topology::Auto);
    let text = "--topology auto lists no links, and --overlay static kept the nodes from finding any: leave \
                --overlay out.";
    (lacks_list && overrides.find_links == Some(false)).then(|| text.to_owned())
}

fn unused_topologies(results: &Results) -> Option<String> {
    let Results { header, summary, .. } = results;
    let has_several = summary.windows(2).any(|pair| pair[0].topology != pair[1].topology);
    // The links also determine the delays of a file, and the victims of `--kill cut`.
    let uses_links = summary.iter().any(|group| group.overlay != Overlay::None)
        || header.world.map(|world| world.delay).or(header.delay) == Some(Delay::File)
        || header.conditions.is_some_and(|it| it.kill == Some(Kill::Cut));
    let text = "All modes send to random members, so the links of --topology had no effect. `kv-demo compare` \
                measures such gossip on a physical network.";
    (has_several && !uses_links).then(|| text.to_owned())
}
