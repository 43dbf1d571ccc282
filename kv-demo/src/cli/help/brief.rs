//! The text of `-h`, which fits one screen.
//!
//! The text is derived from the same definitions as `--help`. It has the first sentence about each flag, and the first
//! example of the command's description. If that is too long, the last flags are left out. `node` and `cell` have so
//! many flags that [`COMMON_FLAGS`] chooses among them.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::builder::PossibleValue;
use clap::error::ErrorKind;
use clap::{Arg, Command, Error};
use kv_terminal::program;
use kv_terminal::table;

/// Maximum number of lines at [`table::WIDTH`] columns.
const LINES_MAX: usize = 45;
/// Maximum column at which descriptions begin. A longer flag has its description in the next line.
const INDENT_MAX: usize = 27;
/// Flags of client commands that only clusters with TLS need.
const RARE_FLAGS: [&str; 4] = ["ca-file", "client-cert", "client-key", "tls-server-name"];

/// A flag or subcommand as it is typed, and its description.
type Row = (String, String);

/// Commands with many flags, each with the flags that most users need. A flag without a description here gets the
/// first sentence of its help.
const COMMON_FLAGS: [(&str, &[(&str, &str)]); 3] = [
    (
        "node",
        &[
            ("config", "Configuration file; --help shows one"),
            ("name", "Unique name of this member [default: its address]"),
            ("check", "Validate and print the settings, then exit"),
            ("bind", "Gossip address, UDP and TCP [default: 0.0.0.0:7946]"),
            ("advertise", "Address, interface or subnet for the others"),
            ("join", "Gossip addresses of members to join"),
            ("encrypt-key-file", "Gossip key; required unless --bind is local"),
            ("data-dir", "Keep the store on disk, where it survives restarts"),
            ("in-memory", "Lose the store when all nodes stop"),
            ("dev", "Start an empty trial, in memory and on 127.0.0.1"),
            ("http", "HTTP API, for commands [default: 127.0.0.1:30500]"),
            ("resp", "Serve Redis clients, such as on 127.0.0.1:6379"),
            ("dns", "Serve DNS for services, such as on 127.0.0.1:8600"),
        ],
    ),
    (
        "cell",
        &[
            ("config", "Configuration file; `node --help` shows one"),
            ("name", "Unique name of this member [default: its address]"),
            ("check", "Validate and print the settings, then exit"),
            ("expect", "Number of servers that start a new cell: 3 or 5"),
            ("data-dir", "Directory for the server's data; required"),
            ("bind", "Gossip address, UDP and TCP [default: 0.0.0.0:7946]"),
            ("peers", "Raft address, TCP [default: port of --bind + 1000]"),
            ("join", "Gossip addresses of members to join"),
            ("encrypt-key-file", "Gossip key; required unless --bind is local"),
            ("http", "HTTP API, for commands [default: 127.0.0.1:8500]"),
            ("http-token-file", "Token for clients; required unless --http is local"),
        ],
    ),
    (
        "experiment",
        &[
            ("topology", "bus, ring, hypercube, file:PATH and others"),
            ("nodes", ""),
            ("modes", ""),
            ("repeat", ""),
            ("quick", ""),
            ("hosts", ""),
            ("out", ""),
            ("format", ""),
        ],
    ),
];

const NODE_EXAMPLE: &str = "\
Start a cluster of three nodes on one machine, each in a terminal of its own:
  kv-demo node --dev --bind 127.0.0.1:30001 --http 127.0.0.1:30501
  kv-demo node --dev --bind 127.0.0.1:30002 \\
    --http 127.0.0.1:30502 --join 127.0.0.1:30001
  kv-demo node --dev --bind 127.0.0.1:30003 \\
    --http 127.0.0.1:30503 --join 127.0.0.1:30001

