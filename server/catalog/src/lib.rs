//! Internal to Rumormill. Services of a cluster: an immutable catalog, its replication between nodes, and a DNS zone.
//!
//! | module | contents |
//! |---|---|
//! | [`dns`] | DNS answers from the catalog |
//! | [`replication`] | replication of services between nodes |
//! | [`builder`] | builder of the next catalog |
//! | [`catalog`] | snapshot of the services of all live nodes |
//! | [`index`] | modify indexes, by which clients wait for changes |
//! | [`record`] | entries of a node's service list |
//! | [`service`] | definition of a service, with its checks and limits |
//!
//! Imports run downwards in this table.

pub mod builder;
pub mod catalog;
pub mod dns;
pub mod index;
mod random;
pub mod record;
pub mod replication;
pub mod service;

pub use builder::CatalogBuilder;
pub use catalog::{Catalog, Host, HostAddress, Instance, Instances, Node, Services, prefer_steady};
pub use index::Resource;
pub use kv_cow_map::SharedMap;
pub use record::{ExternalNode, Record};
pub use service::{Check, Health, Service, ServiceError, TaggedAddress, Weights};
