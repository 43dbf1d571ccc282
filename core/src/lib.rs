//! Cluster membership, failure detection and broadcast as one pure state machine, on the wire of
//! hashicorp/memberlist.
//!
//! A [`Node`] knows no socket, no clock, no thread and no random source. Bytes, time and calls go in through a few
//! methods; all requested actions come out of [`Node::poll_output`]. Programs use a crate with sockets:
//! `rumormill-tokio` for programs on tokio, its module `blocking` for programs with threads, `rumormill-mio` for
//! programs with an event loop. This crate alone is `no_std` with `alloc`, so it also runs in a simulator or a browser.
//!
//! The crate links for microcontrollers, but fits only large ones, and has not been run on any. It takes about half a
//! megabyte of flash, a busy member can take megabytes of heap unless you lower its limits, and a join needs streams
//! such as TCP. `docs/benchmarks.md#footprint` in the repository has the measurements.
//!
//! # A whole member
//!
//! This program needs nothing else. It shows all that an embedding does, in `Member::turn`. Copy `Member` and the
//! imports if you want no other crate, or have other sockets.
//!
//! [`Node::join`] returns at once. Until [`EventKind::SeedReached`] comes the member is alone, and its broadcasts reach
//! no other, unless [`Mode::Matching`] makes up for that.
//!
//! ```no_run
#![doc = include_str!("../examples/std_udp.rs")]
//! ```
//!
//! # What runs where
//!
//! Members say what they do with [`Node::set_tags`]. `node.members().live().with("role", "web")` are those that serve
//! the web now, and a [`Watch`] tells when that changes.
//!
//! # Who receives a broadcast
//!
//! A broadcast is a message, not state: nobody stores it for members that are absent. The times below are those of the
//! default [`Config::payload_cache_for`], 30 s.
//!
//! | member | with [`Config::quick`] | with [`Config::lan`] |
//! |---|---|---|
//! | is present and reachable | receives the broadcast; losses are repaired | usually receives the broadcast. Gossip may pass a member over, especially in a burst, and nothing is repaired |
//! | is cut off for a while | fetches the broadcast if it is back within about 20 s, else misses it; see [`EventKind::RumorsMissed`] | misses the broadcast without notice, unless gossip still repeats it |
//! | joins later, or restarts | fetches the broadcasts of about the last 20 s as *replays*, and may get older ones that members still keep | gets those as replays that gossip still repeats: usually of the last second or two |
//! | started the broadcast | never receives it, even after a restart under the same name | the same |
//!
//! A restarted member has forgotten what it received, so **it can receive a broadcast a second time**.
//! [`Node::is_replayed`] tells a replay from a fresh broadcast. Replays are neither complete nor in order, and a
//! missing replay is not reported. Give new members their state by [`Node::set_channel_state`] instead.
//!
//! Within one boot, a member receives each broadcast once, for as long as it remembers the id: see [`Config::seen_for`]
//! and [`Config::seen_max`]. Broadcasts may overtake each other. `rumormill-group` has ordered, reliable multicast.
//!
//! A bare message names no origin and no age, so it can return to its restarted origin and is never known to be a
//! replay. Broadcasts are bare in the thesis modes, and on channel 0 once a plain memberlist member has passed them on.
//!
//! # The contract
//!
//! 1. **Drain.** After any `handle_*` or user call, poll until [`Output::Timer`]; only that reveals
//!    when to wake. Calling the node inside that loop is fine.
//! 2. **The buffer is yours.** It holds at least [`Params::packet_size_max`] bytes, or
//!    `poll_output` panics: the embedder's bug. Contents outside `..len` are unspecified. A larger
//!    buffer makes for larger pieces on streams.
//! 3. **Outputs borrow nothing**, and `now` never goes back: an older `now` is clamped and counted.
//! 4. **No allocation for a packet that teaches nothing new.** A new member or payload allocates
//!    once; an event shares its payload with the queue.
//! 5. **`Err` means refused.** [`PacketError`] says that nothing of the datagram was applied. A bad
//!    message beside good ones is skipped and counted, as memberlist does. Everything dropped has a
//!    counter in [`Stats`]; the caller may ignore every error.
//! 6. **Inputs without draining are legal.** Intents, events, queues and tables have limits; what
//!    overflows is dropped by a documented rule and counted.
//! 7. **Same parameters, seed and inputs, same outputs**, on every platform: no float in a
//!    decision, no `usize` on the wire, no hash order.
//! 8. **Work and memory are bounded by [`Params`]**, never by what a peer claims. Stream ids come
//!    from the node alone.
//!
//! A peer can cause an `Err`; only a bug of ours can panic. Debug builds check the whole state
//! against itself at every drain ([`Node::check_invariants`]).
//!
//! # Errors
//!
//! | error | caused by | effect on the node |
//! |---|---|---|
//! | [`PacketError`] | the sender of the datagram | none, counted |
//! | [`StreamError`] | the peer on the stream | the stream is closed, counted; [`StreamError::UnknownStream`]: the embedder's, none |
//! | [`ConfigError`], [`NameError`] | the configuration | there is no node yet |
//! | [`MetaError`], [`BroadcastError`], [`SendError`] | the application | none |
//!
//! # Time and randomness
//!
//! [`Instant`] counts microseconds from a start of your choice; with the feature `std` it comes from
//! `std::time::Instant` and becomes one. All random numbers follow from one 32-byte seed: from the
//! operating system for real nodes, fixed for simulations that must replay. Lints of the workspace ban
//! clocks, other random numbers and iteration over hash tables.
//!
//! A real node needs a new seed and a new [`BootEpoch`] at each start. With a repeated seed, encryption is broken. With
//! a repeated epoch, broadcasts are lost.
//!
//! # Serde
//!
//! The feature `serde` implements `Serialize` and `Deserialize` for [`NodeName`], [`OwnedMember`], [`Config`] and
//! [`ExtraConfig`], and `Serialize` for [`Member`]. It needs no `std`. A service can keep its settings in a file:
//!
//! ```toml
//! rumor_mode = "matching"    # with this line, the defaults are those of `Config::quick`
//! label = "staging"
//! zone = "rack-1"
//! probe_timeout = "250ms"
//! heal_interval = "off"
//! allowed_networks = ["10.0.0.0/8"]
//! ```
//!
//! | value | form |
//! |---|---|
//! | a setting that is left out | takes the value of [`Config::lan`]. An unknown setting is an error. [`Params::try_from`] checks the ranges afterwards |
//! | durations | whole numbers of `h`, `m`, `s`, `ms`, `us` or `ns`, such as `"1m30s"` |
//! | an optional duration, and [`Config::repair`] | `"off"` stands for `None` |
//! | modes and states | names such as `"thesis-classic"` or `"alive"` |
//! | names and labels | text, or a list of bytes if they are not UTF-8. An invalid name is an error |
//! | zones | are read from their name, and written as its hash, which can be read again |
//! | members | `name`, `addr`, `state`, `tags`, and the bytes of the `meta`. One of the last two suffices for reading |
//! | keys | **are never written or read.** `keyring` is `"none"` or `"redacted"`. Reading `"redacted"` is an error, so that a member cannot lose its encryption unnoticed. Install the keys after loading |
//!
//! A later release may add fields, so store settings in a format that names its fields.

