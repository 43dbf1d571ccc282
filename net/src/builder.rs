//! The builder with which a program chooses the settings of a member.

use std::net::SocketAddr;
use std::time::Duration;

use rumormill::{Config, IpNet, Key, KeyError, Keyring, NameError, NodeName, Params, Zone};

use crate::error::StartError;
use crate::host_network::NETWORK_TIMEOUT;
use crate::options::NodeOptions;
use crate::resolve::resolve_one;
use crate::selector::{AddressSelector, HostNames};

/// Builder of a member's settings; see [`NodeOptions::builder`].
///
/// If two calls change the same setting, the later call wins. [`build`](Self::build) reports invalid values.
#[derive(Clone, Debug)]
#[must_use = "call `build` to get the options"]
pub struct NodeOptionsBuilder {
    name: Result<NodeName, NameError>,
    bind: String,
    advertise: Option<String>,
    config: Config,
    /// An invalid secret or an empty keyring must fail the build, or the member would run without encryption.
    key_error: Option<KeyError>,
    has_empty_keyring: bool,
    insecure: bool,
    tags: Vec<(String, String)>,
    seeds: Vec<String>,
    seed_timeout: Option<Duration>,
}

impl NodeOptions {
    /// Starts from the settings of [`quick`](Self::quick), which suit a local network and repair lost broadcasts.
    ///
    /// `name` must be unique in the cluster. `bind` is the address to listen on, in the form `HOST:PORT`. An
    /// interface or a subnet can stand for the host, as in `eth1:7946` or `192.168.56.0/24:7946`.
    ///
    /// ```
    /// # use rumormill_net::NodeOptions;
    /// # let secret = [7; 32];
    /// let options = NodeOptions::builder("ada", "0.0.0.0:7946")
    ///     .wan()
    ///     .advertise("192.0.2.7:7946")
    ///     .key(secret)
    ///     .zone("frankfurt")
    ///     .build()?;
    /// # Ok::<(), rumormill_net::StartError>(())
    /// ```
    pub fn builder(name: impl AsRef<[u8]>, bind: &str) -> NodeOptionsBuilder {
        NodeOptionsBuilder {
            name: NodeName::new(name),
            bind: bind.to_owned(),
            advertise: None,
            config: Config::quick(),
            key_error: None,
            has_empty_keyring: false,
            insecure: false,
            tags: Vec::new(),
            seeds: Vec::new(),
            seed_timeout: None,
        }
    }
}

impl NodeOptionsBuilder {
    /// Uses timings for links with delays of 100 ms and more. Lost broadcasts are still repaired.
    ///
    /// Slow links then cause fewer false suspicions, but detecting a crash takes over half a minute instead of some
    /// seconds. The timings are those of [`Config::wan`]. To adjust one of them, call this method first.
    pub fn wan(self) -> Self {
        let wan = Config::wan();
        self.configure(|config| {
            config.probe_interval = wan.probe_interval;
            config.probe_timeout = wan.probe_timeout;
            config.suspicion_mult = wan.suspicion_mult;
            config.gossip_interval = wan.gossip_interval;
            config.gossip_fanout = wan.gossip_fanout;
            config.gossip_to_dead = wan.gossip_to_dead;
            config.push_pull_interval = wan.push_pull_interval;
            config.stream_timeout = wan.stream_timeout;
            config.reclaim_after = wan.reclaim_after;
        })
    }

    /// Sets the `HOST:PORT` at which the others reach this member, if that is not the bound address, as behind NAT.
    /// Port 0 stands for the bound port.
    ///
    /// You can also give an interface or a subnet, such as `eth1` or `192.168.56.0/24`, so that one setting
    /// serves all hosts. The port is optional after an interface, a subnet or a host name. A subnet must match a single
    /// interface. A host name other than `localhost` needs an address besides loopback, unless the member binds loopback.
    pub fn advertise(mut self, addr: &str) -> Self {
        self.advertise = Some(addr.to_owned());
        self
    }

