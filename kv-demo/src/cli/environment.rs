//! Sources of settings: the command line, then environment variables, then the configuration file.
//!
//! Each flag of a server, such as `--data-dir`, is also the variable `KV_DEMO_DATA_DIR` and the key `data_dir`.
//! Both are converted to flags here, so that one parser checks all three. Clap does not read the variables: it
//! would accept empty ones, which templates and service managers leave where no value is intended, and would
//! name the flag instead of the variable in errors.

use std::error::Error as _;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::builder::Resettable;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, Error, FromArgMatches as _, ValueHint};
use kv_demo::config::names::nearest;
use kv_demo::config::text_file::{expand_home, unquoted};
use kv_demo::config::{
    self, ConfigError, FileFlag, HTTP_TOKEN, NodeFile, Place, Problem, RESP_PASSWORD, read_switch,
};

use super::client::{self, ADDR, ClientSettings};
use super::{Cli, help, import};

/// Beginning of the names of all variables.
const PREFIX: &str = "KV_DEMO_";
/// Commands that run a server.
const SERVERS: [&str; 2] = ["node", "cell"];
/// Flags that select the file and its section, so that they cannot stand in it.
const SELECTORS: [&str; 2] = ["config", "name"];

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
///
/// # Errors
///
/// [`ReadError`]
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
    let (flags, file) = missing_flags(server, given, variable)?;
    // The flags go right after the subcommand, because a `--` may follow later.
    arguments.splice(2..2, flags);
    let all = parser.clone().try_get_matches_from(&arguments)?;
    let mut cli = Cli::from_arg_matches(&all)?;
    if let (super::Command::Node(node), Some((_, all))) = (&mut cli.command, all.subcommand()) {
        (node.file, node.given) = (file, as_keys(server, all));
    }
    Ok(cli)
}

/// Flags of a server that are settings, each with its long name.
fn settings(server: &Command) -> impl Iterator<Item = (&Arg, &str)> {
    let flags = server.get_arguments().filter_map(|flag| Some((flag, flag.get_long()?)));
    flags.filter(|(flag, long)| !flag.is_hide_set() && !["check", "help"].contains(long))
}

fn variable_name(long: &str) -> String {
    format!("{PREFIX}{}", long.replace('-', "_").to_uppercase())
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
    in_any_case(change_flags(help::command(), |flag| flag.env(Resettable::Reset), &with_addr))
}

/// The command line for `--help`, which names the variables without their values.
fn documented() -> Command {
    let named = |flag: Arg| match flag.get_long() {
        None | Some("check") => flag,
        Some(long) => {
            let name: &str = variable_name(long).leak();
            flag.env(name).hide_env_values(true)
        }
    };
    change_flags(help::command(), named, &|flag| flag.env(ADDR).hide_env_values(true))
}

/// Accepts choices in any letter case, such as `Always` for `always`.
fn in_any_case(command: Command) -> Command {
    let lenient = |flag: Arg| {
        let has_value = flag.get_action().takes_values();
        flag.ignore_case(has_value)
    };
    command.mut_args(lenient).mut_subcommands(in_any_case)
}

/// Converts variables and keys of the file to the flags that the command line lacks. Also returns what the
/// file of a node says in keys of its own.
fn missing_flags(
    server: &Command,
    given: &ArgMatches,
    variable: impl Fn(&str) -> Option<OsString>,
) -> Result<(Vec<OsString>, Option<NodeFile>), ReadError> {
    let select = |long: &str| {
        let flag = given.get_raw(long).and_then(|mut values| values.next());
        flag.map(OsStr::to_owned).or_else(|| variable(&variable_name(long)))
    };
    let longs = settings(server).map(|(_, long)| long).filter(|long| !SELECTORS.contains(long));
    let longs: Vec<&str> = longs.collect();
    let (file, keys) = match (select("config").map(PathBuf::from), select("name")) {
        (Some(path), Some(name)) if server.get_name() == "node" => {
            let (file, keys) = config::load_with_flags(&path, &name.to_string_lossy(), &longs)?;
            (Some(file), keys)
        }
        (Some(path), name) if server.get_name() == "cell" && config::is_toml(&path) => {
            (None, config::load_flags(&path, name.as_deref().and_then(OsStr::to_str), &longs)?)
        }
        _ => (None, Vec::new()),
    };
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
    Ok((flags, file))
}

