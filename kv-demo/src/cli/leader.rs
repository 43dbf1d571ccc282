//! `kv-demo leader`.

use std::io;

use clap::Args;
use kv_admin::client::{NodeClient, RequestError};
use kv_admin::leader;
use kv_admin::members::MembersFormat;
use kv_node::node::Algorithm;
use kv_status::answers::LeaderQuery;

use super::node_addr::{NodeAddrArgs, choose_node, quick_client};
use super::values::algorithm;

/// Help of `--http`. Unlike the other commands with that flag, `leader` fails at a cell's server.
const HTTP_HELP: &str =
    "HTTP address of a node. Of several addresses, the first at which a node answers is used";

#[derive(Debug, Args)]
#[command(mut_arg("http", |flag| flag.help(HTTP_HELP)))]
pub(crate) struct LeaderArgs {
    #[command(flatten)]
    node: NodeAddrArgs,
    /// Election algorithm. All but highest and rendezvous need nodes started with --election [default: that
    /// of the node's own election, or else highest]
    #[arg(long, value_parser = algorithm())]
    algorithm: Option<Algorithm>,
    /// Show the leader for this key, such as a job. Each key has its own leader, so that among ten members
    /// each leads a tenth of the keys
    #[arg(long, value_name = "K")]
    key: Option<String>,
    /// Keep running and print each change
    #[arg(long)]
    watch: bool,
    /// Output format
    #[arg(long, default_value = "table")]
    format: MembersFormat,
}

impl LeaderArgs {
    pub(crate) fn run(&self) -> Result<(), RequestError> {
        let key = self.key.clone().map(Into::into);
        let question = LeaderQuery { algorithm: self.algorithm.clone(), key };
        let mut out = io::stdout().lock();
        let addr = choose_node(self.node.addrs());
        if self.watch {
            leader::watch(&NodeClient::new(addr), &question, self.format, &mut out)
        } else {
            leader::print(&quick_client(addr), &question, self.format, &mut out)
        }
    }
}