    /// Encrypts all traffic with a secret of 16, 24 or 32 random bytes, which must be the same on all members.
    ///
    /// Without a key, anybody who reaches the port can join the cluster. A member that listens beyond loopback therefore
    /// fails to start with [`StartError::Unprotected`], unless it has a key or is [`insecure`](Self::insecure).
    #[doc(alias("encryption", "secret"))]
    pub fn key(self, secret: impl AsRef<[u8]>) -> Self {
        let mut keyring = Keyring::new();
        match Key::new(secret.as_ref()) {
            Ok(key) => _ = keyring.install(key).expect("an empty keyring has room"),
            Err(error) => return Self { key_error: Some(error), ..self },
        }
        self.keyring(keyring)
    }

    /// Like [`key`](Self::key), with several keys, such as those that the member has saved during a key rotation.
    /// An empty keyring fails the build, so that a lost file of keys cannot turn the encryption off.
    pub fn keyring(mut self, keyring: Keyring) -> Self {
        self.key_error = None;
        self.has_empty_keyring = keyring.is_empty();
        self.configure(|config| config.keyring = keyring)
    }

    /// Lets the member listen beyond loopback without a [`key`](Self::key).
    ///
    /// Anybody who reaches the port can then join, and read and change everything. Call this only if something else
    /// keeps strangers away, or to join a cluster that has no key. A member that has a key still uses it.
    pub const fn insecure(mut self) -> Self {
        self.insecure = true;
        self
    }

