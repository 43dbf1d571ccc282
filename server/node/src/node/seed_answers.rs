//! Notices when all seeds of a node have answered, so that the node can stop inviting the members of its last run.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use kv_config::SEED_PORT;
use rumormill::Node;
use rumormill_net::SeedNames;

/// The seeds that have not answered since the start. A seed stays answered, even if it fails later.
#[derive(Debug)]
pub(super) struct SeedAnswers {
    silent_addrs: Vec<SocketAddr>,
    silent_names: BTreeSet<String>,
    /// Whether a seed has led to another member. A node that names only itself has learnt nothing from its seeds.
    has_other_seed: bool,
}

impl SeedAnswers {
    pub(super) fn new(addrs: &[SocketAddr], names: &SeedNames) -> Self {
        Self {
            silent_addrs: addrs.to_vec(),
            silent_names: names.hosts().map(|host| host.text().to_owned()).collect(),
            has_other_seed: false,
        }
    }

    /// Records the answer of a seed. The member list does not show that answer if the seed is a load balancer.
    pub(super) fn on_answer(&mut self, node: &Node, seed: SocketAddr) {
        if self.silent_addrs.contains(&seed) {
            self.silent_addrs.retain(|&addr| addr != seed);
            // A node that is still alone has reached itself at another of its addresses.
            self.has_other_seed |= node.live_members() > 1 && seed != node.local().addr;
        }
    }

    /// Reads the member list. Returns whether the node has other seeds than itself, and all of them have answered.
    pub(super) fn update(&mut self, node: &Node, names: &SeedNames) -> bool {
        let own = node.local().addr;
        let has_member = |addr: &mut SocketAddr| node.members_at(*addr).live().next().is_some();
        for addr in self.silent_addrs.extract_if(.., has_member) {
            self.has_other_seed |= addr != own;
        }
        for host in names.reached_hosts() {
            self.has_other_seed |= self.silent_names.remove(host.text());
        }
        let mut silent_hosts = names.hosts().filter(|host| self.silent_names.contains(host.text()));
        self.has_other_seed
            && self.silent_addrs.is_empty()
            && silent_hosts.all(|host| host.addresses().first == [own])
    }
}

/// Returns the setting `--join` as texts. They omit the default port, so that both spellings of a seed are equal.
pub(super) fn seed_texts(addrs: &[SocketAddr], names: &SeedNames) -> BTreeSet<String> {
    let names = names.hosts().map(|host| host.text().to_owned());
    let texts = addrs.iter().map(ToString::to_string).chain(names);
    texts.map(|text| without_default_port(&text).to_owned()).collect()
}

/// Removes the default port from the text of a seed.
pub(super) fn without_default_port(seed: &str) -> &str {
    seed.trim_end_matches(&format!(":{SEED_PORT}"))
}
