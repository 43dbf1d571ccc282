//! TLS of a node's HTTP port, and of its connections to a cell.

use std::sync::Arc;

use kv_common::tls::HttpTls;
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
}

impl NodeTls {
    pub(crate) fn new(setup: &NodeSetup) -> Arc<Self> {
        let (port, cell) = (setup.http_tls.clone(), setup.cell_tls.clone());
        Arc::new(Self { port, cell, cell_requires_tls: setup.cell_requires_tls })
    }
}
