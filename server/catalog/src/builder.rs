//! Builds the next catalog from the known nodes and services.

use core::hash::Hasher as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use siphasher::sip::SipHasher13;

use crate::catalog::{Catalog, Host, Instance, Node, Rank, Services};
use crate::index::{IndexTable, Resource};
use crate::record::{EXTERNAL_PREFIX, ExternalNode, NODE_CHECKS_ID, Record};
use crate::service::{Check, Service};

/// Builder of catalogs: the live members, and the records announced by each node, live or not.
#[derive(Clone, Debug, Default)]
pub struct CatalogBuilder {
    hosts: BTreeMap<String, Arc<Host>>,
    /// Hash of `hosts`, equal at all nodes with the same members.
    members_hash: u64,
    services: BTreeMap<String, Arc<Services>>,
    node_checks: BTreeMap<String, Vec<Check>>,
    /// External nodes by name, and by the registering member.
    external: BTreeMap<String, BTreeMap<String, ExternalNode>>,
    /// Nodes changed since the last catalog, with the ids of their changed services.
    changed_nodes: BTreeMap<String, BTreeSet<String>>,
    /// Whether `catalog` has changes that were not published.
    is_changed: bool,
    catalog: Arc<Catalog>,
}

impl CatalogBuilder {
    /// Replaces the set of live members.
    pub fn set_hosts(&mut self, hosts: impl IntoIterator<Item = Host>) {
        let mut before = core::mem::take(&mut self.hosts);
        for host in hosts {
            let known = before.remove(&host.name);
            if known.as_deref() != Some(&host) {
                self.members_hash ^= known.as_deref().map_or(0, hash_host) ^ hash_host(&host);
                self.mark_node(&host.name);
            }
            let known = known.filter(|known| **known == host);
            self.hosts.insert(host.name.clone(), known.unwrap_or_else(|| Arc::new(host)));
        }
        for (name, gone) in before {
            self.members_hash ^= hash_host(&gone);
            self.mark_node(&name);
        }
        // External nodes come and go with the registering members.
        for (name, owners) in &self.external {
            if owners.keys().any(|owner| self.changed_nodes.contains_key(owner)) {
                self.changed_nodes.entry(name.clone()).or_default();
            }
        }
    }

    /// Sets an entry of a node's service list. `None` removes it.
    pub fn set_record(&mut self, owner: &str, id: &str, record: Option<Record>) {
        match (record, id.strip_prefix(EXTERNAL_PREFIX)) {
            (Some(Record::Service(service)), _) => self.set_service(owner, id, Some(service)),
            (Some(Record::NodeChecks(checks)), _) => {
                self.node_checks.insert(owner.to_owned(), checks);
                self.mark_node(owner);
            }
            (Some(Record::ExternalNode(node)), _) => {
                self.mark_node(&node.name);
                self.external.entry(node.name.clone()).or_default().insert(owner.to_owned(), node);
            }
            (None, Some(name)) => {
                if let Some(owners) = self.external.get_mut(name) {
                    owners.remove(owner);
                    if owners.is_empty() {
                        self.external.remove(name);
                    }
                    self.mark_node(name);
                }
            }
            (None, None) if id == NODE_CHECKS_ID => {
                self.node_checks.remove(owner);
                self.mark_node(owner);
            }
            (None, None) => self.set_service(owner, id, None),
        }
    }

    /// Sets a service of a node. `None` deregisters the service.
    pub fn set_service(&mut self, owner: &str, id: &str, service: Option<Service>) {
        let Some(service) = service else {
            if let Some(services) = self.services.get_mut(owner)
                && Arc::make_mut(services).remove(id).is_some()
            {
                if services.is_empty() {
                    self.services.remove(owner);
                }
                self.mark_node(owner).insert(id.to_owned());
            }
            return;
        };
        let services = self.services.entry(owner.to_owned()).or_default();
        if services.get(id).is_none_or(|known| **known != service) {
            Arc::make_mut(services).insert(id.to_owned(), Arc::new(service));
            self.mark_node(owner).insert(id.to_owned());
        }
    }

    /// Returns the services that a member has announced, also for external nodes. The member need not be live.
    pub fn announced_by<'a>(&'a self, owner: &'a str) -> impl Iterator<Item = &'a Service> {
        let own = self.services.get(owner).into_iter().flat_map(|services| services.values());
        let external = self.external.values().filter_map(move |owners| owners.get(owner));
        own.map(|service| &**service).chain(external.flat_map(|node| &node.services))
    }

    /// Marks a node as changed. Returns the ids of its changed services.
    fn mark_node(&mut self, name: &str) -> &mut BTreeSet<String> {
        self.changed_nodes.entry(name.to_owned()).or_default()
    }

    pub(crate) const fn members_hash(&self) -> u64 {
        self.members_hash
    }

