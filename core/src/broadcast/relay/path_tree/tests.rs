use super::*;

const MS: Duration = Duration::from_millis(1);
const NOW: Instant = Instant::ZERO;

/// The view of member 0 in a cluster in which member N is the anchor of region N, and lies at `position(N)` on a line.
///
/// Positions are round trips in milliseconds. Each anchor has answered a survey.
fn on_a_line(positions: &[i32]) -> (PathTree, Anchors) {
    let rtt =
        |from: u8, to: u8| MS * positions[usize::from(from)].abs_diff(positions[usize::from(to)]);
    let size = u8::try_from(positions.len()).unwrap();
    let (mut tree, mut anchors) = (PathTree::default(), Anchors::sample(size, 0));
    for region in 1..size {
        let anchor = anchors.anchor_of(region);
        anchors.measure(anchor, rtt(0, region));
        let others = (0..size).filter(|&other| other != region);
        tree.set_vector(anchor, others.map(|it| Distance { region: it, rtt: rtt(region, it) }));
    }
    (tree, anchors)
}

/// Returns the number of pieces from the present one to the one that starts the next survey.
fn count_until_survey(tree: &mut PathTree, anchors: &Anchors, now: &mut Instant) -> u32 {
    *now += SURVEY_INTERVAL;
    (1..10_000).find(|_| tree.count_piece(*now, anchors)).unwrap()
}

#[test]
fn regions_on_a_line_form_one_chain_in_each_direction() {
    let (mut tree, anchors) = on_a_line(&[0, 20, 60, -30, -50, 40]);
    let expected = [3, 15, 1, 4, 10, 0, 1, 10, 2, 5, 10, 1, 2, 10, 0];
    assert_eq!(tree.current(&anchors, 0), Subtree(&expected));
}

#[test]
fn a_region_that_passes_nothing_on_is_left_to_the_ordinary_plan() {
    let (mut tree, anchors) = on_a_line(&[0, 20, 40, -30]);
    assert_eq!(tree.current(&anchors, 0), Subtree(&[1, 10, 1, 2, 10, 0]));
    tree.invalidate();
    assert!(tree.current(&anchors, 1).is_empty(), "this node's own region is not in the tree");
}

#[test]
fn a_path_may_be_five_percent_longer_than_the_direct_one() {
    let has_tree = |hop: u32| {
        let (mut tree, anchors) = on_a_line(&[0, 40, 100]);
        tree.set_vector(anchors.anchor_of(1), [Distance { region: 2, rtt: hop * MS }].into_iter());
        !tree.current(&anchors, 0).is_empty()
    };
    assert_eq!([65, 66].map(has_tree), [true, false]);
}

#[test]
fn an_anchor_without_a_vector_is_a_leaf() {
    let (mut tree, anchors) = on_a_line(&[0, 20, 40, 60]);
    tree.vectors.remove(&anchors.anchor_of(2));
    assert_eq!(tree.current(&anchors, 0), Subtree(&[1, 10, 2, 3, 20, 0, 2, 10, 0]));
}

#[test]
fn a_vector_is_bounded_and_ends_with_its_anchor() {
    let (mut tree, anchors) = on_a_line(&[0, 20, 40]);
    let anchor = anchors.anchor_of(1);
    tree.set_vector(anchor, (0..=u8::MAX).map(|region| Distance { region, rtt: MS }));
    assert_eq!(tree.vectors[&anchor].len(), REGIONS_MAX);
    tree.on_anchors_changed(&Anchors::default());
    assert!(tree.vectors.is_empty());
}

#[test]
fn surveys_become_rarer_until_the_anchors_change() {
    let ((mut tree, anchors), mut now) = (on_a_line(&[0, 20, 40]), NOW);
    let gaps = [(); 5].map(|()| count_until_survey(&mut tree, &anchors, &mut now));
    assert_eq!(gaps, [1, 8, 64, 512, 512]);
    tree.on_anchors_changed(&anchors);
    assert!(!tree.count_piece(now, &anchors), "the last survey was too recent");
    assert_eq!([(); 2].map(|()| count_until_survey(&mut tree, &anchors, &mut now)), [1, 8]);
}

#[test]
fn a_survey_needs_two_distant_anchors() {
    let starts = |positions: [i32; 3]| {
        let (mut tree, anchors) = on_a_line(&positions);
        tree.count_piece(NOW, &anchors)
    };
    assert_eq!([[0, 8, 90], [0, 9, 90]].map(starts), [false, true]);
}

#[test]
fn pauses_double_until_the_tree_has_recovered() {
    let (mut tree, anchors) = on_a_line(&[0, 20, 40]);
    let mut pause_after = |good_pieces: u32| {
        (0..good_pieces).for_each(|_| tree.on_settled(false));
        // The second report comes from a piece that was already in flight.
        (0..2).for_each(|_| tree.on_settled(true));
        let mut resumes = |_: &u32| {
            tree.count_piece(NOW, &anchors);
            !tree.current(&anchors, 0).is_empty()
        };
        (1..10_000).find(&mut resumes).unwrap()
    };
    assert_eq!([0; 8].map(&mut pause_after), [16, 32, 64, 128, 256, 512, 1_024, 1_024]);
    assert_eq!([RECOVERY_PIECES - 1, RECOVERY_PIECES].map(pause_after), [1_024, 16]);
}
