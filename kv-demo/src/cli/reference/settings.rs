//! `docs/reference/configuration.md`.

use clap::{Arg, Command};
use kv_config::settings::Settings;
use kv_config::{Mode, Overrides, Preset};

use super::markdown::{GENERATED, is_connection_flag, item};
use super::text::{self, FlagText};
use crate::cli::client::ADDR;
use crate::cli::environment::{SELECTORS, SERVERS};
use crate::cli::help::groups::FLAG_GROUPS;
use crate::cli::variables::SECRETS;

const INTRODUCTION: &str = "\
This page lists every setting of nodes (`kv-demo node`) and of a cell's servers (`kv-demo cell`). You can give a setting
as a flag, as an environment variable, or as a key of the configuration file. A flag overrides the variable, and the
variable overrides the key. [Configure](../how-to/configuration.md) explains the file and its tables.

The variable and the key follow from the flag's name. For example, `--data-dir` has the variable `KV_DEMO_DATA_DIR` and
the key `data_dir`. There are three exceptions: `--config` and `--name` have no key, and `--check` is only a flag.

A setting applies to both nodes and servers, unless it is marked for one of them. A flag without a value is off by default.

Every variable also works with the prefix `RUMORMILL_` instead of `KV_DEMO_`. If both are set, `RUMORMILL_` wins.
";

const FORMER_KEYS: &str = "
The table `[defaults]` also accepts these keys, which only nodes use:

| key | same as |
|---|---|
| `gossip_interval_ms = 200` | `interval = \"200ms\"` |
| `retransmit_mult = 4` | `retransmit = 4` |
| `find_links = true` | `overlay = \"auto\"` |

In every table, `tags`, `neighbors` and `preset` are other names of `tag`, `neighbor` and `profile`.
";

/// Descriptions of [`SECRETS`], in the same order.
const SECRET_TEXTS: [&str; SECRETS.len()] = [
    "The gossip keys of a node, a server or a chat, in the format of a key file. `--encrypt-key-file` overrides this variable.",
    "The token of the HTTP API. Nodes and servers require this token, and client commands send it.",
    "The password of the Redis port. `kv-demo import` sends this password to its target.",
    "The password that `kv-demo import` sends to its source.",
];

const FOREIGN_VARIABLES: &str = "\
| `RUST_LOG` | A filter for the log, such as `info,rumormill=debug`. `--log` overrides the filter. |
| `RUMORMILL_UDP_OFFLOAD` | `off` makes the process send and receive each datagram with a system call of its own. `KV_DEMO_UDP_OFFLOAD` is not read. |
| `CONSUL_HTTP_TOKEN` | The token that client commands send if you give no other token. |
| `CONSUL_HTTP_ADDR`, `CONSUL_HTTP_SSL` | Without TLS, client commands send Consul's token only to this address. These variables never choose the server. |
";

pub(super) fn page(all: &Command) -> String {
    let mut page = format!("# Configuration reference\n\n{GENERATED}\n{INTRODUCTION}");
    let servers = SERVERS.map(|name| all.find_subcommand(name).unwrap());
    for (heading, _) in FLAG_GROUPS {
        page += &group(heading, servers);
    }
    page += &keys_without_flag();
    page += "\n## Variables without a flag of a node or server\n\n\
             Secrets have no flags, because every user of a machine can read command lines.\n\n\
             | variable | meaning |\n|---|---|\n";
    for (name, text) in SECRETS.iter().zip(SECRET_TEXTS) {
        page += &format!("| `{name}` | {text} |\n");
    }
    page += &format!("| `{ADDR}` | The default of `--http` for client commands. |\n");
    let members = all.find_subcommand("members").unwrap();
    for flag in text::flags(members).filter(|flag| is_connection_flag(flag)) {
        let (names, long) = (FlagText::new(flag).variables.join("`, `"), flag.get_long().unwrap());
        page += &format!(
            "| `{names}` | The default of [`--{long}`](commands.md#connection-flags) for client commands. |\n"
        );
    }
    page + FOREIGN_VARIABLES
}

/// Formats the flags under one heading as a list.
fn group(heading: &str, servers: [&Command; 2]) -> String {
    let flags = servers.map(|server| {
        text::flags(server)
            .filter(|flag| flag.get_help_heading() == Some(heading))
            .collect::<Vec<_>>()
    });
    let mut longs: Vec<&str> = Vec::new();
    for long in flags.iter().flatten().filter_map(|flag| flag.get_long()) {
        if !longs.contains(&long) {
            longs.push(long);
        }
    }
    if longs.is_empty() {
        return String::new();
    }
    let mut list = format!("\n## {heading}\n\n");
    for long in longs {
        let find = |flags: &Vec<&Arg>| {
            flags.iter().find(|it| it.get_long() == Some(long)).map(|it| FlagText::new(it))
        };
        let kinds = ["nodes", "servers"].into_iter().zip(flags.each_ref().map(find));
        let kinds: Vec<_> = kinds.filter_map(|(kind, flag)| Some((kind, flag?))).collect();
        kinds.iter().for_each(|(_, flag)| check_names(long, flag));
        list += &entries(&kinds);
    }
    list
}

/// Checks that a flag follows the rule for variables and keys that [`INTRODUCTION`] states.
fn check_names(long: &str, flag: &FlagText) {
    let variable = format!("KV_DEMO_{}", long.replace('-', "_").to_uppercase());
    assert_eq!(flag.variables.first(), (long != "check").then_some(&variable), "--{long}");
    assert!(
        !SELECTORS.contains(&long) || INTRODUCTION.contains(&format!("`--{long}`")),
        "--{long}"
    );
}

/// Formats one entry for a flag, or two if nodes and servers describe the flag differently.
fn entries(kinds: &[(&str, FlagText)]) -> String {
    let entry = |start: &str, flag: &FlagText, default: Option<String>| {
        let default = default.map(|default| format!(" Default: {default}.")).unwrap_or_default();
        item(flag, &format!("{start}{}{default}", flag.with_plain_choices()))
    };
    let default = |flag: &FlagText| {
        flag.default.clone().map(|it| if it.contains(' ') { it } else { format!("`{it}`") })
    };
    match kinds {
        [(_, node), (_, server)]
            if (&node.description, &node.details, &node.choices)
                == (&server.description, &server.details, &server.choices) =>
        {
            let [ours, theirs] = [node, server].map(|it| default(it).unwrap_or("none".to_owned()));
            let both =
                (ours != theirs).then(|| format!("{ours} for nodes, and {theirs} for servers"));
            entry("", node, both.or(default(node)))
        }
        _ => kinds
            .iter()
            .map(|(kind, flag)| entry(&format!("({kind}) "), flag, default(flag)))
            .collect(),
    }
}

fn keys_without_flag() -> String {
    let config = Settings::new(Preset::Lan, Mode::Matching, Overrides::default()).config();
    let size = config.packet_size_max;
    let [probe, push_pull] = [config.probe_interval, config.push_pull_interval]
        .map(|it| it.unwrap_or_default().as_millis());
    format!(
        "\n## Keys without a flag\n\n\
         Nodes and servers accept these keys in every table. The defaults are those of the profile `lan`.\n\n\
         | key | default | meaning |\n|---|---|---|\n\
         | `packet_size_max` | {size} | Maximum size of an outgoing datagram, in bytes. |\n\
         | `probe_interval_ms` | {probe} | Time between the probes that detect failures, in milliseconds. |\n\
         | `push_pull_interval_ms` | {push_pull} | Time between full state exchanges, in milliseconds. 0 turns them off. |\n\
         {FORMER_KEYS}"
    )
}
