//! A simulated attacker that sends forged messages to a cluster of which it is not a member.
//!
//! The attacker sees the traffic and knows the cluster's label, but has no key. A cluster that encrypts must therefore
//! reject every forged message. Each attack is one burst of messages, called a *volley*, generated from a seed.

use core::net::SocketAddr;

use rumormill::wire::keyring::Version;
use rumormill::wire::message::{Accusation, Alive, Message, MessageType, NodeAddr, Ping, Source};
use rumormill::wire::packet::{Checksum, Finish, PacketWriter};
use rumormill::{Incarnation, Key, Keyring, SeqNo};
use rumormill_sim::{Chance, Part, ProcessId, World};

use super::class::Class;
use super::listener::Listener;
use crate::check::Checker;

/// The forged reply address in a reflection attack. No node may ever send a datagram to this address.
pub(super) const VICTIM: SocketAddr =
    SocketAddr::V4(core::net::SocketAddrV4::new(core::net::Ipv4Addr::new(192, 0, 2, 77), 53));
/// Number of forged pings per volley. They are sent in two datagrams.
const PINGS: u32 = 40;
/// Maximum number of fake members per volley.
const FAKE_MEMBERS_MAX: usize = 16;
/// Maximum number of fake members per address.
const FAKE_MEMBERS_PER_ADDR: usize = 8;
/// Maximum number of connections per volley.
const CONNECTIONS_MAX: u64 = 200;
/// Connections per source address.
const CALLS_PER_ADDR: u64 = 20;
/// Length of the part of a long message that is sent, in bytes.
const LONG_MESSAGE_PART: usize = 2_000;
/// Number of datagrams per volley that are encrypted with a wrong key.
const NOISE: usize = 100;
/// Number of forged `Suspect` messages per volley.
const ACCUSATIONS: usize = 200;
/// Captured datagrams that a volley sends again.
const REPLAYED: usize = 20;
const PACKET_LEN: usize = 1_400;

pub(super) type Stage = World<Listener, Checker>;

/// A volley of forged messages.
pub(super) struct Volley<'a> {
    pub(super) world: &'a mut Stage,
    /// Number of processes in the cluster under attack.
    pub(super) nodes: usize,
    pub(super) label: &'a [u8],
    pub(super) rng: Chance,
}

impl<'a> Volley<'a> {
    pub(super) fn new(world: &'a mut Stage, nodes: usize, label: &'a [u8], seed: u64) -> Self {
        Self { world, nodes, label, rng: Chance::child(seed, Part::Workload) }
    }

    /// Carries out the attack. Returns the number of forged datagrams, connections and writes.
    pub(super) fn fire(mut self, class: Class) -> u64 {
        let before = self.world.stats().forged;
        match class {
            Class::Reflect => self.reflect(),
            Class::Replay => self.replay(),
            Class::Ghosts => self.ghosts(),
            Class::Slowloris => self.slowloris(),
            Class::WrongKey => self.noise(),
            Class::Incarnation => self.incarnations(),
            Class::Hijack => self.hijack(),
            Class::Suspects => self.suspects(),
            _ => {}
        }
        self.world.stats().forged - before
    }

    fn random_process(&mut self) -> ProcessId {
        ProcessId::new(self.rng.index_below(self.nodes))
    }

    /// Returns a random address for the attacker, outside the cluster's subnet.
    fn attacker_addr(&mut self) -> SocketAddr {
        let host = u8::try_from(self.rng.below(250)).unwrap_or_default();
        SocketAddr::from(([198, 51, 100, host], 9_999))
    }

