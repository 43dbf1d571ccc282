//! Nodes through whatever may happen to them.

use std::time::Duration;

use bytes::Bytes;

use rumormill::wire::keyring::Version;
use rumormill::wire::message::{Message, NodeAddr, Ping, PushPullHeader, Source};
use rumormill::wire::packet::put_label;
use rumormill::wire::stream::put_user_message;
use rumormill::{
    Channel, Config, Delivery, Instant, Key, Keyring, Mode, NodeName, SeqNo, StreamInput, Verdict,
};

use super::cluster::{Cluster, Datagram, home, params_of, push_bounded};
use super::draw::{Draw, NAMES};
use super::world::{bytes_of, datagram, sealed, sealed_answer, sealed_stream};
use super::{encoded, hash, relay};

/// Minimum number of inputs in a run: when the fuzzer's bytes are exhausted, bytes derived from their hash take over.
const INPUTS_MIN: usize = 64;
const EXTRA_ENTROPY_LEN: usize = 4_096;

/// Maximum number of steps in a run.
const STEPS_MAX: usize = 400;

/// Number of rounds for which a firewall drops all datagrams. They suffice for a join, a probe and the opening of tunnels.
const BLOCKED_ROUNDS: usize = 60;

/// One to three nodes through packets real and forged, streams, time, and all that their users may
/// do. Returns how many inputs they got.
pub fn node(entropy: &[u8]) -> usize {
    let mut tape = entropy.to_vec();
    tape.extend(xorshift(entropy).take(EXTRA_ENTROPY_LEN));
    let mut draw = Draw::new(&tape);
    let base = config(&mut draw);
    let configs: Vec<Config> = (0..1 + draw.below(3)).map(|_| similar(&mut draw, &base)).collect();
    let mut run = Run { cluster: Cluster::new(&configs), base };
    for at in 1..configs.len() {
        run.cluster.tell(at, |node, now| node.join(now, &[home(0)]));
    }
    for _ in 0..STEPS_MAX {
        let is_own = draw.left() > EXTRA_ENTROPY_LEN;
        if draw.left() == 0 || (!is_own && run.cluster.inputs >= INPUTS_MIN) {
            break;
        }
        run.step(&mut draw);
    }
    (0..configs.len()).for_each(|at| run.cluster.drain(at));
    run.cluster.inputs
}

fn xorshift(seed: &[u8]) -> impl Iterator<Item = u8> {
    let mut state = u64::from(hash(seed)) << 8 | 1;
    std::iter::repeat_with(move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[7]
    })
}

fn config(draw: &mut Draw<'_>) -> Config {
    const MODES: [Mode; 4] =
        [Mode::Classic, Mode::Matching, Mode::ThesisClassic, Mode::ThesisMatching];
    let keyring = if draw.once_in(2) { ring(draw.below(2)) } else { Keyring::new() };
    Config {
        rumor_mode: draw.pick(&MODES),
        label: if draw.once_in(2) { b"blue".to_vec() } else { Vec::new() },
        keyring,
        neighbors: vec![home(0), home(1), home(2)],
        // Small limits, so that short runs reach them.
        members_max: 6,
        events_max: 8,
        streams_max: 4,
        streams_per_peer_max: 2,
        stream_message_max: 1 << 12,
        stream_buffers_max: 1 << 13,
        seen_max: 16,
        rumor_queue_bytes_max: 1 << 16,
        payload_cache_bytes_max: 1 << 10,
        ..Config::memberlist()
    }
}

/// What may differ between the members of a cluster, and change.
fn similar(draw: &mut Draw<'_>, base: &Config) -> Config {
    let bits = draw.u16();
    let bit = |index: u16| bits & 1 << index != 0;
    let seconds = |is: bool, seconds| is.then(|| Duration::from_secs(seconds));
    Config {
        ask_joins: bit(0),
        ask_merges: bit(1),
        compression: bit(2),
        protocol_version: if bit(3) { 1 } else { 5 },
        serf_intents: bit(4),
        advertise: !bit(5),
        verify_incoming: !bit(6),
        verify_outgoing: !bit(7),
        reclaim_after: seconds(bit(8), 5),
        probe_interval: seconds(!bit(9), 1),
        push_pull_interval: seconds(!bit(10), 3),
        heal_interval: seconds(!bit(11), 2),
        probe_events: bit(12),
        rumor_piggyback: !bit(13),
        packet_size_max: if bit(14) { 1_200 } else { 9_000 },
        gossip_interval: (!bit(15)).then_some(Duration::from_millis(200)),
        find_links: Some(bit(0) != bit(2)),
        ..base.clone()
    }
}

