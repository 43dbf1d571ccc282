//! Settings of a new node.

use std::net::SocketAddr;
use std::time::Duration;

use rumormill::{Config, ConfigError, Incarnation, NodeName, Params};

use crate::error::StartError;
use crate::resolve::resolve_one;

/// Settings of a new node.
///
/// Use [`quick`](Self::quick) for the recommended settings, or [`builder`](Self::builder) to change some of them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeOptions {
    /// Name of the node, unique in the cluster. `None`: the advertised address.
    pub name: Option<NodeName>,
    /// Address to listen on, for UDP and TCP. Port 0 chooses a free port.
    pub bind: SocketAddr,
    /// Address that other members use. `None`: the bound address. Port 0 stands for the bound port.
    pub advertise: Option<SocketAddr>,
    /// Protocol parameters. Assigning them replaces the preset; [`configure`](Self::configure) changes single settings.
    pub params: Params,
    /// First incarnation. `None`: the Unix time in seconds, which is higher than any incarnation that the cluster
    /// remembers from an earlier run of this node.
    pub incarnation: Option<Incarnation>,
    /// Whether the node may listen beyond loopback without a key, so that anybody who reaches its port can join.
    ///
    /// With `false`, the default, such a node fails to start with [`StartError::Unprotected`]. An operator can give the
    /// same consent without changing the program, by setting the environment variable `RUMORMILL_INSECURE` to `gossip`.
    /// A node that has a key uses it regardless of this field.
    pub insecure: bool,
    /// Whether one system call may carry several datagrams, with Linux's UDP segmentation and receive offload.
    ///
    /// If such batches are lost on the way to a member, the runtime notices that and sends single datagrams to that member.
    /// Turn offload off on a host that is known to have this defect. The default is `true`, unless the environment variable
    /// `RUMORMILL_UDP_OFFLOAD` is `off`, so that an operator can do that without changing the program.
    pub udp_offload: bool,
    /// The tags with which the node starts.
    pub tags: Vec<(String, String)>,
    /// Seeds in the form `HOST:PORT`, which our runtimes join when the node starts. A runtime of your own must do that itself.
    pub seeds: Vec<String>,
    /// The [`seed_timeout`](crate::NodeOptionsBuilder::seed_timeout) of the builder. `None`: a lone member waits for ever.
    pub seed_timeout: Option<Duration>,
}

fn parse_offload(value: &str) -> bool {
    match value.trim().trim_matches(['"', '\'']).to_ascii_lowercase().as_str() {
        "off" | "false" | "no" | "0" => false,
        "on" | "true" | "yes" | "1" | "" => true,
        _ => {
            tracing::warn!(value, "RUMORMILL_UDP_OFFLOAD must be `on` or `off`, and is ignored");
            true
        }
    }
}

/// Returns whether a value of `RUMORMILL_INSECURE` permits gossip without a key. The server program reads the same
/// variable, which may therefore also list that program's other ports.
fn lists_gossip(value: &str) -> bool {
    value.split(|c: char| !c.is_ascii_alphanumeric() && c != '-').any(|word| word == "gossip")
}

impl NodeOptions {
    /// Creates the options of a node that advertises the address that it binds. With the name `None`, the node is named
    /// after that address.
    #[must_use]
    pub fn new(name: impl Into<Option<NodeName>>, bind: SocketAddr, params: Params) -> Self {
        let udp_offload =
            parse_offload(&std::env::var("RUMORMILL_UDP_OFFLOAD").unwrap_or_default());
        Self {
            name: name.into(),
            bind,
            advertise: None,
            params,
            incarnation: None,
            insecure: false,
            udp_offload,
            tags: Vec::new(),
            seeds: Vec::new(),
            seed_timeout: None,
        }
    }

    /// Creates options for a local network, with the parameters of [`Config::quick`]: broadcasts arrive within
    /// milliseconds, and lost ones are repaired.
    ///
    /// `bind` has the form `HOST:PORT`, as for [`resolve`](crate::resolve()). `name` is used verbatim, including
    /// spaces. These options have no key, so they start only on loopback. For several hosts, use
    /// [`builder`](Self::builder) with a [`key`](crate::NodeOptionsBuilder::key).
    ///
    /// # Errors
    ///
    /// [`StartError`] for an invalid name or address, and for an unknown host.
    pub fn quick(name: impl AsRef<[u8]>, bind: &str) -> Result<Self, StartError> {
        Ok(Self::new(NodeName::new(name)?, resolve_one(bind)?, Params::quick()))
    }

    /// Changes individual settings of existing options, and keeps the others. For new options, use
    /// [`builder`](Self::builder).
    ///
    /// ```
    /// use rumormill_net::NodeOptions;
    /// use rumormill::{Config, Key, Keyring};
    ///
    /// let mut keyring = Keyring::new();
    /// keyring.install(Key::new(b"0123456789abcdef")?)?;
    /// let options = NodeOptions::quick("ada", "localhost:7946")?.configure(|config| {
    ///     config.keyring = keyring;
    ///     config.label = b"staging".to_vec();
    /// })?;
    /// assert_eq!(options.params.label, b"staging");
    /// assert_eq!(options.params.rumor_mode, Config::quick().rumor_mode);
    /// assert!(options.configure(|config| config.gossip_fanout = 0).is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`ConfigError`], which names the invalid setting.
    pub fn configure(self, change: impl FnOnce(&mut Config)) -> Result<Self, ConfigError> {
        Ok(Self { params: self.params.configure(change)?, ..self })
    }

    /// Refuses a node that any other host could join, unless the program or its operator has consented.
    pub(crate) fn check_protection(&self) -> Result<(), StartError> {
        let is_local = self.bind.ip().to_canonical().is_loopback();
        // A key suffices even if `verify_incoming` is off. The program has then chosen to accept plaintext, as it must
        // while a running cluster is being encrypted.
        let has_key = !self.params.keyring.is_empty();
        let has_consent = self.insecure
            || std::env::var("RUMORMILL_INSECURE").is_ok_and(|value| lists_gossip(&value));
        if is_local || has_key || has_consent {
            return Ok(());
        }
        Err(StartError::Unprotected { addr: self.bind })
    }
}
