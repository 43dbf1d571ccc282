//! All settings with their presets, and the check that turns a [`Config`] into [`Params`].
//!
//! Names, defaults and meanings are memberlist's where possible, so that operators find familiar settings. A value that
//! memberlist disables with a zero is an [`Option`] here.

mod check;
mod mode;

use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use core::ops::Deref;
use core::time::Duration;

use ipnet::IpNet;

use crate::broadcast::epidemic::Epidemic;
use crate::identity::Zone;
#[cfg(feature = "serde")]
use crate::serialization::{duration, settings, text_or_bytes};
use crate::wire::control::TREES;
use crate::wire::keyring::Keyring;
use crate::wire::tags::{
    CAPABILITY_DIFFERENCES, CAPABILITY_ENVELOPE, CAPABILITY_LINKS, CAPABILITY_RELAYS,
};
pub use check::ConfigError;
pub use mode::Mode;
use mode::ModeRules;

/// Start of a node's periodic actions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
pub enum Stagger {
    /// After a uniformly random part of the interval: nodes that start together do not act
    /// together.
    Random,
    /// After one whole interval, as memberlist's tickers really do: its random pause runs beside the ticker and does
    /// not move it. Thesis runs use this to keep the original's phases.
    Start,
}

/// Settings of a node. Start from a preset, such as [`quick`](Self::quick) or [`wan`](Self::wan), and change what you
/// need. With a runtime, `NodeOptions::configure` does that and keeps the preset of the options.
///
/// ```
/// use rumormill::{Config, Key, Params};
///
/// let mut config = Config::quick();
/// config.label = b"staging".to_vec();
/// # #[cfg(feature = "encryption")]
/// config.keyring.install(Key::new(b"0123456789abcdef")?)?;
/// let params = Params::try_from(config)?;
/// assert_eq!(params.gossip_fanout, 3);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// Most programs need no more than the first ten fields. The fields are in this order:
///
/// | subject | fields |
/// |---|---|
/// | set most often | [`keyring`](Self::keyring) to [`packet_size_max`](Self::packet_size_max) |
/// | failure detection | [`suspicion_max_mult`](Self::suspicion_max_mult) to [`coordinates`](Self::coordinates) |
/// | membership gossip | [`gossip_fanout`](Self::gossip_fanout) to [`stagger`](Self::stagger) |
/// | joins and partitions | [`join_retry`](Self::join_retry) to [`ask_merges`](Self::ask_merges) |
/// | adding keys or a label to a running cluster | [`verify_incoming`](Self::verify_incoming) to [`label_outgoing`](Self::label_outgoing) |
/// | compatibility with memberlist and Serf | [`protocol_version`](Self::protocol_version) to [`compression`](Self::compression) |
/// | broadcasts | [`rumor_retransmit_mult`](Self::rumor_retransmit_mult) to [`dedup`](Self::dedup) |
/// | broadcasts along links | [`neighbors`](Self::neighbors) to [`repair`](Self::repair) |
/// | limits | [`members_max`](Self::members_max) to [`stream_buffers_max`](Self::stream_buffers_max) |
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct Config {
    // ── Set most often ──────────────────────────────────────────────────────────────────────────────
    /// Encryption keys at the start, the same at all members. Empty: nothing is encrypted.
    /// [`Node::keyring_mut`](crate::Node::keyring_mut) changes the keys of a running node. With a key, the node's seed
    /// must come from the operating system, as it does in the runtimes: a repeated seed repeats nonces, which lets an
    /// eavesdropper decrypt messages and forge others. The feature [`serde`](crate#serde) never writes or reads keys.
    #[cfg_attr(feature = "serde", serde(with = "settings::keyring"))]
    pub keyring: Keyring,
    /// Name of the cluster, at most 255 bytes, on every datagram and stream. Packets with another
    /// label are refused, so that two clusters never merge by mistake. Empty: none.
    #[cfg_attr(feature = "serde", serde(with = "text_or_bytes"))]
    pub label: Vec<u8>,
    /// Interval between probes, each of a single member (SWIM §3.1). A shorter interval finds failures sooner and costs
    /// two datagrams per probe. `None` disables probes: this node then detects no failure itself.
    #[cfg_attr(feature = "serde", serde(with = "duration::optional"))]
    pub probe_interval: Option<Duration>,
    /// Timeout of a direct ack, after which other members are asked. Set the 99th percentile of the round trip. Must be
    /// below `probe_interval`.
    #[cfg_attr(feature = "serde", serde(with = "duration"))]
    pub probe_timeout: Duration,
    /// Shortest suspicion in probe intervals, times log10 of the cluster size, 1 to 64. More gives
    /// a slow member longer to refute and delays the verdict.
    pub suspicion_mult: u32,
    /// Pause between two gossip ticks. `None` sends news only on probes and push/pulls.
    #[cfg_attr(feature = "serde", serde(with = "duration::optional"))]
    pub gossip_interval: Option<Duration>,
    /// Mode in which broadcasts spread: the one difference between [`lan`](Self::lan) and [`quick`](Self::quick).
    pub rumor_mode: Mode,
    /// `matching`: zone of this node, if links are found automatically. Near members of the same zone get links before
    /// members of other zones, whatever the round trips are. `None`: round trips decide.
    pub zone: Option<Zone>,
    /// Networks in which members may be, at most [`NETWORKS_MAX`]; `None` allows all. The limit applies to alive
    /// statements only: to the sender of the datagram and to the address stated. An IPv4 network covers its mapped
    /// addresses too. This node is always a member, also outside the networks: ask [`Params::allows`] first.
    #[cfg_attr(feature = "serde", serde(with = "settings::networks"))]
    pub allowed_networks: Option<Vec<IpNet>>,
    /// Largest datagram in bytes of UDP payload, all layers included,
    /// 1 200 to 65 507. Stay below the path's MTU less 48.
    pub packet_size_max: usize,

    // ── Failure detection ───────────────────────────────────────────────────────────────────────────
    /// Maximum suspicion timeout as a multiple of the minimum, 1 to 64: the initial timeout, before independent accusers
    /// shorten it (Lifeguard §IV-B).
    pub suspicion_max_mult: u32,
    /// Upper bound, exclusive, of the local health score that stretches the probe interval, 1 to 64
    /// (Lifeguard §IV-A).
    pub awareness_max: u32,
    /// Number of members asked for an indirect probe, 0 to 16. Each is one more path around a lossy link and up to four
    /// datagrams more per failed direct probe.
    pub indirect_checks: usize,
    /// Enables probes over a stream, beside indirect probes, of a member that did not answer in time, to tell a network
    /// that loses datagrams from a dead member. memberlist can disable this for single members too, for transports that
    /// cannot dial some. Here an address that cannot be dialled is merely no contact, so no such list is needed.
    pub stream_pings: bool,
    /// Reports each direct ack in time as [`EventKind::Probed`](crate::EventKind::Probed).
    pub probe_events: bool,
    /// Computes this node's coordinate from those in the acks of others, and sends the coordinate in acks, as Serf's
    /// agents do: see [`Node::rtt`](crate::Node::rtt). An ack is 132 bytes longer then. An ack payload of the
    /// application has precedence ([`Node::set_ack_payload`](crate::Node::set_ack_payload)).
    pub coordinates: bool,

    // ── Membership gossip ───────────────────────────────────────────────────────────────────────────
    /// Number of targets of a gossip tick, 1 to 64. Load grows linearly with this value, delay shrinks with its
    /// logarithm.
    pub gossip_fanout: usize,
    /// Multiplier of the number of transmissions of each membership update: this, times log10 of the cluster size, 1 to
    /// 64.
    pub retransmit_mult: u32,
    /// Dead members hear gossip, and count as part of the cluster, for this long, so that a member that
    /// was declared dead by mistake learns of it.
    #[cfg_attr(feature = "serde", serde(with = "duration"))]
    pub gossip_to_dead: Duration,
    /// Time for which dead members and members that left are remembered, if longer than `gossip_to_dead`, so that old
    /// news revives no member. A node remembers as many as the cluster had live members at its largest, at least 32
    /// and at most 1 024. Zero is memberlist's way: forgotten after `gossip_to_dead`.
    #[cfg_attr(feature = "serde", serde(with = "duration"))]
    pub remember_dead: Duration,
    /// Start of periodic actions.
    pub stagger: Stagger,

    // ── Joins and partitions ────────────────────────────────────────────────────────────────────────
    /// Pause after the first failed attempt to reach a seed; doubled with each further failure.
    #[cfg_attr(feature = "serde", serde(with = "duration"))]
    pub join_retry: Duration,
    /// Maximum pause between two attempts to reach a seed.
    #[cfg_attr(feature = "serde", serde(with = "duration"))]
    pub join_retry_max: Duration,
    /// Pause between two exchanges of state with a random member; grows with the cluster. Members of ours also exchange
    /// the difference as soon as a probe shows that their lists differ. `None` switches both off.
    #[cfg_attr(feature = "serde", serde(with = "duration::optional"))]
    pub push_pull_interval: Option<Duration>,
    /// Pause between two attempts to reach a peer that was declared dead, or a seed that is no member. In large
    /// clusters a node skips most of its turns, and a node that is alone tries some seeds each time. This heals
    /// partitions. `None` disables the search.
    #[cfg_attr(feature = "serde", serde(with = "duration::optional"))]
    pub heal_interval: Option<Duration>,
    /// Time for which a peer that was declared dead is tried again.
    #[cfg_attr(feature = "serde", serde(with = "duration"))]
    pub heal_for: Duration,
    /// Timeout of each step of a stream: connecting, the request, the response. Also the time after which an
    /// unacknowledged reliable message fails.
    #[cfg_attr(feature = "serde", serde(with = "duration"))]
    pub stream_timeout: Duration,
    /// Time after a member's death until its name is free for another address. An earlier claim with a newer
    /// incarnation waits until then. For a claim from the same host, the duration of the suspicion counts. `None`:
    /// `gossip_to_dead`, memberlist's default. The name of a member that left is free after the shortest suspicion: the
    /// leave message may be forged, and the owner needs time to contradict.
    #[cfg_attr(feature = "serde", serde(with = "duration::optional"))]
    pub reclaim_after: Option<Duration>,
    /// Asks the application about every newcomer, returning member and takeover of a name, as memberlist's alive
    /// delegate does: see [`EventKind::AskJoin`](crate::EventKind::AskJoin). Up to
    /// [`ASKED_JOINS_MAX`](crate::ASKED_JOINS_MAX) wait; gossip repeats the statements of all others.
    pub ask_joins: bool,
    /// Asks the application before a join merges two clusters, on either side, as memberlist's merge delegate does: see
    /// [`EventKind::AskMerge`](crate::EventKind::AskMerge). A peer that joins gets our list after the verdict.
    /// memberlist sends its own before, so that a refused peer believes that it joined.
    pub ask_merges: bool,

    // ── Adding keys or a label to a running cluster ─────────────────────────────────────────────────
    /// Refuses plaintext if there are keys. Disable only while a running cluster changes to encryption: first install
    /// keys everywhere, then enable `verify_outgoing`, then this.
    pub verify_incoming: bool,
    /// Encrypts outgoing messages if there are keys.
    pub verify_outgoing: bool,
    /// Refuses messages without the label. Disable only while a running cluster gets a label: first set the label
    /// everywhere with both this and `label_outgoing` off, then enable that, then this.
    pub label_incoming: bool,
    /// Sends messages with the label.
    pub label_outgoing: bool,

    // ── Compatibility with memberlist and Serf ──────────────────────────────────────────────────────
    /// The protocol version that this node speaks, 1 to 5. memberlist's default is 2 everywhere.
    pub protocol_version: u8,
    /// The application's protocol as (min, max, current). All members of a cluster must be
    /// compatible; Serf agents need `[2, 5, 4]`.
    pub delegate_version: [u8; 3],
    /// Sends Serf's join intent, and Serf's leave intent before memberlist's leave message. Without them Serf agents
    /// show members that left as failed, and returned ones as leaving. The intents are user messages of channel 0,
    /// spread as `rumor_mode` says.
    pub serf_intents: bool,
    /// Advertises that this node understands our envelope, by our tag in its meta or, without room there, beside its
    /// versions. Without this, members of ours treat this node as a plain memberlist member, with channel 0 only.
    pub advertise: bool,
    /// Treats a bare user message in a datagram of a plain memberlist member as a rumour: reported once
    /// ([`EventKind::Rumor`](crate::EventKind::Rumor)) and passed on to all. Otherwise each copy is a message to this
    /// node alone ([`EventKind::Message`](crate::EventKind::Message)), as in memberlist, whose applications pass on
    /// messages for all themselves. `None`: only where broadcasts come bare, which is in the thesis modes, without
    /// `advertise`, and with `serf_intents`. There, messages of Serf's agents to one member stay private.
    pub spread_bare: Option<bool>,
    /// Compresses messages that become shorter by that. Compressed incoming messages are always understood.
    /// memberlist's default is on, ours is off: most datagrams are too short to gain, and compressing costs many times
    /// as much as composing.
    pub compression: bool,

    // ── Broadcasts ──────────────────────────────────────────────────────────────────────────────────
    /// Multiplier of the number of transmissions of each rumour by one node: this, times log10 of the number of live
    /// members, 1 to 64.
    pub rumor_retransmit_mult: u32,
    /// Piggybacks rumours on pings and acks, as memberlist does, beside the gossip tick.
    pub rumor_piggyback: bool,
    /// For the modes that gossip at ticks: drops a copy of a known rumour rather than queueing the rumour again with a
    /// fresh budget; `None`: as the mode does ([`Mode::drops_duplicates`]). `matching` always drops copies. Kept to
    /// tell the gain by a mode's targets from the gain by this.
    pub dedup: Option<bool>,

    // ── Broadcasts along links ──────────────────────────────────────────────────────────────────────
    /// The static links of the matching modes, by advertised address. An address without a member is kept until a
    /// member has it. At most [`NEIGHBORS_MAX`]. Each link should be listed at both ends.
    pub neighbors: Vec<SocketAddr>,
    /// `matching`: lets this node find links beside the listed ones: to near members, by round trips, and to its
    /// neighbours in two rings that follow from the names. `None`: if `neighbors` is empty. Needs `coordinates`.
    pub find_links: Option<bool>,
    /// `matching`: adds links beside the list, for when the list fails. They form a ring of all members, in an order
    /// that follows from the names, and a second ring from 1000 members on, until there are fewer than 800. These links
    /// carry ids until the list fails. A node that [finds its links](Self::find_links) has two rings in any case, and
    /// their links carry payloads from the start: all of them, or every fifth from 1500 members on.
    pub floor: bool,
    /// `matching`: number of trees, 1 to 64. Each origin's rumours take the same tree. A single tree forms sooner, and
    /// its paths are up to twice as long. Members that find their links use trees only beside members that do not
    /// relay, such as those of release 0.1.3. All members must agree.
    pub trees: u8,
    /// `matching`: whether a new rumour is forwarded at once. Otherwise it waits for the tick. Mode `classic` ignores
    /// this field, and has [`ExtraConfig::classic_immediate`] instead.
    pub immediate: bool,
    /// `matching`: lets links that brought duplicates carry ids only, so that the rest forms trees: a single payload
    /// per member and rumour, and nothing repeated (Plumtree). A rumour too large for a datagram is announced along
    /// every link and fetched over a stream. Needs `immediate`; all members of the mode should agree.
    pub prune: bool,
    /// `matching`: parameters of the repair at gossip ticks, with digests of ids to a neighbour and to a random member.
    /// `None` disables the repair.
    #[cfg_attr(feature = "serde", serde(with = "settings::or_off"))]
    pub repair: Option<Epidemic>,

    // ── Limits ──────────────────────────────────────────────────────────────────────────────────────
    /// Maximum number of members in the table, dead ones included; further ones are refused and counted.
    pub members_max: usize,
    /// Bytes of rumours waiting to be sent; beyond it the rumours sent most often are dropped and
    /// counted.
    pub rumor_queue_bytes_max: usize,
    /// Number of remembered rumour ids, which reveal duplicates. Up to twice as many are in memory, 16 bytes each.
    pub seen_max: usize,
    /// Minimum time for which a rumour id is remembered, unless `seen_max` is reached earlier.
    #[cfg_attr(feature = "serde", serde(with = "duration"))]
    pub seen_for: Duration,
    /// Bytes of recent payloads kept for members that ask for them along trees. A broadcast along trees may have a quarter
    /// of this size. [`ExtraConfig::relay_bytes_max`] is the limit where members find their links.
    pub payload_cache_bytes_max: usize,
    /// Maximum time for which a payload is kept. Default: 30 s. Members offer a payload to others for three quarters of
    /// this time, which therefore limits the partitions that are repaired and the replays that a new member gets.
    #[cfg_attr(feature = "serde", serde(with = "duration"))]
    pub payload_cache_for: Duration,
    /// Maximum number of events that wait to be polled. Beyond that the oldest are dropped, and a `Resync` says so.
    pub events_max: usize,
    /// Maximum number of open streams, both directions; further ones are refused and counted.
    pub streams_max: usize,
    /// Maximum number of open streams from one IP address.
    pub streams_per_peer_max: usize,
    /// Maximum length of an incoming stream message in bytes.
    pub stream_message_max: usize,
    /// Maximum number of bytes in the buffers of all streams, for partly received messages and waiting output; a stream
    /// beyond that is ended and counted. Each exchange in progress holds a copy of all members and of the application's
    /// state. Peers may fill seven eighths. The queues of reliable messages may hold as many bytes again.
    pub stream_buffers_max: usize,
}

