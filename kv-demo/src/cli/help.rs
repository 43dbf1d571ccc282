//! Texts of `--help`: the list of commands in groups, and long descriptions. Paragraphs may be wrapped at any
//! width; examples have short lines. [`brief`] shows the first example of a description in `-h`.

pub(super) mod brief;
pub(super) mod groups;

use std::fmt::Write as _;

use clap::builder::StyledStr;
use clap::{Arg, Command, CommandFactory as _};
use kv_terminal::program;
use kv_terminal::table;

use super::{Cli, client};

/// Headings of `--help` with their commands. A test checks that each command is listed.
pub(super) const GROUPS: [(&str, &[&str]); 4] = [
    ("Run", &["node", "cell", "run", "lock", "chat"]),
    ("Query", &["kv", "members", "services", "leader", "rtt", "watch", "top", "doctor"]),
    (
        "Operate",
        &[
            "service",
            "backup",
            "join",
            "leave",
            "forget",
            "keys",
            "keygen",
            "token",
            "import",
            "completion",
        ],
    ),
    ("Measure", &["compare", "play", "experiment", "report", "topology", "agent"]),
];

/// Returns the command line with its help, under the name by which the program was started.
pub(super) fn command() -> Command {
    let all = renamed(client::add_flags(Cli::command()).name(program::name()));
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n{}\n\
         `{name} COMMAND -h` shows the common flags, and --help shows all of them.\n\
         `{name} node -h` shows how to start a cluster. --version prints the version.\n",
        list_commands(&all, table::width()),
        name = program::name()
    );
    all.help_template(template)
}

/// Lists the commands in groups, which clap cannot do.
fn list_commands(all: &Command, width: usize) -> String {
    const INDENT: usize = 14;
    let (header, literal) = (all.get_styles().get_header(), all.get_styles().get_literal());
    let mut text = String::new();
    for (heading, names) in GROUPS {
        let commands = names.iter().filter_map(|name| all.find_subcommand(name));
        for (index, command) in commands.enumerate() {
            if index == 0 {
                let _ = writeln!(text, "\n{header}{heading}:{header:#}");
            }
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let about = table::wrapped(&about, width - INDENT);
            let about = about.trim_end().replace('\n', &format!("\n{:INDENT$}", ""));
            let (name, room) = (command.get_name(), INDENT - 2);
            let _ = writeln!(text, "  {literal}{name:room$}{literal:#}{about}");
        }
    }
    text
}

/// Puts the program's name into all texts of a command and its subcommands.
fn renamed(command: Command) -> Command {
    let rename = |text: Option<&StyledStr>| {
        let text = text.map(|text| program::rename(&without_styles(text)).into_owned().into());
        clap::builder::Resettable::<StyledStr>::from(text)
    };
    let texts = [command.get_about(), command.get_long_about(), command.get_after_help()];
    let [about, long_about, after] = texts.map(rename);
    let after_long = rename(command.get_after_long_help());
    let command = command.mut_args(|flag: Arg| {
        let [help, long_help] = [flag.get_help(), flag.get_long_help()].map(rename);
        flag.help(help).long_help(long_help)
    });
    let command = command.about(about).long_about(long_about);
    command.after_help(after).after_long_help(after_long).mut_subcommands(renamed)
}

fn without_styles(text: &StyledStr) -> String {
    let raw = text.ansi().to_string();
    // Letting clap strip every text would take three quarters of the time in which a debug build starts.
    if raw.contains('\x1b') { text.to_string() } else { raw }
}

/// `kv-demo kv`.
pub(super) const KV: &str = "\
Read, write, list and watch keys at a node or a cell.

  kv-demo kv put config/color green
  kv-demo kv get config/color
  kv-demo kv list config/
  kv-demo kv get config/db --store cell

Nodes and cells have separate stores. The nodes' store is eventually consistent: the last write wins. The cell's store \
is linearizable. Without --store, the command uses the store of the server that answers at --http. If a key is missing \
in that store but exists in another, the command says so on standard error.";

/// `kv-demo token`.
pub(super) const TOKEN: &str = "\
Create a named token with rules, for `--access-file` of nodes and cells.

The command contacts no server. It prints an entry with the token's hash, which you append to the access file:

  kv-demo token create billing --write-keys billing/ \\
    --token-file billing.token >> access.toml
  kv-demo token create prometheus --metrics \\
    --token-file prometheus.token >> access.toml

