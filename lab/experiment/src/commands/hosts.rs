//! Flags for hosts that share an experiment.

use clap::Args;

use crate::experiment::{HostSpec, HostsPlan, LAUNCHER_DEFAULT};

/// Hosts that share an experiment, and the command that connects to them.
#[derive(Debug, Args)]
pub(crate) struct HostsArgs {
    /// Hosts that share the nodes, separated by commas. Nodes bind to and advertise ADDR, which the other
    /// hosts must be able to reach [default: the address of NAME]
    #[arg(long, value_name = "NAME[=ADDR],...", value_delimiter = ',')]
    hosts: Vec<HostSpec>,
    /// Command that starts an agent on a host; {host} stands for its NAME. Split into words as by a shell,
    /// but run without one. The command must not ask for input
    #[arg(long, value_name = "COMMAND", default_value = LAUNCHER_DEFAULT, requires = "hosts")]
    launcher: String,
}

impl HostsArgs {
    /// The hosts, and how to start agents. `None` if only this host is used.
    pub(crate) fn plan(&self) -> Option<HostsPlan> {
        let (hosts, launcher) = (self.hosts.clone(), self.launcher.clone());
        (!hosts.is_empty()).then_some(HostsPlan { hosts, launcher, insecure: false })
    }
}
