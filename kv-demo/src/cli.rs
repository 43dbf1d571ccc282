//! The command line: arguments of all commands.

mod access;
mod backup;
mod cell;
mod cell_route;
mod chat;
mod client;
mod completion;
mod dns;
mod environment;
mod follow_paths;
mod gossip_addr;
mod gossip_mode;
mod help;
mod import;
mod incomplete_start;
mod kv;
mod leader;
mod lock;
mod node;
mod node_addr;
mod operate;
#[cfg(test)]
#[cfg(feature = "lab")]
mod reference;
mod secret_error;
mod server;
mod services;
mod setting_name;
mod tls;
mod top;
mod usage_error;
pub(crate) mod values;
mod variables;
mod wan;
mod watch;

use clap::{Args, CommandFactory as _, Parser, Subcommand};
use kv_admin::members::MembersFormat;
use kv_config::tag::Tag;
use kv_config::{ConfigError, SeedAddr};
use kv_terminal::program;

use access::TokenArgs;
use backup::BackupArgs;
pub(crate) use cell::{CellArgs, CellFlagsError};
pub(crate) use chat::{ChatArgs, ChatFailure};
use completion::CompletionArgs;
use environment::ReadError;
pub(crate) use import::ImportArgs;
use incomplete_start::IncompleteStart;
use kv::KvArgs;
pub(crate) use leader::LeaderArgs;
pub(crate) use lock::LockArgs;
pub(crate) use node::{NodeArgs, SetupError, check_node};
use node_addr::NodeAddrArgs;
pub(crate) use node_addr::{check_local_node, choose_member, quick_client};
pub(crate) use operate::{ForgetArgs, JoinArgs, KeysArgs, LeaveArgs};
pub(crate) use secret_error::UnusableSecret;
pub(crate) use services::{RunArgs, ServiceArgs, ServicesArgs};
pub(crate) use top::TopArgs;
use values::{Listed, unlisted};
pub(crate) use variables::variable_warnings;
pub(crate) use watch::WatchArgs;

/// Default address of a node's HTTP API.
const HTTP_DEFAULT: &str = "127.0.0.1:30500";

/// Gossip membership, key-value stores, service discovery and locks.
#[derive(Debug, Parser)]
#[command(version, max_term_width = 100)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
    /// TLS settings and token of the command. `None` if the command sends no request to a server.
    #[arg(skip)]
    pub(crate) client: Option<client::ClientSettings>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a node: gossip, a key-value store and service discovery.
    #[command(long_about = help::NODE)]
    Node(Box<NodeArgs>),
    /// Read, write, list and watch keys at a node or a cell.
    #[command(long_about = help::KV)]
    Kv(KvArgs),
    /// List the members of the cluster and their states.
    #[command(long_about = help::MEMBERS)]
    Members(MembersArgs),
    /// Show the leader among the nodes, and whether a majority agreed.
    #[command(long_about = help::LEADER)]
    Leader(LeaderArgs),
    /// Print membership changes, and run a command for each change.
    #[command(long_about = help::WATCH)]
    Watch(WatchArgs),
    /// Estimate the round-trip time between two members.
    ///
    /// No probe is sent: nodes and Serf's agents share network coordinates, derived from their
    /// regular probes. `serf rtt` asks an agent for the same estimate.
    Rtt(RttArgs),
    /// Show a live view of a node's members, keys and write latency.
    ///
    /// Redrawn every second; q or Ctrl-C quits. Into a pipe or a file it prints once. A browser shows the
    /// same at the node's HTTP address.
    Top(TopArgs),
    /// Diagnose a node or a cell, and name the fix for each fault.
    ///
    /// Checks ports, firewalls, label, keys, clock, packet sizes, disks and the access file. If the cluster has
    /// a cell, also checks its leader, quorum and servers. The exit code is 0 if no problem was found, 1
    /// otherwise, and 69 if a running server could not be examined.
    Doctor(DoctorArgs),
    /// Save a consistent copy of the nodes' store while the node runs.
    ///
    /// The node needs a --data-dir, and the token must allow reading all keys. To restore the copy, stop all
    /// nodes, copy the file over store.redb at one node, and delete store.redb and store.watermark at the
    /// others. `kv-demo cell backup` saves the store of a cell.
    Backup(BackupArgs),
    /// Make a running node join members of a cluster now.
    ///
    /// All addresses of each name are tried once, and each result is printed. The exit code is 0 if at least
    /// one member answered. Addresses that do not answer are not retried; use `kv-demo node --join` for that.
    /// Sends the request to the node on this host unless --http is given.
    Join(JoinArgs),
    /// Make a node forget a member that has failed or left for good.
    ///
    /// The member's name can be reused at once, and the node no longer tries to reach the member. Each node
    /// has its own list.
    ///
    /// At a node whose new store waits for a member or a seed, the command also gives up the keys that only this
    /// member or seed may have. Once the node waits for nothing else, its store counts as complete, and all other new
    /// nodes load it.
    Forget(ForgetArgs),
    /// Make a node leave the cluster, and wait until it has stopped.
    ///
    /// The other members see it leave, not fail. Ctrl-C at the node does the same. The exit code is 3 if the node has
    /// stopped, but has given up keys or messages.
    Leave(LeaveArgs),
    /// List and change the encryption keys of a running member.
    #[command(long_about = help::KEYS)]
    Keys(KeysArgs),
    /// Run or operate a cell: a Raft cluster for locks and a small store.
    #[command(long_about = help::CELL)]
    Cell(Box<CellArgs>),
    /// Run a command while holding a lock of a cell.
    #[command(long_about = help::LOCK)]
    Lock(LockArgs),
    /// Import a running Redis, Valkey or KeyDB, and follow its changes.
    #[command(long_about = help::IMPORT)]
    Import(ImportArgs),
    /// List the cluster's services, or the instances of one service.
    #[command(long_about = help::SERVICES)]
    Services(ServicesArgs),
    /// Register or deregister a service at a running node.
    #[command(long_about = help::SERVICE)]
    Service(ServiceArgs),
    /// Run a command and register it as a service while it runs.
    #[command(long_about = help::RUN)]
    Run(Box<RunArgs>),
    /// Send lines of text to the members of a group, in a chosen order.
    #[command(long_about = help::CHAT)]
    Chat(Box<ChatArgs>),
    /// Create a named token with access rules.
    #[command(long_about = help::TOKEN)]
    Token(TokenArgs),
    /// Generate a key for gossip encryption.
    #[command(long_about = help::KEYGEN)]
    Keygen,
    /// Print a script with which a shell completes commands and flags.
    #[command(long_about = help::COMPLETION)]
    Completion(CompletionArgs),
    #[cfg(feature = "lab")]
    #[command(flatten)]
    Lab(kv_lab::commands::LabCommand),
}

