//! Radix sort of pending changes by key.
//!
//! Keys often share long prefixes, and the elements of a collection always do. A comparison sort would read these
//! prefixes again for each comparison.

use bytes::Bytes;

/// Number of bytes of a key in one digit.
const DIGIT_LEN: usize = 7;
/// Last byte of a digit if the key goes on. Greater than [`DIGIT_LEN`], so that a key comes after its prefixes.
const CONTINUES: u8 = 8;

/// Returns the last change of each key, in the order of the keys.
pub(super) fn last_changes_by_key<V: Default>(mut changes: Vec<(Bytes, V)>) -> Vec<(Bytes, V)> {
    // The current digit and the index of each change. The index keeps the changes of one key in their order.
    let mut order: Vec<(u64, usize)> = (0..changes.len()).map(|index| (0, index)).collect();
    // Stack of ranges of `order`, with the lowest keys on top, and the length of each range's common prefix. `None`: the
    // range holds the changes of a single key.
    let mut ranges = vec![(0..order.len(), Some(0))];
    let mut sorted = Vec::new();
    while let Some((range, prefix_len)) = ranges.pop() {
        let Some(prefix_len) = prefix_len else {
            sorted.push(core::mem::take(&mut changes[order[range.end - 1].1]));
            continue;
        };
        let (mut end, part) = (range.end, &mut order[range]);
        for (digit, index) in part.iter_mut() {
            *digit = read_digit(&changes[*index].0[prefix_len..]);
        }
        part.sort_unstable();
        for run in part.chunk_by(|a, b| a.0 == b.0).rev() {
            let may_differ = run.len() > 1 && run[0].0.to_be_bytes()[DIGIT_LEN] == CONTINUES;
            ranges.push((end - run.len()..end, may_differ.then_some(prefix_len + DIGIT_LEN)));
            end -= run.len();
        }
    }
    sorted
}

/// Returns the first [`DIGIT_LEN`] bytes, padded with zeros, followed by the length, or by [`CONTINUES`] if there are
/// more. Digits have the same order as the bytes.
fn read_digit(bytes: &[u8]) -> u64 {
    let mut digit = [0; DIGIT_LEN + 1];
    if let Some(first) = bytes.first_chunk() {
        digit = *first;
        digit[DIGIT_LEN] = CONTINUES;
    } else {
        digit[..bytes.len()].copy_from_slice(bytes);
        digit[DIGIT_LEN] = u8::try_from(bytes.len()).expect("it is shorter than a digit");
    }
    u64::from_be_bytes(digit)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_key_comes_once_in_order_with_its_last_change(
            prefix in vec(prop_oneof![Just(0), Just(CONTINUES), any::<u8>()], 30),
            keys in vec((0..=30_usize, vec(0..3_u8, 0..4)), 0..300),
        ) {
            let keys = keys.iter().map(|(len, rest)| Bytes::from([&prefix[..*len], rest].concat()));
            let changes: Vec<(Bytes, usize)> = keys.zip(1..).collect();
            let mut expected = BTreeMap::new();
            expected.extend(changes.iter().cloned());
            prop_assert_eq!(last_changes_by_key(changes), Vec::from_iter(expected));
        }
    }
}