Give every node and server a copy of the access file. They notice a change within a second. Whatever an entry does \
not grant is denied. To revoke a token, delete its entry.";

/// `kv-demo completion`.
pub(super) const COMPLETION: &str = "\
Print a script with which a shell completes commands and flags.

Add the line for your shell to the shell's startup file:

  source <(kv-demo completion bash)   # ~/.bashrc
  source <(kv-demo completion zsh)    # ~/.zshrc, after compinit
  kv-demo completion fish | source    # ~/.config/fish/config.fish";

/// `kv-demo keygen`.
pub(super) const KEYGEN: &str = "\
Generate a key for gossip encryption.

The key has 32 random bytes and is printed in base64. Serf and Consul accept it, too. If the output is a file, the \
command makes it readable only by you. Give the same file to every node and server:

  kv-demo keygen > keys
  kv-demo node --data-dir data --encrypt-key-file keys";

/// `kv-demo node`.
pub(super) const NODE: &str = "\
Run a node: gossip, a key-value store and service discovery.

A node must be told where its data lives, with --data-dir, --in-memory or --dev. Beyond loopback, a node also needs \
the gossip key of --encrypt-key-file. `kv-demo node -h` shows how to try \
a cluster on one machine.

Each flag is also a variable and a key of the configuration file. For example, --data-dir is KV_DEMO_DATA_DIR and \
data_dir. The exceptions are --config and --name, which have no key, and --check, which is only a flag. Flags override \
variables, and variables override the file. One file serves the nodes and servers of all machines:

  [defaults]                   # every member; paths are relative to the file
  join = [\"10.0.0.1:7946\", \"10.0.0.2:7946\"]       # any running members
  encrypt_key_file = \"keys\"
  [defaults.nodes]             # every node
  data_dir = \"node-data\"
  http = \"127.0.0.1:30500\"
  [defaults.servers]           # every server of the cell, which provides locks
  data_dir = \"cell-data\"
  bind = \"0.0.0.0:7947\"        # leaves port 7946 to the machine's node
  http = \"0.0.0.0:8500\"        # lets nodes on other machines reach the cell
  http_token_file = \"token\"    # lock and cell commands need --token-file token
  expect = 3
  # Optional: a table [nodes.NAME] or [servers.NAME] for each member.

Create the secrets once, and copy them with the file to every machine:

  kv-demo keygen > keys; kv-demo keygen > token
  kv-demo node --config cluster.toml --name node1      # on every machine
  kv-demo cell --config cluster.toml --name server1    # on three machines
  export KV_DEMO_ADDR=127.0.0.1:30500     # commands use this machine's node
  kv-demo members
  kv-demo service add web --port 8080
  kv-demo lock --token-file token jobs/nightly -- ./nightly.sh

SIGINT (Ctrl-C) and SIGTERM make the node leave the cluster and stop. A second signal stops the node at once. In \
scripts, send SIGTERM, because background jobs ignore SIGINT. The node also leaves when the reader of its log closes \
the pipe, as in `2>&1 | head`.";

/// `kv-demo members`.
pub(super) const MEMBERS: &str = "\
List the members of the cluster and their states.

A member is alive, suspect (it has some seconds to refute the suspicion), dead or left. Some columns appear only if a \
member has an unusual value.

  kv-demo members --watch --http 127.0.0.1:30501
  kv-demo members --tag role=web";

/// `kv-demo leader`.
pub(super) const LEADER: &str = "\
Show the leader, for how long it has led, and whether a majority agreed.

Each node can name the member with the highest name, and a leader for each key. That is only a hint: while members \
join and leave, or during a network partition, there may be two leaders. If a majority agrees, there is one leader at \
a time, and its epoch is a fencing token. This needs nodes started with --election:

  kv-demo node --election votes --expect 3 --data-dir a ...
  kv-demo leader --watch
  kv-demo leader --key nightly-report";

/// `kv-demo cell`.
pub(super) const CELL: &str = "\
Run or operate a cell: a Raft cluster for locks and a small store.

A cell stores sessions, locks and small values on several servers, and works as long as a majority of them runs. \
These commands start a cell on one machine. Run each in a terminal of its own:

  kv-demo cell --name a --expect 3 --data-dir a \\
    --bind 127.0.0.1:7201 --http 127.0.0.1:8501 --join 127.0.0.1:7201
  kv-demo cell --name b --expect 3 --data-dir b \\
    --bind 127.0.0.1:7202 --http 127.0.0.1:8502 --join 127.0.0.1:7201
  kv-demo cell --name c --expect 3 --data-dir c \\
    --bind 127.0.0.1:7203 --http 127.0.0.1:8503 --join 127.0.0.1:7201

Use the cell from a fourth terminal, with these commands or with any client of Consul's HTTP API:

  kv-demo cell status --http 127.0.0.1:8501
  kv-demo lock --http 127.0.0.1:8501 jobs/backup -- sleep 10
  curl -X PUT -d green http://127.0.0.1:8502/v1/kv/color

Servers of several datacentres, each with a cell of its own, find each other if they are started with --datacenter, \
--wan-bind and --wan-join. Each server then forwards requests to the right cell:

  kv-demo cell status --http 127.0.0.1:8501 --datacenter dc2
  curl 'http://127.0.0.1:8501/v1/kv/color?dc=dc2'

Each flag is also a variable and a key of the configuration file. For example, --data-dir is KV_DEMO_DATA_DIR and \
data_dir. `kv-demo node --help` has the exceptions, and shows a file that serves all nodes and servers.

Ctrl-C and SIGTERM transfer the leadership and stop the server, which remains a member of the cell. A second signal \
stops the server at once.";

/// `kv-demo lock`.
pub(super) const LOCK: &str = "\
Run a command while holding a lock of a cell.

  kv-demo lock jobs/backup -- ./backup.sh
  kv-demo lock --wait 0 --http 127.0.0.1:8501,127.0.0.1:8502 nightly -- make

Other clients wait in a queue: first come, first served. The command finds LOCK_KEY and LOCK_TOKEN in its \
environment. LOCK_TOKEN is a fencing token, which grows with each holder: if the resource that the command changes \
refuses smaller tokens, a delayed write of an earlier holder can do no harm.

If no server answers for the time --ttl, or if someone deletes the key, the lock is lost: the command and its child \
processes get SIGTERM, and SIGKILL after 5 s, or after 2.5 s if the key was deleted. On Linux the same happens when this process is killed, and the next \
client in the queue gets the lock at once. If the whole machine crashes or is disconnected, the others wait for --ttl \
and 5 s, both up to a quarter longer.

Signals are forwarded to the command. On Linux, a command that Ctrl-Z has suspended keeps the lock.

The exit code is the command's; 127 if the command does not exist, and 126 if it may not be executed; 1 if it did \
not run for another reason or lost the lock; 75 if the lock was still taken after --wait.";

/// `kv-demo import`.
pub(super) const IMPORT: &str = "\
Import all keys of a running Redis, Valkey or KeyDB, and follow its changes until clients switch over.

  kv-demo import redis://10.0.0.5 --to 127.0.0.1:6379

First the import lists what the new server cannot hold, such as lists at a node or the expiry of a field, and stops there unless \
--partial is given. Then all keys are copied, and changes are followed as by a replica, so that clients can continue \
to write. When you press Enter, the old server stops accepting writes, and the last changes are copied, which takes \
some milliseconds. Clients whose writes are refused meanwhile (NOREPLICAS) lose nothing if they retry, at the new \
address as soon as the import says so.

Until then nothing changes at the old server, and Ctrl-C stops the import at any time. Clients must not write to the \
new server until the import has finished.

Users and cached scripts are not imported. In a cell, libraries of functions replace libraries of the same name. A node \
cannot hold them.

The exit code is 0 if every key was compared after its last write and is \
present, else 1. With --partial, what the new server cannot hold is excepted.";

/// `kv-demo services`.
pub(super) const SERVICES: &str = "\
List the services of the cluster, or the instances of one service.

Any node answers from its own copy of the catalog. When a node fails or leaves, its services disappear, too.

  kv-demo services
  kv-demo services web --format json";

/// `kv-demo service`.
pub(super) const SERVICE: &str = "\
Register or deregister a service at a running node.

  kv-demo service add web --port 8080 --tag v2 \\
    --check http://127.0.0.1:8080/health
  kv-demo service remove web

All nodes learn of the service a moment later. Without --check, the service counts as healthy as long as its node \
runs. A node with --data-dir keeps the registration after a restart.";

/// `kv-demo run`.
pub(super) const RUN: &str = "\
Run a command and register it as a service while it runs.

  kv-demo run web --port 8080 -- ./server --listen :8080

Signals are forwarded to the command, and the exit code is the command's; 127 if it does not exist, 126 if it may \
not be executed, and 1 if it did not run for another reason. On Linux the command \
also ends when this process is killed: it gets SIGTERM, and 5 s later SIGKILL. If the node restarts, the service is \
registered again.";

/// `kv-demo chat`.
pub(super) const CHAT: &str = "\
Chat with the members of a group: each line of standard input goes to all, in a choice of orders.

The members of a group find each other by gossip. Run each command in a terminal of its own. The first member prints \
the address that the others join:

  kv-demo chat --group lobby --name ann
  kv-demo chat --group lobby --name bob --join 127.0.0.1:PORT
  kv-demo chat --group lobby --name eve --join 127.0.0.1:PORT

Each line is delivered once to each member, also to its author, whatever the network loses: --delay 300 --drop 30% \
shows this. Both apply to this member's messages to the group, not to the gossip that detects failures. A member that \
joins late gets the last 200 lines.

A total order needs a majority of its members. It begins when as many members have joined as --expect says, and \
pauses without a majority; lines typed meanwhile are sent later. More members may join; before the beginning, start \
fewer than 1.5 times as many as --expect says. With --cell, the servers of a cell store the order, which then \
outlives all members.

Standard output contains only the lines, as NAME: TEXT; control characters are escaped. A pipe is sent as fast as the \
other members accept the lines. At its end the program waits until all members have the lines, leaves and exits. With \
--stay it first waits until the input of all others has ended, too, so this gives the same lines in the same order to \
all three:

  ./job | kv-demo chat --group log --order total --stay \\
    --encrypt-key-file keys --join HOST:PORT > all.log

To only listen in a script, keep the input open: sleep infinity | kv-demo chat --group log. The exit code is 1 if a \
member may lack lines. Ctrl-C leaves and exits; a second one exits at once. In scripts, send SIGTERM: background jobs \
ignore SIGINT.";

/// `kv-demo watch`.
pub(super) const WATCH: &str = "\
Print membership changes seen by a running node, and run a command for them.

  kv-demo watch --tag role=web --exec ./reload-proxy

The command runs in a shell, with the environment and input of Serf's event handlers, so handlers written for Serf \
work: SERF_EVENT is member-join, member-update, member-leave, member-failed or member-reap; SERF_SELF_NAME, \
SERF_SELF_ROLE and SERF_TAG_... describe the watched node. Standard input has a line for each member: name, IP \
address, role and tags, separated by tabs. Line breaks, other control characters and commas within a tag are escaped as for `printf %b`. \
The first call reports the current members, as member-join.

Only one call runs at a time. Changes that happen meanwhile are reported afterwards, with several members in one call \
if the event is the same. A call that fails or is killed by --timeout is reported on standard error and not repeated.

The program exits with code 69 when the node stops. Ctrl-C and SIGTERM wait for the running call; a second signal \
kills it.";

/// `kv-demo keys`.
pub(super) const KEYS: &str = "\
List and change the encryption keys of a running node, or of a cell's server.

A cluster rotates its key without interruption in three steps. Finish each step on every node and server before you \
begin the next step. First install the new key, so that all members can decrypt with it. Then make all members encrypt \
with the new key. Finally remove the old key:

  kv-demo keygen > new.key
  kv-demo keys install new.key
  kv-demo keys use FINGERPRINT
  kv-demo keys remove OLD-FINGERPRINT

A change needs a token, or proof of a current key. On the member's machine, the command takes that proof from the \
member's key file if you may read that file. Otherwise give --encrypt-key-file with a copy.

Each change is saved in the --data-dir, and in the key file if that is writable; comments in the file are lost. \
Keys are named by fingerprints, which are not secret. A member without encryption has no keys to \
change.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_lists_each_command_once_and_fits_the_terminal() {
        let all = Cli::command();
        let text = StyledStr::from(list_commands(&all, 60)).to_string();
        for command in all.get_subcommands().filter(|command| !command.is_hide_set()) {
            let start = format!("  {} ", command.get_name());
            let count = text.lines().filter(|line| line.starts_with(&start)).count();
            assert_eq!(count, 1, "put{start}into one of GROUPS");
        }
        assert!(text.lines().all(|line| line.chars().count() <= 60), "{text}");
    }
}