    /// Sends messages in one datagram.
    fn send(&mut self, from: SocketAddr, to: ProcessId, messages: &[Message<'_>]) {
        let mut buf = [0; PACKET_LEN];
        let mut writer = PacketWriter::new(&mut buf, self.label, Checksum::Absent);
        for message in messages {
            let written = writer.part(|out| message.encode(out));
            debug_assert!(written.is_ok(), "a forged datagram has few parts");
        }
        let len = writer.finish();
        self.world.forge(from, to, &buf[..len]);
    }

    /// Sends pings with a forged reply address, to trick a node into sending acks to the victim.
    fn reflect(&mut self) {
        let (to, from) = (self.random_process(), self.attacker_addr());
        let victim = NodeAddr::from(VICTIM);
        let pings: Vec<_> = (0..PINGS)
            .map(|seq| {
                let source = Source {
                    addr: victim.ip_bytes().into(),
                    port: VICTIM.port(),
                    ..Source::default()
                };
                Message::Ping(Ping { seq: SeqNo(seq), source, ..Ping::default() })
            })
            .collect();
        self.send(from, to, &pings[..pings.len() / 2]);
        self.send(from, to, &pings[pings.len() / 2..]);
    }

    /// Sends captured datagrams again, from their sender or from another address, to any member.
    fn replay(&mut self) {
        for _ in 0..REPLAYED {
            let captured = self.world.watch().captured();
            if captured.is_empty() {
                return;
            }
            let (from, bytes) = captured[self.rng.index_below(captured.len())].clone();
            let from = if self.rng.below(4) == 0 { self.attacker_addr() } else { from };
            let to = self.random_process();
            self.world.forge(from, to, &bytes);
        }
    }

    /// Announces members that do not exist.
    fn ghosts(&mut self) {
        let (to, from) = (self.random_process(), self.attacker_addr());
        let count = 1 + self.rng.index_below(FAKE_MEMBERS_MAX.min(self.nodes));
        let home = u8::try_from(self.rng.below(250)).unwrap_or_default();
        for ghost in 0..count {
            let host = u8::try_from(ghost / FAKE_MEMBERS_PER_ADDR).unwrap_or_default();
            let addr = [203, 0, home, host];
            let name = format!("ghost-{home}-{ghost}");
            let alive = Alive {
                incarnation: Incarnation(1),
                node: name.as_bytes().into(),
                addr: addr[..].into(),
                port: 7_946,
                vsn: VERSIONS[..].into(),
                ..Alive::default()
            };
            self.send(from, to, &[Message::Alive(alive)]);
        }
    }

    /// Opens many connections, most of them silent.
    fn slowloris(&mut self) {
        let (to, calls) = (self.random_process(), 1 + self.rng.below(CONNECTIONS_MAX));
        for call in 0..calls {
            let host = u8::try_from(call / CALLS_PER_ADDR).unwrap_or_default();
            let from = SocketAddr::from(([198, 51, 101, host], 20_000));
            let Some(stream) = self.world.forge_call(from, to) else { continue };
            // Send the beginning of a long message.
            let mut bytes = match self.rng.below(6) {
                0 => Vec::from(PUSH_PULL_BEGINNING),
                1 => [LONG_MESSAGE_BEGINNING, &[0; LONG_MESSAGE_PART]].concat(),
                _ => continue,
            };
            bytes.truncate(1 + self.rng.index_below(bytes.len()));
            self.world.forge_bytes(to, stream, &bytes);
        }
    }

    /// Sends datagrams that are encrypted with a key that the cluster does not have.
    fn noise(&mut self) {
        let to = self.random_process();
        let mut ring = Keyring::new();
        let key = Key::new(&self.rng.node_seed()).expect("a seed has the length of a key");
        let installed = ring.install(key);
        debug_assert!(installed.is_ok(), "an empty ring has room");
        for _ in 0..NOISE {
            let from = self.attacker_addr();
            let mut buf = [0; PACKET_LEN];
            let mut writer = PacketWriter::sealed(
                &mut buf,
                self.label,
                Version::for_protocol(2),
                Checksum::Absent,
            );
            let ping = Message::Ping(Ping::default());
            let written = writer.part(|out| ping.encode(out));
            debug_assert!(written.is_ok(), "a ping fits");
            let seed = self.rng.node_seed();
            let nonce = seed.first_chunk().copied().unwrap_or_default();
            let len = writer.finish_with(Finish { seal: Some((&ring, nonce)), compress: None });
            self.world.forge(from, to, &buf[..len]);
        }
    }

    /// Picks a random member to attack. Returns `None` if that member is down.
    fn random_target(&mut self) -> Option<TargetMember> {
        let id = self.random_process();
        let local = self.world.node(id)?.local();
        Some(TargetMember {
            name: local.name.as_bytes().to_vec(),
            addr: NodeAddr::from(local.addr),
            meta: local.meta.to_vec(),
            incarnation: local.incarnation,
        })
    }

    /// Forges a message with a very high incarnation, which leaves the member little or no room to refute it.
    fn incarnations(&mut self) {
        let (to, from) = (self.random_process(), self.attacker_addr());
        let Some(target) = self.random_target() else { return };
        self.world.watch_mut().excuse(&target.name);
        let high = [u32::MAX, u32::MAX - 1, u32::MAX - 2, u32::MAX / 2];
        let incarnation = Incarnation(*self.rng.pick(&high));
        let accusation =
            Accusation { incarnation, node: target.name[..].into(), from: b"nobody"[..].into() };
        let forged = match self.rng.below(3) {
            0 => Message::Alive(target.alive(incarnation)),
            1 => Message::Suspect(accusation),
            _ => Message::Dead(accusation),
        };
        self.send(from, to, &[forged]);
    }

    /// Forges a leave message, then claims the member's name for the attacker's address.
    fn hijack(&mut self) {
        let (to, from) = (self.random_process(), self.attacker_addr());
        let Some(target) = self.random_target() else { return };
        self.world.watch_mut().excuse(&target.name);
        let leave = Accusation {
            incarnation: target.incarnation,
            node: target.name[..].into(),
            from: target.name[..].into(),
        };
        let impostor = TargetMember { addr: NodeAddr::from(from), ..target.clone() };
        let taken = impostor.alive(Incarnation(target.incarnation.0.saturating_add(1)));
        self.send(from, to, &[Message::Dead(leave), Message::Alive(taken)]);
    }

    /// Floods the cluster with `Suspect` messages about one member, with increasing incarnations to outrun refutations.
    fn suspects(&mut self) {
        let from = self.attacker_addr();
        let Some(target) = self.random_target() else { return };
        for step in 0..ACCUSATIONS {
            let to = self.random_process();
            let step = u32::try_from(step).unwrap_or(u32::MAX);
            let accuser = format!("accuser-{step}");
            let accusation = Accusation {
                incarnation: Incarnation(target.incarnation.0.saturating_add(step)),
                node: target.name[..].into(),
                from: accuser.as_bytes().into(),
            };
            self.send(from, to, &[Message::Suspect(accusation)]);
        }
    }
}

#[derive(Clone)]
struct TargetMember {
    name: Vec<u8>,
    addr: NodeAddr,
    meta: Vec<u8>,
    incarnation: Incarnation,
}

impl TargetMember {
    fn alive(&self, incarnation: Incarnation) -> Alive<'_> {
        Alive {
            incarnation,
            node: self.name[..].into(),
            addr: self.addr.ip_bytes().into(),
            port: self.addr.port,
            meta: self.meta[..].into(),
            vsn: VERSIONS[..].into(),
        }
    }
}

/// Version bytes of an ordinary member.
const VERSIONS: [u8; 6] = [1, 5, 2, 0, 0, 0];

/// The header of a user message that announces a length of 1 MiB.
const LONG_MESSAGE_BEGINNING: &[u8] = b"\x08\x81\xaaUserMsgLen\xce\x00\x10\x00\x00";

/// The start of a push/pull header that announces 65 535 members.
const PUSH_PULL_BEGINNING: &[u8] = &[
    MessageType::PUSH_PULL.0,
    0x83,
    0xa5,
    b'N',
    b'o',
    b'd',
    b'e',
    b's',
    0xcd,
    0xff,
    0xff,
    0xac,
    b'U',
    b's',
    b'e',
    b'r',
];
