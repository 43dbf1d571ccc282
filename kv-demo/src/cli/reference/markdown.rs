//! `docs/reference/commands.md`, and the Markdown helpers that the other page shares.

use std::collections::BTreeMap;

use clap::{Arg, Command};

use super::text::{self, Block, FlagText, LAB_GROUP};
use crate::cli::client;
use crate::cli::environment::SERVERS;

/// Maximum length of a line outside tables.
const WIDTH: usize = 114;

pub(super) const GENERATED: &str = "<!-- Generated from the source. To update: RUMORMILL_REWRITE=1 cargo test --workspace --bin kv-demo reference -->\n";

const INTRODUCTION: &str = "\
This page lists the program's commands with their arguments and flags. It has the same text as `--help` and the
man pages. For a summary that fits one screen, run a command with `-h`.

Packages install the program under two names, `kv-demo` and `rumormill`, and both names accept the same commands. Every
variable that begins with `KV_DEMO_` also works with the prefix `RUMORMILL_`.
";

/// Flags that are described only once, each with a command that has the usual description.
const COMMON_FLAGS: [(&str, &str); 4] =
    [("format", "members"), ("config", "lock"), ("datacenter", "lock"), ("store", "kv")];

/// Marks flags and variables as code, and escapes the characters that Markdown would interpret.
pub(super) fn inline(text: &str) -> String {
    let word = |word: &str| {
        let core = word.trim_start_matches('(').trim_end_matches([',', '.', ':', ';', ')']);
        let is_code = core.starts_with("--")
            || core.starts_with('/')
            || core.contains(['_', '=', '<', '*', '[', '|', '\\'])
            || core.contains("://");
        if is_code { word.replacen(core, &format!("`{core}`"), 1) } else { word.to_owned() }
    };
    // Every second part is marked as code already.
    let part = |(index, part): (usize, &str)| match index % 2 {
        0 => part.split(' ').map(word).collect::<Vec<_>>().join(" "),
        _ => format!("`{part}`"),
    };
    text.split('`').enumerate().map(part).collect()
}

/// Wraps Markdown. The first line begins with `start`, and later lines are indented by its length.
pub(super) fn wrap(start: &str, markdown: &str) -> String {
    // A line that begins with such a word would begin a list or a heading.
    let is_marker = |_: &str, word: &str| {
        ["-", "+", "#"].contains(&word) || word.trim_end_matches('.').parse::<u32>().is_ok()
    };
    kv_terminal::table::wrapped_after(start, markdown, WIDTH, is_marker)
}

/// Formats a flag as an item of a list.
pub(super) fn item(flag: &FlagText, description: &str) -> String {
    let colon = if description.is_empty() { "" } else { ": " };
    let mut item = wrap("- ", &format!("`{}`{colon}{}", flag.label, inline(description)));
    for (name, help) in flag.described_choices() {
        item += &wrap("  - ", &format!("`{name}`: {}", inline(help)));
    }
    item.extend(flag.details.iter().map(|it| block("  ", it)));
    item
}

fn block(indent: &str, block: &Block) -> String {
    match block {
        Block::Paragraph(text) => format!("\n{}", wrap(indent, &inline(text))),
        Block::Example(lines) => format!("\n{indent}```text\n{indent}{lines}\n{indent}```\n"),
    }
}

fn full_item(flag: &Arg) -> String {
    let flag = FlagText::new(flag);
    item(&flag, &flag.in_full())
}

/// Returns whether a flag is one of those for TLS and the token, which all client commands have.
pub(super) fn is_connection_flag(flag: &Arg) -> bool {
    let variables = FlagText::new(flag).variables;
    client::FLAGS.iter().any(|known| variables.iter().any(|name| name == known.variable))
}

