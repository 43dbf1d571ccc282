//! The flags and variables with which every command reaches a server: TLS and the token. Also `--format`.
//!
//! Consul's variables are a fallback, but a shell often has them for a real Consul. Say that `CONSUL_HTTP_ADDR` is
//! `consul:8500`, and a job runs `kv-demo lock` against the cell on this machine. The job must not move its lock to
//! Consul, and Consul's token must not go to the cell. So Consul's address never chooses the server, and without TLS
//! Consul's token goes only to the address that it is meant for.

use std::error::Error;
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::OnceLock;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, value_parser};
use kv_admin::connection;
use kv_admin::members::MembersFormat;
use kv_config::secret::Secret;
use kv_config::{HTTP_TOKEN, SeedAddr, paths, read_switch};
use rumormill_lock::Tls;

use super::values::{self, Scheme};

/// Reads a variable of the environment. Returns `None` if it is unset or empty.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// A flag of all client commands, with the variables that stand in for it.
pub(super) struct ClientFlag {
    long: &'static str,
    pub(super) variable: &'static str,
    consul_variable: &'static str,
    help: &'static str,
}

const CA_FILE: ClientFlag = ClientFlag {
    long: "ca-file",
    variable: "KV_DEMO_CA_FILE",
    consul_variable: "CONSUL_CACERT",
    help: "Authorities that issue the servers' certificates, in PEM, instead of those of the system. An address without \
           http:// then means https://",
};
pub(super) const TOKEN_FILE: ClientFlag = ClientFlag {
    long: "token-file",
    variable: "KV_DEMO_TOKEN_FILE",
    consul_variable: "CONSUL_HTTP_TOKEN_FILE",
    help: "File with the token. KV_DEMO_HTTP_TOKEN or CONSUL_HTTP_TOKEN may hold the token instead",
};
const CLIENT_CERT: ClientFlag = ClientFlag {
    long: "client-cert",
    variable: "KV_DEMO_CLIENT_CERT",
    consul_variable: "CONSUL_CLIENT_CERT",
    help: "Certificate chain of this client, in PEM, for servers that require one",
};
const CLIENT_KEY: ClientFlag = ClientFlag {
    long: "client-key",
    variable: "KV_DEMO_CLIENT_KEY",
    consul_variable: "CONSUL_CLIENT_KEY",
    help: "With --client-cert: file with the private key",
};
const SERVER_NAME: ClientFlag = ClientFlag {
    long: "tls-server-name",
    variable: "KV_DEMO_TLS_SERVER_NAME",
    consul_variable: "CONSUL_TLS_SERVER_NAME",
    help: "Name to expect in the servers' certificates, instead of the host of each address",
};
pub(super) const FLAGS: [ClientFlag; 5] =
    [CA_FILE, TOKEN_FILE, CLIENT_CERT, CLIENT_KEY, SERVER_NAME];

/// Variable with the default of `--http` for all commands that ask a server.
pub(super) const ADDR: &str = "KV_DEMO_ADDR";
const CONSUL_ADDR: &str = "CONSUL_HTTP_ADDR";

/// The choices that every client command offers. A process runs one command, so they hold for the whole process.
#[derive(Clone, Copy, Debug, Default)]
struct Choices {
    format: MembersFormat,
    /// Whether neither a flag nor a variable gives the address.
    has_default_addr: bool,
}

static CHOICES: OnceLock<Choices> = OnceLock::new();

/// Returns the value of `--format`.
pub(super) fn format() -> MembersFormat {
    CHOICES.get().map(|choices| choices.format).unwrap_or_default()
}

pub(super) fn is_json() -> bool {
    format() == MembersFormat::Json
}

/// Returns whether the user has left the address to its default.
pub(super) fn has_default_addr() -> bool {
    CHOICES.get().is_some_and(|choices| choices.has_default_addr)
}

/// Adds `--format` to a client command, unless the command defines that flag itself.
fn add_format(command: Command, is_global: bool) -> Command {
    if command.get_arguments().any(|flag| flag.get_id() == "format") {
        return command;
    }
    let flag = Arg::new("format").long("format").value_name("FORMAT").global(is_global);
    let flag = flag.value_parser(value_parser!(MembersFormat)).default_value("table");
    let flag = match command.get_name() {
        "lock" | "run" => {
            flag.help("Accepted as by all commands. The output of COMMAND is never changed")
        }
        "chat" => flag.help("With --cell: output format").requires("cell"),
        _ => flag.help("Output format"),
    };
    command.arg(flag)
}

