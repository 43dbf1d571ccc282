//! The program. It has no socket, clock or file, so this same file runs on each runtime and in the simulator.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::time::Duration;

use rumormill_cluster::rumormill::{
    Channel, Event, EventKind, Key, Keyring, LEAVE_LIMIT, Node, NodeName,
};
use rumormill_cluster::rumormill_group::election::{Algorithm, Terms};
use rumormill_cluster::rumormill_group::votes::Ballot;
use rumormill_cluster::{
    Bytes, JoinError, ProtocolEvent, Protocols, Query, Record, RequestError, Time,
};

pub(crate) type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const MAP: &str = "flags";
/// The channel of the requests for a key's value.
const GET: Channel = Channel(100);
const TIMEOUT: Duration = Duration::from_secs(10);
const BALLOT_FILE: &str = "vote";
const KEYS_FILE: &str = "keys";
const HELP: &str = "type one of: set KEY VALUE, ask NAME KEY, ask-all KEY, rotate SECRET, leave";

/// The program's terminal, disk and random bytes. A simulation replaces them.
pub(crate) trait Host {
    fn print(&mut self, line: String);
    fn draw_random<const N: usize>(&mut self) -> Result<[u8; N]>;
    /// Returns `None` if the file does not exist.
    fn load(&self, file: &str) -> Result<Option<Vec<u8>>>;
    /// Replaces a file atomically, and returns once the bytes would survive a crash.
    fn store(&mut self, file: &str, bytes: &[u8]) -> Result;
}

pub(crate) struct Settings {
    pub(crate) seeds: Vec<SocketAddr>,
    /// Time after which the member becomes ready although no seed has answered. `None`: never.
    pub(crate) seed_timeout: Option<Duration>,
    /// The number of all members. A leader needs the votes of more than half of them.
    pub(crate) voters: NonZeroUsize,
}

pub(crate) struct Program<H> {
    pub(crate) protocols: Protocols,
    pub(crate) host: H,
    /// Set once the program has ended. The driver then sends the node's remaining output, and stops.
    pub(crate) outcome: Option<Result>,
}

impl<H: Host> Program<H> {
    pub(crate) fn start(
        node: &mut Node,
        time: Time,
        mut host: H,
        settings: &Settings,
    ) -> Result<Self> {
        let mut protocols = Protocols::new(node);
        protocols.serve(GET)?;
        protocols.open_map(node, time, MAP, host.draw_random()?)?;
        protocols.accept_keys(node, time, host.draw_random()?)?;
        let ballot = host.load(BALLOT_FILE)?.map(|bytes| Ballot::from_bytes(&bytes)).transpose();
        let ballot = ballot.map_err(|_| describe_damage(BALLOT_FILE))?.unwrap_or_default();
        let (expected, seed) = (settings.voters.get(), host.draw_random()?);
        let terms = Terms { algorithm: Algorithm::Votes, expected, ballot, seed };
        protocols.elect(node, time, "job", terms)?;
        if let Some(timeout) = settings.seed_timeout {
            protocols.set_seed_timeout(timeout);
        }
        protocols.join(node, time, &settings.seeds);
        Ok(Self { protocols, host, outcome: None })
    }

    /// Executes a line that the user has typed.
    pub(crate) fn on_line(&mut self, node: &mut Node, time: Time, line: &str) {
        if let Err(error) = self.execute(node, time, line.trim()) {
            self.host.print(error.to_string());
        }
    }

