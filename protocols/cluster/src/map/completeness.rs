//! Decides whether a copy of a map is *complete*, which means that it has loaded what the cluster had before it.
//!
//! A copy becomes complete when every live member with maps has answered, and the values of the holders have arrived.
//! It then stays complete while other members come and go. If a newcomer dies before we have fetched its entries, that
//! is an ordinary lost write, and no reason to take this member out of service.
//!
//! A copy loads again only if this member turns out to be the newcomer. For example, C and D start together, find only
//! each other, and agree that the map is empty. Then they meet A, whose copy is older than both of theirs. They are
//! incomplete until they have the values of A.

use rumormill::{Event, EventKind, Instant};

use super::replication::Holders;
use super::seed_wait::SETTLING_TIME;

/// State of a copy's loading at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct LoadProgress {
    /// Whether any live member has said which values it has, or that it lacks the map.
    pub(super) has_answer: bool,
    /// Whether a live member with maps has not said so yet.
    pub(super) has_silent_member: bool,
    /// Whether the wait for answers is over, and all reported values have arrived.
    pub(super) has_values: bool,
    /// Whether a copy that has met no holder must wait for a seed.
    pub(super) needs_seed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Loading,
    /// Members were asked, and none has answered.
    Unanswered,
    Complete,
}

#[derive(Debug)]
pub(super) struct Completeness {
    stage: Stage,
    /// Lowest generation of all copies that this one has met, itself included. A generation is a time of creation.
    oldest_generation: u64,
    has_met_holder: bool,
    /// The time from which a new join no longer makes this copy wait for a seed.
    established_at: Instant,
    /// The time at which another member found this lone, complete copy. It makes this member the *founder* of the cluster,
    /// until an older copy appears.
    found_at: Option<Instant>,
}

impl Completeness {
    pub(super) fn new(now: Instant, generation: u64) -> Self {
        Self {
            stage: Stage::Loading,
            oldest_generation: generation,
            has_met_holder: false,
            established_at: now + SETTLING_TIME,
            found_at: None,
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.stage == Stage::Complete
    }

    /// Returns whether members were asked, and none has answered.
    pub(super) fn is_unanswered(&self) -> bool {
        self.stage == Stage::Unanswered
    }

    /// Makes the copy incomplete until it has the values of the members that are live now.
    pub(super) fn reload(&mut self) {
        if self.is_complete() {
            self.stage = Stage::Loading;
        }
    }

    /// Makes a new copy wait for the seeds of a join that begins. An older copy is probably in service, and a peer that has
    /// yet to start is no reason to interrupt that service.
    pub(super) fn on_join(&mut self, now: Instant) {
        if now < self.established_at {
            self.reload_if_alone();
        }
    }

    /// Handles the answer of a seed, or the first event about another member. Either may come long after `join` has failed.
    pub(super) fn on_contact(&mut self, event: &Event) {
        if matches!(event.fact, EventKind::SeedReached { .. }) {
            // If the other members came with this very answer, we have found them, and are the newcomer.
            self.found_at.take_if(|at| *at == event.at);
        } else if self.is_complete() {
            self.found_at = Some(event.at);
        }
        self.reload_if_alone();
    }

    /// Reloads a copy that has met no holder.
    fn reload_if_alone(&mut self) {
        // Established members reach seeds too, whenever a newcomer appears in DNS.
        if !self.has_met_holder {
            self.reload();
        }
    }

    pub(super) fn on_holders(&mut self, holders: &Holders) {
        self.has_met_holder |= !holders.is_empty();
        if let Some(&oldest) = holders.values().min()
            && oldest < self.oldest_generation
        {
            self.oldest_generation = oldest;
            self.found_at = None;
            self.reload();
        }
    }

    /// Advances a copy that is not complete yet.
    pub(super) fn advance(&mut self, progress: LoadProgress) {
        // If all silent members seem to die, a newcomer is probably cut off, and keeps waiting. A founder has more likely
        // been visited by a newcomer that it cannot reach.
        let has_asked =
            progress.has_silent_member || self.is_unanswered() && self.found_at.is_none();
        let awaits_seed = !self.has_met_holder && progress.needs_seed;
        self.stage = if has_asked && !progress.has_answer {
            Stage::Unanswered
        } else if progress.has_values && !progress.has_silent_member && !awaits_seed {
            Stage::Complete
        } else {
            Stage::Loading
        };
    }
}