/// Maximum number of networks in [`Config::allowed_networks`]: each costs a comparison per alive statement.
pub const NETWORKS_MAX: usize = 256;

/// Maximum number of static links of a node. Each forwarded rumour costs one datagram per link at once.
pub const NEIGHBORS_MAX: usize = 64;

impl Config {
    /// memberlist's defaults for a local network.
    #[must_use]
    pub fn lan() -> Self {
        Self {
            keyring: Keyring::new(),
            label: Vec::new(),
            probe_interval: Some(Duration::from_secs(1)),
            probe_timeout: Duration::from_millis(500),
            suspicion_mult: 4,
            gossip_interval: Some(Duration::from_millis(200)),
            rumor_mode: Mode::Classic,
            zone: None,
            allowed_networks: None,
            packet_size_max: 1_400,
            suspicion_max_mult: 6,
            awareness_max: 8,
            indirect_checks: 3,
            stream_pings: true,
            probe_events: false,
            coordinates: true,
            gossip_fanout: 3,
            retransmit_mult: 4,
            gossip_to_dead: Duration::from_secs(30),
            remember_dead: Duration::from_secs(86_400),
            stagger: Stagger::Random,
            join_retry: Duration::from_secs(1),
            join_retry_max: Duration::from_secs(30),
            push_pull_interval: Some(Duration::from_secs(30)),
            heal_interval: Some(Duration::from_secs(30)),
            heal_for: Duration::from_secs(86_400),
            stream_timeout: Duration::from_secs(10),
            reclaim_after: Some(Duration::from_secs(5)),
            ask_joins: false,
            ask_merges: false,
            verify_incoming: true,
            verify_outgoing: true,
            label_incoming: true,
            label_outgoing: true,
            protocol_version: 2,
            delegate_version: [0; 3],
            serf_intents: false,
            advertise: true,
            spread_bare: None,
            compression: false,
            rumor_retransmit_mult: 4,
            rumor_piggyback: true,
            dedup: None,
            neighbors: Vec::new(),
            find_links: None,
            floor: true,
            trees: TREES,
            immediate: true,
            prune: true,
            repair: Some(Epidemic::DEFAULT),
            members_max: 65_536,
            rumor_queue_bytes_max: 4 << 20,
            seen_max: 65_536,
            seen_for: Duration::from_secs(120),
            payload_cache_bytes_max: 1 << 20,
            payload_cache_for: Duration::from_secs(30),
            events_max: 4_096,
            streams_max: 128,
            streams_per_peer_max: 32,
            stream_message_max: 32 << 20,
            stream_buffers_max: 64 << 20,
        }
    }

