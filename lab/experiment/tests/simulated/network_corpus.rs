//! What the fuzzer checks of networks in files, on stable Rust: its corpus, whole and cut off.

#[path = "../../../../fuzz/src/network.rs"]
#[allow(unreachable_pub, reason = "the fuzzer's target includes the same file")]
mod network;

/// Places in which each input is cut off, beside its own end.
const CUTS: usize = 8;

#[test]
fn networks_of_the_corpus_pass_all_checks() {
    let corpus = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/network");
    let paths: Vec<_> =
        std::fs::read_dir(corpus).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!((1..=64).contains(&paths.len()), "a corpus is for people to look through");
    for path in paths {
        let bytes = std::fs::read(&path).unwrap();
        for cut in 0..=CUTS {
            let len = bytes.len() * cut / CUTS;
            // Shown if the check fails.
            println!("{len} bytes of {}", path.display());
            network::network(&bytes[..len]);
        }
    }
}