    pub(crate) fn indexes(&self) -> &IndexTable {
        &self.catalog.indexes
    }

    /// Takes over the base and the higher sums of another node.
    pub(crate) fn merge_indexes(&mut self, base: u64, sums: &[(u16, u64)]) {
        if base > self.indexes().base {
            self.edit().indexes.base = base;
        }
        for &(slot, sum) in sums {
            if sum > self.indexes().sum(slot) {
                self.edit().indexes.sums.insert(slot, sum);
            }
        }
    }

    fn edit(&mut self) -> &mut Catalog {
        self.is_changed = true;
        Arc::make_mut(&mut self.catalog)
    }

    /// Last published catalog.
    #[must_use]
    pub const fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// Publishes the next catalog. `None` if no reader would see a difference.
    pub fn publish(&mut self) -> Option<Arc<Catalog>> {
        let mut changes: BTreeMap<String, Changes> = BTreeMap::new();
        for (name, ids) in core::mem::take(&mut self.changed_nodes) {
            let node = self.member_node(&name).or_else(|| self.external_node(&name));
            let known = self.catalog.nodes.get(&name).map(|known| &**known);
            let is_other_host = known.map(|it| &it.host) != node.as_ref().map(|it| &it.host);
            // Answers show the host and its checks beside each service.
            let affects_all =
                is_other_host || known.map(|it| &it.checks) != node.as_ref().map(|it| &it.checks);
            let changed = changed(known, node.as_ref(), affects_all, ids);
            if !affects_all && changed.is_empty() {
                continue;
            }
            let catalog = self.edit();
            if is_other_host {
                catalog.indexes.raise(Resource::Hosts, 1);
            }
            if affects_all {
                catalog.indexes.raise(Resource::Node(&name), 1);
                catalog.indexes.raise(Resource::Everything, 1);
            }
            for (old, new) in changed {
                raise_indexes(&mut catalog.indexes, &name, old.as_ref(), new.as_ref());
                let lists = |it: &Instance| it.service.name.to_lowercase();
                if let Some(old) = old {
                    changes.entry(lists(&old)).or_default().gone.push(old.rank());
                }
                if let Some(new) = new {
                    changes.entry(lists(&new)).or_default().new.push(new);
                }
            }
            if let Some(node) = node {
                catalog.nodes.insert(name, Arc::new(node));
            } else {
                catalog.nodes.remove(&*name);
            }
        }
        if !core::mem::take(&mut self.is_changed) {
            return None;
        }
        let catalog = Arc::make_mut(&mut self.catalog);
        catalog.generation += 1;
        for (name, changes) in changes {
            changes.apply(catalog, &name);
        }
        Some(Arc::clone(&self.catalog))
    }

    fn member_node(&self, name: &str) -> Option<Node> {
        Some(Node {
            host: Arc::clone(self.hosts.get(name)?),
            services: self.services.get(name).cloned().unwrap_or_default(),
            checks: self.node_checks.get(name).cloned().unwrap_or_default(),
        })
    }

    /// External node of a name, from the first live member that has one.
    fn external_node(&self, name: &str) -> Option<Node> {
        let mut owners = self.external.get(name)?.iter();
        let (owner, node) = owners.find(|(owner, _)| self.hosts.contains_key(*owner))?;
        let mut services = Services::default();
        for mut service in node.services.iter().cloned() {
            service.checks.extend(Check::of_node_health(&node.checks));
            services.insert(service.id.clone(), Arc::new(service));
        }
        let host = Arc::new(Host::external(node, owner));
        Some(Node { host, services: Arc::new(services), checks: node.checks.clone() })
    }
}

/// Hash that is the same on all machines.
fn hash_host(host: &Host) -> u64 {
    let mut hash = SipHasher13::new();
    let addr = host.addr.to_string();
    for text in [&host.name, &addr].into_iter().chain(host.tags.iter().flat_map(<[_; 2]>::from)) {
        hash.write(text.as_bytes());
        hash.write(&[0xff]);
    }
    // The hash of a steady member must stay equal to the hash that the previous release computes.
    if host.is_excluded {
        hash.write(&[0xfe]);
    }
    hash.finish()
}

/// Raises the indexes that a change of a service on a node concerns.
fn raise_indexes(
    indexes: &mut IndexTable,
    node: &str,
    old: Option<&Instance>,
    new: Option<&Instance>,
) {
    let (old, new) = (old.map(|it| &*it.service), new.map(|it| &*it.service));
    if old.map(|it| (&it.name, &it.tags)) != new.map(|it| (&it.name, &it.tags)) {
        indexes.raise(Resource::Names, 1);
    }
    let number = |service: Option<&Service>| service.map_or(0, |it| it.change);
    let step = number(new).saturating_sub(number(old));
    indexes.raise(Resource::Node(node), step);
    indexes.raise(Resource::Everything, step);
    match (old, new) {
        (Some(old), Some(new)) if old.name == new.name => {
            indexes.raise(Resource::Service(&new.name), step);
        }
        _ => {
            old.inspect(|old| indexes.raise(Resource::Service(&old.name), 1));
            new.inspect(|new| indexes.raise(Resource::Service(&new.name), new.change));
        }
    }
}

