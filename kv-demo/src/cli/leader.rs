//! `kv-demo leader`.

use std::io;

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use kv_demo::leader;
use kv_demo::members::{MembersFormat, NodeClient, RequestError};
use kv_demo::node::{Algorithm, LeaderQuery};

use super::node_addr::{NodeAddrArgs, choose_node, quick_client};

#[derive(Debug, Args)]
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

/// Returns a parser for names of algorithms, with a help text for each.
pub(crate) fn algorithm() -> impl TypedValueParser<Value = Algorithm> {
    let names = Algorithm::ALL
        .map(|algorithm| PossibleValue::new(algorithm.name()).help(about(&algorithm)));
    PossibleValuesParser::new(names)
        .try_map(|name| Algorithm::named(&name).ok_or("there is no such algorithm"))
}

const fn about(algorithm: &Algorithm) -> &'static str {
    match algorithm {
        Algorithm::Highest => "The member with the highest name leads. Costs no message",
        Algorithm::Rendezvous { .. } => {
            "Each key has a leader of its own, which all members compute. Costs no message"
        }
        Algorithm::Bully => {
            "A member that misses the leader asks all with higher names, and becomes the leader if none answers"
        }
        Algorithm::Ring => {
            "A message collects names along a ring, and the highest becomes the leader"
        }
        Algorithm::Votes => "A majority agrees: each has one vote per epoch, as in Raft",
        Algorithm::ZooKeeper => {
            "A majority agrees, by ZooKeeper's algorithm: all first choose the same candidate"
        }
    }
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
