//! Flags that `node` and `cell` share, and that each converts into its own setup. A new one that needs no conversion
//! belongs in [`ServerOptions`].

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use clap::Args;
use kv_config::exposure::{Credential, Exposure, Insecure, Port, PortKind};
use kv_config::secret::{Secret, in_environment};
use kv_config::server_options::ServerOptions;
use kv_config::tag::Tag;
use kv_config::wire::WireSettings;
use kv_config::{FileFlag, HTTP_TOKEN, MemberFile, NodeOptions, RESP_PASSWORD, Seed};
use kv_node::resp::{Memory, Policy, TlsFiles};
use kv_terminal::program::{self, ENCRYPT_KEY};
use kv_terminal::terminal::escape_json;

use super::access::AccessArgs;
use super::client::TOKEN_FILE;
use super::gossip_addr::{AddrLookup, GossipAddr, GossipAddrError};
use super::secret_error::UnusableSecret;
use super::setting_name::SettingName;
use super::tls::HttpTlsArgs;
use super::values::{self, Listed, unlisted};

#[derive(Debug, Args)]
#[allow(
    rustdoc::broken_intra_doc_links,
    reason = "these comments are help texts, in which `[::]` is an address"
)]
pub(super) struct ServerArgs {
    /// Address to listen on for gossip, UDP and TCP. ADDR is an IP address, an interface such as eth1, or a subnet such as
    /// 192.168.56.0/24. If this host or a member to join has only IPv6, the default is [::]:7946 instead [default:
    /// 0.0.0.0:7946]
    #[arg(long, value_name = "ADDR[:PORT]", value_parser = GossipAddr::parse_bind)]
    bind: Option<GossipAddr>,
    /// Gossip address that other members use to reach this member. Set it behind NAT, or to choose among several
    /// interfaces. ADDR is an IP address, an interface such as eth1, a subnet such as 192.168.56.0/24, or a host name. It is
    /// resolved once at the start, which waits up to 10 s for a late network. Without PORT, the port of --bind applies
    /// [default: the address of --bind, or else the address from which this host reaches its first peer]
    #[arg(long, value_name = "ADDR[:PORT]", value_parser = GossipAddr::parse_advertise)]
    advertise: Option<GossipAddr>,
    /// Gossip addresses of members to join, separated by commas or blanks. The flag may be repeated. HOST is an IP
    /// address or a host name. Without PORT, the port of --bind is tried first, then 7946. A name that starts with an underscore or
    /// with `srv:` is looked up as an SRV record. The NAME of memberlist's form is not checked. At a node, `lan` finds the nodes on the
    /// local network that have the same label, by multicast DNS, and needs a gossip key; `lan-open` needs none. Addresses that do not answer are retried without limit, and names are
    /// resolved again each time
    #[arg(long, value_name = "[NAME/]HOST[:PORT]|_SERVICE,...", value_parser = values::seeds)]
    join: Vec<Listed<Seed>>,
    /// Tags that this member announces, such as role=web,port=8080. Write a comma within a value as `\,`. The flag may be
    /// repeated. All members see the tags, including Serf's agents. These tags share 512 bytes with Rumormill's own
    #[arg(long, value_name = "NAME=VALUE,...", value_parser = values::tags)]
    tag: Vec<Listed<Tag>>,
    /// DNS server that resolves the names in --join. Without this flag, the system's resolver looks up hosts, and the
    /// servers in /etc/resolv.conf look up SRV records
    #[arg(long, value_name = "IP:PORT", value_parser = values::dns_addr)]
    pub(super) dns_server: Option<SocketAddr>,
    #[command(flatten)]
    pub(super) own: NodeOptions,
    #[command(flatten)]
    pub(super) options: ServerOptions,
    /// File with the bearer token of the HTTP API. Every client then needs the token, also on this
    /// machine, and may operate the member with it. The variable KV_DEMO_HTTP_TOKEN may hold the token instead
    #[arg(long, value_name = "FILE")]
    http_token_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) access: AccessArgs,
    #[command(flatten)]
    pub(super) tls: HttpTlsArgs,
    /// This member's settings in the file of `--config`, if [`load_member`](kv_config::load_member) found any.
    #[arg(skip)]
    pub(super) file: Option<MemberFile>,
    /// The flags that `--check` prints as keys, from all sources.
    #[arg(skip)]
    pub(super) given: Vec<FileFlag>,
    /// The settings that the command line or the environment gives, by the long names of their flags.
    #[arg(skip)]
    pub(super) sources: BTreeMap<String, SettingName>,
}

