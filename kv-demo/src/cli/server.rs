//! Flags that `node` and `cell` share, and that each converts into its own setup. A new one that needs no conversion
//! belongs in [`ServerOptions`].

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use kv_demo::config::server_options::ServerOptions;
use kv_demo::config::{HTTP_TOKEN, RESP_PASSWORD, Seed};
use kv_demo::resp::{Memory, Policy, TlsFiles};
use kv_demo::secret::{Secret, in_environment};
use kv_demo::tag::Tag;

use super::access::AccessArgs;
use super::tls::HttpTlsArgs;
use super::values::{self, Listed, unlisted};

#[derive(Debug, Args)]
pub(super) struct ServerArgs {
    /// Address to listen on for gossip, UDP and TCP [default: 0.0.0.0:7946, or [::]:7946 if this host or a
    /// member to join has only IPv6]
    #[arg(long, value_name = "IP:PORT", value_parser = values::gossip_addr)]
    pub(super) bind: Option<SocketAddr>,
    /// Gossip address announced to other members, if different from --bind; port 0 stands for the bound port
    #[arg(long, value_name = "IP:PORT", value_parser = values::public_addr)]
    pub(super) advertise: Option<SocketAddr>,
    /// Members to join, separated by commas; may be repeated. HOST is an address or a name. Without PORT, the
    /// port of --bind is tried, then 7946. A name that starts with an underscore, or follows `srv:`, is a
    /// service, whose SRV records contain hosts and ports. All addresses of a name are tried. Members that do
    /// not answer are retried without limit, and names are resolved again each time
    #[arg(long, value_name = "[NAME/]HOST[:PORT]|_SERVICE,...", value_parser = values::seeds)]
    join: Vec<Listed<Seed>>,
    /// Tags that this member announces, such as role=web,port=8080; may be repeated. Serf's agents see them,
    /// too
    #[arg(long, value_name = "NAME=VALUE,...", value_parser = values::tags)]
    tag: Vec<Listed<Tag>>,
    #[command(flatten)]
    pub(super) options: ServerOptions,
    /// File whose first line is the bearer token of the HTTP API. A cell requires it from all clients. A node requires it
    /// from other hosts and proxies, and lets them operate it. The variable KV_DEMO_HTTP_TOKEN may hold the token instead
    #[arg(long, value_name = "FILE")]
    http_token_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) access: AccessArgs,
    #[command(flatten)]
    pub(super) tls: HttpTlsArgs,
}

impl ServerArgs {
    pub(super) fn seeds(&self) -> Vec<Seed> {
        unlisted(&self.join)
    }

    pub(super) fn tags(&self) -> Vec<Tag> {
        unlisted(&self.tag)
    }

    pub(super) fn http_token(&self) -> Secret {
        secret(self.http_token_file.as_ref(), HTTP_TOKEN)
    }

    /// Refuses `--require-token` without a token, because no client could then be admitted.
    pub(super) fn check_token(&self) -> Result<(), MissingToken> {
        let has_token =
            self.access.access_file.is_some() || !matches!(self.http_token(), Secret::None);
        let is_missing = self.options.require_token && !has_token;
        if is_missing { Err(MissingToken) } else { Ok(()) }
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "--require-token needs a token: name its file with --http-token-file or --access-file, or set KV_DEMO_HTTP_TOKEN"
)]
pub(crate) struct MissingToken;

#[derive(Debug, Args)]
pub(super) struct RedisArgs {
    /// Serve clients of Redis on this address, such as 127.0.0.1:6379
    #[arg(long, value_name = "IP:PORT", value_parser = values::resp_addr)]
    pub(super) resp: Option<SocketAddr>,
    /// With --resp: file whose first line is the password. The variable KV_DEMO_RESP_PASSWORD may hold the
    /// password instead
    #[arg(long, value_name = "FILE")]
    resp_password_file: Option<PathBuf>,
    /// With --resp: file with the certificate chain for clients of Redis, in PEM. Only TLS connections
    /// (rediss://) are then accepted. A renewed file is loaded at once
    #[arg(long, value_name = "FILE", requires = "resp_tls_key")]
    resp_tls_cert: Option<PathBuf>,
    /// With --resp-tls-cert: file with the private key
    #[arg(long, value_name = "FILE", requires_all = ["resp", "resp_tls_cert"])]
    resp_tls_key: Option<PathBuf>,
    /// Maximum memory for the data of Redis' clients, such as 512mb; at a node with --cache. Give all members the
    /// same; in a cell the leader's setting applies
    #[arg(long, value_name = "SIZE", value_parser = values::size, default_value = "1gb")]
    maxmemory: usize,
    /// Policy by which keys are evicted everywhere when that memory is full: noeviction, allkeys-lru, allkeys-lfu,
    /// allkeys-random, volatile-lru, volatile-lfu, volatile-random or volatile-ttl
    #[arg(long, value_name = "POLICY", default_value = "noeviction")]
    maxmemory_policy: Policy,
}

impl RedisArgs {
    pub(super) fn password(&self) -> Secret {
        secret(self.resp_password_file.as_ref(), RESP_PASSWORD)
    }

    pub(super) fn tls(&self) -> Option<TlsFiles> {
        let (cert, key) = (self.resp_tls_cert.clone()?, self.resp_tls_key.clone()?);
        Some(TlsFiles { cert, key })
    }

    pub(super) const fn memory(&self) -> Memory {
        Memory { max: self.maxmemory, policy: self.maxmemory_policy }
    }
}

/// Returns the source of a secret: the file if given, otherwise the variable.
pub(super) fn secret(file: Option<&PathBuf>, variable: &str) -> Secret {
    match (file, in_environment(variable)) {
        (Some(path), _) => Secret::File(path.clone()),
        (None, Some(text)) => Secret::Text(text),
        (None, None) => Secret::None,
    }
}