/// The first key is the one with which what is forged is sealed.
fn key(index: usize) -> Key {
    let first = super::world::keyring().primary().expect("the ring has a key").clone();
    let second = || Key::new(&[7; 32]).expect("32 bytes are a key");
    if index == 0 { first } else { second() }
}

fn ring(index: usize) -> Keyring {
    let mut ring = Keyring::new();
    assert_eq!(ring.install(key(index)), Ok(true), "the first key is new");
    ring
}

struct Run {
    cluster: Cluster,
    base: Config,
}

impl Run {
    fn step(&mut self, draw: &mut Draw<'_>) {
        let at = draw.below(self.cluster.peers.len());
        match draw.below(32) {
            0..6 => self.network(draw),
            6..9 => self.forge(draw, at),
            9 => self.forge_relay_message(draw, at),
            10..14 => self.cluster.pass_to_next(),
            14 if draw.once_in(4) => self.block_udp(),
            14 => self.cluster.pass(Duration::from_millis(draw.u16().into())),
            15..21 => self.stream(draw, at),
            21 if draw.once_in(4) => self.forge_tunnel(draw, at),
            21 => self.forge_stream(draw, at),
            22..24 => self.rumors(draw, at),
            24 => self.send(draw, at),
            25 => self.metas(draw, at),
            26 => self.seeds(draw, at),
            27 => self.answer(draw, at),
            28 => self.params(draw, at),
            29 => self.keys(draw, at),
            30 => self.cluster.tell(at, |node, _| node.handle_tick(Instant::ZERO)),
            _ if draw.once_in(4) => self.cluster.tell(at, rumormill::Node::leave),
            _ => self.cluster.tell(at, rumormill::Node::handle_tick),
        }
        // Inputs without draining are legal.
        if !draw.once_in(4) {
            self.cluster.drain(at);
        }
    }

    /// What a network does with the oldest datagram on its way.
    fn network(&mut self, draw: &mut Draw<'_>) {
        let Some(mut datagram) = self.cluster.flying.pop_front() else {
            return self.cluster.pass_to_next();
        };
        match draw.below(8) {
            0 => return,
            1 => self.cluster.hear(&datagram),
            2 => {
                let at = draw.below(datagram.bytes.len());
                datagram.bytes[at] ^= draw.byte();
            }
            3 => datagram.bytes.truncate(draw.below(datagram.bytes.len())),
            4 => datagram.from = home(draw.below(NAMES.len())),
            _ => {}
        }
        self.cluster.hear(&datagram);
        self.cluster.drain(datagram.to);
    }

    /// Somebody with the label and the first key makes up a datagram.
    fn forge(&mut self, draw: &mut Draw<'_>, to: usize) {
        let count = 1 + draw.below(3);
        let messages: Vec<Vec<u8>> = (0..count).map(|_| bytes_of(&draw.message())).collect();
        self.send_forged(draw, to, &messages);
    }

    /// Forges a message of the relay route. It may refer to a real piece that is on its way.
    fn forge_relay_message(&mut self, draw: &mut Draw<'_>, to: usize) {
        let user = relay::draw_message(draw, self.find_real_piece());
        self.send_forged(draw, to, &[bytes_of(&Message::User(&user))]);
    }

    fn find_real_piece(&self) -> Option<relay::Numbers> {
        self.cluster.flying.iter().find_map(|datagram| relay::Numbers::find_in(&datagram.bytes))
    }

    fn send_forged(&mut self, draw: &mut Draw<'_>, to: usize, messages: &[Vec<u8>]) {
        let mut bytes = datagram(&self.base.label, messages);
        if !self.cluster.peers[to].node.keyring().is_empty() && !draw.once_in(8) {
            bytes = sealed(&bytes, draw.pick(&[Version::Padded, Version::Plain]));
        }
        self.cluster.hear(&Datagram { from: home(draw.below(NAMES.len())), to, bytes });
    }

    // ── Streams ─────────────────────────────────────────────────────────────────────────────────

