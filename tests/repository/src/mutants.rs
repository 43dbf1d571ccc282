//! The patches in the `mutants` folders still apply. Whether tests find the bugs that they plant takes
//! long to check: `.ci/run bugs` does that.

use std::collections::BTreeMap;
use std::process::Command;

use crate::files::{files, root};

/// The core, the groups, the store and the cell have planted bugs.
const CRATES_MIN: usize = 4;
const PATCHES_PER_CRATE_MIN: usize = 15;

#[test]
fn every_bug_can_still_be_planted() {
    let mut counts = BTreeMap::<String, usize>::new();
    let mut stale = Vec::new();
    for patch in files().into_iter().filter(|file| file.ends_with(".patch")) {
        let Some((crate_folder, _)) = patch.split_once("/mutants/") else { continue };
        *counts.entry(crate_folder.to_owned()).or_default() += 1;
        let mut git = Command::new("git");
        // Without a repository around it, git looks at the files alone.
        git.current_dir(root()).env("GIT_DIR", "/nonexistent");
        let output = git.args(["apply", "--check", &patch]).output().unwrap();
        if !output.status.success() {
            stale.push(format!("{patch}: {}", String::from_utf8_lossy(&output.stderr)));
        }
    }
    assert!(stale.is_empty(), "update these as docs/hacking.md#mutants says:\n{}", stale.concat());
    assert!(counts.len() >= CRATES_MIN, "{counts:?}");
    assert!(counts.values().all(|&count| count >= PATCHES_PER_CRATE_MIN), "{counts:?}");
}
