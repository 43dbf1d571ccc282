use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

impl Versioned for u16 {
    fn changed_at(&self) -> u64 {
        (*self).into()
    }
}

fn tens(ten: u16) -> impl Fn(&u16) -> Ordering + Copy {
    move |key| (key / 10).cmp(&ten)
}

proptest! {
    // Each has thousands of steps, so that the tree is three levels high.
    #![proptest_config(ProptestConfig::with_cases(if is_whole() { 32 } else { 6 }))]

    #[test]
    fn it_behaves_as_a_map_and_copies_do_not_change(
        steps in prop::collection::vec((0_u16..9_000, any::<Option<u16>>(), 0_u8..50), 0..9_000),
    ) {
        let (mut shared, mut plain) = (SharedMap::default(), BTreeMap::new());
        let mut copies = Vec::new();
        for (key, value, copy) in steps {
            if copy == 0 && copies.len() < 10 {
                copies.push((shared.clone(), plain.clone()));
            }
            match value {
                Some(value) => prop_assert_eq!(shared.insert(key, value), plain.insert(key, value)),
                None => prop_assert_eq!(shared.remove(&key), plain.remove(&key)),
            }
            prop_assert_eq!(shared.get_key_value(&key), plain.get_key_value(&key));
            prop_assert_eq!(shared.last_key_value(), plain.last_key_value());
            prop_assert_eq!(shared.first_key_value(), plain.first_key_value());
            let within = plain.range(key / 10 * 10..key / 10 * 10 + 10);
            let changed = within.map(|(_, &value)| u64::from(value)).max().unwrap_or_default();
            prop_assert_eq!(shared.changed_at(tens(key / 10)), changed);
        }
        let (last, last_plain) = (shared.clone(), plain.clone());
        copies.push((shared, plain));
        for (shared, plain) in copies {
            prop_assert_eq!(shared.len(), plain.len());
            prop_assert!(shared.iter().eq(&plain));
            for from in [0, 77, 3_000, 8_999] {
                prop_assert!(shared.iter_from(&from).eq(plain.range(from..)));
                prop_assert_eq!(shared.partition_point(|key| *key < from), plain.range(..from).count());
                let is_same = shared.is_same_within(&last, tens(from / 10));
                let range = from / 10 * 10..from / 10 * 10 + 10;
                prop_assert!(!is_same || plain.range(range.clone()).eq(last_plain.range(range)));
            }
            prop_assert_eq!(shared.changed_at(|_| Ordering::Equal), plain.values().max().map_or(0, |&it| it.into()));
            prop_assert!(shared.map_into_iter(|&key, &value| (key, value)).eq(plain));
        }
    }
}

#[test]
fn a_copy_is_equal_in_unchanged_ranges() {
    let mut shared = SharedMap::default();
    for key in 0..9_000_u16 {
        shared.insert(key, 1_u16);
    }
    let copy = shared.clone();
    shared.insert(5_000, 2);
    assert!(!copy.is_same_within(&shared, tens(500)));
    assert!(copy.is_same_within(&shared, tens(501)) && copy.is_same_within(&shared, tens(3)));
}
