//! The *shortest-path tree* along which this node's own pieces reach the other regions, if `follow_paths` is set.
//!
//! Suppose that the regions A, B and C lie on one cable, in this order. Without the tree, an origin in A sends one copy to B and
//! one to C, and both copies cross the cable from A to B. The round trips reveal this, because the trips from A to B and from B
//! to C add up to the trip from A to C. The origin therefore sends a single copy to B, with a *subtree* that names C.
//!
//! The origin knows its own round trips to the anchors. It learns those among the anchors by a *survey*, which each anchor
//! answers with its *distance vector*. As in source routing, the origin computes the whole tree. Relays therefore need not agree
//! on the network, and the errors of their measurements do not add up.
//!
//! The tree grows in the order of distance, as in Dijkstra's algorithm, with one departure. A region's parent is not the one with
//! the shortest path, but the nearest one whose path is almost as short as the direct path. The direct path is usually the
//! shortest, but it is the one that repeats the links of other copies.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::anchors::{Anchors, RADIUS};
use crate::membership::member::MemberId;
use crate::time::Instant;
use crate::wire::paths::{Branch, Distance, REGIONS_MAX, Subtree};

/// The percentage by which a path through other regions may be longer than the direct path.
const STRETCH_PERCENT: u32 = 5;

/// Number of own pieces from one survey to the next, after a change of the anchors. The last number repeats.
///
/// A survey costs about as much as two broadcasts. Surveys are therefore spaced by pieces and not by time, so that a member
/// that rarely writes rarely pays for one.
const SURVEY_GAPS: [u32; 3] = [8, 64, 512];

/// Minimum time between two surveys of one member.
pub(super) const SURVEY_INTERVAL: Duration = Duration::from_secs(2);

/// Number of own pieces that do without the tree after a relay has found it stale.
///
/// Each further pause is twice as long, up to `PAUSE_MAX`, until `RECOVERY_PIECES` in a row have found the tree in order.
const PAUSE_MIN: u32 = 16;
const PAUSE_MAX: u32 = 1_024;
const RECOVERY_PIECES: u32 = 64;

/// The distance vectors of the anchors, the tree that follows from them, and the schedule of surveys.
#[derive(Debug, Default)]
pub(super) struct PathTree {
    /// Each anchor's round trips by region. An anchor that does not follow paths has no vector, and so becomes no parent.
    vectors: BTreeMap<MemberId, BTreeMap<u8, Duration>>,
    /// The encoded tree. `None` if it must be computed again.
    encoded: Option<Vec<u8>>,
    /// Number of surveys since the anchors have changed.
    surveys: usize,
    pieces_until_survey: u32,
    surveyed_at: Option<Instant>,
    /// Number of own pieces that remain of the present pause.
    paused_pieces: u32,
    /// Length of the last pause in pieces, or 0 if the tree has recovered since.
    last_pause: u32,
    /// Number of pieces that have found the tree in order since the last pause.
    good_pieces: u32,
}

impl PathTree {
    /// Forgets the vectors of former anchors, and lets the next own piece start a survey.
    pub(super) fn on_anchors_changed(&mut self, anchors: &Anchors) {
        self.vectors.retain(|&member, _| anchors.contains(member));
        (self.encoded, self.surveys, self.pieces_until_survey) = (None, 0, 0);
    }

    /// Has the tree computed again. Call this when this node's region or one of its round trips has changed.
    pub(super) fn invalidate(&mut self) {
        self.encoded = None;
    }

    /// Stores the answer to a survey. `anchor` must be one of the anchors, which limits the number of vectors.
    pub(super) fn set_vector(&mut self, anchor: MemberId, vector: impl Iterator<Item = Distance>) {
        self.vectors
            .insert(anchor, vector.take(REGIONS_MAX).map(|it| (it.region, it.rtt)).collect());
        self.invalidate();
    }

    /// Counts an own piece that is light enough for the tree. Returns whether the caller must survey the anchors now.
    pub(super) fn count_piece(&mut self, now: Instant, anchors: &Anchors) -> bool {
        self.paused_pieces = self.paused_pieces.saturating_sub(1);
        self.pieces_until_survey = self.pieces_until_survey.saturating_sub(1);
        let is_due = self.pieces_until_survey == 0
            && self.surveyed_at.is_none_or(|at| now >= at + SURVEY_INTERVAL)
            // A path through another region needs two distant regions. A LAN thus sends the same bytes as without the setting.
            && anchors.recent_distances().filter(|(_, distance)| distance.rtt > RADIUS).count() >= 2;
        if is_due {
            self.pieces_until_survey = SURVEY_GAPS[self.surveys];
            self.surveys = (self.surveys + 1).min(SURVEY_GAPS.len() - 1);
            self.surveyed_at = Some(now);
        }
        is_due
    }

