//! Checks that clusters stay apart: no member lists a foreign member, holds a foreign key, or contacts a foreign machine.
//!
//! A contact does harm even if a label prevents the merge, because the receiver's `doctor` reports the refused traffic.

use std::net::IpAddr;

use rumormill_sim::ProcessId;

use super::checks::{Verdict, require};
use super::cluster::Cluster;
use super::fleet::Fleet;
use super::wiretap::Transport;

impl Fleet {
    pub(super) fn clusters(&self) -> impl Iterator<Item = &Cluster> {
        self.others.iter().chain([&self.cluster])
    }

    /// Checks the member lists and the traffic since the last call, and brings the exemptions up to date.
    pub(super) fn check_separation(&mut self) -> Verdict {
        let contacts = core::mem::take(&mut self.world.watch_mut().0);
        if !self.others.is_empty() {
            self.clusters().try_for_each(|cluster| self.check_members(cluster))?;
            contacts
                .into_iter()
                .try_for_each(|(from, to, via)| self.check_contact(from, to, via))?;
        }
        let disturbed = self.fault.map(|_| self.cluster.number);
        self.exemptions.update_seeds(self.world.now(), disturbed);
        if self.exemptions.update_paths(self.world.now()) {
            self.apply_fault();
        }
        Ok(())
    }

    fn check_members(&self, cluster: &Cluster) -> Verdict {
        for node in cluster.processes.values().filter_map(|&id| self.world.node(id)) {
            for member in node.members().live() {
                require!(
                    cluster
                        .identities
                        .iter()
                        .any(|(name, addr)| *addr == member.addr && name == member.name),
                    "{} of cluster {} lists the foreign member {} at {}",
                    node.local().name,
                    cluster.number,
                    member.name,
                    member.addr
                );
            }
        }
        Ok(())
    }

    fn check_contact(&mut self, from: IpAddr, to: ProcessId, via: Transport) -> Verdict {
        let boots = &self.exemptions.boots;
        let sender = boots.iter().find(|(_, boot)| boot.addr.ip() == from);
        let (Some((&from, sender)), Some(receiver)) = (sender, boots.get(&to)) else {
            return Ok(());
        };
        require!(
            sender.cluster == receiver.cluster
                || self.exemptions.admit_contact(from, to, via, self.world.now()),
            "{} contacts {} by {via:?}",
            self.exemptions.boots[&from],
            self.exemptions.boots[&to]
        );
        Ok(())
    }

    /// Checks that no node has a key that was written to another cluster.
    pub(super) fn check_foreign_keys(&self) -> Verdict {
        for cluster in self.clusters() {
            for (name, &id) in &cluster.processes {
                let Some(snapshot) = self.process_snapshot(id) else { continue };
                let mut foreign = self
                    .clusters()
                    .flat_map(|it| it.written_keys.difference(&cluster.written_keys));
                let key = foreign.find(|key| snapshot.store_service.get(key.as_bytes()).is_some());
                require!(
                    key.is_none(),
                    "{name} of cluster {} has the foreign key {key:?}",
                    cluster.number
                );
            }
        }
        Ok(())
    }
}