    /// The same for a cluster of Rumormill members, where broadcasts travel at once by relays that members choose themselves, in
    /// milliseconds where [`lan`](Self::lan) takes most of a second. Members with either preset reach each other, and
    /// members of memberlist; to change a cluster, restart its members in turn.
    #[must_use]
    pub fn quick() -> Self {
        Self { rumor_mode: Mode::Matching, ..Self::lan() }
    }

    /// Settings for a cluster of Serf agents on a local network: uses their protocol versions and leave intents.
    /// Channel 0 belongs to Serf: state and broadcasts there must be Serf's own messages.
    #[must_use]
    pub fn serf() -> Self {
        Self { delegate_version: [2, 5, 4], serf_intents: true, ..Self::lan() }
    }

    /// memberlist's defaults for links with delays of 100 ms and more.
    #[must_use]
    pub fn wan() -> Self {
        Self {
            stream_timeout: Duration::from_secs(30),
            suspicion_mult: 6,
            push_pull_interval: Some(Duration::from_secs(60)),
            probe_timeout: Duration::from_secs(3),
            probe_interval: Some(Duration::from_secs(5)),
            gossip_fanout: 4,
            gossip_interval: Some(Duration::from_millis(500)),
            gossip_to_dead: Duration::from_secs(60),
            reclaim_after: Some(Duration::from_secs(30)),
            ..Self::lan()
        }
    }

