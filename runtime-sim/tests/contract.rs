//! The contract of the relay route on ordinary networks.

use rumormill_sim::swarm::run_trial;

#[test]
fn broadcasts_keep_their_contract_on_ordinary_networks() {
    let seeds = if crate::is_whole() { 0..100 } else { 0..4 };
    let failures: Vec<_> = seeds.filter_map(|seed| run_trial(seed).err()).collect();
    assert!(failures.is_empty(), "{failures:#?}");
}
