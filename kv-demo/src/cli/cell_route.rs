//! Checks that the addresses of a command lead to a cell, either directly or through a node.

use kv_admin::connection::http_flag;
use kv_admin::routing::{explain_missing_cell, knows_local_server};
use kv_config::SeedAddr;
use kv_status::port_diagnosis;
use kv_terminal::terminal::tell;

/// Explains why a command fails, if none of the addresses can lead to a cell. A silent address may be a server that is
/// restarting, so the command keeps trying it.
pub(super) fn check(addrs: &[SeedAddr]) -> Option<String> {
    // The command does not switch to the node by itself. The node may belong to another cell, which has other locks.
    if let [addr] = addrs
        && addr.port == 8_500
        && let Some(node) = port_diagnosis::other_default(addr)
    {
        let hint = format!(
            "nothing listens at {addr}, but a node answers at {node}: to use the cell of that node, add {} or \
             set KV_DEMO_ADDR",
            http_flag(&node)
        );
        // Retries can help only if this machine has a server, which may be restarting.
        if !knows_local_server(&node, addr.port) {
            return Some(hint);
        }
        tell(format!("kv-demo: {hint}"));
    }
    let mut last = None;
    for addr in addrs {
        let why = port_diagnosis::diagnose_cell_port(addr)?;
        last = Some(if port_diagnosis::is_node(addr) { explain_missing_cell(addr)? } else { why });
    }
    last
}
