//! The address to which a command sends its request, and the choice among several addresses.

use std::time::Duration;

use clap::Args;
use kv_admin::client::NodeClient;
use kv_admin::routing::explain_missing_node;
use kv_config::SeedAddr;
use kv_status::port_diagnosis;
use kv_terminal::terminal::tell;

use super::{Command, HTTP_DEFAULT, client, values};

/// Timeout for an answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Address of a running node, or of a cell's server.
#[derive(Debug, Args)]
pub(crate) struct NodeAddrArgs {
    /// Same as --http
    #[arg(value_name = "HOST:PORT", value_parser = values::http_addr)]
    addr: Option<SeedAddr>,
    /// HTTP address of a node or of a cell's server. Of several addresses, the first that answers is used
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = values::http_addr, default_value = HTTP_DEFAULT, conflicts_with = "addr")]
    http: Vec<SeedAddr>,
}

impl NodeAddrArgs {
    /// Creates a client for requests that a node answers at once, unless it hangs.
    pub(crate) fn client(&self) -> NodeClient {
        quick_client(self.addr())
    }

    /// Returns the first address that answers.
    pub(crate) fn addr(&self) -> SeedAddr {
        choose(self.addrs(), port_diagnosis::is_listening)
    }

    /// Returns the addresses as the user gave them.
    pub(crate) fn addrs(&self) -> &[SeedAddr] {
        self.addr.as_ref().map_or(&self.http, core::slice::from_ref)
    }
}

/// Creates a client for requests that a node answers at once, unless it hangs.
pub(crate) fn quick_client(addr: SeedAddr) -> NodeClient {
    NodeClient::with_timeout(addr, TIMEOUT)
}

/// Returns the first suitable address, or else the first address, so that the request's own error explains the failure.
/// A single address is not probed. The parser guarantees at least one address.
fn choose(addrs: &[SeedAddr], is_suitable: fn(&SeedAddr) -> bool) -> SeedAddr {
    addrs.iter().find(|addr| addrs.len() == 1 || is_suitable(addr)).unwrap_or(&addrs[0]).clone()
}

/// Chooses the address for a request that only a node answers.
pub(super) fn choose_node(addrs: &[SeedAddr]) -> SeedAddr {
    choose(addrs, port_diagnosis::is_node)
}

/// Fails if a command needs a node, the user gave no address, and only a cell's server runs on this machine.
///
/// The usual error for a silent node names that server's address. For these commands, the server would only send the
/// user back to a node.
pub(crate) fn check_local_node(command: &Command) -> Result<(), String> {
    let alternative = match command {
        Command::Backup(_) => "; `kv-demo cell backup FILE` saves the cell's store",
        Command::Leader(_) => "; `kv-demo cell status` shows Raft's leader",
        Command::Forget(_) | Command::Leave(_) => {
            "; `kv-demo cell remove NAME` removes a server for good"
        }
        Command::Join(_) | Command::Service(_) | Command::Services(_) => "",
        Command::Run(args) if !args.is_helper() => "",
        _ => return Ok(()),
    };
    let addr = values::http_addr(HTTP_DEFAULT).ok().filter(|_| client::has_default_addr());
    addr.and_then(|addr| explain_missing_node(&addr)).map_or(Ok(()), |why| Err(why + alternative))
}

/// Chooses the address for a command that only shows members, which nodes and servers both know.
///
/// If the user gave no address and no node runs on this machine, the command uses a local server of a cell. No other
/// command may switch like this: a write would end up in another store whenever the node is restarting.
pub(crate) fn choose_member(addrs: &[SeedAddr]) -> SeedAddr {
    let addr = choose(addrs, port_diagnosis::is_listening);
    let Some(server) =
        client::has_default_addr().then(|| port_diagnosis::other_default(&addr)).flatten()
    else {
        return addr;
    };
    tell(format!(
        "kv-demo: no node answers at {addr}, so this is the view of the cell's server at {server}"
    ));
    server
}
