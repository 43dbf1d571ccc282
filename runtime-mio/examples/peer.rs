//! A member for interoperability tests. It reads commands from standard input, and prints its events as JSON lines.
//!
//! The Go program in `tests/interop/peer/` accepts the same commands, and its `main.go` lists them. The tests run both
//! programs as separate processes, so that they can stop and kill them.
//!
//! | additional command | |
//! |---|---|
//! | `neighbors ADDR...` | sets the static links of the mode `matching` |
//! | `clients` | lists the plain memberlist members to which it forwards broadcasts |
//! | `rtt A B` | estimates the round-trip time between two members from their coordinates |
//! | `measured NAME` | prints the round-trip time to a member as measured by probes |
//! | `tags KEY=VALUE...` | sets its tags |
//! | `with KEY VALUE` | lists the members with a tag |
//!
//! `--delay ADDR/MILLISECONDS` adds latency towards an address. `--keys` turns encryption on. Without that flag, the member
//! runs in clear on any address, as the Go program does, because the tests also cover clusters that have no key.
//!
//! ```sh
//! echo members | cargo run -p rumormill-mio --example peer -- --name ada --bind 127.0.0.1:0
//! ```

use std::error::Error;
use std::fmt::Write as _;
use std::io::{BufRead, Write as _};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use rumormill::{
    Channel, Config, Delivery, Event, EventKind, Key, Keyring, Mode, Node, NodeName, Params,
};
use rumormill_mio::{App, Ctl, NodeKey, NodeOptions, Runtime};

type Result<T, E = Box<dyn Error>> = std::result::Result<T, E>;

fn main() -> Result<()> {
    let Options { node: options, meta, state, delays } = options(std::env::args().skip(1))?;
    let (mut runtime, handle) = Runtime::new(Peer { node: None })?;
    let node = runtime.add(options)?;
    delays.into_iter().for_each(|(to, delay)| runtime.set_delay(node, to, delay));
    runtime.app_mut().node = Some(node);
    runtime.call(node, |node, now| {
        node.set_channel_state(Channel::BARE, state);
        if meta.is_empty() { Ok(()) } else { node.set_meta(now, &meta) }
    })?;
    let name = runtime.node(node).local().name.to_string();
    print_event("ready", &[("name", &name), ("addr", &runtime.local_addr(node).to_string())]);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(std::io::Result::ok) {
            if handle.send(line).is_err() {
                return;
            }
        }
        // The process that started this one has ended.
        let _ = handle.send("quit".into());
    });
    runtime.run()?;
    Ok(())
}

// ── The command line ────────────────────────────────────────────────────────────────────────────

/// Settings from the command line.
struct Options {
    node: NodeOptions,
    meta: Vec<u8>,
    state: Bytes,
    delays: Vec<(SocketAddr, Duration)>,
}

fn options(mut args: impl Iterator<Item = String>) -> Result<Options> {
    let (mut name, mut bind) = (String::from("rust"), String::from("127.0.0.1:0"));
    let (mut config, mut meta, mut state) = (Config::memberlist(), Vec::new(), Bytes::new());
    let mut delays = Vec::new();
    while let Some(flag) = args.next() {
        let value = args.next().ok_or_else(|| format!("{flag} needs a value"))?;
        match flag.as_str() {
            "--name" => name = value,
            "--bind" => bind = value,
            "--meta" => meta = unhex(&value)?,
            "--state" => state = unhex(&value)?.into(),
            "--delay" => {
                let (to, millis) = value.split_once('/').ok_or("a delay is ADDR/MILLISECONDS")?;
                delays.push((to.parse()?, Duration::from_millis(millis.parse()?)));
            }
            // This flag resets the protocol settings, so it must precede the flags that change them.
            "--profile" => config = profile(&value)?,
            flag => set(&mut config, flag, &value)?,
        }
    }
    let params = Params::try_from(config)?;
    let mut node = NodeOptions::new(NodeName::new(name)?, bind.parse()?, params);
    node.insecure = true;
    Ok(Options { node, meta, state, delays })
}

/// Returns the settings of a profile, with classic gossip as in the Go program.
fn profile(name: &str) -> Result<Config> {
    Ok(match name {
        "lan" => Config::memberlist(),
        "wan" => Config { rumor_mode: Mode::Classic, ..Config::wan() },
        "local" => Config { rumor_mode: Mode::Classic, ..Config::local() },
        "serf" => Config::serf(),
        other => return Err(format!("no profile is called {other}").into()),
    })
}