    /// memberlist's defaults for a single host: short timeouts, few retransmissions.
    #[must_use]
    pub fn local() -> Self {
        Self {
            stream_timeout: Duration::from_secs(1),
            indirect_checks: 1,
            retransmit_mult: 2,
            rumor_retransmit_mult: 2,
            suspicion_mult: 3,
            push_pull_interval: Some(Duration::from_secs(15)),
            probe_timeout: Duration::from_millis(200),
            probe_interval: Some(Duration::from_secs(1)),
            gossip_interval: Some(Duration::from_millis(100)),
            gossip_to_dead: Duration::from_secs(15),
            ..Self::lan()
        }
    }
}

impl Default for Config {
    fn default() -> Self {
        Self::lan()
    }
}

/// Settings of a node that [`Config`] cannot take, because programs write that struct as a literal.
///
/// All settings that are added from now on go here. Start from [`default`](Self::default), assign
/// the fields that you need, and pass the value to [`Params::with`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct ExtraConfig {
    /// `matching`, where members find their links: memory for broadcasts in bytes, 64 KiB to 1 GiB. Default: 20 MiB. A
    /// higher [`Config::payload_cache_bytes_max`] counts in its place.
    ///
    /// The limit applies to each of four stores: this node's broadcasts that wait, the pieces that it relays, incomplete
    /// payloads, and recent payloads for members that have missed them. Payloads that wait for an earlier one take at
    /// most half as much. A broadcast may have a quarter of this size. All members should agree, because a member does
    /// not reassemble a payload of more than half its own limit.
    pub relay_bytes_max: usize,
    /// `classic`: whether a new rumour goes at once to [`gossip_fanout`](Config::gossip_fanout) random members, instead
    /// of waiting for the next tick. Default: `false`.
    ///
    /// The immediate copies count towards the rumour's transmissions, so the rumour spreads sooner but costs no more. The
    /// setting is the control that separates the effect of forwarding at once from that of following links.
    pub classic_immediate: bool,
}