/// Returns the refusal of a member that lacks a directory or a secret, if `error` is one.
pub(crate) fn incomplete_start<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> Option<&'a IncompleteStart> {
    match (error.downcast_ref(), error.downcast_ref(), error.downcast_ref()) {
        (Some(SetupError::Incomplete(refusal)), _, _)
        | (_, Some(CellFlagsError::Incomplete(refusal)), _)
        | (_, _, Some(ChatFailure::Incomplete(refusal))) => Some(refusal),
        _ => None,
    }
}

#[derive(Debug, Args)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    pub(crate) node: NodeAddrArgs,
    /// Only check that the process answers, as the health check of a container does. Needs no token, and prints nothing
    /// on success
    #[arg(long)]
    pub(crate) alive: bool,
    /// Output format
    #[arg(long, default_value = "table")]
    pub(crate) format: MembersFormat,
}

#[derive(Debug, Args)]
pub(crate) struct MembersArgs {
    #[command(flatten)]
    pub(crate) node: NodeAddrArgs,
    /// Only members that have these tags, such as role=web; may be repeated
    #[arg(long, value_name = "NAME=VALUE,...", value_parser = values::tags)]
    tag: Vec<Listed<Tag>>,
    /// Stay, and print each change with its cause
    #[arg(long)]
    pub(crate) watch: bool,
    /// Output format
    #[arg(long, default_value = "table")]
    pub(crate) format: MembersFormat,
}

impl MembersArgs {
    /// Tags by which the members are filtered.
    pub(crate) fn tags(&self) -> Vec<Tag> {
        unlisted(&self.tag)
    }
}

#[derive(Debug, Args)]
pub(crate) struct RttArgs {
    /// Names of the members, as shown by `kv-demo members`. The second defaults to the node itself
    #[arg(value_name = "NAME", required = true, num_args = 1..=2)]
    names: Vec<String>,
    /// HTTP address of a node or of a cell's server. Of several addresses, the first that answers is used
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = values::http_addr, default_value = HTTP_DEFAULT)]
    pub(crate) http: Vec<SeedAddr>,
    /// Output format
    #[arg(long, default_value = "table")]
    pub(crate) format: MembersFormat,
}

impl RttArgs {
    /// The two members; `None` stands for the node itself.
    pub(crate) fn ends(&self) -> (Option<&str>, &str) {
        match self.names.as_slice() {
            [from, to, ..] => (Some(from), to),
            names => (None, names.first().map_or("", String::as_str)),
        }
    }
}

