//! Sources of settings: the command line, then environment variables, then the configuration file.
//!
//! Each flag of a server, such as `--data-dir`, is also the variable `KV_DEMO_DATA_DIR` and the key `data_dir`.
//! Both are converted to flags here, so that one parser checks all three. Clap does not read the variables: it
//! would accept empty ones, which templates and service managers leave where no value is intended, and would
//! name the flag instead of the variable in errors.
//!
//! This module spells all variables with `KV_DEMO_`. [`program::variable`] also finds them with `RUMORMILL_`.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::builder::Resettable;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, Error, FromArgMatches as _, ValueHint};
use kv_config::{
    ConfigError, FileFlag, MemberFile, MemberKind, MemberQuery, Place, Problem, paths, read_switch,
};
use kv_terminal::program;
use kv_terminal::text_file::unquoted;

use super::client::{ADDR, ClientSettings};
use super::help::{self, brief, groups};
use super::setting_name::{SettingName, variable_name};
use super::usage_error::HIDDEN;
use super::{Cli, Command as CliCommand};

/// Commands that run a server.
pub(super) const SERVERS: [&str; 2] = ["node", "cell"];
/// Flags that select the file and its section, so that they cannot stand in it.
pub(super) const SELECTORS: [&str; 2] = ["config", "name"];
/// Keys of `[defaults]` that one kind of member skips unless another setting is on: the kind, the key, and the other
/// setting. For example, `expect = 3` is meant for the servers, unless the nodes hold an election.
const MEANT_FOR_OTHERS: [(MemberKind, &str, &str); 4] = [
    (MemberKind::Node, "expect", "election"),
    (MemberKind::Node, "maxmemory", "cache"),
    (MemberKind::Node, "maxmemory-policy", "cache"),
    (MemberKind::Server, "resp-password-file", "resp"),
];

