//! TLS of a node's HTTP port, and of its connections to a cell.

use std::sync::Arc;

use kv_common::tls::HttpTls;
use kv_config::exposure::Insecure;
use rumormill_lock::Tls;

use crate::node::setup::NodeSetup;

/// TLS settings of a node.
#[derive(Debug)]
pub(crate) struct NodeTls {
    /// TLS of the node's own port.
    pub(crate) port: Option<HttpTls>,
    /// Settings for connections to those servers of a cell that have TLS.
    pub(super) cell: Tls,
    /// Whether all servers of the cell are asked over TLS, whatever they announce.
    pub(super) cell_requires_tls: bool,
    /// Whether requests travel in clear to an address in `--cell` that refuses the gossip key.
    pub(super) cell_may_be_plain: bool,
}

impl NodeTls {
    pub(crate) fn new(setup: &NodeSetup) -> Arc<Self> {
        let (port, cell) = (setup.http_tls.clone(), setup.cell_tls.clone());
        let cell_may_be_plain = setup.server.insecure.contains(&Insecure::Cell);
        Arc::new(Self { port, cell, cell_requires_tls: setup.cell_requires_tls, cell_may_be_plain })
    }
}
