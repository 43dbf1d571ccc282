use super::*;
use crate::wire::encoded;

const MS: Duration = Duration::from_millis(1);

/// Encodes stops, each of which is given by its region, the prefix of its key and the number of its descendants.
fn encode(stops: &[(u8, u8, u8)]) -> Vec<u8> {
    stops.iter().flat_map(|&(region, prefix, behind)| [region, 0, prefix, 9, behind]).collect()
}

fn is_valid(stops: &[(u8, u8, u8)]) -> bool {
    Subtree::read(&mut Reader::new(&encoded(|bytes| Subtree(&encode(stops)).put(bytes)))).is_ok()
}

#[test]
fn a_subtree_has_these_bytes() {
    let (region, member) = (Stop::whole_region(5), Stop::member(7, 0x0102_0304));
    let branches = [
        Branch { stop: region, planned_rtt: Some(18 * MS), behind: Subtree(&[6, 0, 0, 9, 0]) },
        Branch { stop: member, planned_rtt: None, behind: Subtree::default() },
    ];
    let mut list = Vec::new();
    branches.iter().for_each(|branch| branch.append_to(&mut list));
    assert_eq!(list, [5, 0, 0, 9, 1, 6, 0, 0, 9, 0, 7, 1, 2, 255, 0]);
    assert!(Subtree(&list).branches().eq(branches));
    assert!(Subtree(&list).stops().eq([region, Stop::whole_region(6), member]));
}

#[test]
fn every_key_lies_in_its_own_stop_and_in_no_other() {
    let keys = [0, 0xffff, 0x1_0000, 0x1_ffff, 0x2_0000, 0x2_ffff, 0x3_0000, u32::MAX];
    for (key, other) in keys.into_iter().flat_map(|key| keys.map(|other| (key, other))) {
        let stop = Stop::member(5, key);
        assert!(stop.is_member() && Stop::whole_region(5).span().contains(key));
        assert_eq!(stop.span().contains(other), stop == Stop::member(5, other), "{key} {other}");
    }
}

#[test]
fn a_round_trip_that_is_too_long_for_its_byte_is_unknown() {
    let planned = [508, 509, 60_000].map(|millis| {
        let (mut list, stop, behind) = (Vec::new(), Stop::whole_region(1), Subtree::default());
        Branch { stop, planned_rtt: Some(millis * MS), behind }.append_to(&mut list);
        Subtree(&list).branches().next().unwrap().planned_rtt
    });
    assert_eq!(planned, [Some(508 * MS), None, None]);
}

#[test]
fn only_a_tree_of_at_most_64_stops_is_accepted() {
    let chain = |len: u8| Vec::from_iter((0..len).map(|region| (region, 0, len - region - 1)));
    assert_eq!([0, 1, 64, 65].map(|len| is_valid(&chain(len))), [false, true, true, false]);
    assert!(!is_valid(&[(5, 0, 2), (6, 0, 0)]), "a descendant is missing");
    assert!(!is_valid(&[(5, 0, 1), (6, 0, 1), (7, 0, 0)]), "a branch overlaps its parent's end");
}

#[test]
fn stops_that_overlap_are_refused() {
    assert!(is_valid(&[(5, 1, 1), (5, 2, 0), (6, 2, 0), (7, 0, 0)]));
    assert!(!is_valid(&[(5, 0, 1), (5, 0, 0)]), "a region lies behind itself");
    assert!(!is_valid(&[(5, 2, 0), (5, 3, 0), (5, 2, 0)]), "a member is named twice");
    assert!(!is_valid(&[(5, 2, 1), (6, 0, 0), (5, 0, 0)]), "a member is named beside its region");
}

#[test]
fn the_largest_fanout_and_the_longest_subtree_are_found_in_any_branch() {
    let list = encode(&[(1, 0, 0), (2, 0, 4), (3, 0, 3), (4, 0, 0), (5, 0, 0), (6, 0, 0)]);
    assert_eq!([0, 1, 2].map(|others| Subtree(&list).fanout_max(others)), [3, 3, 4]);
    assert_eq!(Subtree(&list).longest_passed_on(), Subtree(&list[2 * BRANCH_LEN..]));
}

#[test]
fn a_distance_is_rounded_up_and_saturates() {
    let to = Stop::member(7, 0x0102_0304);
    for (rtt, bytes) in [(MS + MS / 100, [7, 1, 2, 0, 21]), (9_000 * MS, [7, 1, 2, 255, 255])] {
        assert_eq!(encoded(|out| Distance { to, rtt }.put(out)), bytes);
    }
    let read = Distance::read(&mut Reader::new(&[7, 1, 2, 0, 20]));
    assert_eq!(read, Ok(Distance { to, rtt: MS }));
}
