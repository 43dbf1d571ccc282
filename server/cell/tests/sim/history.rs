//! Checks the history of a key for linearizability, by the search of Wing and Gong with memoization.

use std::collections::HashSet;

use super::rng::Time;

/// Value of a key; `None` if it is absent. Each value is written only once.
pub(crate) type Value = Option<u64>;

/// An operation of a client on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyOperation {
    Read(Value),
    Write(Value),
    /// A compare-and-swap that succeeded.
    Swap {
        from: Value,
        to: u64,
    },
    /// A compare-and-swap that failed.
    NoSwap {
        from: Value,
    },
}

/// An operation with the times of its invocation and response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) deed: KeyOperation,
    pub(crate) asked: Time,
    /// Time after which the operation can no longer take effect.
    pub(crate) ended: Time,
    /// Set if the operation was acknowledged. Otherwise it may or may not have taken effect.
    pub(crate) is_sure: bool,
}

/// For steps that may still happen.
pub(crate) const NEVER: Time = Time::MAX;

impl KeyOperation {
    /// Returns the key's next value, if the operation is possible on this value.
    fn on(self, value: Value) -> Option<Value> {
        match self {
            Self::Read(seen) => (seen == value).then_some(value),
            Self::Write(to) => Some(to),
            Self::Swap { from, to } => (from == value).then_some(Some(to)),
            Self::NoSwap { from } => (from != value).then_some(value),
        }
    }
}

/// Returns whether the steps have a linearization.
pub(crate) fn has_order(steps: &[Step]) -> bool {
    let mut steps = steps.to_vec();
    steps.sort_by_key(|step| step.asked);
    let mut been = HashSet::new();
    let mut open = vec![(vec![false; steps.len()], None)];
    while let Some((settled, value)) = open.pop() {
        let unsettled = || steps.iter().enumerate().filter(|(index, _)| !settled[*index]);
        // An operation invoked after the earliest response cannot come first.
        let first_end = unsettled().map(|(_, step)| step.ended).min().unwrap_or(NEVER);
        if first_end == NEVER {
            return true;
        }
        for (index, step) in unsettled().filter(|(_, step)| step.asked <= first_end) {
            let happens = step.deed.on(value);
            let does_not = (!step.is_sure).then_some(value);
            for after in does_not.into_iter().chain(happens) {
                let mut settled = settled.clone();
                settled[index] = true;
                if been.insert((settled.clone(), after)) {
                    open.push((settled, after));
                }
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sure(asked: Time, ended: Time, deed: KeyOperation) -> Step {
        Step { deed, asked, ended, is_sure: true }
    }

    fn perhaps(asked: Time, ended: Time, deed: KeyOperation) -> Step {
        Step { deed, asked, ended, is_sure: false }
    }

    #[test]
    fn steps_at_the_same_time_take_any_order() {
        let writes =
            [sure(0, 9, KeyOperation::Write(Some(1))), sure(0, 9, KeyOperation::Write(Some(2)))];
        for last in 1..=2 {
            assert!(has_order(
                &[&writes[..], &[sure(10, 11, KeyOperation::Read(Some(last)))]].concat()
            ));
        }
        let both =
            [sure(10, 11, KeyOperation::Read(Some(1))), sure(12, 13, KeyOperation::Read(Some(2)))];
        assert!(!has_order(&[&writes[..], &both].concat()));
    }

    #[test]
    fn an_old_value_after_a_new_one_is_seen() {
        let written =
            [sure(0, 1, KeyOperation::Write(Some(1))), sure(2, 9, KeyOperation::Write(Some(2)))];
        let reads = |first, second| {
            [
                sure(3, 4, KeyOperation::Read(Some(first))),
                sure(5, 6, KeyOperation::Read(Some(second))),
            ]
        };
        assert!(has_order(&[written, reads(1, 2)].concat()));
        assert!(!has_order(&[written, reads(2, 1)].concat()));
    }

    #[test]
    fn a_lost_write_is_seen() {
        assert!(!has_order(&[
            sure(0, 1, KeyOperation::Write(Some(1))),
            sure(2, 3, KeyOperation::Read(None))
        ]));
    }

    #[test]
    fn an_unanswered_write_may_take_effect_until_its_end() {
        let write = |ended| perhaps(0, ended, KeyOperation::Write(Some(1)));
        let reads = |first, second| {
            [sure(2, 3, KeyOperation::Read(first)), sure(4, 5, KeyOperation::Read(second))]
        };
        assert!(has_order(&[&[write(NEVER)][..], &reads(None, Some(1))].concat()));
        assert!(has_order(&[&[write(1)][..], &reads(None, None)].concat()));
        assert!(has_order(&[&[write(1)][..], &reads(Some(1), Some(1))].concat()));
        assert!(!has_order(&[&[write(1)][..], &reads(None, Some(1))].concat()));
        assert!(!has_order(&[&[write(NEVER)][..], &reads(Some(1), None)].concat()));
    }

    #[test]
    fn one_of_two_swaps_from_the_same_value_fails() {
        let swap = |to| sure(0, 9, KeyOperation::Swap { from: None, to });
        assert!(has_order(&[swap(1), sure(0, 9, KeyOperation::NoSwap { from: None })]));
        assert!(!has_order(&[swap(1), swap(2)]));
        assert!(!has_order(&[sure(0, 9, KeyOperation::NoSwap { from: None })]));
    }
}
