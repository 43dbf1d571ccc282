//! Flags for named tokens and the audit log, and `kv-demo token`.

use std::error::Error;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args, Subcommand};
use kv_common::access::{Access, AccessFile, AuditFormat, AuditLog, NewToken, Prefixes, Rules};
use kv_config::server_options::LogFormat;
use kv_terminal::output_file::{make_private, redirected_file};
use kv_terminal::text_file;

use super::secret_error::UnusableSecret;

/// Maximum size of the access file in bytes, which is enough for some 20 000 tokens.
const FILE_LEN_MAX: u64 = 4 << 20;

type Outcome<T> = Result<T, Box<dyn Error>>;

#[derive(Clone, Debug, Args)]
pub(crate) struct AccessArgs {
    /// File of named tokens and their rules, for HTTP and Redis; `kv-demo token create` prints its entries. Every client
    /// then needs a token, also on this machine. The file is reloaded when it changes, and on SIGHUP
    #[arg(long, value_name = "FILE")]
    pub(super) access_file: Option<PathBuf>,
    /// File that gets a line for each change and each refusal, or - for standard output. It is reopened on SIGHUP
    #[arg(long, value_name = "FILE")]
    audit_log: Option<PathBuf>,
}

impl AccessArgs {
    /// Checks the access file, without creating the audit log.
    pub(crate) fn check(&self) -> Outcome<Access> {
        Ok(Access::new(self.open_file()?, None))
    }

    /// Loads the access file and opens the audit log.
    pub(crate) fn open(&self, format: Option<LogFormat>) -> Outcome<Access> {
        let format = match format {
            Some(LogFormat::Json) => AuditFormat::Json,
            _ => AuditFormat::Text,
        };
        let open_log = |path: &Path| {
            AuditLog::open(path, format).map_err(|error| {
                format!(
                    "--audit-log {} cannot be opened ({error}): name a file in a directory that the server may write to",
                    path.display()
                )
            })
        };
        Ok(Access::new(self.open_file()?, self.audit_log.as_deref().map(open_log).transpose()?))
    }

    fn open_file(&self) -> Outcome<Option<AccessFile>> {
        let Some(path) = &self.access_file else { return Ok(None) };
        let file = AccessFile::open(path, read_access_file);
        Ok(Some(file.map_err(|error| UnusableSecret(error.to_string()))?))
    }
}

fn read_access_file(path: &Path) -> Result<String, String> {
    // A pipe is empty when it is read for the second time, which would revoke every token.
    if path.metadata().is_ok_and(|about| !about.is_file()) {
        return Err("is not a regular file: name a file that the server can read again".to_owned());
    }
    text_file::read(path, FILE_LEN_MAX).map_err(|error| error.to_string())
}

#[derive(Debug, Args)]
pub(crate) struct TokenArgs {
    #[command(subcommand)]
    command: TokenCommand,
}

#[derive(Debug, Subcommand)]
enum TokenCommand {
    /// Generate a token, and print its entry for the access file.
    #[command(long_about = super::help::TOKEN)]
    Create(CreateArgs),
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("rules").required(true).multiple(true))]
struct CreateArgs {
    /// Name of the token in the audit log, and its user name for Redis' AUTH
    name: String,
    /// Allow reading the keys, locks and channels that begin with PREFIX; may be repeated. '' stands for all
    #[arg(long, value_name = "PREFIX", group = "rules")]
    read_keys: Vec<String>,
    /// Allow reading and changing the keys, locks and channels that begin with PREFIX; may be repeated
    #[arg(long, value_name = "PREFIX", group = "rules")]
    write_keys: Vec<String>,
    /// Allow looking up the services whose names begin with PREFIX; may be repeated. '' stands for all
    #[arg(long, value_name = "PREFIX", group = "rules")]
    read_services: Vec<String>,
    /// Allow looking up, registering and deregistering the services whose names begin with PREFIX; may be repeated
    #[arg(long, value_name = "PREFIX", group = "rules")]
    write_services: Vec<String>,
    /// Forbid HTTP and TCP checks, with which the token's holder could send requests from a node's machine
    #[arg(long)]
    no_network_checks: bool,
    /// Allow reading metrics, members and the state of servers
    #[arg(long, group = "rules")]
    metrics: bool,
    /// Allow changing members, voters and encryption keys. Whoever can install a key can become a member, so give this
    /// to administrators only
    #[arg(long, group = "rules")]
    operate: bool,
    /// Save the token in a new file that only you can read, instead of showing it
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

impl TokenArgs {
    pub(crate) fn run(self) -> Outcome<()> {
        let TokenCommand::Create(args) = self.command;
        let rules = Rules {
            read_keys: Prefixes::new(args.read_keys),
            write_keys: Prefixes::new(args.write_keys),
            read_services: Prefixes::new(args.read_services),
            write_services: Prefixes::new(args.write_services),
            denies_network_checks: args.no_network_checks,
            metrics: args.metrics,
            operate: args.operate,
        };
        let random = rumormill_mio::entropy();
        let random =
            random.map_err(|error| format!("the system gives no random bytes: {error}"))?;
        let token = NewToken::new(&args.name, &rules, random)?;
        if args.token_file.is_none() {
            redirected_file(io::stderr()).inspect(make_private);
        }
        // A file with content is an access file that a server may be reading as another user, and so keeps its mode.
        let is_empty = |file: &File| file.metadata().is_ok_and(|about| about.len() == 0);
        redirected_file(io::stdout()).filter(is_empty).inspect(make_private);
        // The token is saved first, so that a failure leaves no entry whose token nobody has.
        match &args.token_file {
            Some(path) => save_token(path, &token.secret).map_err(|error| {
                format!(
                    "the token cannot be saved in {} ({error}): name a new file",
                    path.display()
                )
            })?,
            None => writeln!(
                io::stderr(),
                "The token of {} is shown only this once: {}",
                args.name,
                token.secret
            )
            .map_err(|error| format!("the token cannot be shown ({error}): use --token-file"))?,
        }
        // Other commands treat a closed pipe as success. Here the lost entry cannot be printed again, so the error is
        // turned into text, which hides its kind from that rule.
        let mut out = io::stdout().lock();
        out.write_all(token.entry.as_bytes()).and_then(|()| out.flush()).map_err(|error| {
            let saved = args.token_file.map(|path| format!("delete {}, and ", path.display()));
            let saved = saved.unwrap_or_default();
            format!("the entry for the access file is lost ({error}), so no server will accept the token: {saved}create the token again").into()
        })
    }
}

/// Writes a token to a new file. An existing file is never replaced, because it may hold the only copy of a token.
fn save_token(path: &Path, secret: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.write(true).create_new(true).open(path)?;
    writeln!(file, "{secret}")?;
    file.sync_all()
}