Use the store from a fourth terminal. A value needs a moment to spread:
  kv-demo kv put color green --http 127.0.0.1:30501
  sleep 1; kv-demo kv get color --http 127.0.0.1:30503
  kv-demo members --watch --http 127.0.0.1:30501
";

const CELL_EXAMPLE: &str = "\
Start a server on each of three machines, then use the cell:
  kv-demo cell --config cluster.toml --name server1
  kv-demo cell status --token-file token
  kv-demo lock --token-file token jobs/nightly -- ./nightly.sh
  kv-demo cell backup --token-file token backup.json

Keys for all servers belong below [defaults.servers] in the file, such as
expect = 3. A node on the same machine needs another name, port and directory.
";

/// Returns whether clap has stopped in order to print a short help.
pub(in crate::cli) fn is_requested(error: &Error, arguments: &[OsString]) -> bool {
    error.kind() == ErrorKind::DisplayHelp && arguments.iter().any(|word| word == "-h")
}

/// Replaces clap's short help by ours, for the command that `arguments` name.
pub(in crate::cli) fn replace(help: Error, arguments: &[OsString]) -> Error {
    let mut all = super::command();
    all.build();
    let mut command = &all;
    for word in arguments.iter().skip(1).take_while(|word| *word != "-h") {
        command = command.find_subcommand(word).unwrap_or(command);
    }
    // The list of all commands is short already.
    if std::ptr::eq(command, &all) {
        return help;
    }
    // Clap prints the text, because clap knows whether the terminal has colours.
    let printer = Command::new("").override_help(render(command, table::width()));
    printer.try_get_matches_from(["", "-h"]).err().unwrap_or(help)
}

/// Formats the short help of a command, which must have been built.
fn render(command: &Command, width: usize) -> String {
    let mut flags = flag_rows(command);
    // All terminals show the same flags, so the standard width decides.
    while layout(command, &flags, table::WIDTH).lines().count() > LINES_MAX && flags.pop().is_some()
    {
    }
    layout(command, &flags, width)
}

/// Returns the arguments, followed by the flags that are worth showing.
fn flag_rows(command: &Command) -> Vec<Row> {
    let row = |flag: &Arg, text: &str| {
        let text = if text.is_empty() { describe(flag) } else { text.to_owned() };
        // The full syntax of a seed would fill the line.
        (flag.to_string().replace("[NAME/]HOST[:PORT]|_SERVICE", "HOST:PORT"), text)
    };
    let path = command.get_bin_name().and_then(|path| path.split_once(' '));
    if let Some((_, common)) = COMMON_FLAGS.iter().find(|it| Some(it.0) == path.map(|it| it.1)) {
        let find = |long| command.get_arguments().find(|flag| flag.get_long() == Some(long));
        return common.iter().filter_map(|(long, text)| Some(row(find(*long)?, text))).collect();
    }
    let is_common = |long: &str| long != "help" && !RARE_FLAGS.contains(&long);
    let flags = command.get_arguments().filter(|flag| flag.get_long().is_some_and(is_common));
    let shown = command.get_positionals().chain(flags).filter(|flag| !flag.is_hide_set());
    shown.map(|flag| row(flag, "")).collect()
}

/// Returns the first sentence of a flag's help, with the flag's choices and its default.
fn describe(flag: &Arg) -> String {
    let help = flag.get_help().map(ToString::to_string).unwrap_or_default();
    let mut text = first_sentence(&help).to_owned();
    let takes_value = flag.get_action().takes_values();
    let choices = flag.get_possible_values();
    let choices: Vec<_> =
        choices.iter().filter(|it| !it.is_hide_set()).map(PossibleValue::get_name).collect();
    if takes_value && !choices.is_empty() && !flag.is_hide_possible_values_set() {
        let _ = write!(text, " [{}]", choices.join("|"));
    }
    let default = flag.get_default_values().first().filter(|_| takes_value);
    if let Some(start) = help.find(" [default: ") {
        text.extend(help[start..].split_inclusive(']').take_while(|it| !it.starts_with(" [env: ")));
    } else if let Some(default) = default.filter(|_| !flag.is_hide_default_value_set()) {
        let _ = write!(text, " [default: {}]", default.to_string_lossy());
    }
    text
}