/// Reason why a command cannot run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// Error in a flag or variable, or a request for help.
    #[error(transparent)]
    Usage(#[from] Error),
    #[error(transparent)]
    File(#[from] ConfigError),
}

/// Parses a command line. Missing flags are taken from the environment, which `variable` reads, and from the
/// file that `--config` names.
pub(crate) fn read(
    mut arguments: Vec<OsString>,
    variable: impl Fn(&str) -> Option<OsString>,
) -> Result<Cli, ReadError> {
    let variable = |name: &str| variable(name).map(trimmed).filter(|value| !value.is_empty());
    let addr = variable(ADDR).map(|addr| addr.to_string_lossy().into_owned());
    let addr = addr.map(|addr| &*addr.leak());
    let parser = parser(addr);
    let (given, missing) = match parser.clone().try_get_matches_from(&arguments) {
        Ok(given) => (given, None),
        // A required flag may be given by a variable or the file.
        Err(error) if error.kind() == ErrorKind::MissingRequiredArgument => {
            (parser.clone().ignore_errors(true).try_get_matches_from(&arguments)?, Some(error))
        }
        Err(error) if brief::is_requested(&error, &arguments) => {
            return Err(brief::replace(error, &arguments).into());
        }
        Err(error) if error.kind() == ErrorKind::DisplayHelp => {
            return Err(documented()
                .try_get_matches_from(&arguments)
                .err()
                .unwrap_or(error)
                .into());
        }
        // The command line is right without the variable.
        Err(error) if self::parser(None).try_get_matches_from(&arguments).is_ok() => {
            return Err(blame_variable(error, ADDR).into());
        }
        Err(error) => return Err(error.into()),
    };
    let is_server = |(name, given): &(&str, &ArgMatches)| {
        SERVERS.contains(name) && given.subcommand().is_none()
    };
    let server = given.subcommand().filter(is_server);
    let server = server.and_then(|(name, given)| Some((parser.find_subcommand(name)?, given)));
    let Some((server, given)) = server else {
        let cli = missing.map_or_else(|| Cli::from_arg_matches(&given), Err)?;
        return Ok(Cli { client: ClientSettings::read(&parser, &given, &variable), ..cli });
    };
    let select = |long: &str| {
        let flag = given.get_raw(long).filter(|_| is_on_command_line(given, long));
        let flag = flag.and_then(|mut values| values.next()).map(OsStr::to_owned);
        flag.or_else(|| variable(&variable_name(long)))
    };
    let file = load_file(&parser, server, select)?;
    let sources = name_sources(server, given, variable);
    let flags = missing_flags(server, given, variable, file.as_ref().map_or(&[], |it| &it.keys))?;
    // The flags go right after the subcommand, because a `--` may follow later.
    arguments.splice(2..2, flags);
    let all = parser.clone().try_get_matches_from(&arguments)?;
    let mut cli = Cli::from_arg_matches(&all)?;
    let args = match &mut cli.command {
        CliCommand::Node(node) => &mut node.server,
        CliCommand::Cell(cell) => &mut cell.server,
        _ => return Ok(cli),
    };
    (args.file, args.sources) = (file, sources);
    args.given = all.subcommand().map(|(_, all)| as_keys(server, all)).unwrap_or_default();
    Ok(cli)
}

/// Flags of a server that are settings, each with its long name.
pub(super) fn settings(server: &Command) -> impl Iterator<Item = (&Arg, &str)> {
    let flags = server.get_arguments().filter_map(|flag| Some((flag, flag.get_long()?)));
    flags.filter(|(flag, long)| !flag.is_hide_set() && !["check", "help"].contains(long))
}

/// Changes the flags of the commands that run a server, and `--http` of those that ask one.
fn change_flags(
    mut all: Command,
    of_server: impl Fn(Arg) -> Arg,
    of_client: &impl Fn(Arg) -> Arg,
) -> Command {
    fn in_clients(command: Command, change: &impl Fn(Arg) -> Arg) -> Command {
        let is_client = !SERVERS.contains(&command.get_name());
        let is_addr = |flag: &Arg| is_client && flag.get_long() == Some("http");
        let command = command.mut_args(|flag| if is_addr(&flag) { change(flag) } else { flag });
        command.mut_subcommands(|command| in_clients(command, change))
    }
    all = all.mut_subcommands(|command| {
        if SERVERS.contains(&command.get_name()) { command.mut_args(&of_server) } else { command }
    });
    in_clients(all, of_client)
}

/// The command line that reads no variables. `addr` is the default of the clients' `--http`.
fn parser(addr: Option<&'static str>) -> Command {
    let with_addr = |flag: Arg| addr.into_iter().fold(flag, Arg::default_value);
    let all = change_flags(help::command(), |flag| flag.env(Resettable::Reset), &with_addr);
    paths::expand_arguments(in_any_case(all))
}

/// The command line for `--help`, which groups the flags of servers and names the variables without their values.
///
/// The variables of servers are known to the references, but are not shown, because one rule gives all their names.
pub(super) fn documented() -> Command {
    let with_variable = |flag: Arg, name: &str| {
        let name: &str = program::variable_name(name).into_owned().leak();
        flag.env(name).hide_env_values(true)
    };
    let named = |flag: Arg| match flag.get_long().map(variable_name) {
        Some(name) if flag.get_long() != Some("check") => with_variable(flag, &name).hide_env(true),
        _ => flag,
    };
    let all = change_flags(help::command(), named, &|flag| with_variable(flag, ADDR));
    all.mut_subcommands(|command| {
        if SERVERS.contains(&command.get_name()) { groups::group_flags(command) } else { command }
    })
}

/// Accepts choices in any letter case, such as `Always` for `always`.
fn in_any_case(command: Command) -> Command {
    let lenient = |flag: Arg| {
        let has_value = flag.get_action().takes_values();
        flag.ignore_case(has_value)
    };
    command.mut_args(lenient).mut_subcommands(in_any_case)
}

/// Reads the settings of a server from the file that `--config` names.
fn load_file(
    all: &Command,
    server: &Command,
    select: impl Fn(&str) -> Option<OsString>,
) -> Result<Option<MemberFile>, ReadError> {
    let Some(path) = select("config") else { return Ok(None) };
    let path = paths::expand(path.as_ref()).map_err(Error::from)?;
    let (kind, other) = match server.get_name() {
        "node" => (MemberKind::Node, "cell"),
        _ => (MemberKind::Server, "node"),
    };
    let [flags, other_flags] = [Some(server), all.find_subcommand(other)].map(|command| {
        let longs = command.into_iter().flat_map(settings).map(|(_, long)| long);
        longs.filter(|long| !SELECTORS.contains(long)).collect::<Vec<_>>()
    });
    let name = select("name").map(|name| name.to_string_lossy().into_owned());
    let query = MemberQuery::new(kind, name.as_deref(), &flags, &other_flags);
    let Some(mut file) = kv_config::load_member(&path, &query)? else { return Ok(None) };
    for (_, key, needed) in MEANT_FOR_OTHERS.into_iter().filter(|(reader, ..)| *reader == kind) {
        let is_on = |text: &str| !text.is_empty() && read_switch(text) != Some(false);
        let in_file = file.keys.iter().find(|key| key.flag == needed);
        let value = select(needed).map(|value| value.to_string_lossy().into_owned());
        let value = value.or_else(|| in_file?.values.first().cloned());
        if file.shared_flags.iter().any(|flag| flag == key) && !value.as_deref().is_some_and(is_on)
        {
            file.keys.retain(|other| other.flag != key);
        }
    }
    Ok(Some(file))
}

/// Converts variables and keys of the file to the flags that the command line lacks.
fn missing_flags(
    server: &Command,
    given: &ArgMatches,
    variable: impl Fn(&str) -> Option<OsString>,
    keys: &[FileFlag],
) -> Result<Vec<OsString>, ReadError> {
    let mut flags = Vec::new();
    for (flag, long) in settings(server).filter(|(flag, _)| !is_given(given, flag)) {
        let name = variable_name(long);
        if let Some(value) = variable(&name) {
            let word = to_flag(server, flag, &value);
            flags.extend(word.map_err(|error| blame_variable(error, &name))?);
        } else if let Some(key) = keys.iter().find(|key| key.flag == long) {
            flags.extend(key_to_flags(server, flag, key)?);
        }
    }
    Ok(flags)
}

/// Names the settings that the command line or the environment gives, by the long names of their flags.
fn name_sources(
    server: &Command,
    given: &ArgMatches,
    variable: impl Fn(&str) -> Option<OsString>,
) -> BTreeMap<String, SettingName> {
    let source = |(flag, long): (&Arg, &str)| {
        let name = match is_given(given, flag) {
            true => SettingName::Flag(long.to_owned()),
            false => {
                variable(&variable_name(long)).map(|_| SettingName::Variable(long.to_owned()))?
            }
        };
        Some((long.to_owned(), name))
    };
    settings(server).filter_map(source).collect()
}

fn is_given(given: &ArgMatches, flag: &Arg) -> bool {
    is_on_command_line(given, flag.get_id().as_str())
}

fn is_on_command_line(given: &ArgMatches, id: &str) -> bool {
    given.value_source(id) == Some(ValueSource::CommandLine)
}

fn is_path(flag: &Arg) -> bool {
    flag.get_value_hint() == ValueHint::AnyPath
}

/// Checks a value and joins it with its flag. `None` for a flag without a value that is switched off.
fn to_flag(server: &Command, flag: &Arg, value: &OsStr) -> Result<Option<OsString>, Error> {
    let mut word = OsString::from(format!("--{}", flag.get_long().unwrap_or_default()));
    if !flag.get_action().takes_values()
        && let Some(is_on) = value.to_str().and_then(read_switch)
    {
        return Ok(is_on.then_some(word));
    }
    word.push("=");
    word.push(value);
    let as_switch = |flag: Arg| flag.action(ArgAction::Set).value_parser(["on", "off"]);
    let server = match flag.get_action().takes_values() {
        true => server.clone(),
        // Fails below, with the values that are possible.
        false => server.clone().mut_arg(flag.get_id(), as_switch),
    };
    match server.try_get_matches_from([OsStr::new(""), &word]) {
        // The required flag may come from another source: all flags are parsed together at the end.
        Err(error) if error.kind() != ErrorKind::MissingRequiredArgument => Err(error),
        _ => Ok(Some(word)),
    }
}

fn key_to_flags(
    server: &Command,
    flag: &Arg,
    key: &FileFlag,
) -> Result<Vec<OsString>, ConfigError> {
    let refuse = |reason: String| {
        let reason = format!("`{}` {reason}", key.flag.replace('-', "_"));
        ConfigError { place: key.place.clone(), problem: Problem::MalformedToml { reason } }
    };
    if key.values.len() > 1 && !matches!(flag.get_action(), ArgAction::Append) {
        return Err(refuse("takes one value, not a list".to_owned()));
    }
    let folder = key.place.file.as_deref().and_then(Path::parent).unwrap_or(Path::new(""));
    let mut flags = Vec::new();
    // An empty value counts as none, as in a variable.
    for text in key.values.iter().filter(|text| !text.is_empty()) {
        // Relative paths in a file are relative to the file's folder.
        let value: OsString =
            match is_path(flag).then(|| paths::expand_flag(&key.flag, folder, text.as_ref())) {
                Some(Ok(path)) => path.into(),
                Some(Err(error)) => {
                    return Err(ConfigError {
                        place: key.place.clone(),
                        problem: Problem::Path(error),
                    });
                }
                None => text.into(),
            };
        let word = to_flag(server, flag, &value).map_err(|error| {
            let fix = match (error.source(), error.get(ContextKind::ValidValue)) {
                (Some(fix), _) => fix.to_string(),
                (None, Some(choices)) => format!("use one of {choices}"),
                (None, None) => error.kind().to_string(),
            };
            // The value of a switch may be a secret, as in `require_token = "TOKEN"`.
            let shown = if flag.get_action().takes_values() { text.as_str() } else { HIDDEN };
            refuse(format!("has `{shown}`: {fix}"))
        });
        flags.extend(word?);
    }
    Ok(flags)
}

/// Converts the flags that were given, from any source, to keys of a file.
fn as_keys(server: &Command, all: &ArgMatches) -> Vec<FileFlag> {
    let key = |(flag, long): (&Arg, &str)| {
        let id = flag.get_id().as_str();
        let text = |value: &OsStr| value.to_string_lossy().into_owned();
        let absolute =
            |path: &PathBuf| text(std::path::absolute(path).as_ref().unwrap_or(path).as_os_str());
        let values = match is_path(flag) {
            true => all.get_many(id)?.map(absolute).collect(),
            false => all.get_raw(id)?.map(text).collect(),
        };
        // A node prints some settings itself, with their defaults.
        let is_printed = server.get_name() == "node" && kv_config::has_own_key(id);
        let is_key = is_given(all, flag) && !SELECTORS.contains(&long) && !is_printed;
        is_key.then(|| FileFlag { flag: long.to_owned(), values, place: Place::default() })
    };
    settings(server).filter_map(key).collect()
}

fn blame_variable(mut error: Error, name: &str) -> Error {
    let name = format!("{} in the environment", program::variable_name(name));
    error.insert(ContextKind::InvalidArg, ContextValue::String(name));
    error
}

/// Removes blanks and quotes around a value.
fn trimmed(value: OsString) -> OsString {
    // A value that is not UTF-8 may be a path, whose blanks are significant.
    match value.to_str() {
        Some(text) => unquoted(text).into(),
        None => value,
    }
}

#[cfg(test)]
mod tests;
