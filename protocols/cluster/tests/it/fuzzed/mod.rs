//! The checks of the fuzz target `cluster`, on its corpus and on random inputs.

mod runs;

use proptest::prelude::*;

#[test]
fn the_corpus_passes_all_checks() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/cluster");
    let paths: Vec<_> = std::fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()).collect();
    assert!(!paths.is_empty());
    for path in paths {
        // Shown if a check fails.
        println!("{}", path.display());
        runs::run(&std::fs::read(path).unwrap());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    #[test]
    fn any_run_passes_all_checks(bytes in proptest::collection::vec(any::<u8>(), 0..256)) {
        runs::run(&bytes);
    }
}