impl ServerArgs {
    /// Returns the name under which the user has given the setting with the flag `long`. `key` is the setting's name
    /// among the keys that the file's parser reads itself, instead of converting them to flags.
    pub(super) fn name_setting(&self, long: &str, key: &str) -> SettingName {
        let is_flag_in_file =
            self.file.iter().flat_map(|file| &file.keys).any(|it| it.flag == long);
        let key = if is_flag_in_file && long != "neighbor" { long } else { key };
        self.sources.get(long).cloned().unwrap_or_else(|| SettingName::Key(key.replace('-', "_")))
    }

    /// Returns whether the configuration file is an INI file of the thesis' program.
    pub(super) fn has_ini_file(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.is_ini)
    }

    /// Formats the given flags as the table `[defaults]`.
    pub(super) fn given_as_table(&self) -> String {
        let keys: String = self.given.iter().map(|key| format!("{key}\n")).collect();
        format!("[defaults]\n{}", escape_json(&keys))
    }

    /// Returns whether [`addresses`](Self::addresses) may have to wait for the network.
    pub(super) fn needs_lookup(&self) -> bool {
        self.bind.iter().chain(&self.advertise).any(GossipAddr::needs_lookup)
    }

    /// Returns the address to bind, and that of `--advertise`. `file_bind` applies if `--bind` is missing.
    pub(super) fn addresses(
        &self,
        file_bind: Option<SocketAddr>,
        waits: bool,
    ) -> Result<(SocketAddr, Option<SocketAddr>), GossipAddrError> {
        let everywhere = kv_config::everywhere(&self.seeds());
        // While DHCP is late, the host seems to have only IPv6, but a seed still shows the family of the cluster.
        let has_v4_seed =
            self.seeds().iter().filter_map(Seed::host).any(|host| host.parse::<Ipv4Addr>().is_ok());
        let mut lookup = AddrLookup { waits, prefers_v6: everywhere.is_ipv6() && !has_v4_seed };
        let bind = lookup.resolve("--bind", self.bind.as_ref())?.or(file_bind);
        let binds_v6 = bind.unwrap_or(everywhere).is_ipv6();
        lookup.prefers_v6 = binds_v6 && !has_v4_seed;
        let advertise = lookup.resolve("--advertise", self.advertise.as_ref())?;
        // `--advertise wg0` may give an IPv6 address, at which nobody could reach a socket on 0.0.0.0.
        let is_selected = self.advertise.as_ref().is_some_and(GossipAddr::needs_lookup);
        match advertise {
            Some(addr) if is_selected && addr.is_ipv6() && !binds_v6 => match bind {
                Some(_) => Err(GossipAddrError::OtherFamily(addr)),
                None => Ok(((Ipv6Addr::UNSPECIFIED, everywhere.port()).into(), advertise)),
            },
            _ => Ok((bind.unwrap_or(everywhere), advertise)),
        }
    }

    pub(super) fn seeds(&self) -> Vec<Seed> {
        unlisted(&self.join)
    }

    pub(super) fn tags(&self) -> Vec<Tag> {
        unlisted(&self.tag)
    }

    pub(super) fn http_token(&self) -> Secret {
        secret(self.http_token_file.as_ref(), HTTP_TOKEN)
    }

    /// Returns whether a node asks the clients on its own machine for its token.
    pub(super) fn requires_local_token(&self) -> bool {
        let is_waived = self.options.insecure.contains(&Insecure::Loopback);
        self.options.require_token || self.http_token() != Secret::None && !is_waived
    }

    /// Describes who can reach a member. Each port has its flag, its kind, and its address unless the port is off.
    pub(super) fn exposure(
        &self,
        ports: &[(&'static str, PortKind, Option<SocketAddr>)],
        wire: &WireSettings,
        redis: &RedisArgs,
    ) -> Exposure {
        let credentials = [
            (!wire.keyring.is_empty()).then_some(Credential::Key),
            (self.http_token() != Secret::None).then_some(Credential::Token),
            (redis.resp.is_some() && redis.password() != Secret::None)
                .then_some(Credential::Password),
            self.access.access_file.is_some().then_some(Credential::AccessFile),
        ];
        let credentials = credentials.into_iter().flatten().collect();
        let ports =
            ports.iter().filter_map(|&(flag, kind, addr)| Some(Port { flag, kind, addr: addr? }));
        Exposure { ports: ports.collect(), credentials, waived: self.options.insecure.clone() }
    }

    /// Returns a warning for each variable with which the operator may have meant to set a secret that the member lacks. A template
    /// leaves a variable empty if its value is missing, and the clients' variable for a token's file has a similar name.
    pub(super) fn missing_secret_hints(
        &self,
        wire: &WireSettings,
        redis: &RedisArgs,
    ) -> Vec<String> {
        let has_rules = self.access.access_file.is_some();
        let lacks_token = self.http_token() == Secret::None && !has_rules;
        let lacks_password = redis.resp.is_some() && redis.password() == Secret::None && !has_rules;
        let secrets: [(bool, &str, &[&str]); 3] = [
            (lacks_token, "token", &[HTTP_TOKEN, "KV_DEMO_HTTP_TOKEN_FILE", "KV_DEMO_ACCESS_FILE"]),
            (lacks_password, "Redis password", &[RESP_PASSWORD, "KV_DEMO_RESP_PASSWORD_FILE"]),
            (wire.keyring.is_empty(), "gossip key", &[ENCRYPT_KEY]),
        ];
        let mut hints = Vec::new();
        for (_, secret, variables) in secrets.into_iter().filter(|(is_lacking, ..)| *is_lacking) {
            // A variable with a value would have given the secret.
            for variable in variables.iter().filter(|it| program::variable(it).is_some()) {
                let name = program::variable_name(variable);
                hints.push(format!("this member has no {secret}, because {name} is empty"));
            }
        }
        if lacks_token && program::variable(TOKEN_FILE.variable).is_some() {
            let [given, meant] =
                [TOKEN_FILE.variable, "KV_DEMO_HTTP_TOKEN_FILE"].map(program::variable_name);
            hints.push(format!(
                "this member has no token, because only clients read {given}: set {meant} to give the member one"
            ));
        }
        hints
    }

    /// Checks that the files of the token and the password can be read. The refusal of an incomplete start repeats the command
    /// line, and the name of a missing file may be the secret itself.
    pub(super) fn check_secret_files(&self, redis: &RedisArgs) -> Result<(), UnusableSecret> {
        let files = [
            ("--http-token-file", &self.http_token_file),
            ("--resp-password-file", &redis.resp_password_file),
        ];
        for (flag, path) in files {
            if let Err(error) =
                path.iter().try_for_each(|path| Secret::File(path.clone()).text().map(drop))
            {
                return Err(UnusableSecret(format!("{flag}: {error}")));
            }
        }
        Ok(())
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
    /// Address on which to serve Redis clients, such as 127.0.0.1:6379
    #[arg(long, value_name = "IP:PORT", value_parser = values::resp_addr)]
    pub(super) resp: Option<SocketAddr>,
    /// With --resp: file with the password. The variable KV_DEMO_RESP_PASSWORD may hold the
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
    /// Maximum memory for the data of Redis clients, such as 512mb. A node accepts this flag only with --cache. Use the
    /// same value on all members. In a cell, the leader's value applies
    #[arg(long, value_name = "SIZE", value_parser = values::size, default_value = "1gb")]
    maxmemory: usize,
    /// Eviction policy that applies when --maxmemory is reached: noeviction, allkeys-lru, allkeys-lfu, allkeys-random,
    /// volatile-lru, volatile-lfu, volatile-random or volatile-ttl. An evicted key is removed from all members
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