    /// Records the last ack of a piece that has followed the tree, and pauses the tree if a relay has found it stale.
    ///
    /// Late acks alone cause no pause, because a loss of a few percent would then keep the tree paused.
    pub(super) fn on_settled(&mut self, is_stale: bool) {
        // The pieces that were in flight when the pause began all report the same fault.
        if self.paused_pieces > 0 {
            return;
        }
        if is_stale {
            self.last_pause = (self.last_pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
            (self.paused_pieces, self.good_pieces) = (self.last_pause, 0);
            // The survey comes shortly before the end of the pause, so that the tree resumes with fresh round trips.
            self.pieces_until_survey = self.paused_pieces - PAUSE_MIN / 2;
        } else {
            self.good_pieces = self.good_pieces.saturating_add(1);
            if self.good_pieces >= RECOVERY_PIECES {
                self.last_pause = 0;
            }
        }
    }

    /// Returns the tree for the next own piece, which is empty during a pause.
    ///
    /// The tree omits the regions that get a direct copy and pass nothing on, because the ordinary plan serves them.
    pub(super) fn current(&mut self, anchors: &Anchors, my_region: u8) -> Subtree<'_> {
        if self.paused_pieces > 0 {
            return Subtree::default();
        }
        let compute = || encode_children(&place_regions(&self.vectors, anchors, my_region), None);
        Subtree(self.encoded.get_or_insert_with(compute))
    }
}

/// A region in the tree.
#[derive(Debug)]
struct Vertex {
    anchor: MemberId,
    region: u8,
    /// The sum of the round trips on the path from the origin.
    path_rtt: Duration,
    /// The index of the parent, unless the origin serves this region itself.
    parent: Option<usize>,
}

/// Gives each region as its parent the nearest region through which a piece still arrives in time.
fn place_regions(
    vectors: &BTreeMap<MemberId, BTreeMap<u8, Duration>>,
    anchors: &Anchors,
    my_region: u8,
) -> Vec<Vertex> {
    let mut others: Vec<_> =
        anchors.recent_distances().filter(|(_, distance)| distance.region != my_region).collect();
    others.sort_unstable_by_key(|&(anchor, distance)| (distance.rtt, distance.region, anchor));
    let mut tree: Vec<Vertex> = Vec::with_capacity(others.len());
    for (anchor, Distance { region, rtt: direct }) in others {
        // Two anchors may claim one number for a moment, but a subtree must not name a region twice.
        if tree.iter().any(|vertex| vertex.region == region) {
            continue;
        }
        let candidates = tree.iter().enumerate().filter_map(|(index, parent)| {
            let hop = *vectors.get(&parent.anchor)?.get(&region)?;
            let path_rtt = parent.path_rtt + hop;
            let is_in_time = path_rtt <= direct + direct * STRETCH_PERCENT / 100;
            (is_in_time && hop < direct).then_some((hop, path_rtt, Some(index)))
        });
        let (_, path_rtt, parent) = candidates.min().unwrap_or((direct, direct, None));
        tree.push(Vertex { anchor, region, path_rtt, parent });
    }
    tree
}

/// Encodes the descendants of a vertex, or those of the origin. The farthest child comes first, so it is served first.
fn encode_children(tree: &[Vertex], parent: Option<usize>) -> Vec<u8> {
    let mut subtree = Vec::new();
    let parent_rtt = parent.map_or(Duration::ZERO, |index| tree[index].path_rtt);
    for (index, child) in tree.iter().enumerate().rev().filter(|(_, it)| it.parent == parent) {
        let behind = encode_children(tree, Some(index));
        if parent.is_some() || !behind.is_empty() {
            let planned_rtt = Some(child.path_rtt.saturating_sub(parent_rtt));
            Branch { region: child.region, planned_rtt, behind: Subtree(&behind) }
                .append_to(&mut subtree);
        }
    }
    subtree
}

#[cfg(test)]
mod tests;
