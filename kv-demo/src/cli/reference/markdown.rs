//! `docs/reference/commands.md`, and the Markdown helpers that the other page shares.

use clap::{Arg, Command};

use super::text::{self, Block, FlagText, LAB_GROUP};
use crate::cli::client;
use crate::cli::environment::SERVERS;

/// Maximum length of a line outside tables.
const WIDTH: usize = 120;

pub(super) const GENERATED: &str = "<!-- Generated from the source. To update: RUMORMILL_REWRITE=1 cargo test --workspace --bin kv-demo reference -->\n";

const INTRODUCTION: &str = "\
This page lists every command of the program with its arguments and flags. It has the same text as `--help` and the
man pages. For a summary that fits one screen, run a command with `-h`.

Packages install the program under two names, `kv-demo` and `rumormill`, and both names accept the same commands. Every
variable that begins with `KV_DEMO_` also works with the prefix `RUMORMILL_`.
";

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
    let mut lines = vec![start.to_owned()];
    for (index, word) in markdown.split_whitespace().enumerate() {
        let line = lines.last_mut().unwrap();
        // A line that begins with such a word would begin a list or a heading.
        let is_marker =
            ["-", "+", "#"].contains(&word) || word.trim_end_matches('.').parse::<u32>().is_ok();
        if index == 0 {
            line.push_str(word);
        } else if line.len() + 1 + word.len() <= WIDTH - if is_marker { 0 } else { 6 } {
            line.extend([" ", word]);
        } else {
            lines.push(format!("{}{word}", " ".repeat(start.len())));
        }
    }
    lines.join("\n") + "\n"
}

/// Formats a flag as an item of a list.
pub(super) fn item(flag: &FlagText, description: &str) -> String {
    let colon = if description.is_empty() { "" } else { ": " };
    let mut item = wrap("- ", &format!("`{}`{colon}{}", flag.label, inline(description)));
    for (name, help) in flag.described_choices() {
        item += &wrap("  - ", &format!("`{name}`: {}", inline(help)));
    }
    item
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
    let groups = text::command_groups(all);
    for command in groups.iter().flat_map(|(_, commands)| commands) {
        let (name, about) = (command.get_name(), inline(&text::sentence(&text::about(command))));
        page += &format!("| [`{name}`](#kv-demo-{name}) | {about} |\n");
    }
    page += "\n## Connection flags\n\nEvery command that sends requests to a node or a cell accepts these flags.\n\n";
    let members = all.find_subcommand("members").unwrap();
    page.extend(text::flags(members).filter(|flag| is_connection_flag(flag)).map(full_item));
    for (heading, commands) in groups {
        page += &format!("\n## {heading}\n");
        if heading == LAB_GROUP {
            page += "\nPackages and the container image lack these commands. `cargo install` includes them.\n";
        }
        page.extend(commands.into_iter().map(section));
    }
    page
}

/// Formats a command and its subcommands.
fn section(command: &Command) -> String {
    let path = command.get_bin_name().unwrap();
    let level = "#".repeat(1 + path.split(' ').count());
    let mut section = format!("\n{level} {path}\n\n```text\n{}\n```\n", text::usage(command));
    for block in text::description(command) {
        section += &match block {
            Block::Paragraph(text) => format!("\n{}", wrap("", &inline(&text))),
            Block::Example(lines) => format!("\n```text\n{lines}\n```\n"),
        };
    }
    if SERVERS.contains(&command.get_name()) {
        section += "\nThe [configuration reference](configuration.md) lists the flags, with their variables and keys.\n";
    } else {
        let (connection, own): (Vec<_>, Vec<_>) =
            text::flags(command).partition(|flag| is_connection_flag(flag));
        if !own.is_empty() {
            section += "\n";
        }
        section.extend(own.into_iter().map(full_item));
        if !connection.is_empty() {
            section += "\nThe command also accepts the [connection flags](#connection-flags).\n";
        }
    }
    section.extend(text::subcommands(command).map(self::section));
    section
}
