//! `kv-demo import`.

use std::error::Error;
use std::ffi::OsStr;
use std::io::{self, BufRead as _, Write as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use clap::Args;
use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use kv_config::{RESP_PASSWORD, SeedAddr};
use kv_import::{DatabaseChoice, Endpoint, Import, Intent, MissingKey, Outcome};
use kv_terminal::exit::ChangeOutput;
use kv_terminal::signals;
use kv_terminal::terminal::escape;

use super::server::secret;
use super::values;

/// Default port of Redis.
const PORT: u16 = 6379;
/// Environment variable with the password of the source.
pub(super) const PASSWORD: &str = "KV_DEMO_IMPORT_PASSWORD";
/// Maximum number of missing keys that are listed.
const NAMED_MAX: usize = 20;

#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// Source: a running Redis, Valkey or KeyDB, the master, not a replica. USER is a user of its ACL
    #[arg(value_name = "redis://[USER@]HOST[:PORT]", value_parser = SourceParser)]
    from: Source,
    /// Target: the Redis port of a cell's server or of a node, as given there by --resp
    #[arg(long, value_name = "HOST:PORT", value_parser = target)]
    to: SeedAddr,
    /// File with the password of the source. The variable KV_DEMO_IMPORT_PASSWORD may hold the
    /// password itself
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// File with the password of --to. The variable KV_DEMO_RESP_PASSWORD may hold the password itself
    #[arg(long, value_name = "FILE")]
    to_password_file: Option<PathBuf>,
    /// Import only database N of the source, into the database with the same number or into M. A node has
    /// only one database
    #[arg(long, value_name = "N[:M]", value_parser = database)]
    database: Option<DatabaseChoice>,
    /// First delete all keys of the cell, or of the database that --database names; keys of a node are replaced by imported keys with the same names
    #[arg(long)]
    replace: bool,
    /// Keep the keys of --to, except those with the same names: for masters of a cluster, one after the other
    #[arg(long, conflicts_with = "replace")]
    add: bool,
    /// Leave behind what --to cannot hold: keys, parts of values such as the expiry of a field, and functions. They are listed before the copy begins
    #[arg(long)]
    partial: bool,
    /// No client writes to the source any more: needed if the import cannot stop writes there
    #[arg(long)]
    stopped: bool,
    /// Switch over as soon as all keys are copied and compared, without waiting for Enter
    #[arg(long)]
    switch: bool,
}

/// Address of the source, and the name of the user.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Source {
    user: Option<String>,
    addr: String,
}

/// Parser whose errors do not repeat the value, as those of clap do: it may contain a password.
#[derive(Clone, Copy, Debug)]
struct SourceParser;

impl TypedValueParser for SourceParser {
    type Value = Source;

    fn parse_ref(
        &self,
        command: &clap::Command,
        _: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Source, clap::Error> {
        let refuse = |why| format!("invalid address of the source: {why}");
        source(&value.to_string_lossy())
            .map_err(|why| command.clone().error(ErrorKind::ValueValidation, refuse(why)))
    }
}

/// Parses `redis://[USER@]HOST[:PORT]`; the scheme may be omitted.
fn source(text: &str) -> Result<Source, String> {
    if text.starts_with("rediss://") {
        return Err("TLS is not spoken here: name a port without it, or the end of a tunnel".into());
    }
    let authority = text.strip_prefix("redis://").unwrap_or(text).trim_end_matches('/');
    let (user, addr) =
        authority.rsplit_once('@').map_or((None, authority), |(user, addr)| (Some(user), addr));
    // Some clients take the password from a query, as in `redis://HOST?password=…`.
    if user.is_some_and(|user| user.contains(':')) || authority.contains('?') {
        return Err(
            "everybody on this machine can read a password here: put it into --password-file"
                .into(),
        );
    }
    if let Some((addr, database)) = addr.split_once('/') {
        return Err(format!(
            "name the server alone, {addr}, and the database with --database {database}"
        ));
    }
    if addr.is_empty() || user == Some("") {
        return Err("name a server, such as redis://10.0.0.5:6379".into());
    }
    Ok(Source { user: user.map(str::to_owned), addr: with_port(addr) })
}

/// Parses `N` or `N:M`.
fn database(text: &str) -> Result<DatabaseChoice, String> {
    let number =
        |text: &str| text.parse().map_err(|_| "name databases by their numbers: 3, or 3:0");
    let (from, to) = text.split_once(':').map_or((text, None), |(from, to)| (from, Some(to)));
    Ok(DatabaseChoice { from: number(from)?, to: to.map(number).transpose()? })
}

fn target(text: &str) -> Result<SeedAddr, String> {
    values::http_addr(&with_port(text))
}

fn with_port(addr: &str) -> String {
    let has_port = addr.rsplit_once(':').is_some_and(|(host, port)| {
        port.parse::<u16>().is_ok() && (!host.contains(':') || host.ends_with(']'))
    });
    if has_port { addr.to_owned() } else { format!("{addr}:{PORT}") }
}

impl ImportArgs {
    pub(crate) fn run(&self) -> Result<(), Box<dyn Error>> {
        let password = |flag, file: Option<&PathBuf>, variable| {
            let password = secret(file, variable).text();
            let password = password.map_err(|error| format!("{flag} or {variable}: {error}"))?;
            Ok::<_, Box<dyn Error>>(password.map(|text| text.to_string()))
        };
        let Source { user, addr } = self.from.clone();
        let import = Import {
            from: Endpoint {
                addr,
                user,
                password: password("--password-file", self.password_file.as_ref(), PASSWORD)?,
            },
            to: Endpoint {
                addr: self.to.to_string(),
                user: None,
                password: password(
                    "--to-password-file",
                    self.to_password_file.as_ref(),
                    RESP_PASSWORD,
                )?,
            },
            database: self.database,
            replaces: self.replace,
            adds: self.add,
            is_partial: self.partial,
        };
        let ends = Arc::new(AtomicBool::new(false));
        let switches = Arc::new(AtomicBool::new(self.switch));
        signals::on_stop({
            let ends = Arc::clone(&ends);
            move |_| ends.store(true, Ordering::Relaxed)
        })?;
        if !self.switch {
            writeln!(ChangeOutput, "Press Enter to switch over, Ctrl-C to end.")?;
            let switches = Arc::clone(&switches);
            thread::spawn(move || {
                // Without a terminal, the import follows the source until it is stopped.
                if io::stdin().lock().read_line(&mut String::new()).is_ok_and(|len| len > 0) {
                    switches.store(true, Ordering::Relaxed);
                } else {
                    // Nobody may read the output either.
                    let _ = writeln!(
                        io::stdout(),
                        "The input has ended, so this import only follows the source: to switch over, run it with --switch."
                    );
                }
            });
        }
        let intent = || match (ends.load(Ordering::Relaxed), switches.load(Ordering::Relaxed)) {
            (true, _) => Intent::Stop,
            (false, true) => Intent::Switch,
            (false, false) => Intent::Follow,
        };
        let mut out = io::stdout();
        match import.run(intent, |line| drop(writeln!(out, "{line}")))? {
            Some(outcome) => self.tell(&outcome),
            None => {
                Err(format!("ended: {} is as it was; --replace begins again", self.from.addr)
                    .into())
            }
        }
    }

