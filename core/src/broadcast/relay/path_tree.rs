//! The *shortest-path tree* along which this node's own pieces reach the other members, if `follow_paths` is set.
//!
//! A vertex of the tree is a *stop*, which is a whole region, or one member of a [wide region](super::wide_regions). The member
//! that is measured for a stop is its *landmark*.
//!
//! Suppose that the stops A, B and C lie on one cable, in this order. Without the tree, an origin in A sends one copy to B and
//! one to C, and both copies cross the cable from A to B. The round trips reveal this, because the trips from A to B and from B
//! to C add up to the trip from A to C. The origin therefore sends a single copy to B, with a *subtree* that names C.
//!
//! The origin knows its own round trips to the landmarks. It learns those among the landmarks by a *survey*, which each landmark
//! answers with its *distance vector*. As in source routing, the origin computes the whole tree. Relays therefore need not agree
//! on the network, and the errors of their measurements do not add up.
//!
//! The tree grows in the order of distance, as in Dijkstra's algorithm, with one departure. A stop's parent is not the one with
//! the shortest path, but the nearest one whose path is almost as short as the direct path. The direct path is usually the
//! shortest, but it is the one that repeats the links of other copies.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::anchors::RADIUS;
use super::wide_regions::Landmark;
use crate::membership::member::MemberId;
use crate::time::Instant;
use crate::wire::paths::{Branch, Distance, STOPS_MAX, Stop, Subtree};

/// The percentage by which a path through other stops may be longer than the direct path.
const STRETCH_PERCENT: u32 = 5;

/// A further allowance for the delays within the hosts on a path, which matter where links are short.
const STRETCH_MARGIN: Duration = Duration::from_micros(300);

/// Number of own pieces from one survey to the next, after a change of the stops. The last number repeats.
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

/// A pause also ends after this time for each of its pieces, and after `PAUSE_TIME_MAX` at the latest. Otherwise a member that
/// writes once a minute would do without its tree for hours after a passing fault.
const PAUSE_TIME_PER_PIECE: Duration = Duration::from_secs(1);
const PAUSE_TIME_MAX: Duration = Duration::from_secs(300);

/// Each landmark's round trips to other landmarks.
type Vectors = BTreeMap<MemberId, BTreeMap<Stop, Duration>>;

/// The distance vectors of the landmarks, the tree that follows from them, and the schedule of surveys.
#[derive(Debug, Default)]
pub(super) struct PathTree {
    /// A landmark that does not follow paths has no vector, and so becomes no parent.
    vectors: Vectors,
    /// The encoded tree. `None` if it must be computed again.
    encoded: Option<Vec<u8>>,
    /// Number of surveys since the stops have changed.
    surveys: usize,
    pieces_until_survey: u32,
    surveyed_at: Option<Instant>,
    /// Number of own pieces that remain of the present pause.
    paused_pieces: u32,
    /// The time at which the present pause ends, even if pieces remain.
    pause_ends_at: Instant,
    /// Length of the last pause in pieces, or 0 if the tree has recovered since.
    last_pause: u32,
    /// Number of pieces that have found the tree in order since the last pause.
    good_pieces: u32,
}

impl PathTree {
    /// Forgets the vectors of the members for which `keep` returns false, and lets the next own piece start a survey.
    pub(super) fn on_stops_changed(&mut self, keep: impl Fn(MemberId) -> bool) {
        self.vectors.retain(|&member, _| keep(member));
        (self.encoded, self.surveys, self.pieces_until_survey) = (None, 0, 0);
    }

    /// Has the tree computed again. Call this when this node's region or one of its round trips has changed.
    pub(super) fn invalidate(&mut self) {
        self.encoded = None;
    }

    /// Stores the answer to a survey. `landmark` must be one of the landmarks, which limits the number of vectors.
    pub(super) fn set_vector(
        &mut self,
        landmark: MemberId,
        vector: impl Iterator<Item = Distance>,
    ) {
        self.vectors.insert(landmark, vector.take(STOPS_MAX).map(|it| (it.to, it.rtt)).collect());
        self.invalidate();
    }