impl Default for ExtraConfig {
    fn default() -> Self {
        Self { relay_bytes_max: 20 << 20, classic_immediate: false }
    }
}

/// A checked [`Config`]: proof that a node can run with the values.
///
/// Dereferences to the configuration for reading.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Params {
    config: Config,
    extra: ExtraConfig,
}

impl Params {
    /// Parameters for a local network: [`Config::lan`] unchanged, without the need of a check.
    #[must_use]
    pub fn lan() -> Self {
        Self { config: Config::lan(), extra: ExtraConfig::default() }
    }

    /// Parameters of [`Config::quick`], which need no check either.
    #[must_use]
    pub fn quick() -> Self {
        Self { config: Config::quick(), extra: ExtraConfig::default() }
    }

    /// Replaces the [`ExtraConfig`], and checks all settings anew.
    ///
    /// # Errors
    ///
    /// [`ConfigError`], which names the invalid setting.
    pub fn with(self, extra: ExtraConfig) -> Result<Self, ConfigError> {
        Self::check(self.config, extra)
    }

    /// Changes single settings of the [`Config`], keeps the [`ExtraConfig`], and checks all settings anew.
    ///
    /// # Errors
    ///
    /// [`ConfigError`], which names the invalid setting.
    pub fn configure(mut self, change: impl FnOnce(&mut Config)) -> Result<Self, ConfigError> {
        change(&mut self.config);
        Self::check(self.config, self.extra)
    }

