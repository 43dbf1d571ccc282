//! The message with which a member refuses to start without a place for its data, or with a port open to strangers.
//!
//! For many users this message is the first thing that the program says.
//! The message therefore names everything that is missing at once, and suggests commands that can be pasted.

use std::fmt;
use std::path::Path;

use kv_common::escape::shell_word;
use kv_config::exposure::{Credential, Exposure, Insecure, OpenPort, Port, PortKind};
use kv_config::{Seed, SeedPlace};

use super::usage_error::HIDDEN;

/// The kind of member that the user has tried to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Node,
    Server,
    Chat,
}

/// The settings that decide whether a member may start.
#[derive(Debug)]
pub(super) struct StartSettings {
    pub(super) role: Role,
    pub(super) exposure: Exposure,
    pub(super) seeds: Vec<Seed>,
    /// Whether the member has not been told where its data lives.
    pub(super) lacks_storage: bool,
    /// Whether the message may suggest `kv-demo node --dev`.
    pub(super) allows_trial: bool,
    /// Whether the member is a server without `--expect`, which can only join an existing cell.
    pub(super) needs_cell: bool,
    /// Warnings about variables that may have been meant to give a missing secret.
    pub(super) secret_hints: Vec<String>,
}

impl StartSettings {
    /// Refuses the start if anything is missing.
    pub(super) fn check(mut self) -> Result<(), IncompleteStart> {
        // Whoever writes `lan-open` has chosen to admit everybody on the local network. Only nodes know that seed.
        if self.role == Role::Node && self.has_lan_seed(true) {
            self.exposure.waived.push(Insecure::Gossip);
        }
        let open_ports = self.exposure.open_ports();
        if open_ports.is_empty() && !self.lacks_storage {
            return Ok(());
        }
        let words = std::env::args_os().map(|word| quote_word(&word.to_string_lossy())).collect();
        Err(IncompleteStart { settings: Box::new(self), open_ports, words })
    }

    fn has_lan_seed(&self, is_open: bool) -> bool {
        self.seeds.iter().any(|seed| seed.place == SeedPlace::Lan { is_open })
    }
}

fn quote_word(word: &str) -> String {
    // A private key may have been given instead of its file.
    match word.split_once("-----BEGIN") {
        Some((start, _)) => shell_word(&format!("{start}{HIDDEN}")).into_owned(),
        None => shell_word(word).into_owned(),
    }
}

/// Error for a member that lacks a place for its data, or a secret. Unlike other errors, its text has several lines.
#[derive(Debug)]
pub(crate) struct IncompleteStart {
    settings: Box<StartSettings>,
    open_ports: Vec<OpenPort>,
    /// The user's command line, quoted for a shell. The first word is the program, which may not be on the `PATH`.
    words: Vec<String>,
}

/// Returns the flag that names the file of a secret, and the file's name in the suggested command.
const fn secret_file(secret: Credential) -> (&'static str, &'static str) {
    match secret {
        Credential::Key => ("--encrypt-key-file", "keys"),
        Credential::Token => ("--http-token-file", "token"),
        Credential::Password => ("--resp-password-file", "password"),
        Credential::AccessFile => ("--access-file", "access.toml"),
    }
}

impl IncompleteStart {
    /// Returns the lines of the message. A line may quote input, so the caller must escape each line.
    pub(crate) fn lines(&self) -> Vec<String> {
        let (member, storage) = match self.settings.role {
            Role::Node => (
                "node",
                [
                    "The node does not know where its data lives.",
                    "Add --data-dir DIR, or --in-memory to lose the store when all nodes stop.",
                ],
            ),
            Role::Server => (
                "server",
                [
                    "A server needs a directory for its data.",
                    "Add --data-dir DIR, or data_dir in the configuration file.",
                ],
            ),
            Role::Chat => ("chat", [""; 2]),
        };
        let storage = self.settings.lacks_storage.then(|| storage.map(str::to_owned));
        let ports =
            self.open_ports.iter().map(|open| [describe_risk(open), self.describe_remedy(open)]);
        let mut lines = vec![format!("this {member} cannot start yet.")];
        for [problem, remedy] in storage.into_iter().chain(ports) {
            lines.extend([format!("- {problem}"), format!("  {remedy}")]);
        }
        lines.extend(self.settings.secret_hints.iter().map(|hint| format!("Note that {hint}.")));
        lines.push(String::new());
        let program = self.words.first().map_or("kv-demo", String::as_str);
        // A node with seeds belongs to a cluster, and its operator must not be led to an empty node on loopback.
        if self.settings.allows_trial && self.settings.seeds.is_empty() {
            lines.push("For an empty trial, in memory and on this machine only:".to_owned());
            lines.push(format!("  {program} node --dev"));
        }
        lines.extend(self.suggest_command(program));
        lines
    }