pub(super) fn commands(all: &Command) -> String {
    let mut page =
        format!("# Commands\n\n{GENERATED}\n{INTRODUCTION}\n| command | purpose |\n|---|---|\n");
    let (lab, groups): (Vec<_>, Vec<_>) =
        text::command_groups(all).into_iter().partition(|it| it.0 == LAB_GROUP);
    for command in groups.iter().flat_map(|(_, commands)| commands) {
        let (name, about) = (command.get_name(), inline(&text::sentence(&text::about(command))));
        page += &format!("| [`{name}`](#kv-demo-{name}) | {about} |\n");
    }
    let lab =
        lab.iter().flat_map(|(_, commands)| commands).map(|it| format!("`{}`", it.get_name()));
    let lab = format!(
        "The commands that [measure gossip](../how-to/experiment.md) are described by their `--help`: {}. Packages and the \
         container image lack them, but `cargo install` includes them.",
        lab.collect::<Vec<_>>().join(", ")
    );
    page += &format!("\n{}", wrap("", &lab));
    page += "\n## Common flags\n\nEach command below names those of these flags that it accepts.\n\n\
             - `--http <HOST:PORT,...>`: The [address](clients.md#addresses) of a node or of a cell's server.\n";
    let common = COMMON_FLAGS.map(|(long, command)| {
        let mut flags = text::flags(all.find_subcommand(command).unwrap());
        flags.find(|flag| flag.get_long() == Some(long)).unwrap()
    });
    page.extend(common.map(full_item));
    let mut sections =
        Sections { common: common.map(FlagText::new).into(), described: BTreeMap::new() };
    page += "\n## Connection flags\n\nEvery command that sends requests to a node or a cell accepts these flags.\n\n";
    let members = all.find_subcommand("members").unwrap();
    page.extend(text::flags(members).filter(|flag| is_connection_flag(flag)).map(full_item));
    for (heading, commands) in groups {
        page += &format!("\n## {heading}\n");
        page.extend(commands.into_iter().map(|command| sections.format(command)));
    }
    page
}

/// Writer of the commands' sections, which links to a text instead of repeating the text.
struct Sections {
    common: Vec<FlagText>,
    /// Lists of values that have been described, each with the command in whose section it stands.
    described: BTreeMap<Vec<(String, String)>, String>,
}

impl Sections {
    /// Formats a command and its subcommands.
    fn format(&mut self, command: &Command) -> String {
        let path = command.get_bin_name().unwrap();
        let level = "#".repeat(1 + path.split(' ').count());
        let mut section = format!("\n{level} {path}\n\n```text\n{}\n```\n", text::usage(command));
        let description = text::description(command);
        // A command with a single subcommand may share its description with that subcommand.
        if text::subcommands(command).all(|it| text::description(it) != description) {
            section.extend(description.iter().map(|it| block("", it)));
        }
        if SERVERS.contains(&command.get_name()) {
            section += "\nThe [configuration reference](configuration.md) lists the flags, with their variables and keys.\n";
        } else if text::flags(command).next().is_some() {
            section += &format!("\n{}", self.list_flags(command));
        }
        section.extend(text::subcommands(command).map(|it| self.format(it)));
        section
    }

    fn list_flags(&mut self, command: &Command) -> String {
        let (mut list, mut shared) = (String::new(), Vec::new());
        for flag in text::flags(command).filter(|flag| !is_connection_flag(flag)) {
            let text = FlagText::new(flag);
            match flag.get_long().filter(|_| self.is_common(&text)) {
                Some(long) => shared.push(format!("`--{long}`")),
                None => list += &self.item(command.get_bin_name().unwrap(), text),
            }
        }
        if text::flags(command).any(is_connection_flag) {
            shared.push("[connection flags](#connection-flags)".to_owned());
        }
        if !shared.is_empty() {
            list += &format!("- [Common flags](#common-flags): {}.\n", shared.join(", "));
        }
        list
    }

    fn is_common(&self, flag: &FlagText) -> bool {
        let is_same = |common: &FlagText| {
            (&common.label, common.in_full()) == (&flag.label, flag.in_full())
                && common.choices.iter().map(|it| &it.0).eq(flag.choices.iter().map(|it| &it.0))
        };
        // The section on addresses says which servers and how many of them each command accepts.
        flag.variables.iter().any(|name| name == client::ADDR) || self.common.iter().any(is_same)
    }

    fn item(&mut self, path: &str, mut flag: FlagText) -> String {
        let mut link = String::new();
        // Two values are no longer than a link to them.
        if flag.described_choices().len() > 2 {
            let first =
                self.described.entry(flag.choices.clone()).or_insert_with(|| path.to_owned());
            if first != path {
                link = format!(
                    "  The values are those of [`{first}`](#{}).\n",
                    first.replace(' ', "-")
                );
                flag.choices.clear();
            }
        }
        item(&flag, &flag.in_full()) + &link
    }
}