    /// Reports the result. Returns an error unless every key was copied, or was listed as unsupported before
    /// the copy and accepted by the user.
    fn tell(&self, outcome: &Outcome) -> Result<(), Box<dyn Error>> {
        let Outcome { keys: (theirs, ours), silence, reopening, missing, omissions } = outcome;
        let (from, to) = (&self.from.addr, &self.to);
        let mut out = ChangeOutput;
        writeln!(out, "{to} has {ours} keys, {from} has {theirs}")?;
        for MissingKey { db, key, cause, .. } in missing.iter().take(NAMED_MAX) {
            let key = escape(&String::from_utf8_lossy(key)).to_string();
            writeln!(out, "not taken over: {key} in database {db} ({cause})")?;
        }
        if missing.len() > NAMED_MAX {
            writeln!(out, "and {} others", missing.len() - NAMED_MAX)?;
        }
        for line in omissions {
            writeln!(out, "{}", escape(line))?;
        }
        if let Some(commands) = reopening {
            let (host, port) = from.rsplit_once(':').unwrap_or((from, "6379"));
            let ms = silence.as_millis();
            writeln!(
                out,
                "{from} takes no more writes; the last ones came over in {ms} ms. Have programs use {to} now. To go back:"
            )?;
            for command in commands {
                let words: Vec<_> =
                    command.iter().map(|word| String::from_utf8_lossy(word)).collect();
                writeln!(
                    out,
                    "  redis-cli -h {host} -p {port} {}",
                    words.join(" ").to_lowercase()
                )?;
            }
        }
        let count = missing.iter().filter(|missing| !(self.partial && missing.was_listed)).count();
        if count > 0 {
            let end = if reopening.is_some() {
                "they are at the old server alone".to_owned()
            } else {
                format!(
                    "{from} goes on. Give {to} a greater --maxmemory if it is full, or add --partial to leave behind what it cannot hold"
                )
            };
            return Err(format!("{to} cannot keep {count} keys: {end}").into());
        }
        if reopening.is_some() {
            return Ok(());
        } else if self.stopped {
            writeln!(out, "nobody has written meanwhile. Have programs use {to} now")?;
            return Ok(());
        }
        Err(format!(
            "{from} has the same keys, but cannot be closed from here, and what is still written there would be lost: \
             stop who writes, then import again with --replace --stopped"
        )
        .into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_a_server_without_its_password() {
        for (text, user, addr) in [
            ("redis://10.0.0.5:7000", None, "10.0.0.5:7000"),
            ("redis://cache/", None, "cache:6379"),
            ("[::1]", None, "[::1]:6379"),
            ("localhost:6380", None, "localhost:6380"),
            ("redis://ann@cache", Some("ann".to_owned()), "cache:6379"),
        ] {
            assert_eq!(source(text).unwrap(), Source { user, addr: addr.to_owned() });
        }
        assert_eq!(database("3").unwrap(), DatabaseChoice { from: 3, to: None });
        assert_eq!(database("20:3").unwrap(), DatabaseChoice { from: 20, to: Some(3) });
        assert!(database("a").is_err());
        assert_eq!(target("cache").unwrap().to_string(), "cache:6379");
        for text in [
            "redis://:secret@cache",
            "ann:secret@cache",
            "rediss://cache",
            "redis://",
            "redis://cache/3",
        ] {
            let command = clap::Command::new("import");
            let error = SourceParser.parse_ref(&command, None, text.as_ref()).unwrap_err();
            assert!(!error.to_string().contains("secret"), "{error}");
        }
    }
}
