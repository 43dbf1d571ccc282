//! The man pages of the packaged program: `rumormill.1`, and a page for each command.

use clap::{Arg, Command};

use super::text::{self, Block, FlagText, LAB_GROUP};
use crate::cli::environment::{SELECTORS, SERVERS};

/// Flags that exist only with the feature `lab`, which packages lack.
const LAB_FLAGS: [&str; 2] = ["trace", "trace-format"];

const ENVIRONMENT: &str = "Each flag of `kv-demo node` and `kv-demo cell` is also an environment variable and a key of the \
configuration file. A flag overrides the variable, and the variable overrides the key. KV_DEMO_ADDR sets the address for \
all client commands, and KV_DEMO_HTTP_TOKEN holds the token.";

/// Returns the file name and the text of each page.
pub(super) fn pages(all: &Command) -> Vec<(String, String)> {
    let mut pages = Vec::new();
    let mut overview = head("rumormill", all) + ".SH COMMANDS\n";
    for (heading, commands) in text::command_groups(all).into_iter().filter(|it| it.0 != LAB_GROUP)
    {
        overview += &format!(".SS {heading}\n");
        for command in commands {
            let name = format!("rumormill-{}", command.get_name());
            let about = prose(&text::sentence(&text::about(command)));
            overview += &format!(".TP\n.BR {} (1)\n{about}", escape(&name));
            pages.push((format!("{name}.1"), page(&name, command)));
        }
    }
    overview += &format!(".SH ENVIRONMENT\n{}", prose(ENVIRONMENT));
    overview += ".PP\nThe program is also installed as \\fBkv\\-demo\\fR.\n\
                 Under both names, a variable may begin with RUMORMILL_ or with KV_DEMO_.\n\
                 If a variable is set with both prefixes, RUMORMILL_ wins.\n\
                 .SH SEE ALSO\nThe manual is in \\fI/usr/share/doc/rumormill/docs\\fR.\n";
    pages.push(("rumormill.1".to_owned(), overview));
    pages
}

fn head(name: &str, command: &Command) -> String {
    format!(
        ".\\\" Generated from the source by kv-demo/src/cli/reference.rs. Do not edit.\n\
         .TH {} 1 \"\" Rumormill \"Rumormill Manual\"\n.nh\n.ad l\n.SH NAME\n{} \\- {}\n.SH SYNOPSIS\n.nf\n{}\n.fi\n",
        escape(&name.to_uppercase()),
        escape(name),
        escape(&text::about(command)),
        escape(&text::usage(command)),
    )
}

fn page(name: &str, command: &Command) -> String {
    let mut page = head(name, command) + ".SH DESCRIPTION\n" + &description(command);
    let is_server = SERVERS.contains(&command.get_name());
    let flags: Vec<_> = text::flags(command).collect();
    if !flags.is_empty() {
        page += ".SH OPTIONS\n";
    }
    let mut heading = None;
    for flag in
        flags.iter().filter(|flag| !LAB_FLAGS.contains(&flag.get_long().unwrap_or_default()))
    {
        if is_server && heading != flag.get_help_heading() {
            heading = flag.get_help_heading();
            page += &format!(".SS {}\n", heading.unwrap());
        }
        page += &item(flag, is_server);
    }
    if command.has_subcommands() {
        page += ".SH COMMANDS\n";
    }
    for subcommand in text::subcommands(command) {
        page += &format!(
            ".SS {}\n{}",
            escape(&text::usage(subcommand).replace('\n', " | ")),
            description(subcommand)
        );
        let is_inherited = |flag: &Arg| {
            flag.is_global_set() && flags.iter().any(|it| it.get_id() == flag.get_id())
        };
        page.extend(
            text::flags(subcommand).filter(|it| !is_inherited(it)).map(|it| item(it, false)),
        );
    }
    page + ".SH SEE ALSO\n.BR rumormill (1)\n"
}

fn description(command: &Command) -> String {
    let block = |(index, block)| match block {
        Block::Paragraph(text) if index == 0 => prose(&text),
        Block::Paragraph(text) => format!(".PP\n{}", prose(&text)),
        Block::Example(lines) => format!(".PP\n.RS 2\n.nf\n{}\n.fi\n.RE\n", escape(&lines)),
    };
    text::description(command).into_iter().enumerate().map(block).collect()
}

fn item(flag: &Arg, is_setting: bool) -> String {
    let text = FlagText::new(flag);
    let mut description = text.in_full();
    let long = flag.get_long().unwrap_or_default();
    if is_setting && !text.variables.is_empty() && !SELECTORS.contains(&long) {
        description += &format!(" Key: {}.", long.replace('-', "_"));
    }
    let mut item = format!(".TP\n\\fB{}\\fR\n{}", escape(&text.label), prose(&description));
    item.extend(text.details.iter().map(|block| match block {
        Block::Paragraph(text) => format!(".IP\n{}", prose(text)),
        Block::Example(lines) => format!(".IP\n.nf\n{}\n.fi\n", escape(lines)),
    }));
    for (name, help) in text.described_choices() {
        item += &format!(".RS\n.TP\n\\fB{}\\fR\n{}.RE\n", escape(name), prose(help));
    }
    item
}

/// Formats a paragraph, with the text between backticks in bold.
fn prose(text: &str) -> String {
    let part = |(index, part): (usize, &str)| match index % 2 {
        0 => part.to_owned(),
        _ => format!("\\fB{part}\\fR"),
    };
    escape(text).split('`').enumerate().map(part).collect::<String>() + "\n"
}

/// Escapes text for roff, and gives the program its packaged name.
fn escape(text: &str) -> String {
    let text = text.replace("kv-demo ", "rumormill ").replace("KV_DEMO_", "RUMORMILL_");
    // Roff would print typographic hyphens, quotes and tildes, which a shell does not accept.
    let text =
        text.replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq").replace('~', "\\(ti");
    // A line that begins with a full stop would be a request.
    let line =
        |line: &str| if line.starts_with('.') { format!("\\&{line}") } else { line.to_owned() };
    text.lines().map(line).collect::<Vec<_>>().join("\n")
}
