//! Metrics that cast doubt on a member's guess of its own address. `kv-demo doctor` turns them into notes.

use std::net::IpAddr;

use rumormill::Node;
use rumormill_net::own_address;

use crate::metrics::Metrics;

/// The settings of a member that guesses its advertised address.
#[derive(Clone, Copy, Debug)]
pub struct GuessSettings {
    /// The unspecified address on which the member listens.
    pub wildcard: IpAddr,
    /// Whether the member was started with `--join`.
    pub has_seeds: bool,
}

/// Adds the metrics about a guessed address. `guess` is `None` if the address was given.
pub fn add_address_metrics(metrics: &mut Metrics, node: &Node, guess: Option<GuessSettings>) {
    let is_alone = guess.is_some_and(|guess| guess.has_seeds) && node.live_members() == 1;
    let help = "1 while a member that has guessed its address is alone, although it has seeds.";
    metrics.add("guessed_address_alone", help, is_alone.into());
    let default_ip = guess.and_then(|guess| own_address(guess.wildcard));
    let is_away = default_ip.is_some_and(|ip| ip != node.local().addr.ip());
    let help =
        "1 while a member advertises a guessed address that is not its host's default address.";
    metrics.add("guessed_address_not_default", help, is_away.into());
}