fn is_given(given: &ArgMatches, flag: &Arg) -> bool {
    given.value_source(flag.get_id().as_str()) == Some(ValueSource::CommandLine)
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
    word.push(if is_path(flag) { expand_home(value.as_ref()).into() } else { value.to_owned() });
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
        let path = || folder.join(expand_home(text.as_ref())).into();
        let value: OsString = if is_path(flag) { path() } else { text.into() };
        let word = to_flag(server, flag, &value).map_err(|error| {
            let fix = match (error.source(), error.get(ContextKind::ValidValue)) {
                (Some(fix), _) => fix.to_string(),
                (None, Some(choices)) => format!("use one of {choices}"),
                (None, None) => error.kind().to_string(),
            };
            refuse(format!("has `{text}`: {fix}"))
        });
        flags.extend(word?);
    }
    Ok(flags)
}

/// Converts the flags that were given, from any source, to keys of a file.
fn as_keys(server: &Command, all: &ArgMatches) -> Vec<FileFlag> {
    let key = |(flag, long): (&Arg, &str)| {
        let id = flag.get_id().as_str();
        let text = |value: &OsStr| {
            let path = std::path::absolute(value).ok().filter(|_| is_path(flag));
            path.as_deref().map_or(value, Path::as_os_str).to_string_lossy().into_owned()
        };
        let values = all.get_raw(id)?.map(text).collect();
        let is_key = is_given(all, flag) && !SELECTORS.contains(&long) && !config::has_own_key(id);
        is_key.then(|| FileFlag { flag: long.to_owned(), values, place: Place::default() })
    };
    settings(server).filter_map(key).collect()
}

fn blame_variable(mut error: Error, name: &str) -> Error {
    let name = format!("{name} in the environment");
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

/// Returns a warning for each variable in `names` that begins as ours do, and that no command reads.
pub(crate) fn unknown_variables(names: &[String]) -> Vec<String> {
    let all = help::command();
    let servers = SERVERS.iter().filter_map(|name| all.find_subcommand(name));
    let mut known: Vec<_> = servers.flat_map(settings).map(|(_, it)| variable_name(it)).collect();
    known.extend([ADDR, HTTP_TOKEN, RESP_PASSWORD, import::PASSWORD].map(str::to_owned));
    known.extend(client::FLAGS.map(|flag| flag.variable.to_owned()));
    // Kubernetes sets NAME_SERVICE_HOST, NAME_PORT and others for each service, such as kv-demo.
    let services = || names.iter().filter_map(|name| name.strip_suffix("SERVICE_HOST"));
    let is_of_service = |name: &str| {
        let mut rests = services().filter_map(|service| name.strip_prefix(service));
        rests.any(|rest| rest.starts_with("PORT") || rest.starts_with("SERVICE_"))
    };
    let warn = |name: &String| {
        let plain = name.to_uppercase().replace('-', "_");
        let rest = plain.strip_prefix(PREFIX)?;
        let near = nearest(rest, known.iter().map(|name| &name[PREFIX.len()..]));
        let fix = near.map_or_else(
            || "`kv-demo node --help` names the variables".to_owned(),
            |near| format!("did you mean {PREFIX}{near}?"),
        );
        Some(format!("the variable {name} is unknown and ignored: {fix}"))
    };
    let unknown = names.iter().filter(|name| !known.contains(name) && !is_of_service(name));
    unknown.filter_map(warn).collect()
}

#[cfg(test)]
mod tests;