    /// Settings that were passed to [`with`](Self::with), or their defaults.
    #[must_use]
    pub const fn extra(&self) -> &ExtraConfig {
        &self.extra
    }

    /// Gives the configuration back, without the [`ExtraConfig`]. [`configure`](Self::configure) keeps that.
    #[must_use]
    pub fn into_config(self) -> Config {
        self.config
    }

    /// Rules of the mode.
    pub(crate) fn mode(&self) -> ModeRules {
        self.rumor_mode.rules()
    }

    /// Returns whether a copy of a known rumour is dropped rather than queued again.
    #[must_use]
    pub fn drops_duplicates(&self) -> bool {
        self.has_overlay() || self.dedup.unwrap_or(self.mode().drops_duplicates)
    }

    /// Returns whether a bare message in a datagram is for all members.
    pub(crate) fn spreads_bare(&self) -> bool {
        let Config { advertise, serf_intents, spread_bare, .. } = self.config;
        spread_bare.unwrap_or(!self.mode().has_envelopes || !advertise || serf_intents)
    }

    /// The interval of probes, or the usual one where this node probes nobody.
    pub(crate) fn usual_probe_interval(&self) -> Duration {
        self.probe_interval.unwrap_or(Duration::from_secs(1))
    }

    /// Time for which a payload can be requested. Later, the member asked might just have dropped the payload.
    pub(crate) fn payloads_found_for(&self) -> Duration {
        self.payload_cache_for * 3 / 4
    }

