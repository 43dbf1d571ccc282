//! Trees beside the collections of the standard library, under random changes.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

impl Item for u32 {
    type Key = Self;

    fn key(&self) -> &Self {
        self
    }

    fn heap_bytes(&self) -> usize {
        1
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Pair(u32, usize);

impl Item for Pair {
    type Key = u32;

    fn key(&self) -> &u32 {
        &self.0
    }

    fn heap_bytes(&self) -> usize {
        self.1
    }
}

/// A name with its hash.
impl Item for (u64, u32) {
    type Key = ();

    fn key(&self) -> &() {
        &()
    }

    fn name_hash(&self) -> u64 {
        self.0
    }

    fn heap_bytes(&self) -> usize {
        0
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if crate::is_whole() { 64 } else { 8 }))]

    #[test]
    fn sorted_items_are_changed_by_key(
        start in 0_u32..6_000,
        steps in prop::collection::vec((0_u8..5, 0_u32..9_000, 0_usize..9), 0..3_000),
    ) {
        let mut map: BTreeMap<u32, usize> = (0..start).map(|key| (key * 3 / 2, 1)).collect();
        let mut tree: Tree<Pair> = map.iter().map(|(&key, &value)| Pair(key, value)).collect();
        let mut copies = Vec::new();
        for (step, key, value) in steps {
            let order = |other: &u32| other.cmp(&key);
            let change = |old: &mut usize| mem::replace(old, value);
            let is = |found: Option<Pair>| found.map(|pair| pair.1);
            match step {
                0 | 1 => prop_assert_eq!(is(tree.set_by(order, Pair(key, value))), map.insert(key, value)),
                2 => prop_assert_eq!(is(tree.remove_by(order)), map.remove(&key)),
                3 => {
                    let changed = tree.change_at(ByKey(order), |pair| change(&mut pair.1));
                    prop_assert_eq!(changed, map.get_mut(&key).map(change));
                }
                _ if value == 0 => copies.push((tree.clone(), map.clone())),
                _ => prop_assert_eq!(is(tree.get_by(order).copied()), map.get(&key).copied()),
            }
            prop_assert_eq!(tree.len(), map.len());
        }
        copies.push((tree, map));
        for (tree, map) in copies {
            prop_assert!(tree.iter().map(|pair| (&pair.0, &pair.1)).eq(&map));
            for (index, key) in map.keys().enumerate().step_by(97) {
                prop_assert_eq!(tree.find(|other| other.cmp(key)), Ok(index));
            }
        }
    }

    /// The hashes are spread evenly, crowded at the low end, or equal across many nodes.
    #[test]
    fn items_are_found_by_hash_however_the_hashes_are_spread(
        distinct in prop::sample::select(&[1_u32, 7, 300, 9_000][..]),
        distance in prop::sample::select(&[1_u64, (1 << HASH_BITS) / 9_000][..]),
        steps in prop::collection::vec((0_u8..4, 0_u32..9_000), 0..8_000),
    ) {
        let item = |name: u32| (u64::from(name % distinct) * distance, name);
        let at = |name: u32| ByHash::new(item(name).0, move |other: &(u64, u32)| other.1.cmp(&name));
        let (mut tree, mut set) = (Tree::default(), BTreeSet::new());
        for (step, name) in steps {
            match step {
                0 => prop_assert_eq!(tree.remove_at(at(name)), set.take(&item(name))),
                _ => prop_assert_eq!(tree.set_at(at(name), item(name)), set.replace(item(name))),
            }
        }
        prop_assert!(tree.iter().eq(&set));
        let all: Vec<_> = set.into_iter().collect();
        tree.prefetch((0..9_000).step_by(500).map(|name| item(name).0));
        for name in (0..9_000).step_by(7) {
            prop_assert_eq!(tree.index_of(at(name)), all.binary_search(&item(name)));
        }
        let beyond = ByHash::new(u64::MAX, |_: &(u64, u32)| Ordering::Greater);
        prop_assert_eq!(tree.index_of(beyond), Err(all.len()));
    }

    #[test]
    fn a_tree_behaves_like_a_vector_and_copies_do_not_change(
        start in 0_u32..20_000,
        steps in prop::collection::vec((0_u8..8, any::<prop::sample::Index>(), any::<u32>()), 0..2_000),
    ) {
        let mut tree: Tree<u32> = (0..start).collect();
        let mut plain: Vec<u32> = (0..start).collect();
        let mut copies = Vec::new();
        for (step, at, item) in steps {
            let index = at.index(plain.len() + 1);
            match step {
                0..3 => { tree.insert(index, item); plain.insert(index, item); }
                3..6 if index < plain.len() => { tree.remove(index); plain.remove(index); }
                6 if index < plain.len() => { tree.replace(index, item); plain[index] = item; }
                7 if item % 16 == 0 => {
                    let to = (index + item as usize % 3_000).min(plain.len());
                    tree.splice(index..to, [1, 2, 3].into_iter());
                    plain.splice(index..to, [1, 2, 3]);
                }
                7 if item % 16 == 1 => copies.push((tree.clone(), plain.clone())),
                _ => prop_assert_eq!(tree.get(index), plain.get(index)),
            }
            prop_assert_eq!(tree.len(), plain.len());
        }
        copies.push((tree, plain));
        for (tree, plain) in copies {
            prop_assert!(tree.iter().eq(&plain) && tree.iter().rev().eq(plain.iter().rev()));
            let (from, to) = (plain.len() / 3, plain.len() / 2);
            prop_assert!(tree.range(from..to).eq(&plain[from..to]));
        }
    }

    /// A sequence that grows at an end has a small node there, perhaps with a single item.
    #[test]
    fn adding_and_removing_at_an_end_keeps_the_other_items(len in 1_u32..20_000, at_front: bool) {
        let mut tree = Tree::default();
        for item in 0..len {
            tree.insert(if at_front { 0 } else { tree.len() }, item);
            tree.insert(if at_front { 0 } else { tree.len() }, item);
            tree.remove(if at_front { 0 } else { tree.len() - 1 });
            prop_assert_eq!(tree.len(), item as usize + 1);
        }
    }

    #[test]
    fn a_key_is_found_at_its_index(keys in prop::collection::btree_set(0_u32..9_000, 0..3_000), gone in 0_u32..9_000) {
        let mut tree = Tree::default();
        for key in keys.iter().rev() {
            let index = tree.find(|other: &u32| other.cmp(key)).unwrap_err();
            tree.insert(index, *key);
        }
        if let Ok(index) = tree.find(|other| other.cmp(&gone)) {
            tree.remove(index);
        }
        let left: Vec<u32> = keys.into_iter().filter(|&key| key != gone).collect();
        prop_assert!(tree.iter().eq(&left));
        prop_assert!(tree.bytes() >= 5 * left.len());
        for key in [0, 17, 4_000, 8_999, gone] {
            prop_assert_eq!(tree.find(|other| other.cmp(&key)), left.binary_search(&key));
        }
    }
}
