//! The searches that CI runs. `core/AUDIT.md` states their bounds, so update it after a change here.

use super::execution::{Bounds, SubjectName};
use super::fault::FaultKind;

/// The seed of both forms.
pub(crate) const SEED: u64 = 1;

/// Every combination of two faults among three members.
pub(crate) fn short_form(subject: SubjectName, seed: u64) -> Bounds {
    Bounds { subject, members: 3, kinds: FaultKind::all(), faults: 2, seed }
}

/// Three faults among three members, and two among four.
///
/// Three faults of all kinds would take hours. Each search with three faults therefore has only a few kinds, which are
/// those that strain its subject most.
pub(crate) fn long_form(subject: SubjectName, seed: u64) -> Vec<Bounds> {
    use FaultKind::{Crash, Deaf, Duplicate, Leave, Lose, Mute, Pause, Reset, Restart, Stall};
    let groups: &[&[FaultKind]] = match subject {
        SubjectName::Membership => &[&[Mute, Deaf, Pause], &[Restart, Leave, Crash]],
        SubjectName::Relay => &[&[Lose, Deaf], &[Mute, Deaf, Restart]],
        SubjectName::Bundles => &[&[Lose, Restart]],
        SubjectName::Trees => &[&[Lose, Reset, Deaf]],
        SubjectName::Direct => &[&[Reset, Stall, Restart]],
    };
    let three_faults = |kinds: &&[FaultKind]| Bounds {
        kinds: kinds.to_vec(),
        faults: 3,
        ..short_form(subject, seed)
    };
    let mut four_members = Bounds { members: 4, ..short_form(subject, seed) };
    // Duplicates would take a third of the time, and their handling does not depend on the number of members.
    four_members.kinds.retain(|&kind| kind != Duplicate);
    groups.iter().map(three_faults).chain([four_members]).collect()
}