    /// Capabilities that this node advertises.
    pub(crate) fn capabilities(&self) -> u16 {
        let broadcasts = match (self.advertise, self.has_overlay()) {
            (false, _) => 0,
            (true, false) => CAPABILITY_ENVELOPE,
            (true, true) if self.relays() => {
                CAPABILITY_ENVELOPE | CAPABILITY_LINKS | CAPABILITY_RELAYS
            }
            (true, true) => CAPABILITY_ENVELOPE | CAPABILITY_LINKS,
        };
        broadcasts | if self.exchanges_differences() { CAPABILITY_DIFFERENCES } else { 0 }
    }

    /// Returns whether this node repairs its member table by digests and differences. Digests ride on probes, and
    /// exchanges begin at gossip ticks.
    pub(crate) fn exchanges_differences(&self) -> bool {
        let intervals = [self.push_pull_interval, self.probe_interval, self.gossip_interval];
        self.advertise && self.mode().has_envelopes && intervals.iter().all(Option::is_some)
    }

    /// Returns whether this node may send rumours to any member, and has the ticks that the relay route needs.
    pub(crate) fn relays(&self) -> bool {
        self.advertise && self.finds_links() && self.has_trees() && self.gossip_interval.is_some()
    }

    /// Returns whether rumours follow links at once.
    pub(crate) fn has_overlay(&self) -> bool {
        self.mode().has_overlay
    }

    /// Returns whether a new rumour goes to random members at once.
    pub(crate) fn pushes_at_random(&self) -> bool {
        self.rumor_mode == Mode::Classic && self.extra.classic_immediate
    }

    /// Returns whether this node finds its links itself.
    pub(crate) fn finds_links(&self) -> bool {
        let Config { coordinates, neighbors, find_links, .. } = &self.config;
        self.has_overlay() && *coordinates && find_links.unwrap_or(neighbors.is_empty())
    }

    /// Returns whether links are pruned to trees.
    pub(crate) fn has_trees(&self) -> bool {
        self.has_overlay() && self.prune
    }

    /// Returns whether [`Config::allowed_networks`] permits a member at this address.
    #[must_use]
    pub fn allows(&self, ip: IpAddr) -> bool {
        let Some(networks) = &self.config.allowed_networks else { return true };
        let ip = ip.to_canonical();
        networks.iter().any(|network| network.contains(&ip))
    }

    /// Largest datagram, and so the smallest buffer for [`Node::poll_output`](crate::Node::poll_output),
    /// in bytes.
    #[must_use]
    pub const fn packet_size_max(&self) -> usize {
        self.config.packet_size_max
    }
}

impl Deref for Params {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.config
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn presets_are_valid_and_carry_memberlists_values() {
        for preset in [Config::lan(), Config::wan(), Config::local()] {
            assert!(Params::try_from(preset).is_ok());
        }
        assert_eq!(Params::try_from(Config::lan()), Ok(Params::lan()));
        assert_eq!(Params::try_from(Config::quick()), Ok(Params::quick()));
        let (lan, wan, local) = (Config::lan(), Config::wan(), Config::local());
        assert_eq!(lan.probe_interval, Some(Duration::from_secs(1)));
        assert_eq!((wan.suspicion_mult, local.suspicion_mult), (6, 3));
        assert_eq!((lan.gossip_fanout, wan.gossip_fanout, local.gossip_fanout), (3, 4, 3));
        assert_eq!((local.retransmit_mult, local.indirect_checks), (2, 1));
    }

