//! Per-peer quotas for resources that all peers share, so that a single peer cannot exhaust a resource.

/// The result of a quota check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The peer may use the resource.
    Admitted,
    /// Rejected: usage is high, and the peer has used up its share.
    OverShare,
    /// Rejected: the limit is reached.
    Full,
}

/// A peer's share is the limit divided by this.
const SHARE: usize = 8;

/// Decides whether a peer may use one more unit of a resource.
///
/// The resource has `max` units. `used` of them are in use, and `own` of those by this peer. The quota applies only
/// when at least half of the resource is in use, so that one legitimately busy neighbour is not throttled.
pub(crate) const fn admit(used: usize, own: usize, max: usize) -> Admission {
    if used >= max {
        Admission::Full
    } else if used >= max / 2 && own >= max / SHARE {
        Admission::OverShare
    } else {
        Admission::Admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_is_for_whoever_comes_and_beyond_it_everybody_has_an_eighth() {
        assert_eq!(admit(799, 799, 1_600), Admission::Admitted);
        assert_eq!(admit(800, 800, 1_600), Admission::OverShare);
        assert_eq!(admit(800, 199, 1_600), Admission::Admitted);
        assert_eq!(admit(800, 200, 1_600), Admission::OverShare);
        assert_eq!(admit(1_599, 0, 1_600), Admission::Admitted);
        assert_eq!(admit(1_600, 0, 1_600), Admission::Full);
    }

    #[test]
    fn who_takes_all_that_is_given_leaves_room_for_four_others() {
        let max = 1_600;
        let mut used = [0; 6];
        for peer in 0..used.len() {
            while admit(used.iter().sum(), used[peer], max) == Admission::Admitted {
                used[peer] += 1;
            }
        }
        assert_eq!(used, [800, 200, 200, 200, 200, 0]);
    }
}