fn set(config: &mut Config, flag: &str, value: &str) -> Result<()> {
    match flag {
        "--keys" => config.keyring = keyring(value)?,
        "--compression" => config.compression = value == "on",
        "--label" => config.label = value.into(),
        "--protocol" => config.protocol_version = value.parse()?,
        "--delegate" => config.delegate_version = triple(value)?,
        "--suspicion-mult" => config.suspicion_mult = value.parse()?,
        "--probe-interval" => config.probe_interval = Some(duration(value)?),
        "--probe-timeout" => config.probe_timeout = duration(value)?,
        "--gossip-interval" => config.gossip_interval = Some(duration(value)?),
        "--push-pull" => config.push_pull_interval = Some(duration(value)?),
        // This program does not forward broadcasts itself, so its node has to.
        "--matching" if value == "on" => {
            (config.rumor_mode, config.spread_bare) = (Mode::Matching, Some(true));
        }
        "--serf-intents" => config.serf_intents = value == "on",
        other => return Err(format!("no flag is called {other}").into()),
    }
    Ok(())
}

fn keyring(list: &str) -> Result<Keyring> {
    let mut ring = Keyring::new();
    for text in list.split(',') {
        ring.install(Key::new(&unhex(text)?)?)?;
    }
    Ok(ring)
}

fn triple(text: &str) -> Result<[u8; 3]> {
    let numbers = text.split(',').map(str::parse).collect::<Result<Vec<u8>, _>>()?;
    numbers.try_into().map_err(|_| "min,max,current".into())
}

fn duration(text: &str) -> Result<Duration> {
    let millis = text.strip_suffix("ms").ok_or("a duration ends with ms")?;
    Ok(Duration::from_millis(millis.parse()?))
}

fn unhex(text: &str) -> Result<Vec<u8>> {
    let digits = |at| text.get(at..at + 2).ok_or("an odd number of hex digits");
    (0..text.len()).step_by(2).map(|at| Ok(u8::from_str_radix(digits(at)?, 16)?)).collect()
}

// ── Output ──────────────────────────────────────────────────────────────────────────────────────

