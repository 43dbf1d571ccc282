use super::*;
use crate::membership::table::Table;

const MS: Duration = Duration::from_millis(1);
const NOW: Instant = Instant::ZERO;

/// The view of an origin in region 0, for which each landmark has answered a survey.
struct View {
    tree: PathTree,
    landmarks: Vec<Landmark>,
}

impl View {
    /// Places the origin at 0 on a line, and each stop at its position. Positions are round trips in milliseconds.
    fn of_stops(stops: &[(Stop, i32)]) -> Self {
        let (table, _) = Table::sample(u16::try_from(stops.len()).unwrap());
        let landmarks = table.iter().zip(stops).map(|((member, _), &(stop, position))| {
            let id = if stop.is_member() { stop } else { Stop::member(stop.region, 0) };
            Landmark { member, id, stop, rtt: Some(MS * position.unsigned_abs()) }
        });
        let (mut tree, landmarks) = (PathTree::default(), Vec::from_iter(landmarks));
        for (from, &(_, here)) in landmarks.iter().zip(stops) {
            let others = landmarks.iter().zip(stops).filter(|&(to, _)| to != from);
            let vector =
                others.map(|(to, it)| Distance { to: to.id, rtt: MS * here.abs_diff(it.1) });
            tree.set_vector(from.member, vector);
        }
        Self { tree, landmarks }
    }

    /// Places the whole regions from 1 on at these positions.
    fn of_regions(positions: &[i32]) -> Self {
        Self::of_stops(&Vec::from_iter(
            (1..).map(Stop::whole_region).zip(positions.iter().copied()),
        ))
    }

    fn current(&mut self, my_region: u8) -> Subtree<'_> {
        self.tree.current(self.landmarks.iter().copied(), my_region)
    }

    /// Returns for each stop of the tree its region, its planned round trip in units of 2 ms, and its number of descendants.
    fn describe(&mut self) -> Vec<[u8; 3]> {
        self.current(0).0.chunks(5).map(|it| [it[0], it[3], it[4]]).collect()
    }

    fn count_piece(&mut self, now: Instant) -> bool {
        self.tree.count_piece(now, self.landmarks.iter().copied())
    }

    /// Returns the number of pieces from the present one to the one that starts the next survey.
    fn count_until_survey(&mut self, now: &mut Instant) -> u32 {
        *now += SURVEY_INTERVAL;
        (1..10_000).find(|_| self.count_piece(*now)).unwrap()
    }

    /// Returns the number of the first piece that follows the tree again, if the pieces come at this interval.
    fn count_until_resumed(&mut self, now: &mut Instant, interval: Duration) -> u32 {
        let resumes = |_: &u32| {
            *now += interval;
            self.count_piece(*now);
            !self.current(0).is_empty()
        };
        (1..10_000).find(resumes).unwrap()
    }
}

fn member(region: u8, prefix: u32) -> Stop {
    Stop::member(region, prefix << 16)
}

#[test]
fn regions_on_a_line_form_one_chain_in_each_direction() {
    let expected = [[3, 15, 1], [4, 10, 0], [1, 10, 2], [5, 10, 1], [2, 10, 0]];
    assert_eq!(View::of_regions(&[20, 60, -30, -50, 40]).describe(), expected);
}

#[test]
fn a_region_that_passes_nothing_on_is_left_to_the_ordinary_plan() {
    let mut view = View::of_regions(&[20, 40, -30]);
    assert_eq!(view.describe(), [[1, 10, 1], [2, 10, 0]]);
    view.tree.invalidate();
    assert!(view.current(1).is_empty(), "this node's own region is not in the tree");
}

#[test]
fn the_tree_names_each_member_of_a_wide_region_once() {
    let stops = [member(0, 1), member(0, 2), member(0, 3), member(0, 4), member(0, 2)];
    let mut view = View::of_stops(&Vec::from_iter(stops.into_iter().zip([2, 4, -6, 8, 4])));
    view.landmarks[3].rtt = None;
    assert!(view.current(0).stops().eq([stops[2], stops[0], stops[1], stops[3]]));
    assert_eq!(view.describe(), [[0, 3, 0], [0, 1, 1], [0, 1, 0], [0, 255, 0]]);
}