impl Cli {
    /// Parses the command line, the environment and the configuration file. For `--help`, and on errors in
    /// flags and variables, prints a text and exits.
    pub(crate) fn read() -> Result<Self, ConfigError> {
        program::adopt_name(std::env::args_os().next().unwrap_or_default().as_ref(), || {
            Self::command().get_subcommands().map(|it| it.get_name().to_owned()).collect()
        });
        let arguments: Vec<_> = std::env::args_os().collect();
        let read = |rewrite: usage_error::Rewrite<'_>| {
            let arguments = arguments.iter().cloned().map(rewrite).collect();
            environment::read(arguments, |name| program::variable(name).map(rewrite))
        };
        let error = match read(&|text| text) {
            Ok(cli) => return Ok(cli),
            Err(ReadError::File(error)) => return Err(error),
            Err(ReadError::Usage(error)) => error,
        };
        let redacted = usage_error::redact(error, &arguments, |rewrite| match read(rewrite) {
            Err(ReadError::Usage(error)) => Some(error),
            _ => None,
        });
        redacted.exit()
    }
}

#[cfg(test)]
mod tests {
    use super::node::tests::setup;
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        help::command().debug_assert();
    }

    #[test]
    fn the_commands_and_flags_that_doctor_advises_exist() {
        let text = concat!(
            include_str!("../admin/src/doctor.rs"),
            include_str!("../../server/status/src/diagnosis/cell.rs"),
            include_str!("../../server/status/src/diagnosis/gossip.rs"),
            include_str!("../../server/status/src/diagnosis/host.rs"),
            include_str!("../../server/status/src/diagnosis/services.rs")
        );
        let lines: Vec<_> = text.lines().filter(|line| !line.trim().starts_with("//")).collect();
        let (all, text) = (Cli::command(), lines.join("\n"));
        let words = |text: &'_ str| -> Vec<String> {
            text.split(|it: char| !it.is_alphanumeric() && it != '-').map(str::to_owned).collect()
        };
        assert!(text.matches("kv-demo ").count() > 3);
        for advice in text.split("kv-demo ").skip(1) {
            let mut command = &all;
            for word in words(advice) {
                let Some(next) = command.find_subcommand(word) else { break };
                command = next;
            }
            assert!(!command.has_subcommands(), "kv-demo {}", advice.lines().next().unwrap());
        }
        let servers = ["node", "cell"].map(|name| all.find_subcommand(name).unwrap());
        for flag in words(&text).iter().filter_map(|word| word.strip_prefix("--")) {
            let mut flags = servers.iter().flat_map(|server| server.get_arguments());
            assert!(flags.any(|known| known.get_long() == Some(flag)), "--{flag}");
        }
    }

    #[test]
    fn a_node_accepts_the_overrides_that_an_experiment_records_for_its_mode() {
        #[derive(Parser)]
        struct Flags {
            #[command(flatten)]
            overrides: kv_config::Overrides,
        }
        let line = "experiment --interval 0.1s --fanout 2 --retransmit 3 --piggyback off --dedup on \
                    --phase random --overlay static --immediate on --prune off --repair off --floor off";
        let Flags { overrides } = Flags::try_parse_from(line.split_whitespace()).unwrap();
        for mode in kv_config::Mode::ALL {
            let obeyed = overrides.obeyed_by(mode);
            let node = setup(&format!("kv-demo node --mode {mode} {}", obeyed.words().join(" ")));
            assert_eq!(node.settings.overrides, obeyed);
        }
    }

    #[test]
    fn a_nodes_address_is_read_in_all_usual_forms() {
        let node = setup(
            "kv-demo node --bind [10.0.0.1]:8000 --advertise 192.0.2.1 --http http://127.0.0.1:1/ \
             --dns-server ::1 --mode matching --neighbor 10.0.0.2,10.0.0.3:7",
        );
        let told =
            [node.bind, node.advertise.unwrap(), node.http.unwrap()].map(|it| it.to_string());
        assert_eq!(told, ["10.0.0.1:8000", "192.0.2.1:0", "127.0.0.1:1"]);
        let neighbors: Vec<_> = node.settings.neighbors.iter().map(ToString::to_string).collect();
        assert_eq!(neighbors, ["10.0.0.2:8000", "10.0.0.3:7"]);
        for flag in ["--bind", "--advertise", "--http", "--neighbor", "--dns-server", "--join"] {
            let refused = Cli::try_parse_from(["kv-demo", "node", flag, "192.168.1"]).unwrap_err();
            assert!(refused.to_string().contains("four numbers"), "{refused}");
        }
        for words in [&["localhost"][..], &["--http", "localhost"], &["http://localhost:30500/"]] {
            let cli = Cli::try_parse_from([&["kv-demo", "members"], words].concat()).unwrap();
            let Command::Members(args) = cli.command else { panic!("members") };
            assert_eq!(args.node.addr().to_string(), "localhost:30500");
        }
    }
}
