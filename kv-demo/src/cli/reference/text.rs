//! The texts of commands and flags, independent of the output format.

use clap::{Arg, Command};

use crate::cli::help::GROUPS;

/// Heading of the commands that the packaged program lacks.
pub(super) const LAB_GROUP: &str = "Measure";

/// A part of the description of a command or a flag.
#[derive(PartialEq, Eq)]
pub(super) enum Block {
    Paragraph(String),
    /// Lines that must not be wrapped, without their indentation.
    Example(String),
}

/// The documentation of one flag or argument.
#[derive(PartialEq, Eq)]
pub(super) struct FlagText {
    /// The flag as it is typed, such as `--bind <IP:PORT>`.
    pub(super) label: String,
    /// The first paragraph in complete sentences, without the default and the variables.
    pub(super) description: String,
    /// The further paragraphs.
    pub(super) details: Vec<Block>,
    pub(super) default: Option<String>,
    pub(super) variables: Vec<String>,
    /// The possible values, each with a description that may be empty.
    pub(super) choices: Vec<(String, String)>,
}

impl FlagText {
    pub(super) fn new(flag: &Arg) -> Self {
        let help = flag.get_long_help().or(flag.get_help()).map(ToString::to_string);
        let unwrap = |part: &str| part.split_whitespace().collect::<Vec<_>>().join(" ");
        let mut help =
            help.unwrap_or_default().split("\n\n").map(unwrap).collect::<Vec<_>>().join("\n");
        let variables = take_note(&mut help, "env").unwrap_or_default();
        let own_variable = flag.get_env().map(|name| name.to_str().unwrap());
        let variables = own_variable.into_iter().chain(variables.split_terminator(", "));
        let takes_value = flag.get_action().takes_values();
        let default = flag.get_default_values().first().filter(|_| takes_value);
        let default = default.map(|value| value.to_str().unwrap().to_owned());
        let default = take_note(&mut help, "default").or(default);
        let mut description = help.lines().next().map(sentence).unwrap_or_default();
        // clap drops the indentation of doc comments, so only the colon before an example marks that example.
        let details = help.lines().zip(help.lines().skip(1)).map(|(before, part)| {
            if before.ends_with(':') {
                Block::Example(part.to_owned())
            } else {
                Block::Paragraph(sentence(part))
            }
        });
        for alias in flag.get_visible_aliases().unwrap_or_default() {
            description += &format!(" --{alias} is another name of this flag.");
        }
        let choices = flag.get_possible_values().into_iter();
        let choices = choices.filter(|it| !it.is_hide_set() && !flag.is_hide_possible_values_set());
        let choices = choices.map(|choice| {
            let help = choice.get_help().map(|help| sentence(&help.to_string()));
            (choice.get_name().to_owned(), help.unwrap_or_default())
        });
        Self {
            label: flag.to_string(),
            description,
            details: details.collect(),
            default,
            variables: variables.map(str::to_owned).collect(),
            choices: choices.filter(|_| takes_value).collect(),
        }
    }

    /// Returns the description, followed by the choices unless they have descriptions of their own.
    pub(super) fn with_plain_choices(&self) -> String {
        if self.choices.is_empty() || !self.described_choices().is_empty() {
            return self.description.clone();
        }
        let names: Vec<_> = self.choices.iter().map(|(name, _)| format!("`{name}`")).collect();
        format!("{} Values: {}.", self.description, names.join(", "))
    }

    /// Returns the choices if they have descriptions.
    pub(super) fn described_choices(&self) -> &[(String, String)] {
        if self.choices.iter().all(|(_, help)| help.is_empty()) { &[] } else { &self.choices }
    }

    /// Returns the description with the plain choices, the default and the variables.
    pub(super) fn in_full(&self) -> String {
        let mut text = self.with_plain_choices();
        text.extend(self.default.iter().map(|default| format!(" Default: {default}.")));
        if !self.variables.is_empty() {
            text += &format!(" Variable: {}.", self.variables.join(" or "));
        }
        text
    }
}

/// Removes a note such as `[default: 3]` from the end of a help text, and returns its value.
fn take_note(help: &mut String, name: &str) -> Option<String> {
    let opening = format!(" [{name}: ");
    let start = help.find(&opening)?;
    let value = help[start + opening.len()..].strip_suffix(']')?.to_owned();
    help.truncate(start);
    Some(value)
}

pub(super) fn sentence(text: &str) -> String {
    if text.ends_with([':', '.']) { text.to_owned() } else { format!("{text}.") }
}

pub(super) fn about(command: &Command) -> String {
    command.get_about().map(ToString::to_string).unwrap_or_default()
}

pub(super) fn description(command: &Command) -> Vec<Block> {
    let text = command.get_long_about().map_or_else(|| about(command), ToString::to_string);
    let after = command.get_after_long_help().or(command.get_after_help());
    let text = after.map_or_else(|| text.clone(), |after| format!("{text}\n\n{after}"));
    let block = |part: &str| {
        let (prose, example): (Vec<_>, Vec<_>) = part.lines().partition(|it| !it.starts_with("  "));
        let prose = sentence(&prose.join(" "));
        let example: Vec<_> = example.iter().map(|line| &line[2..]).collect();
        let example = (!example.is_empty()).then(|| Block::Example(example.join("\n")));
        (prose != ".").then_some(Block::Paragraph(prose)).into_iter().chain(example)
    };
    text.split("\n\n").flat_map(block).collect()
}

/// Returns the forms in which a command is typed, one in each line.
pub(super) fn usage(command: &Command) -> String {
    let usage = command.clone().render_usage().to_string();
    usage.trim_start_matches("Usage:").lines().map(str::trim).collect::<Vec<_>>().join("\n")
}

pub(super) fn flags(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_shown = |flag: &&Arg| !flag.is_hide_set() && flag.get_long() != Some("help");
    command.get_arguments().filter(is_shown)
}

pub(super) fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help")
}

/// Returns the headings of the program's help, each with its commands.
pub(super) fn command_groups(all: &Command) -> Vec<(&'static str, Vec<&Command>)> {
    let find =
        |names: &[&str]| names.iter().map(|name| all.find_subcommand(name).unwrap()).collect();
    GROUPS.iter().map(|(heading, names)| (*heading, find(names))).collect()
}