/// Prints an event as one line of JSON. The values are names, addresses and hex digits, so quotes and backslashes are
/// the only characters to escape.
fn print_event(event: &str, fields: &[(&str, &str)]) {
    let mut line = format!("{{\"event\":\"{event}\"");
    for (key, value) in fields {
        let _ = write!(line, ",\"{key}\":\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""));
    }
    // Ignore a closed standard output. The process exits when its standard input closes.
    let _ = writeln!(std::io::stdout(), "{line}}}");
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

// ── The member ──────────────────────────────────────────────────────────────────────────────────

struct Peer {
    node: Option<NodeKey>,
}

impl App for Peer {
    type Command = String;

    fn on_event(&mut self, ctl: &mut Ctl<'_>, node: NodeKey, event: Event) {
        match event.fact {
            EventKind::Joined { name, addr, meta } => {
                let fields = [
                    ("name", &*name.to_string()),
                    ("addr", &addr.to_string()),
                    ("meta", &hex(&meta)),
                ];
                print_event("join", &fields);
            }
            EventKind::Updated { name, meta, .. } | EventKind::Restarted { name, meta } => {
                print_event("update", &[("name", &name.to_string()), ("meta", &hex(&meta))]);
            }
            EventKind::Left { name, .. } => {
                print_event("gone", &[("name", &name.to_string()), ("how", "left")]);
            }
            EventKind::Failed { name, .. } => {
                print_event("gone", &[("name", &name.to_string()), ("how", "dead")]);
            }
            EventKind::Suspected { name, .. } => {
                print_event("suspected", &[("name", &name.to_string())]);
            }
            EventKind::Recovered { name, .. } => {
                print_event("recovered", &[("name", &name.to_string())]);
            }
            EventKind::Refuted { .. } => print_event("refuted", &[]),
            EventKind::Conflict { name, .. } => {
                print_event("conflict", &[("name", &name.to_string())]);
            }
            EventKind::SeedReached { seed } => {
                print_event("joined", &[("addr", &seed.to_string())]);
            }
            EventKind::SeedFailed { reason, .. } => {
                print_event("refused", &[("error", &reason.to_string())]);
            }
            EventKind::PeerState { bytes, join, .. } => {
                print_event(
                    "peer-state",
                    &[("payload", &hex(&bytes)), ("join", &join.to_string())],
                );
            }
            EventKind::Rumor { id, payload, .. } => {
                print_event(
                    "message",
                    &[("payload", &hex(&payload)), ("id", &id.short().to_string())],
                );
            }
            EventKind::Message { payload, .. } => {
                print_event("message", &[("payload", &hex(&payload))]);
            }
            EventKind::AskKeyChange { ask, change, .. } => ctl.call(node, |node, now| {
                let outcome = node.keyring_mut().change(&change).map_err(|error| error.to_string());
                let outcome = outcome.as_ref().map(|&()| ()).map_err(String::as_str);
                node.answer_key_change(now, ask, outcome);
            }),
            EventKind::LeaveDone => print_event("left-self", &[]),
            EventKind::Resync { dropped } => {
                print_event("resync", &[("dropped", &dropped.to_string())]);
            }
            _ => {}
        }
    }

    fn on_command(&mut self, ctl: &mut Ctl<'_>, line: String) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let Some(node) = self.node.filter(|_| !words.is_empty()) else { return };
        if words == ["quit"] {
            ctl.stop();
        } else if let Err(error) = execute(ctl, node, &words) {
            print_event("error", &[("command", words[0]), ("error", &error.to_string())]);
        }
    }
}

fn execute(ctl: &mut Ctl<'_>, at: NodeKey, words: &[&str]) -> Result<()> {
    match words {
        ["join", seeds @ ..] => {
            let seeds = seeds.iter().map(|seed| seed.parse()).collect::<Result<Vec<_>, _>>()?;
            ctl.call(at, |node, now| node.join(now, &seeds));
        }
        ["leave"] => ctl.call(at, Node::leave),
        ["meta", meta @ ..] => {
            let meta = unhex(&meta.concat())?;
            ctl.call(at, |node, now| node.set_meta(now, &meta))?;
        }
        ["tags", tags @ ..] => {
            let tags = tags.iter().map(|tag| tag.split_once('=').ok_or("a tag is KEY=VALUE"));
            let tags = tags.collect::<Result<Vec<_>, _>>()?;
            ctl.call(at, |node, now| node.set_tags(now, tags))?;
        }
        ["with", key, value] => {
            let found = ctl.node(at).members().live().with(key, value);
            let names: Vec<_> = found.map(|member| member.name.to_string()).collect();
            print_event("with", &[("names", &names.join(" "))]);
        }
        ["state", state @ ..] => {
            let state = unhex(&state.concat())?.into();
            ctl.call(at, |node, _| node.set_channel_state(Channel::BARE, state));
        }
        ["broadcast", payload] => {
            let payload = unhex(payload)?;
            ctl.call(at, |node, now| node.broadcast(now, Channel::BARE, &payload))?;
        }
        ["send", name, how, payload] => {
            let (to, payload) = (NodeName::new(name)?, unhex(payload)?);
            let delivery =
                if *how == "reliable" { Delivery::Reliable } else { Delivery::BestEffort };
            ctl.call(at, |node, now| node.send(now, &to, Channel::BARE, &payload, delivery))?;
        }
        ["neighbors", addrs @ ..] => {
            let addrs = addrs.iter().map(|addr| addr.parse()).collect::<Result<Vec<_>, _>>()?;
            let params = Config { neighbors: addrs, ..(**ctl.node(at).params()).clone() };
            let params = Params::try_from(params)?;
            ctl.call(at, |node, now| node.set_params(now, params));
            print_event("neighbors", &[]);
        }
        ["clients"] => {
            let names: Vec<_> = ctl.node(at).stands_in_for().map(NodeName::to_string).collect();
            print_event("clients", &[("names", &names.join(" "))]);
        }
        ["members"] => print_members(ctl.node(at)),
        ["state-of", name] => {
            let member = ctl.node(at).member(name.as_bytes());
            let state = member.map_or("unknown".into(), |member| member.state.to_string());
            print_event("state-of", &[("name", name), ("state", &state)]);
        }
        ["rtt", from, to] => {
            let [from, to] = [from, to].map(|name| ctl.node(at).coordinate_of(name.as_bytes()));
            let rtt = from.zip(to).map(|(from, to)| from.distance(to).as_micros().to_string());
            print_event("rtt", &[("us", &rtt.unwrap_or_default())]);
        }
        ["measured", name] => {
            let rtt = ctl.node(at).member(name.as_bytes()).and_then(|member| member.rtt);
            let rtt = rtt.map(|rtt| rtt.as_micros().to_string());
            print_event("measured", &[("us", &rtt.unwrap_or_default())]);
        }
        ["key", verb, key @ ..] => {
            let key = unhex(&key.concat())?;
            let keys = ctl.call(at, |node, _| change_keys(node.keyring_mut(), verb, &key))?;
            print_event("keys", &[("keys", &keys)]);
        }
        _ => return Err(format!("unknown command:  {}", words.join(" ")).into()),
    }
    Ok(())
}

/// Changes the keyring and returns its keys, the primary first.
fn change_keys(ring: &mut Keyring, verb: &str, key: &[u8]) -> Result<String> {
    match verb {
        "install" => drop(ring.install(Key::new(key)?)?),
        "use" => ring.use_key(&Key::new(key)?)?,
        "remove" => drop(ring.remove(&Key::new(key)?)?),
        "list" => {}
        other => return Err(format!("unknown command:  key {other}").into()),
    }
    Ok(ring.keys().map(|key| hex(key.as_bytes())).collect::<Vec<_>>().join(","))
}

fn print_members(node: &Node) {
    for member in node.members().filter(|member| member.state.is_live()) {
        let (name, addr) = (member.name.to_string(), member.addr.to_string());
        print_event("member", &[("name", &name), ("addr", &addr), ("meta", &hex(member.meta))]);
    }
    print_event("members", &[("count", &node.live_members().to_string())]);
}