#[test]
fn a_tree_that_enters_a_distant_region_twice_is_not_used() {
    let has_tree = |second_rtt: u32| {
        let mut view =
            View::of_stops(&[(member(1, 1), 20), (member(1, 2), 24), (member(1, 3), 26)]);
        view.landmarks[1].rtt = Some(second_rtt * MS);
        !view.current(0).is_empty()
    };
    assert_eq!([24, 21].map(has_tree), [true, false]);
}

#[test]
fn a_path_may_be_five_percent_and_a_margin_longer_than_the_direct_one() {
    let has_tree = |hop_micros: u64| {
        let mut view = View::of_regions(&[40, 100]);
        let hop = Distance { to: view.landmarks[1].id, rtt: Duration::from_micros(hop_micros) };
        view.tree.set_vector(view.landmarks[0].member, [hop].into_iter());
        !view.current(0).is_empty()
    };
    assert_eq!([65_300, 65_350].map(has_tree), [true, false]);
}

#[test]
fn either_end_may_list_a_hop_but_a_landmark_without_a_vector_is_a_leaf() {
    let mut view = View::of_regions(&[20, 40, 60]);
    view.tree.set_vector(view.landmarks[1].member, [].into_iter());
    assert_eq!(view.describe(), [[1, 10, 2], [2, 10, 1], [3, 10, 0]]);
    let second = view.landmarks[1].member;
    view.tree.on_stops_changed(|member| member != second);
    assert_eq!(view.describe(), [[1, 10, 2], [3, 20, 0], [2, 10, 0]]);
}

#[test]
fn a_vector_is_bounded_and_ends_with_its_landmark() {
    let View { mut tree, landmarks } = View::of_regions(&[20, 40]);
    let vector = (0..=u8::MAX).map(|region| Distance { to: member(region, 1), rtt: MS });
    tree.set_vector(landmarks[0].member, vector);
    assert_eq!(tree.vectors[&landmarks[0].member].len(), STOPS_MAX);
    tree.on_stops_changed(|_| false);
    assert!(tree.vectors.is_empty());
}

#[test]
fn surveys_become_rarer_until_the_stops_change() {
    let (mut view, mut now) = (View::of_regions(&[20, 40]), NOW);
    assert_eq!([(); 5].map(|()| view.count_until_survey(&mut now)), [1, 8, 64, 512, 512]);
    view.tree.on_stops_changed(|_| true);
    assert!(!view.count_piece(now), "the last survey was too recent");
    assert_eq!([(); 2].map(|()| view.count_until_survey(&mut now)), [1, 8]);
}

#[test]
fn a_survey_needs_two_stops_that_are_distant_or_in_a_wide_region() {
    let starts = |positions: [i32; 2]| View::of_regions(&positions).count_piece(NOW);
    assert_eq!([[8, 90], [9, 90]].map(starts), [false, true]);
    assert!(View::of_stops(&[(member(0, 1), 2), (member(0, 2), 4)]).count_piece(NOW));
}

#[test]
fn pauses_double_until_the_tree_has_recovered() {
    let (mut view, mut now) = (View::of_regions(&[20, 40]), NOW);
    let mut pause_after = |good_pieces: u32| {
        (0..good_pieces).for_each(|_| view.tree.on_settled(now, false));
        // The second report comes from a piece that was already in flight.
        (0..2).for_each(|_| view.tree.on_settled(now, true));
        view.count_until_resumed(&mut now, MS)
    };
    assert_eq!([0; 8].map(&mut pause_after), [16, 32, 64, 128, 256, 512, 1_024, 1_024]);
    assert_eq!([RECOVERY_PIECES - 1, RECOVERY_PIECES].map(pause_after), [1_024, 16]);
}

#[test]
fn the_pause_of_a_rare_writer_ends_with_a_survey_after_five_minutes_at_the_latest() {
    let (mut view, mut now) = (View::of_regions(&[20, 40]), NOW);
    let minute = Duration::from_secs(60);
    let pause = |()| {
        view.tree.on_settled(now, true);
        let pieces = view.count_until_resumed(&mut now, minute);
        assert_eq!(view.tree.surveyed_at, Some(now.before(minute)));
        pieces
    };
    assert_eq!([(); 8].map(pause), [2, 2, 3, 4, 6, 6, 6, 6]);
}