    /// Counts an own piece that is light enough for the tree. Returns whether the caller must survey the landmarks now.
    pub(super) fn count_piece(
        &mut self,
        now: Instant,
        landmarks: impl Iterator<Item = Landmark>,
    ) -> bool {
        self.paused_pieces = self.paused_pieces.saturating_sub(1);
        self.pieces_until_survey = self.pieces_until_survey.saturating_sub(1);
        if self.paused_pieces > 0 && now >= self.pause_ends_at {
            // This piece becomes the last of the pause and starts a survey, so that the tree resumes with fresh round trips.
            (self.paused_pieces, self.pieces_until_survey) = (1, 0);
        }
        // A survey during the fault may have left no tree at all, which no relay can then report as stale.
        if self.last_pause > 0 && self.surveyed_at.is_some_and(|at| now >= at + PAUSE_TIME_MAX) {
            self.pieces_until_survey = 0;
        }
        // A path through another stop needs two stops that lie elsewhere. A LAN thus sends the same bytes as without the setting.
        let lies_elsewhere =
            |it: &Landmark| it.rtt.is_some_and(|rtt| rtt > RADIUS || it.stop.is_member());
        let is_due = self.pieces_until_survey == 0
            && self.surveyed_at.is_none_or(|at| now >= at + SURVEY_INTERVAL)
            && landmarks.filter(lies_elsewhere).count() >= 2;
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
    pub(super) fn on_settled(&mut self, now: Instant, is_stale: bool) {
        // The pieces that were in flight when the pause began all report the same fault.
        if self.paused_pieces > 0 {
            return;
        }
        if is_stale {
            self.last_pause = (self.last_pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
            (self.paused_pieces, self.good_pieces) = (self.last_pause, 0);
            self.pause_ends_at = now + PAUSE_TIME_MAX.min(PAUSE_TIME_PER_PIECE * self.last_pause);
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
    /// The tree omits the whole regions that get a direct copy and pass nothing on, because the ordinary plan serves them.
    pub(super) fn current(
        &mut self,
        landmarks: impl Iterator<Item = Landmark>,
        my_region: u8,
    ) -> Subtree<'_> {
        if self.paused_pieces > 0 {
            return Subtree::default();
        }
        Subtree(self.encoded.get_or_insert_with(|| {
            let tree = grow_tree(&self.vectors, landmarks, my_region);
            match is_shorter_than_ordinary_plan(&self.vectors, &tree, my_region) {
                true => encode_children(&tree, None),
                false => Vec::new(),
            }
        }))
    }
}

/// A stop in the tree.
#[derive(Debug)]
struct Vertex {
    landmark: Landmark,
    /// The path from the origin. `None` if the landmark has not been measured, in which case the origin serves the stop itself.
    path: Option<Path>,
}

/// A path from the origin to a stop. Of two paths, the one with the shorter last hop sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Path {
    last_hop: Duration,
    /// The sum of the round trips of all hops.
    rtt: Duration,
    /// The index of the vertex at which the last hop begins, or `None` for the origin.
    parent: Option<usize>,
}

/// Returns the round trip between two landmarks, if it is known and the first landmark accepts subtrees.
fn find_hop(vectors: &Vectors, from: &Landmark, to: &Landmark) -> Option<Duration> {
    // A vector lists only the nearest landmarks, so it may be that only the other end lists a hop.
    let forward = vectors.get(&from.member)?.get(&to.id);
    forward.or_else(|| vectors.get(&to.member)?.get(&from.id)).copied()
}

/// Gives each stop as its parent the nearest stop through which a piece still arrives in time. Returns the nearest stops first.
fn grow_tree(
    vectors: &Vectors,
    landmarks: impl Iterator<Item = Landmark>,
    my_region: u8,
) -> Vec<Vertex> {
    let mut others: Vec<_> =
        landmarks.filter(|it| it.stop != Stop::whole_region(my_region)).collect();
    others.sort_unstable_by_key(|it| (it.rtt, it.stop, it.member));
    let mut tree: Vec<Vertex> = Vec::with_capacity(others.len());
    for landmark in others {
        // Two anchors may claim one number, and two keys may share their prefix, but a subtree must not name a stop twice.
        if tree.iter().any(|vertex| vertex.landmark.stop == landmark.stop) {
            continue;
        }
        let path = landmark.rtt.map(|direct| {
            let limit = direct + direct * STRETCH_PERCENT / 100 + STRETCH_MARGIN;
            let candidates = tree.iter().enumerate().filter_map(|(index, parent)| {
                let last_hop = find_hop(vectors, &parent.landmark, &landmark)?;
                let path = Path { last_hop, rtt: parent.path?.rtt + last_hop, parent: Some(index) };
                (path.rtt <= limit && last_hop < direct).then_some(path)
            });
            candidates.min().unwrap_or(Path { last_hop: direct, rtt: direct, parent: None })
        });
        tree.push(Vertex { landmark, path });
    }
    tree
}

/// Returns whether the copies of a piece travel less far in sum on a tree than with the ordinary relays.
///
/// The ordinary plan sends only one copy into each other region, which spreads from there. A tree in which the origin serves the
/// members of a distant wide region one by one would cross the long path to that region more often.
fn is_shorter_than_ordinary_plan(vectors: &Vectors, tree: &[Vertex], my_region: u8) -> bool {
    let ordinary_hop = |Vertex { landmark, .. }: &Vertex| {
        let (direct, region) = (landmark.rtt?, landmark.stop.region);
        let nearest = tree.iter().find(|it| it.path.is_some() && it.landmark.stop.region == region);
        let entry = nearest.filter(|it| region != my_region && it.landmark != *landmark);
        // Vectors are short, so many hops are unknown. An unknown hop within a distant region counts as free. Charged as a
        // direct path, such hops would let a tree win that crosses the long path several times.
        let unknown = if direct > 2 * RADIUS { Duration::ZERO } else { direct };
        Some(
            entry.map_or(direct, |it| find_hop(vectors, &it.landmark, landmark).unwrap_or(unknown)),
        )
    };
    let on_tree: Duration = tree.iter().filter_map(|vertex| Some(vertex.path?.last_hop)).sum();
    on_tree < tree.iter().filter_map(ordinary_hop).sum()
}

/// Encodes the descendants of a vertex, or those of the origin. The farthest child comes first, so it is served first.
fn encode_children(tree: &[Vertex], parent: Option<usize>) -> Vec<u8> {
    let mut subtree = Vec::new();
    let is_child = |(_, vertex): &(usize, &Vertex)| vertex.path.and_then(|it| it.parent) == parent;
    for (index, child) in tree.iter().enumerate().rev().filter(is_child) {
        let (stop, behind) = (child.landmark.stop, encode_children(tree, Some(index)));
        // The ordinary plan cannot serve single members, so the tree must name every member of a wide region.
        if parent.is_some() || !behind.is_empty() || stop.is_member() {
            let planned_rtt = child.path.map(|path| path.last_hop);
            Branch { stop, planned_rtt, behind: Subtree(&behind) }.append_to(&mut subtree);
        }
    }
    subtree
}

#[cfg(test)]
mod tests;