/// Adds [`FLAGS`] and `--format` to every command that asks a server.
pub(super) fn add_flags(command: Command) -> Command {
    let command = command.mut_subcommands(add_flags);
    let addr_flag = match command.get_name() {
        // Their `--http` is an address to listen on.
        "node" | "cell" => return command,
        "chat" => "cell",
        _ => "http",
    };
    let addr = command.get_arguments().find(|flag| flag.get_long() == Some(addr_flag));
    let Some(is_global) = addr.map(Arg::is_global_set) else { return command };
    add_format(command, is_global).args(FLAGS.map(
        |ClientFlag { long, variable, consul_variable, help }| {
            let flag = Arg::new(long).long(long).global(is_global).help_heading("TLS and token");
            let flag = flag.help(format!("{help} [env: {variable}, {consul_variable}]"));
            match long == SERVER_NAME.long {
                true => flag.value_name("NAME").value_parser(value_parser!(OsString)),
                false => flag.value_name("FILE").value_parser(value_parser!(PathBuf)),
            }
        },
    ))
}

/// Returns the address in Consul's variables and whether it asks for TLS.
fn consul_addr(variable: Variables<'_>) -> (Option<String>, bool) {
    let addr = variable(CONSUL_ADDR).map(|addr| addr.to_string_lossy().into_owned());
    let is_ssl = variable("CONSUL_HTTP_SSL").and_then(|it| read_switch(&it.to_string_lossy()));
    let is_https = addr.as_deref().is_some_and(|it| Scheme::split(it).0 == Some(Scheme::Https));
    (addr, is_https || is_ssl == Some(true))
}

/// A value, with the flag or variable that gave it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Setting {
    source: String,
    value: OsString,
}

impl Setting {
    fn path(&self) -> Result<PathBuf, String> {
        paths::expand(self.value.as_ref()).map_err(|error| self.blame(&error))
    }

    fn secret_path(&self) -> Result<PathBuf, String> {
        paths::find_secret("".as_ref(), self.value.as_ref()).map_err(|error| self.blame(&error))
    }

    fn blame(&self, error: &dyn Error) -> String {
        format!("{}: {error}", self.source)
    }
}

/// The TLS settings and the token of a client command, as its flags and variables give them.
#[derive(Debug, Default)]
pub(crate) struct ClientSettings {
    choices: Choices,
    uses_tls: bool,
    /// Whether one address begins with `http://` and another with `https://`.
    has_mixed_schemes: bool,
    /// Whether this process is a helper of `lock` or `run`.
    is_helper: bool,
    ca_file: Option<Setting>,
    client_cert: Option<Setting>,
    client_key: Option<Setting>,
    server_name: Option<Setting>,
    /// The source of the token, and the token or the error of its path.
    token: Option<(String, Result<Secret, String>)>,
}

/// Returns the values of an argument as they were written. The command may lack the argument.
fn raw_values(given: &ArgMatches, id: &str) -> Option<Vec<OsString>> {
    Some(given.try_get_raw(id).ok()??.map(ToOwned::to_owned).collect())
}

impl ClientSettings {
    /// Reads the settings of the command that `given` selects from `parser`. Returns `None` if it asks no server.
    pub(super) fn read(
        mut parser: &Command,
        mut given: &ArgMatches,
        variable: Variables<'_>,
    ) -> Option<Self> {
        let mut is_client = false;
        while let Some((name, inner)) = given.subcommand() {
            (parser, given) = (parser.find_subcommand(name)?, inner);
            is_client |= parser.get_arguments().any(|flag| flag.get_id() == CLIENT_KEY.long);
        }
        // Each of the arguments before `http` replaces that flag.
        let ids = ["addr", "addrs", "config", "cell", "http"];
        let (id, addrs) = ids
            .into_iter()
            .filter(|_| is_client)
            .find_map(|id| Some((id, raw_values(given, id)?)))?;
        let addrs: Vec<_> = addrs.iter().map(|addr| addr.to_string_lossy().into_owned()).collect();
        let choices = Choices {
            format: given.try_get_one("format").ok().flatten().copied().unwrap_or_default(),
            has_default_addr: given.value_source(id) == Some(ValueSource::DefaultValue)
                && variable(ADDR).is_none(),
        };
        Some(Self { choices, ..Self::for_addrs(&addrs, given, variable) })
    }