fn first_sentence(text: &str) -> &str {
    let ends = [". ", " [default: ", " [env: "].into_iter().filter_map(|end| text.find(end));
    &text[..ends.min().unwrap_or(text.len())]
}

fn example(command: &Command) -> String {
    match command.get_name() {
        "node" => return NODE_EXAMPLE.to_owned(),
        "cell" => return CELL_EXAMPLE.to_owned(),
        _ => {}
    }
    let description = command.get_long_about().map(ToString::to_string).unwrap_or_default();
    let first = description.split("\n\n").find(|paragraph| paragraph.starts_with("  "));
    first.map(|lines| format!("Example:\n{lines}\n")).unwrap_or_default()
}

fn layout(command: &Command, flags: &[Row], width: usize) -> String {
    let about =
        |command: &Command| command.get_about().map(ToString::to_string).unwrap_or_default();
    let mut text = table::wrapped(&about(command), width);
    let _ = writeln!(text, "\n{}", command.clone().render_usage().ansi());
    let subcommands =
        command.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help");
    let row = |it: &Command| (it.get_name().to_owned(), first_sentence(&about(it)).to_owned());
    let subcommands: Vec<_> = subcommands.map(row).collect();
    let (header, literal) = (command.get_styles().get_header(), command.get_styles().get_literal());
    for (heading, rows) in [("Commands", subcommands.as_slice()), ("Options", flags)] {
        let ends = rows.iter().map(|(label, _)| label.len() + 2);
        let Some(longest) = ends.clone().max() else { continue };
        let indent =
            ends.filter(|end| *end <= INDENT_MAX).max().unwrap_or(longest.min(INDENT_MAX)) + 2;
        let line_break = format!("\n{:indent$}", "");
        let _ = writeln!(text, "\n{header}{heading}:{header:#}");
        for (label, description) in rows {
            let description = table::wrapped(description, width - indent);
            let description = description.trim_end().replace('\n', &line_break);
            let gap = indent.checked_sub(label.len() + 2).filter(|gap| *gap >= 2);
            let gap = gap.map_or_else(|| line_break.clone(), |gap| " ".repeat(gap));
            let gap = if description.is_empty() { "" } else { &gap };
            let _ = writeln!(text, "  {literal}{label}{literal:#}{gap}{description}");
        }
    }
    let example = example(command);
    if !example.is_empty() {
        let _ = write!(text, "\n{}", program::rename(&example));
    }
    let path = command.get_bin_name().unwrap_or_default();
    let _ = writeln!(text, "\n`{path} --help` explains this command and all its flags.");
    text
}

#[cfg(test)]
mod tests {
    use clap::builder::StyledStr;

    use super::*;

    fn built() -> Command {
        let mut all = super::super::command();
        all.build();
        all
    }

    fn check_size(command: &Command) {
        let text = StyledStr::from(render(command, table::WIDTH)).to_string();
        assert!(text.lines().count() <= LINES_MAX, "{text}");
        command.get_subcommands().filter(|it| it.get_name() != "help").for_each(check_size);
    }

    #[test]
    fn the_short_help_of_every_command_fits_a_screen() {
        built().get_subcommands().filter(|it| it.get_name() != "help").for_each(check_size);
    }

    #[test]
    fn all_common_flags_exist_and_are_shown() {
        let all = built();
        for (name, flags) in COMMON_FLAGS {
            let Some(command) = all.find_subcommand(name) else { continue };
            let text = StyledStr::from(render(command, table::WIDTH)).to_string();
            for (long, _) in flags {
                assert!(
                    text.contains(&format!("\n  --{long} ")),
                    "--{long} is missing in:\n{text}"
                );
            }
        }
    }
}
