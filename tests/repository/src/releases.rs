//! The tests of old formats open whichever directories they find, so this lint checks that no release is missing there.

use crate::files::{read, root};

/// Files that `tests/record_formats.py` records, each with the first release that was recorded.
const RECORDED_FILES: [(&str, [u32; 3]); 4] = [
    ("server/node/tests/stores/VERSION/store.redb", [0, 1, 4]),
    ("server/node/tests/incomplete-stores/VERSION/store.redb", [0, 2, 0]),
    ("server/cell/tests/directories/VERSION/cell.redb", [0, 1, 4]),
    ("kv-demo/tests/directories/VERSION/default-name", [0, 1, 8]),
];

/// Returns the versions in the changelog's headings, such as `## [0.1.9] - 2027-01-05`.
fn read_released_versions() -> Vec<String> {
    let changelog = read("CHANGELOG.md");
    let headings =
        changelog.lines().filter_map(|line| line.strip_prefix("## [")?.split_once("] - "));
    headings.filter(|&(_, date)| date != "unreleased").map(|(version, _)| version.into()).collect()
}

#[test]
fn the_data_of_each_release_is_recorded() {
    let versions = read_released_versions();
    assert!(!versions.is_empty(), "the changelog has no heading of a release");
    for version in versions {
        let numbers: Vec<u32> = version.split('.').map(|number| number.parse().unwrap()).collect();
        for (pattern, first_recorded) in RECORDED_FILES {
            let file = pattern.replace("VERSION", &version);
            assert!(
                numbers[..] < first_recorded[..] || root().join(&file).is_file(),
                "{file} is missing: run `.ci/run record-formats`"
            );
        }
    }
}