    fn for_addrs(addrs: &[String], given: &ArgMatches, variable: Variables<'_>) -> Self {
        let from_variable =
            |name: &str| Some(Setting { source: name.to_owned(), value: variable(name)? });
        let own = |flag: &ClientFlag| match raw_values(given, flag.long).and_then(|mut it| it.pop())
        {
            Some(value) => Some(Setting { source: format!("--{}", flag.long), value }),
            None => from_variable(flag.variable),
        };
        let any = |flag: &ClientFlag| own(flag).or_else(|| from_variable(flag.consul_variable));
        let has_scheme = |scheme| addrs.iter().any(|addr| Scheme::split(addr).0 == Some(scheme));
        // Whoever names a CA file expects TLS, and must not send a token in clear for having left out the scheme.
        let expects_tls = [CA_FILE, CLIENT_CERT, SERVER_NAME].iter().any(|it| own(it).is_some());
        let uses_tls = has_scheme(Scheme::Https) || expects_tls && !has_scheme(Scheme::Http);
        let from_file = |file: Setting| (file.source.clone(), file.secret_path().map(Secret::File));
        let from_text = |text: Setting| {
            (text.source, Ok(Secret::Text(text.value.to_string_lossy().into_owned().into())))
        };
        let own_token = own(&TOKEN_FILE).map(from_file);
        let own_token = own_token.or_else(|| from_variable(HTTP_TOKEN).map(from_text));
        let takes_consul_token = uses_tls || is_consul_addr(addrs, variable);
        let consul_token = from_variable(TOKEN_FILE.consul_variable).map(from_file);
        let consul_token =
            consul_token.or_else(|| from_variable("CONSUL_HTTP_TOKEN").map(from_text));
        Self {
            choices: Choices::default(),
            uses_tls,
            has_mixed_schemes: has_scheme(Scheme::Https) && has_scheme(Scheme::Http),
            is_helper: raw_values(given, "part").is_some(),
            ca_file: any(&CA_FILE),
            client_cert: any(&CLIENT_CERT),
            client_key: any(&CLIENT_KEY),
            server_name: any(&SERVER_NAME),
            token: own_token.or(consul_token.filter(|_| takes_consul_token)),
        }
    }

    /// Reads the files, and applies the settings to all clients of this process.
    ///
    /// # Errors
    ///
    /// One line that names the flag or variable, and the fix.
    pub(crate) fn apply(&self) -> Result<(), String> {
        CHOICES.get_or_init(|| self.choices);
        if self.has_mixed_schemes {
            return Err(
                "the addresses mix http:// and https://: name only the servers of one kind"
                    .to_owned(),
            );
        }
        let (tls, token) = (self.uses_tls.then(|| self.read_tls()).transpose(), self.read_token());
        if self.is_helper {
            // A helper must start the user's command even if a file was a pipe, which only the first process could
            // read. It needs a server only to clean up after a killed parent, and a timeout does that too.
            let tls = tls.unwrap_or_else(|_| Some(Tls::default()));
            connection::configure(tls, token.unwrap_or_default().map(Into::into));
            return Ok(());
        }
        connection::configure(tls?, token?.map(Into::into));
        Ok(())
    }

    fn read_tls(&self) -> Result<Tls, String> {
        let mut tls = Tls::default();
        if let Some(file) = &self.ca_file {
            tls = tls.with_ca_file(file.path()?).map_err(|error| file.blame(&error))?;
        }
        if let Some(name) = &self.server_name {
            let named = tls.with_server_name(&name.value.to_string_lossy());
            tls = named.map_err(|error| name.blame(&error))?;
        }
        match (&self.client_cert, &self.client_key) {
            (None, None) => Ok(tls),
            (Some(cert), Some(key)) => tls
                .with_client_certificate(cert.path()?, key.secret_path()?)
                .map_err(|error| format!("{} and {}: {error}", cert.source, key.source)),
            (Some(alone), None) | (None, Some(alone)) => Err(format!(
                "{} alone is not enough: give both --client-cert and --client-key",
                alone.source
            )),
        }
    }

    fn read_token(&self) -> Result<Option<String>, String> {
        let Some((source, secret)) = &self.token else { return Ok(None) };
        // The file may be a pipe, so it is read once, and the text is checked.
        let token = secret.as_ref().map_err(String::clone)?.text().and_then(|text| {
            text.clone().map_or(Secret::None, Secret::Text).read_token()?;
            Ok(text.map(|text| text.as_str().to_owned()))
        });
        match token {
            // A file that was meant for Consul must not break a command that works without a token.
            Err(_) if !self.uses_tls && source.starts_with("CONSUL_") => Ok(None),
            token => token.map_err(|error| format!("{source}: {error}")),
        }
    }
}

/// Returns whether Consul's clients would send their token without TLS to one of these addresses. Without
/// `CONSUL_HTTP_ADDR` they ask this machine.
fn is_consul_addr(addrs: &[String], variable: Variables<'_>) -> bool {
    let parse = |addr: &String| values::http_addr(addr).ok();
    let is_local = |addr: SeedAddr| {
        addr.host == "localhost" || addr.socket_addr().is_some_and(|addr| addr.ip().is_loopback())
    };
    match consul_addr(variable) {
        (_, true) => false,
        (Some(consul), false) => parse(&consul)
            .is_some_and(|consul| addrs.iter().filter_map(parse).any(|it| it == consul)),
        (None, false) => addrs.iter().all(|addr| parse(addr).is_some_and(is_local)),
    }
}