    fn execute(&mut self, node: &mut Node, time: Time, line: &str) -> Result {
        let protocols = &mut self.protocols;
        match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["set", key, value] => protocols.set(time, MAP, key, value.as_bytes())?,
            ["ask", name, key] => {
                let to = NodeName::new(name)?;
                protocols.request(node, time, (&to, GET), key.as_bytes(), TIMEOUT)?;
            }
            ["ask-all", key] => {
                protocols.query(node, time, Query::new(GET, key.as_bytes(), TIMEOUT));
            }
            ["rotate", secret] => protocols.rotate(node, time, Key::new(secret.as_bytes())?)?,
            ["leave"] => protocols.leave(node, time, LEAVE_LIMIT),
            _ => return Err(HELP.into()),
        }
        Ok(())
    }

    /// Handles an event of the node that is not the protocols' own traffic.
    pub(crate) fn on_node_event(&mut self, event: &Event) {
        match event.kind() {
            EventKind::Joined { name, .. } => self.host.print(format!("{name} has joined")),
            EventKind::Left { name, .. } => self.host.print(format!("{name} has left")),
            EventKind::Failed { name, .. } => self.host.print(format!("{name} has failed")),
            _ => {}
        }
    }

    /// Handles the protocols' events. A driver calls this after each turn.
    pub(crate) fn step(&mut self, node: &mut Node, time: Time) {
        while let Some(event) = self.protocols.poll_event(time.now) {
            self.on_protocol_event(node, time, event);
        }
    }

    fn on_protocol_event(&mut self, node: &mut Node, time: Time, event: ProtocolEvent) {
        let Self { protocols, host, outcome } = self;
        match event {
            ProtocolEvent::JoinEnded { result, .. } => match result {
                Ok(()) => host.print("joined".into()),
                Err(error @ JoinError::NameTaken { .. }) => *outcome = Some(Err(error.into())),
                // A seed may start later than this member, so the node keeps trying.
                Err(error) => host.print(error.to_string()),
            },
            ProtocolEvent::MapChanged { key, value, .. } => {
                let value = value.unwrap_or_default();
                host.print(format!("{} = {}", key.escape_debug(), value.escape_ascii()));
            }
            // The map may lack the cluster's values, so the caller should ask another member.
            ProtocolEvent::Request { caller, .. } if !protocols.is_ready(node) => {
                protocols.reject(node, time, caller);
            }
            ProtocolEvent::Request { caller, payload, .. } => {
                let value = protocols.get(MAP, &String::from_utf8_lossy(&payload));
                protocols.reply(node, time, caller, &value.unwrap_or_default());
            }
            ProtocolEvent::Answered { result, .. } => {
                host.print(format!("answer: {}", show(result)));
            }
            ProtocolEvent::QueryAnswered { member, result, .. } => {
                host.print(format!("answer of {member}: {}", show(result)));
            }
            ProtocolEvent::Leader { leadership, .. } => {
                let name = leadership.map_or("none".into(), |it| it.leader.name.to_string());
                host.print(format!("leader: {name}"));
            }
            ProtocolEvent::Save { ticket, record } => {
                let result = save(host, record).map_err(|error| error.to_string());
                if let Err(error) = &result {
                    host.print(error.clone());
                }
                protocols.saved(node, time, ticket, result);
            }
            ProtocolEvent::Rotated(Ok(())) => host.print("rotated".into()),
            ProtocolEvent::Rotated(Err(error)) => host.print(error.to_string()),
            // The last member of a cluster gets an error, because this program stores no snapshot of the map.
            ProtocolEvent::Left(result) => *outcome = Some(result.map_err(Into::into)),
            _ => {}
        }
    }
}

fn save(host: &mut impl Host, record: Record) -> Result {
    match record {
        Record::Ballot { bytes, .. } => host.store(BALLOT_FILE, &bytes),
        Record::Keyring(keyring) => {
            // Each key follows its length, and the primary key comes first.
            let mut bytes = Vec::new();
            for key in keyring.keys().map(Key::as_bytes) {
                bytes.push(u8::try_from(key.len())?);
                bytes.extend(key);
            }
            host.store(KEYS_FILE, &bytes)?;
            host.print(format!("keys stored: {}", keyring.keys().count()));
            Ok(())
        }
    }
}

/// Returns the keys of the latest rotation, if there was one. The node must start with those.
pub(crate) fn load_keyring(host: &impl Host) -> Result<Option<Keyring>> {
    let Some(bytes) = host.load(KEYS_FILE)? else { return Ok(None) };
    let (mut keyring, mut rest) = (Keyring::new(), &bytes[..]);
    while let Some((&len, tail)) = rest.split_first() {
        let key = tail.get(..len.into()).and_then(|secret| Key::new(secret).ok());
        keyring.install(key.ok_or_else(|| describe_damage(KEYS_FILE))?)?;
        rest = &tail[len.into()..];
    }
    Ok(Some(keyring))
}

fn describe_damage(file: &str) -> String {
    format!("the file `{file}` in the data directory is damaged: restore it from a backup")
}

/// Escapes a value, because another member's control characters must not reach the terminal.
fn show(result: std::result::Result<Bytes, RequestError>) -> String {
    result.map_or_else(|error| error.to_string(), |value| value.escape_ascii().to_string())
}