/// A service before and after a change.
type Changed = (Option<Instance>, Option<Instance>);

/// Returns the services with the given ids that differ between two states of a node. With `affects_all`, returns all
/// services of the node.
fn changed(
    before: Option<&Node>,
    after: Option<&Node>,
    affects_all: bool,
    mut ids: BTreeSet<String>,
) -> Vec<Changed> {
    // The record of an external node does not name the changed services.
    if affects_all || after.is_some_and(|node| node.host.registered_at.is_some()) {
        let all = before.into_iter().chain(after).flat_map(|node| node.services.keys());
        ids.extend(all.cloned());
    }
    let find = |node: Option<&Node>, id: &str| {
        let node = node?;
        let service = Arc::clone(node.services.get(id)?);
        Some(Instance { host: Arc::clone(&node.host), service })
    };
    let pairs = ids.iter().map(|id| (find(before, id), find(after, id)));
    pairs.filter(|(old, new)| old != new || affects_all && new.is_some()).collect()
}

/// Changes to the services of one name.
#[derive(Debug, Default)]
struct Changes {
    gone: Vec<Rank>,
    new: Vec<Instance>,
}

impl Changes {
    fn apply(self, catalog: &mut Catalog, name: &str) {
        let mut named = catalog.named.get(name).map(|named| (**named).clone()).unwrap_or_default();
        for gone in &self.gone {
            named.remove(gone);
        }
        for new in self.new {
            named.insert(new.rank(), new);
        }
        if named.is_empty() {
            catalog.named.remove(name);
        } else {
            catalog.named.insert(name.to_owned(), Arc::new(named));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::Health;

    fn host(name: &str) -> Host {
        Host::member(name, [10, 0, 0, 1].into(), BTreeMap::new())
    }

    fn service(name: &str, health: Health) -> Option<Service> {
        let checks = vec![Check { health, ..Check::default() }];
        Some(Service { id: name.into(), name: name.into(), checks, ..Service::default() })
    }

    /// Hosts of the healthy services of a name.
    fn at(catalog: &Catalog, name: &str) -> String {
        let found = catalog.named(name, Health::Warning);
        found.iter().map(|found| &*found.host.name).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn services_are_listed_while_their_nodes_are_live() {
        let mut builder = CatalogBuilder::default();
        assert_eq!(builder.publish(), None);
        builder.set_service("b", "web", service("web", Health::Passing));
        assert_eq!(builder.publish(), None, "nobody has met its node");
        builder.set_hosts(["a", "b"].map(host));
        let met = builder.publish().unwrap();
        assert_eq!((at(&met, "web"), at(&met, "WEB")), ("b".into(), "b".into()));
        builder.set_service("a", "web", service("web", Health::Warning));
        assert_eq!(at(&builder.publish().unwrap(), "web"), "b a", "the healthier one first");
        builder.set_service("b", "web", service("web", Health::Critical));
        let ill = builder.publish().unwrap();
        assert_eq!((at(&ill, "web"), ill.named("web", Health::Critical).len()), ("a".into(), 2));
        builder.set_hosts([host("b")]);
        let alone = builder.publish().unwrap();
        assert_eq!((at(&alone, "web"), alone.nodes.len()), (String::new(), 1));
        assert_eq!(at(&met, "web"), "b", "what was given out stays as it was");
    }

    #[test]
    fn each_index_changes_only_with_its_part_of_the_catalog() {
        let mut builder = CatalogBuilder::default();
        builder.set_hosts(["a", "b"].map(host));
        builder.set_service("a", "web", service("web", Health::Passing));
        builder.set_service("b", "db", service("db", Health::Passing));
        let first = builder.publish().unwrap();
        let (web, db) = (Resource::Service("web"), Resource::Service("DB"));
        let indexes =
            |it: &Catalog| [web, db, Resource::Names, Resource::Hosts].map(|of| it.index(of));
        assert_eq!(indexes(&first), [1, 1, 2, 2]);
        builder.set_service("a", "web", service("web", Health::Critical));
        assert_eq!(indexes(&builder.publish().unwrap()), [2, 1, 2, 2]);
        builder.set_service("a", "web", service("web", Health::Critical));
        assert_eq!(builder.publish(), None, "nothing new");
        builder.set_service("a", "web", None);
        assert_eq!(indexes(&builder.publish().unwrap()), [3, 1, 3, 2]);
        let moved = Host::member("b", [10, 0, 0, 2].into(), BTreeMap::new());
        builder.set_hosts([host("a"), moved.clone()]);
        let moved_db = builder.publish().unwrap();
        assert_eq!(indexes(&moved_db), [3, 2, 3, 3]);
        assert_eq!(*moved_db.named("db", Health::Passing).iter().next().unwrap().host, moved);
        builder.set_record("b", NODE_CHECKS_ID, Some(Record::NodeChecks(vec![Check::default()])));
        assert_eq!(indexes(&builder.publish().unwrap()), [3, 3, 3, 3]);
        builder.set_hosts([]);
        assert_eq!(indexes(&builder.publish().unwrap()), [3, 4, 4, 5]);
        assert_eq!(builder.members_hash(), 0);
    }

    #[test]
    fn indexes_do_not_depend_on_the_order_of_changes_or_on_those_that_were_overtaken() {
        let indexes = |changes: &[(&str, u64)]| {
            let mut builder = CatalogBuilder::default();
            builder.set_hosts(["a", "b"].map(host));
            for &(owner, change) in changes {
                let web = service("web", Health::Passing).map(|web| Service { change, ..web });
                builder.set_service(owner, "web", web);
                builder.publish();
            }
            builder.indexes().clone()
        };
        let all = indexes(&[("a", 1), ("a", 4), ("b", 2), ("a", 5)]);
        assert_eq!(all.get(Resource::Service("web")), 7);
        assert_eq!(all, indexes(&[("b", 2), ("a", 5)]));
    }

    #[test]
    fn an_external_node_is_listed_while_the_member_that_has_it_is_live() {
        let mut builder = CatalogBuilder::default();
        builder.set_hosts(["a", "b"].map(host));
        let services = service("db", Health::Passing).into_iter().collect();
        let (name, address) = ("rds".to_owned(), "db.example.org".to_owned());
        let mut node = ExternalNode { name, address, services, ..ExternalNode::default() };
        let id = ExternalNode::id_of("rds");
        builder.set_record("b", &id, Some(Record::ExternalNode(node.clone())));
        assert_eq!(at(&builder.publish().unwrap(), "db"), "rds");
        builder.set_hosts([host("a")]);
        assert_eq!(at(&builder.publish().unwrap(), "db"), "");
        assert_eq!(["a", "b"].map(|owner| builder.announced_by(owner).count()), [0, 1]);
        builder.set_hosts(["a", "b", "rds"].map(host));
        assert_eq!(at(&builder.publish().unwrap(), "db"), "", "a member of that name hides it");
        builder.set_hosts(["a", "b"].map(host));
        assert_eq!(at(&builder.publish().unwrap(), "db"), "rds");
        node.checks.push(Check::default());
        builder.set_record("b", &id, Some(Record::ExternalNode(node)));
        assert_eq!(at(&builder.publish().unwrap(), "db"), "", "its own check is critical");
        builder.set_record("b", &id, None);
        assert_eq!(builder.publish().unwrap().nodes.len(), 2);
    }

    #[test]
    fn an_excluded_instance_is_listed_only_while_no_other_instance_passes() {
        let mut builder = CatalogBuilder::default();
        builder.set_hosts(["a", "b"].map(host));
        builder.set_service("a", "web", service("web", Health::Passing));
        builder.set_service("b", "web", service("web", Health::Passing));
        let index = builder.publish().unwrap().index(Resource::Service("web"));
        builder.set_hosts([host("a"), Host { is_excluded: true, ..host("b") }]);
        assert!(builder.publish().unwrap().index(Resource::Service("web")) > index);
        for (other, expected) in [
            (Some(Health::Passing), "a"),
            (Some(Health::Warning), "b a"),
            (Some(Health::Critical), "b a"),
            (None, "b"),
        ] {
            builder.set_service("a", "web", other.and_then(|health| service("web", health)));
            builder.publish();
            let listed = builder.catalog().named("web", Health::Critical).listed();
            let hosts: Vec<_> = listed.iter().map(|it| &*it.host.name).collect();
            assert_eq!(hosts.join(" "), expected, "the other instance is {other:?}");
        }
    }

    #[test]
    fn a_service_may_get_another_name() {
        let mut builder = CatalogBuilder::default();
        builder.set_hosts([host("a")]);
        for name in ["web", "api"] {
            let service = Service { name: name.into(), id: "1".into(), ..Service::default() };
            builder.set_service("a", "1", Some(service));
            builder.publish();
        }
        let catalog = builder.catalog();
        assert_eq!((at(catalog, "web"), at(catalog, "api")), (String::new(), "a".into()));
        assert_eq!(catalog.names().count(), 1);
    }
}