    fn describe_remedy(&self, open: &OpenPort) -> String {
        let Some(secret) = open.port.kind.credential() else {
            return "Listen on 127.0.0.1, or add --insecure dns.".to_owned();
        };
        let settings = &self.settings;
        // Loopback would cut a member with seeds off from its cluster, and a member with other secrets needs the key anyway.
        let may_stay_local = secret != Credential::Key
            || settings.seeds.is_empty() && settings.exposure.credentials.is_empty();
        let local = (may_stay_local && open.bypasses.is_none())
            .then(|| format!(", or use {} 127.0.0.1 for this machine only", open.port.flag));
        let waiver = match open.waiver() {
            // No word of `--insecure` lets `--join lan` run without a key.
            Some(Insecure::Gossip) if settings.has_lan_seed(false) => {
                Some("--join lan-open".to_owned())
            }
            word => word.map(|word| format!("--insecure {word}")),
        };
        let waiver = waiver.map(|flag| format!(" To accept the risk, use {flag}."));
        let flag = secret_file(secret).0;
        format!("Add {flag} FILE{}.{}", local.unwrap_or_default(), waiver.unwrap_or_default())
    }

    /// Returns the user's command with everything that it lacks, after the commands that create the missing secrets.
    fn suggest_command(&self, program: &str) -> Vec<String> {
        let mut command = self.words.join(" ");
        if self.settings.lacks_storage {
            command += if self.settings.role == Role::Server {
                " --data-dir cell-data"
            } else {
                " --data-dir data"
            };
        }
        // A server that has no data and no seeds can only be the first of a new cell.
        if self.settings.needs_cell && self.settings.lacks_storage && self.settings.seeds.is_empty()
        {
            command += " --expect 1";
        }
        let mut new_files = Vec::new();
        for open in &self.open_ports {
            if let Some((flag, file)) = open.port.kind.credential().map(secret_file) {
                command = format!("{command} {flag} {file}");
                // The redirection would destroy a file that is already there, which may be the only copy of a secret.
                new_files.extend((!Path::new(file).exists()).then_some(file));
            } else {
                // The flag replaces the words of the variable and of the file, so it must repeat them.
                let words = self.settings.exposure.waived.iter().chain([&Insecure::Dns]);
                let words: Vec<_> = words.map(ToString::to_string).collect();
                command = format!("{command} --insecure {}", words.join(","));
            }
        }
        let key_file = secret_file(Credential::Key).1;
        // New secrets would shut this member out of the cluster that it is meant to join, or would confuse its clients.
        let heading = if !self.settings.seeds.is_empty() && !new_files.is_empty() {
            format!(
                "Copy these files from a member of the cluster, or create them for a new cluster with `kv-demo keygen`: \
                 {}. Then run:",
                std::mem::take(&mut new_files).join(", ")
            )
        } else if new_files.contains(&key_file) {
            format!(
                "For a new cluster, whose other machines will need a copy of the file {key_file}:"
            )
        } else {
            "With everything that is missing:".to_owned()
        };
        let keygens = new_files.into_iter().map(|file| format!("  {program} keygen > {file}"));
        [heading].into_iter().chain(keygens).chain([format!("  {command}")]).collect()
    }
}

fn describe_risk(open: &OpenPort) -> String {
    let Port { flag, addr, .. } = open.port;
    // Port 0 stands for a free port, which is not known yet.
    let addr = if addr.port() == 0 { addr.ip().to_string() } else { addr.to_string() };
    let bypassed = open.bypasses.map(|secret| match secret {
        Credential::Key => "the gossip key",
        Credential::Token => "the token",
        Credential::Password => "the Redis password",
        Credential::AccessFile => "--access-file",
    });
    match (open.port.kind, bypassed) {
        (PortKind::Members | PortKind::Datacenters, None) => format!(
            "Without a gossip key, anybody who reaches {addr} could read and change everything."
        ),
        (PortKind::Members | PortKind::Datacenters, Some(secret)) => {
            format!("Without a gossip key, joining the cluster would bypass {secret}.")
        }
        (PortKind::Dns, _) => format!("{flag} {addr} would answer anybody."),
        (PortKind::Redis, None) => {
            format!("Without a password, {flag} {addr} would admit anybody.")
        }
        (PortKind::Redis, Some(secret)) => {
            format!("Without a password, {flag} would bypass {secret}.")
        }
        (_, None) => format!("Without a token, {flag} {addr} would admit anybody."),
        (_, Some(secret)) => format!("Without a token, HTTP would bypass {secret}."),
    }
}

impl fmt::Display for IncompleteStart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines().join("\n"))
    }
}

impl std::error::Error for IncompleteStart {}