    fn stream(&mut self, draw: &mut Draw<'_>, at: usize) {
        let ends = self.cluster.ends(at);
        if ends == 0 {
            return self.cluster.pass_to_next();
        }
        let end = draw.below(ends);
        match draw.below(16) {
            0 => self.cluster.happens(at, end, StreamInput::Closed),
            1 => self.cluster.happens(at, end, StreamInput::Failed),
            2 => self.cluster.happens(at, end, StreamInput::Bytes(draw.bytes(64))),
            _ => {
                let piece = draw.pick(&[1, 100, 10_000]);
                self.cluster.proceeds(at, end, piece);
            }
        }
    }

    /// Somebody with the label and the first key dials.
    fn forge_stream(&mut self, draw: &mut Draw<'_>, at: usize) {
        let from = home(draw.below(NAMES.len()));
        let Some(end) = self.cluster.accept(at, from) else { return };
        let mut bytes = encoded(|out| put_label(out, &self.base.label));
        bytes.extend(match draw.below(8) {
            0 | 4 => encoded(|out| put_user_message(out, draw.bytes(300))),
            1 | 5 => encoded(|out| draw.ping().encode(out)),
            6 => {
                let accounts = relay::draw_accounts(draw, self.find_real_piece());
                encoded(|out| put_user_message(out, &accounts))
            }
            _ => push_pull(draw),
        });
        if !self.cluster.peers[at].node.keyring().is_empty() && !draw.once_in(8) {
            bytes = sealed_stream(&bytes, Version::Plain);
        }
        if draw.once_in(8) {
            bytes.truncate(draw.below(bytes.len()));
        }
        self.cluster.happens(at, end, StreamInput::Bytes(&bytes));
    }

    /// Somebody with the label and the first key opens a tunnel in any member's name, and writes one frame.
    fn forge_tunnel(&mut self, draw: &mut Draw<'_>, at: usize) {
        let Some(end) = self.cluster.accept(at, home(draw.below(NAMES.len()))) else { return };
        let named = NodeAddr::from(home(draw.below(NAMES.len())));
        let addr = [b"RM\x1d\x04\0\0", named.ip_bytes()].concat();
        let source = Source { addr: addr[..].into(), port: named.port, ..Source::default() };
        let mut hello = encoded(|out| put_label(out, &self.base.label));
        hello.extend(encoded(|out| Ping { seq: SeqNo(0), source, ..Ping::default() }.encode(out)));

        let is_sealed = !self.cluster.peers[at].node.keyring().is_empty();
        let mut datagrams = Vec::new();
        for _ in 0..draw.below(4) {
            let plain = datagram(&self.base.label, &[bytes_of(&draw.message())]);
            let bytes = if is_sealed { sealed(&plain, Version::Plain) } else { plain };
            datagrams.extend(u16::try_from(bytes.len()).expect("it is short").to_be_bytes());
            datagrams.extend(bytes);
        }
        datagrams.extend(draw.bytes(8));
        let mut frame = encoded(|out| put_user_message(out, &datagrams));
        if is_sealed {
            hello = sealed_stream(&hello, Version::Plain);
            frame = sealed_answer(&frame, Version::Plain, &self.base.label);
        }
        let len = u32::try_from(frame.len()).expect("it is short").to_be_bytes();
        for bytes in [&hello[..], &len, &frame] {
            self.cluster.happens(at, end, StreamInput::Bytes(bytes));
        }
    }

    /// A firewall drops all datagrams for a while, and streams work. Later steps then meet tunnels in every stage.
    fn block_udp(&mut self) {
        for _ in 0..BLOCKED_ROUNDS {
            self.cluster.pass_to_next();
            for at in 0..self.cluster.peers.len() {
                for end in (0..self.cluster.ends(at)).rev() {
                    if end < self.cluster.ends(at) {
                        self.cluster.proceeds(at, end, usize::MAX);
                        self.cluster.drain(at);
                    }
                }
            }
            self.cluster.flying.clear();
        }
    }

    // ── Users ───────────────────────────────────────────────────────────────────────────────────

