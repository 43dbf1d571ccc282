//! Whatever members hear, they neither panic nor grow without limit. `fuzz/fuzz_targets/group.rs` looks for longer.

mod runs;

use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]
    #[test]
    fn members_live_through_anything(course in proptest::collection::vec(any::<u8>(), 0..400)) {
        runs::multicast(&course);
        runs::election(&course);
    }
}