#![no_std]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(
    test,
    allow(clippy::cast_possible_truncation, reason = "tests cast numbers that they chose")
)]

extern crate alloc;
#[cfg(any(test, feature = "std"))]
extern crate std;

mod broadcast;
// For our own protocols and servers. The core has it so that none of them needs another one for it.
#[doc(hidden)]
pub mod codec;
mod config;
mod context;
mod datagram;
mod delivery;
mod direct;
mod errors;
mod event;
mod hash;
mod identity;
mod log;
mod membership;
mod node;
mod outbox;
mod output;
mod packing;
mod rng;
mod scale;
mod serf;
#[cfg(feature = "serde")]
mod serialization;
mod stats;
mod streams;
mod time;
mod transmit_queue;
mod watch;
// For our own simulator, fuzzers and programs: it changes with the protocol.
#[doc(hidden)]
pub mod wire;

/// Former name of [`EventKind`].
#[doc(no_inline)]
pub use EventKind as Fact;
/// Former name of [`TreeControl`].
#[doc(no_inline)]
pub use TreeControl as Said;
pub use broadcast::epidemic::{Epidemic, Exchange, Stop};
pub use broadcast::rumor::{RumorId, ShortId};
pub use config::{
    Config, ConfigError, ExtraConfig, Mode, NEIGHBORS_MAX, NETWORKS_MAX, Params, Stagger,
};
pub use datagram::{Cause, Datagram, TreeControl};
pub use delivery::{MessageFailure, MessageId};
pub use errors::{ACK_PAYLOAD_MAX, AckPayloadTooLong, BroadcastError, MetaError, SendError};
pub use event::{Delivery, Event, EventKind, RemoteMember, Sender, StreamFailure};
pub use identity::{
    AskId, BootEpoch, Channel, Identity, Incarnation, NAME_LEN_MAX, NameError, NodeName, SeqNo,
    StreamId, Zone,
};
pub use ipnet::IpNet;
pub use membership::approvals::{ASK_MEMBERS_MAX, ASK_TIMEOUT, ASKED_JOINS_MAX, Verdict};
pub use membership::coordinates::vivaldi::Coordinate;
pub use membership::member::{Member, MemberState, Members, OwnedMember, Reach};
pub use membership::push_pull::SEEDS_MAX;
pub use node::{Node, Roster};
pub use output::Output;
pub use stats::Stats;
pub use streams::StreamInput;
pub use time::Instant;
pub use watch::Watch;
pub use wire::{
    DecodeError,
    keyring::{KEYS_MAX, Key, KeyChange, KeyError, Keyring, KeyringError, SealError},
    packet::PacketError,
    stream::StreamError,
    tags::Tags,
};

/// Compiles the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