    #[test]
    fn extra_settings_keep_the_preset_and_changes_are_checked() {
        let params = Params::quick().with(ExtraConfig::default()).unwrap();
        assert_eq!(params, Params::quick());
        let params = params.configure(|config| config.gossip_fanout = 7).unwrap();
        assert_eq!(*params, Config { gossip_fanout: 7, ..Config::quick() });
        assert!(params.configure(|config| config.gossip_fanout = 0).is_err());
    }

    #[test]
    fn a_direct_probe_must_end_before_the_interval() {
        let second = Duration::from_secs(1);
        let mut config = Config::lan();
        config.probe_timeout = second;
        assert_eq!(
            Params::try_from(config.clone()),
            Err(ConfigError::ProbeTimeoutNotBelowInterval { timeout: second, interval: second })
        );
        config.probe_timeout = second - Duration::from_micros(1);
        assert!(Params::try_from(config).is_ok());
    }

    #[test]
    fn numbers_are_held_at_both_ends_of_their_range() {
        for (fanout, valid) in [(0, false), (1, true), (64, true), (65, false)] {
            let mut config = Config::lan();
            config.gossip_fanout = fanout;
            assert_eq!(Params::try_from(config).is_ok(), valid, "fanout {fanout}");
        }
        for (length, valid) in [(255, true), (256, false)] {
            let mut config = Config::lan();
            config.label = alloc::vec![b'x'; length];
            assert_eq!(Params::try_from(config).is_ok(), valid, "label of {length} bytes");
        }
    }

    #[test]
    fn zero_and_endless_durations_are_refused_by_name() {
        let mut config = Config::lan();
        config.gossip_interval = Some(Duration::ZERO);
        let error = Params::try_from(config).unwrap_err();
        assert_eq!(error, ConfigError::ZeroDuration { knob: "gossip_interval" });
        let mut config = Config::lan();
        config.stream_timeout = Duration::MAX;
        assert!(matches!(Params::try_from(config), Err(ConfigError::TooLong { .. })));
    }

    #[test]
    fn protocols_1_to_5_are_spoken_and_2_unless_told_otherwise() {
        for preset in [Config::lan(), Config::wan(), Config::local()] {
            assert_eq!(preset.protocol_version, 2);
        }
        for (protocol_version, valid) in [(0, false), (1, true), (4, true), (5, true), (6, false)] {
            let config = Config { protocol_version, ..Config::lan() };
            assert_eq!(Params::try_from(config).is_ok(), valid, "version {protocol_version}");
        }
    }

    #[test]
    fn networks_allow_what_memberlists_cases_say() {
        let allowed = |networks: Option<&[&str]>, ip: &str| {
            let networks =
                networks.map(|list| list.iter().map(|network| network.parse().unwrap()).collect());
            let config = Config { allowed_networks: networks, ..Config::lan() };
            Params::try_from(config).unwrap().allows(ip.parse().unwrap())
        };
        let v4 = ["127.0.0.1", "127.0.0.5", "10.0.0.9", "172.16.0.7", "192.168.2.1", "8.8.8.8"];
        let v6 = ["::1", "::2", "fe80::38bc:4dff:fe62:b1ae", "fc00::1", "2001:db8::1"];
        for ip in v4 {
            assert!(allowed(None, ip) && allowed(Some(&["0.0.0.0/0"]), ip), "{ip}");
            assert!(!allowed(Some(&["::0/0"]), ip), "{ip}");
        }
        for ip in v6 {
            assert!(allowed(None, ip) && allowed(Some(&["::0/0"]), ip), "{ip}");
            assert!(!allowed(Some(&["0.0.0.0/0"]), ip), "{ip}");
        }
        let loopback = ["::1/128", "127.0.0.0/8"];
        for ip in v4.into_iter().chain(v6) {
            let is_loopback = ip == "::1" || ip.starts_with("127.");
            assert_eq!(allowed(Some(&loopback), ip), is_loopback, "{ip}");
        }
    }
}
