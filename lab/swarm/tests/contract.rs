//! The contract of the relay route on ordinary networks.

use kv_swarm::contract::Trial;
use kv_swarm::swarm::{run_sites, run_trial, run_zones};
use rumormill_sim::Tracer;

#[test]
fn broadcasts_keep_their_contract_on_ordinary_networks() {
    let seeds = if crate::is_whole() { 0..100 } else { 0..4 };
    let failures: Vec<_> = seeds.filter_map(|seed| run_trial(seed).err()).collect();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn broadcasts_keep_their_contract_between_sites_that_share_lines() {
    let seeds = if crate::is_whole() { 0..10 } else { 0..3 };
    let failures: Vec<_> = seeds.filter_map(|seed| run_sites(seed).err()).collect();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn zones_without_lines_carry_most_of_a_link() {
    let seeds = if crate::is_whole() { 0..6 } else { 0..1 };
    let failures: Vec<_> = seeds.filter_map(|seed| run_zones(seed).err()).collect();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn broadcasts_keep_their_contract_along_paths() {
    let seeds = if crate::is_whole() { 0..40 } else { 0..3 };
    let run = |seed| {
        Trial::draw_paths(seed)
            .run(Tracer::off())
            .0
            .unwrap_or_else(|it| panic!("seed {seed}: {it:?}"))
    };
    let with_paths = seeds.clone().filter(|&seed| run(seed).pieces_on_paths > 0).count();
    assert!(with_paths * 2 > seeds.count(), "paths formed in only {with_paths} trials");
}

/// The healthy members must request what the writer has sent while it was offline, and then get its backlog at once.
/// The first member that answers the writer again must not become its only relay.
#[test]
fn a_writer_that_returns_from_an_outage_does_not_delay_the_others() {
    let seeds = if crate::is_whole() { &[55, 69, 100, 137][..] } else { &[69] };
    for &seed in seeds {
        assert!(Trial::draw(seed).to_string().contains("Offline"));
        run_trial(seed).unwrap();
    }
}

/// The acks of the slow member must not lengthen the timeouts for the others, or each lost datagram costs them seconds.
#[test]
fn a_slow_member_with_a_deep_buffer_does_not_delay_the_others() {
    for seed in [21, 9_702_559] {
        assert!(Trial::draw(seed).to_string().contains("SlowDownlink"));
        run_trial(seed).unwrap();
    }
}

/// The member is declared dead, and returns over TCP as often as broadcasts expire. That must not keep them from expiring.
#[test]
fn a_member_without_udp_that_returns_again_and_again_counts_its_losses() {
    let seed = 9_300_711;
    assert!(Trial::draw(seed).to_string().contains("UdpBlocked"));
    run_trial(seed).unwrap();
}

/// Members lose everything for 50 ms at a time, while large payloads are under way. Such a burst must not disqualify a
/// relay, because the last relay that is left would be overloaded.
#[test]
fn bursts_of_loss_do_not_leave_all_work_to_one_relay() {
    let seed = 9_100_353;
    assert!(Trial::draw(seed).to_string().contains("bursts of 50ms"));
    run_trial(seed).unwrap();
}

/// Few relays are left, so each gets long bursts, which queue in the origin's uplink.
#[test]
fn a_healthy_relay_is_not_replaced_because_of_the_origins_own_queue() {
    for seed in [231, 975] {
        run_trial(seed).unwrap();
    }
}

/// The origin and the lossy member form one region. They must not count as the half of the cluster that makes writers wait.
#[test]
fn a_lossy_neighbour_of_the_origin_does_not_delay_the_others() {
    let seed = 519;
    assert!(Trial::draw(seed).to_string().contains("Lossy"));
    run_trial(seed).unwrap();
}

#[test]
fn an_origin_with_a_slow_uplink_does_not_let_delegates_overfill_a_narrower_line() {
    for seed in [462, 830] {
        assert!(Trial::draw_sites(seed).to_string().contains("links       = 10 Mbit/s"));
        run_sites(seed).unwrap();
    }
}

/// The slow member is its neighbour's only recipient, so that neighbour's uplink seems to be congested.
#[test]
fn a_slow_member_in_a_region_of_two_does_not_hold_back_the_origin() {
    let seed = 115;
    assert!(Trial::draw(seed).to_string().contains("SlowDownlink"));
    run_trial(seed).unwrap();
}

#[test]
fn a_longer_route_is_not_taken_for_a_slow_uplink() {
    let seed = 116;
    assert!(Trial::draw(seed).to_string().contains("50ms for all nodes"));
    run_trial(seed).unwrap();
}

#[test]
fn a_site_is_not_skipped_while_its_windows_recover_from_a_longer_route() {
    let seed = 173;
    assert!(Trial::draw_sites(seed).to_string().contains("150ms for node 0"));
    run_sites(seed).unwrap();
}

#[test]
fn a_narrow_line_to_several_sites_is_not_taken_for_a_slow_uplink() {
    let seed = 161;
    assert!(Trial::draw_sites(seed).to_string().contains("one out of each site"));
    run_sites(seed).unwrap();
}

/// One probe between neighbours fails, and crosses no line. After the detour, the ping over TCP needs 600 ms and an indirect
/// ping 580 ms, but the timings for a LAN leave them only 500 ms.
#[test]
#[ignore = "round trips of 300 ms need the timings of `wan`"]
fn a_lost_probe_after_a_long_detour_gets_nobody_suspected() {
    run_sites(2153).unwrap();
}

/// The first bursts overflow the lines' buffers. After the detour, two flights to and from the rerouted member also time out
/// before their acks can arrive, and are sent again.
#[test]
#[ignore = "a known limit: the lines carry 151 % of the needed bytes"]
fn small_sites_get_one_copy_after_a_route_has_become_longer() {
    run_sites(990_022).unwrap();
}

/// The fallback probe over TCP takes too long at this distance, so only a tunnel keeps the member alive.
#[test]
fn a_distant_member_whose_udp_is_blocked_reports_all_its_losses() {
    let seeds = [990_051, 998_799, 1_014_987, 1_063_229, 1_073_679];
    for seed in seeds.into_iter().take(if crate::is_whole() { 5 } else { 1 }) {
        assert!(Trial::draw(seed).to_string().contains("UdpBlocked"));
        run_trial(seed).unwrap();
    }
}