    /// Sets the tags that the member publishes from its first message on, so that nobody sees it without them.
    ///
    /// Tags may total 512 bytes. If a key is repeated, the last value wins.
    ///
    /// The server of a cell replaces these tags right after its start. Use the field `tags` of that server's own options instead.
    pub fn tags<K: Into<String>, V: Into<String>>(
        mut self,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Self {
        self.tags = tags.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        self
    }

    /// Makes the member join through these seeds when it starts, such as `192.0.2.7:7946` or `seeds.example:7946`.
    ///
    /// The runtime does what its method `join_hosts` does, and keeps trying seeds that do not answer. Requests and broadcasts
    /// may then arrive before your program is set up for them. To avoid that, call `join_hosts` yourself afterwards instead.
    ///
    /// - On `rumormill-mio` with `rumormill-cluster`, call `Protocols::expect_seed` before the first turn. The member would otherwise
    ///   count as ready while the names are looked up.
    /// - A loop of your own must join [`NodeOptions::seeds`] itself.
    /// - The server of a cell joins these seeds, but may bootstrap a new cell while they are silent. Use the field `seeds` of that
    ///   server's own options instead.
    pub fn seeds(mut self, seeds: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.seeds = seeds.into_iter().map(Into::into).collect();
        self
    }

    /// Lets a lone member count as ready, and its maps as complete, once no seed has answered for this long.
    ///
    /// By default, the member waits for ever. Set a timeout for the first member of a cluster whose seeds start only after it is
    /// ready. The price is that a member which is cut off at its start serves empty maps. `rumormill-tokio` applies this setting.
    /// A program that drives `rumormill-cluster` itself calls `Protocols::set_seed_timeout` instead.
    pub const fn seed_timeout(mut self, timeout: Duration) -> Self {
        self.seed_timeout = Some(timeout);
        self
    }

    /// Names the cluster, in at most 255 bytes. Members with different labels never merge by mistake.
    pub fn label(self, label: impl AsRef<[u8]>) -> Self {
        self.configure(|config| config.label = label.as_ref().to_vec())
    }

    /// Names the member's site, such as its data centre, so that few copies of a broadcast travel between sites.
    /// Without zones, members infer their sites from round-trip times.
    pub fn zone(self, name: &str) -> Self {
        self.configure(|config| config.zone = Some(Zone::named(name)))
    }

    /// Accepts only members in these networks; see [`Config::allowed_networks`]. By default, all networks are allowed.
    pub fn allowed_networks(self, networks: impl IntoIterator<Item = IpNet>) -> Self {
        self.configure(|config| config.allowed_networks = Some(Vec::from_iter(networks)))
    }

    /// Sets how often the member probes another one, and how long it waits for the ack. Default: 1 s and 500 ms.
    ///
    /// A shorter interval detects a crash sooner, but also declares a paused member dead sooner. The timeout must be
    /// shorter than the interval, and should exceed nearly all round trips.
    pub fn probes(self, interval: Duration, timeout: Duration) -> Self {
        self.configure(|config| {
            config.probe_interval = Some(interval);
            config.probe_timeout = timeout;
        })
    }

    /// Sets the maximum UDP payload in bytes. Default: 1 400.
    ///
    /// Keep it 48 bytes below the path MTU, or a tunnel may drop the largest datagrams. 1 200 is valid with any settings.
    #[doc(alias = "mtu")]
    pub fn packet_size_max(self, bytes: usize) -> Self {
        self.configure(|config| config.packet_size_max = bytes)
    }

    /// Sets the size of [each buffer for broadcasts](Config::relay_bytes_max) in bytes. Default: 20 MiB.
    ///
    /// One broadcast may take a quarter of this size. More memory also lets a slow member fall further behind without
    /// a loss. Use the same value on all members.
    pub fn relay_bytes_max(mut self, bytes: usize) -> Self {
        self.config.relay_bytes_max = bytes;
        self
    }

    /// Makes this member's broadcasts wait for every live member, instead of leaving a very slow member behind.
    ///
    /// Choose this if a loss is worse than a stall, because one live member that receives nothing then stops the writer.
    pub fn wait_for_all_members(mut self) -> Self {
        self.config.wait_for_all_members = true;
        self
    }

    /// Keeps the member from fetching the broadcasts that were sent shortly before it joined.
    ///
    /// This saves traffic if your program discards such [replays](rumormill::Node::is_replayed). Some may still arrive.
    pub fn skip_replays(mut self) -> Self {
        self.config.fetch_replays = false;
        self
    }

    /// Lets light broadcasts reach a distant site through the sites that lie on its path, so that they cross each link about once.
    ///
    /// This helps on chains, rings and meshes of distant sites, and gains nothing on a LAN or in a cloud. Call it on all
    /// members, because only those with [the setting](Config::follow_paths) pass broadcasts on in this way. The build
    /// fails if [`configure`](Self::configure) turns the relays off, for example by listing neighbours.
    pub fn follow_paths(mut self) -> Self {
        self.config.follow_paths = true;
        self
    }

    /// Changes settings that have no method here. [`Config`] explains each of them.
    ///
    /// ```
    /// # use rumormill_net::NodeOptions;
    /// let options = NodeOptions::builder("ada", "127.0.0.1:7946")
    ///     .configure(|config| config.members_max = 500)
    ///     .build()?;
    /// # Ok::<(), rumormill_net::StartError>(())
    /// ```
    pub fn configure(mut self, change: impl FnOnce(&mut Config)) -> Self {
        change(&mut self.config);
        self
    }

    /// Checks the settings, and resolves the interfaces, subnets and host names in the addresses.
    ///
    /// This blocks the thread. If an address is missing, the method waits up to 10 s for the network to come up.
    ///
    /// # Errors
    ///
    /// [`StartError`] for an invalid name, key, tag or setting, a malformed address, and an unknown host. Whether an address
    /// can be bound or advertised shows only when the member starts.
    pub fn build(self) -> Result<NodeOptions, StartError> {
        if let Some(error) = self.key_error {
            return Err(StartError::Key(error));
        }
        if self.has_empty_keyring {
            return Err(StartError::EmptyKeyring);
        }
        let params = Params::try_from(self.config)?;
        let mut options = NodeOptions::new(self.name?, resolve_bind(&self.bind)?, params);
        options.advertise =
            self.advertise.map(|text| resolve_advertise(&text, options.bind)).transpose()?;
        options.insecure = self.insecure;
        options.tags = self.tags;
        options.seeds = self.seeds;
        options.seed_timeout = self.seed_timeout;
        options.encode_tags()?;
        options.check_seeds()?;
        Ok(options)
    }
}

fn resolve_bind(text: &str) -> Result<SocketAddr, StartError> {
    match AddressSelector::parse(text, HostNames::Any) {
        Some(selector) if selector.port().is_some() => selector.resolve(0, false, NETWORK_TIMEOUT),
        _ => resolve_one(text),
    }
}

fn resolve_advertise(text: &str, bind: SocketAddr) -> Result<SocketAddr, StartError> {
    // A member that listens on loopback is meant for this host alone.
    let host_names = if bind.ip().is_loopback() { HostNames::Any } else { HostNames::Reachable };
    let has_only_v6 = bind.is_ipv6() && !bind.ip().is_unspecified();
    match AddressSelector::parse(text, host_names) {
        Some(selector) => selector.resolve(0, has_only_v6, NETWORK_TIMEOUT),
        None => resolve_one(text),
    }
}