    fn rumors(&mut self, draw: &mut Draw<'_>, at: usize) {
        let (channel, kind) = (Channel(draw.byte().into()), draw.below(4));
        let key = u64::from(draw.byte() % 4);
        // One payload in eight is repeated, so that a few bytes of input make several pieces.
        let repeats = if channel.0 % 8 == 7 { 200 } else { 1 };
        let payload = &draw.bytes(1_400).repeat(repeats)[..];
        if kind == 0 {
            let Some(id) = self.cluster.peers[at].rumors.pop_back() else { return };
            if self.cluster.tell(at, |node, _| node.withdraw(&id)) {
                let again = self.cluster.tell(at, |node, _| node.withdraw(&id));
                assert!(!again, "what was withdrawn does not wait");
            }
            return;
        }
        let before = self.cluster.peers[at].node.gauges().rumors_waiting();
        let fits = payload.len() <= self.cluster.peers[at].node.broadcast_len_max();
        let started = self.cluster.tell(at, |node, now| match kind {
            1 => node.broadcast_keyed(now, channel, key, payload),
            _ => node.broadcast(now, channel, payload),
        });
        match started {
            Ok(id) => {
                assert!(fits, "what is too long is refused");
                push_bounded(&mut self.cluster.peers[at].rumors, id);
            }
            Err(_) => assert_eq!(self.cluster.peers[at].node.gauges().rumors_waiting(), before),
        }
    }

    fn send(&mut self, draw: &mut Draw<'_>, at: usize) {
        let to = NodeName::new(draw.pick(&NAMES)).expect("the name is valid");
        let delivery = draw.pick(&[Delivery::BestEffort, Delivery::Reliable]);
        let (channel, payload) = (Channel(draw.byte().into()), draw.bytes(1_400));
        // It may be too long, to nobody, or more than the streams hold.
        let _ = self.cluster.tell(at, |node, now| node.send(now, &to, channel, payload, delivery));
    }

    fn metas(&mut self, draw: &mut Draw<'_>, at: usize) {
        let kind = draw.below(3);
        let bytes = draw.bytes(600);
        let owned = Bytes::copy_from_slice(bytes);
        match kind {
            0 => {
                let before = self.cluster.peers[at].node.local().meta.to_vec();
                let result = self.cluster.tell(at, |node, now| node.set_meta(now, bytes));
                let now = self.cluster.peers[at].node.local().meta;
                assert!(result.is_ok() || before == now, "a refused meta changes nothing");
            }
            1 => {
                let channel = Channel(draw.byte().into());
                self.cluster.tell(at, |node, _| node.set_channel_state(channel, owned));
            }
            _ => {
                let result = self.cluster.tell(at, |node, _| node.set_ack_payload(owned));
                assert_eq!(result.is_ok(), bytes.len() <= rumormill::ACK_PAYLOAD_MAX);
            }
        }
    }

    fn seeds(&mut self, draw: &mut Draw<'_>, at: usize) {
        let seed = home(draw.below(NAMES.len()));
        if draw.once_in(4) {
            self.cluster.tell(at, |node, _| node.forget_seeds(&[seed]));
        } else {
            self.cluster.tell(at, |node, now| node.join(now, &[seed]));
        }
    }

    fn answer(&mut self, draw: &mut Draw<'_>, at: usize) {
        let Some(ask) = self.cluster.peers[at].asks.pop_front() else { return };
        let verdict = draw.pick(&[Verdict::Accept, Verdict::Refuse]);
        self.cluster.tell(at, |node, now| node.answer(now, ask, verdict));
        let again = self.cluster.tell(at, |node, now| node.answer(now, ask, verdict));
        assert!(!again, "an answer counts once");
    }

    fn params(&mut self, draw: &mut Draw<'_>, at: usize) {
        let params = params_of(similar(draw, &self.base));
        self.cluster.tell(at, |node, now| node.set_params(now, params));
    }

    fn keys(&mut self, draw: &mut Draw<'_>, at: usize) {
        let (kind, key) = (draw.below(3), key(draw.below(2)));
        self.cluster.tell(at, |node, _| {
            let ring = node.keyring_mut();
            // A ring refuses to be without its primary key, and to use one that it has not.
            match kind {
                0 => assert!(ring.install(key).is_ok()),
                1 => drop(ring.use_key(&key)),
                _ => drop(ring.remove(&key)),
            }
        });
    }
}

/// A list of members, in which the sender believes or not.
fn push_pull(draw: &mut Draw<'_>) -> Vec<u8> {
    let nodes = u32::from(draw.byte() % 8);
    let state = draw.bytes(64);
    let user_state_len = u32::try_from(state.len()).expect("it is short");
    let header = PushPullHeader { nodes, user_state_len, join: draw.once_in(2) };
    let mut bytes = encoded(|out| header.encode(out));
    for _ in 0..nodes {
        bytes.extend(encoded(|out| draw.node_state().encode(out)));
    }
    bytes.extend_from_slice(state);
    bytes
}
