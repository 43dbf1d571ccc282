//! Commands that operate a running node: `join`, `forget`, `leave`, `keys`.

mod keys;

use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kv_config::keys::KeyFileError;
use kv_config::{BadSeed, Seed, SeedAddr};
use kv_status::answers::{JOIN_WAIT_MAX_MS, JoinOutcome, JoinView, MemberView};
use kv_status::member_role::CELL;
use kv_status::port_diagnosis::CELL_JOINED;
use kv_terminal::terminal::{escape, escape_json};
use rumormill_net::Clock;
use serde_json::json;
use thiserror::Error;

pub use self::keys::{KeyClient, list_keys};
use crate::client::{NodeClient, RequestError};
use crate::members::{MembersFormat, print_json};
use crate::routing::is_live_node;

/// Time for the request itself, added to the time that the node may take.
const REQUEST_TIME: Duration = Duration::from_secs(5);
/// Interval at which `leave` checks whether the process has ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Reason why a command failed: one line that names the fix.
#[derive(Debug, Error)]
pub enum OperateError {
    /// The request failed, or the node refused it.
    #[error(transparent)]
    Ask(#[from] RequestError),
    /// No seed was given.
    #[error("name a member to join: kv-demo join HOST[:PORT]...")]
    NoSeed,
    /// An argument is not a seed.
    #[error(transparent)]
    Seed(#[from] BadSeed),
    /// The seed is an unspecified address such as 0.0.0.0.
    #[error(
        "`{given}` is the unspecified address, not that of a member: give a member's own, such as \
         127.0.0.1:7946"
    )]
    Anywhere {
        /// Text that was given.
        given: String,
    },
    /// The timeout is too long.
    #[error("a node waits {} s at most: shorten --timeout", JOIN_WAIT_MAX_MS / 1_000)]
    TooPatient,
    /// No seed answered.
    #[error(
        "no member answered, so the node has joined no cluster: see the reasons above, or give another address"
    )]
    NobodyJoined,
    /// The node did not finish leaving before the timeout.
    #[error("the node is still transferring its writes, and stops by itself afterwards")]
    HandingOver,
    /// The node left the cluster, but the process still runs.
    #[error(
        "the node has left its cluster, but its process has not ended after {}: end it",
        seconds(*waited)
    )]
    StillRunning {
        /// Time since the request.
        waited: Duration,
    },
    /// The member is on another machine, and the connection has no TLS.
    #[error(
        "the new gossip key would cross the network in clear: run this command on the member's own machine, or give the member's \
         HTTP port a certificate and write https:// in --http"
    )]
    KeyInClear,
    /// The input is not a fingerprint.
    #[error(transparent)]
    Fingerprint(#[from] kv_config::keys::KeyChangeError),
    /// The input is not a valid keyring.
    #[error(transparent)]
    Keys(#[from] KeyFileError),
    /// The output cannot be written.
    #[error("the output cannot be written: {0}")]
    Output(#[from] io::Error),
}

fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

/// Makes the node join members now. Each address is tried once, for at most `wait`.
///
/// # Errors
///
/// [`OperateError`]; also if no member answered.
pub fn join(
    addr: &SeedAddr,
    seeds: &[String],
    wait: Duration,
    format: MembersFormat,
    out: &mut impl Write,
) -> Result<(), OperateError> {
    if wait > Duration::from_millis(JOIN_WAIT_MAX_MS) {
        return Err(OperateError::TooPatient);
    }
    // One argument may hold a whole list, such as a variable from a configuration.
    let seeds = seeds.iter().flat_map(|list| kv_config::split_seeds(list)).map(str::parse);
    let seeds = seeds.collect::<Result<Vec<Seed>, _>>()?;
    if seeds.is_empty() {
        return Err(OperateError::NoSeed);
    }
    if let Some(seed) = seeds.iter().find(|seed| is_unspecified(seed)) {
        return Err(OperateError::Anywhere { given: seed.to_string() });
    }
    let mut query = vec![("wait_ms", wait.as_millis().to_string())];
    query.extend(seeds.iter().map(|seed| ("seed", seed.to_string())));
    // The node first resolves names, and may try a host at two ports: each of the three steps may take
    // `wait`.
    let view: JoinView = NodeClient::with_timeout(addr.clone(), 3 * wait + REQUEST_TIME)
        .post_as_operator("join", &query, b"")?;
    // After joining, the node knows which members are servers of a cell.
    let members = NodeClient::new(addr.clone()).members()?.members;
    let has = |member: &MemberView, addr| {
        member.tags.contains_key(CELL) && member.addr.parse() == Ok(addr)
    };
    match format {
        MembersFormat::Json => writeln!(
            out,
            "{}",
            escape_json(&serde_json::to_string(&view).map_err(io::Error::from)?)
        )?,
        MembersFormat::Table => {
            // Through a server, the node also learns of the other nodes that the server knows.
            let is_alone = members.iter().filter(|member| is_live_node(member)).count() <= 1;
            let lacks_node = |addr| is_alone && members.iter().any(|member| has(member, addr));
            print_join(&view, lacks_node, out)?;
        }
    }
    if view.joined == 0 { Err(OperateError::NobodyJoined) } else { Ok(()) }
}

/// Whether a seed is an address to listen on, such as 0.0.0.0. The operating system would connect to this
/// host, where the node itself answers.
fn is_unspecified(seed: &Seed) -> bool {
    let Some(host) = seed.host() else { return false };
    host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
}

/// Prints the result for each address. `lacks_node` returns whether the address is that of a cell's server, through
/// which the node has found no other node.
fn print_join(
    view: &JoinView,
    lacks_node: impl Fn(SocketAddr) -> bool,
    out: &mut impl Write,
) -> io::Result<()> {
    for seed in &view.seeds {
        if let Some(why) = &seed.unresolved {
            writeln!(out, "{}: {}", escape(&seed.seed), escape(why))?;
        }
        for address in &seed.addresses {
            let addr = address.addr.to_string();
            let given =
                if addr == seed.seed { addr } else { format!("{} ({addr})", escape(&seed.seed)) };
            let reached = match &address.reached {
                JoinOutcome::Joined if lacks_node(address.addr) => {
                    &format!("joined, but {CELL_JOINED}")
                }
                JoinOutcome::Joined => "joined",
                JoinOutcome::Itself => "this is the node itself",
                JoinOutcome::Silent => "no answer",
                JoinOutcome::Failed(why) => &escape(why),
            };
            writeln!(out, "{given}: {reached}")?;
        }
    }
    let addresses: usize = view.seeds.iter().map(|seed| seed.addresses.len()).sum();
    writeln!(out, "{} of {addresses} addresses joined", view.joined)
}

/// Removes a member that has failed or left from the node's list.
///
/// # Errors
///
/// [`OperateError`]; also if there is no such member, or if it is alive.
pub fn forget(
    addr: &SeedAddr,
    name: &str,
    format: MembersFormat,
    out: &mut impl Write,
) -> Result<(), OperateError> {
    NodeClient::new(addr.clone()).post_for_text("forget", &[("name", name)])?;
    if format == MembersFormat::Json {
        return Ok(print_json(&json!({"forgotten": name}), out)?);
    }
    Ok(writeln!(out, "{} is forgotten", escape(name))?)
}

/// Like [`leave`], with a choice of the output format. Returns whether the node has given up keys or messages.
/// If the call `decommissions` the node, the keys that only its disk has count as given up.
pub fn leave(
    addr: &SeedAddr,
    wait: Duration,
    decommissions: bool,
    format: MembersFormat,
    out: &mut impl Write,
) -> Result<bool, OperateError> {
    let clock = Clock::start();
    let node = NodeClient::with_timeout(addr.clone(), wait).members()?.node;
    let (told, has_losses) = match NodeClient::with_timeout(addr.clone(), wait).leave(decommissions)
    {
        Err(RequestError::Late { .. }) => return Err(OperateError::HandingOver),
        told => told?,
    };
    let look = NodeClient::new(addr.clone());
    while look.members().is_ok() {
        let waited = Duration::from_micros(clock.now().as_micros());
        if waited > wait {
            return Err(OperateError::StillRunning { waited });
        }
        std::thread::sleep(CHECK_INTERVAL);
    }
    // The text after the colon says whether other members have all of the node's writes.
    let writes = told.trim_end().split_once(": ").map(|(_, writes)| writes);
    if format == MembersFormat::Json {
        print_json(&json!({"left": node, "writes": writes}), out)?;
    } else {
        let writes = writes.map(|writes| format!("; {}", escape(writes))).unwrap_or_default();
        writeln!(out, "{} has left its cluster and ended{writes}", escape(&node))?;
    }
    Ok(has_losses)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Read as _};
    use std::net::TcpListener;

    use kv_status::answers::{AddressView, SeedView};

    use super::*;

    #[test]
    fn a_join_prints_the_result_for_each_address() {
        let seed = |seed: &str, unresolved: Option<&str>, addresses: Vec<AddressView>| SeedView {
            seed: seed.to_owned(),
            unresolved: unresolved.map(ToOwned::to_owned),
            addresses,
        };
        let address = |addr: &str, reached| AddressView { addr: addr.parse().unwrap(), reached };
        let refused = JoinOutcome::Failed("the connection failed".to_owned());
        let seeds = vec![
            seed("192.0.2.1:1", None, vec![address("192.0.2.1:1", JoinOutcome::Joined)]),
            seed("_a._udp.b", Some("no SRV records"), Vec::new()),
            seed(
                "c:1",
                None,
                vec![address("192.0.2.2:1", refused), address("192.0.2.3:1", JoinOutcome::Silent)],
            ),
        ];
        let view = JoinView { joined: 1, seeds };
        let json = serde_json::to_string(&view).unwrap();
        assert_eq!(serde_json::from_str::<JoinView>(&json).unwrap(), view, "{json}");
        let mut out = Vec::new();
        print_join(&view, |_| false, &mut out).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "192.0.2.1:1: joined\n_a._udp.b: no SRV records\n\
             c:1 (192.0.2.2:1): the connection failed\nc:1 (192.0.2.3:1): no answer\n\
             1 of 3 addresses joined\n"
        );
    }

    #[test]
    fn joining_only_a_cell_prints_a_warning() {
        let addr = "192.0.2.1:1".parse().unwrap();
        let addresses = vec![AddressView { addr, reached: JoinOutcome::Joined }];
        let seeds = vec![SeedView { seed: addr.to_string(), unresolved: None, addresses }];
        let mut out = Vec::new();
        print_join(&JoinView { joined: 1, seeds }, |at| at == addr, &mut out).unwrap();
        let said = String::from_utf8(out).unwrap();
        assert!(said.contains("joined, but a server of a cell answers there"), "{said}");
    }

    #[test]
    fn a_slow_leave_is_reported_as_unfinished() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr: SeedAddr = listener.local_addr().unwrap().to_string().parse().unwrap();
        let node = std::thread::spawn(move || {
            let next = || {
                let mut request = BufReader::new(listener.accept().unwrap().0);
                let mut line = String::new();
                while request.read_line(&mut line).unwrap() > 2 {
                    line.clear();
                }
                request
            };
            let view = r#"{"node":"a","live":1,"health":0,"seeds_waiting":0,"last_change":0,"members":[]}"#;
            let head =
                format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}", view.len());
            write!(next().get_mut(), "{head}\r\n\r\n{view}").unwrap();
            // The server accepts the request, but does not answer before the client gives up.
            let _ = next().read_to_end(&mut Vec::new());
        });
        let error =
            leave(&addr, Duration::from_secs(1), false, MembersFormat::Table, &mut Vec::new())
                .unwrap_err();
        assert!(matches!(error, OperateError::HandingOver), "{error}");
        node.join().unwrap();
    }

    #[test]
    fn join_without_a_usable_seed_names_the_fix() {
        let addr: SeedAddr = "127.0.0.1:1".parse().unwrap();
        let refusal = |seeds: &[&str], wait| {
            let seeds: Vec<String> = seeds.iter().map(ToString::to_string).collect();
            join(&addr, &seeds, Duration::from_secs(wait), MembersFormat::Table, &mut Vec::new())
                .unwrap_err()
        };
        assert!(refusal(&[], 1).to_string().contains("kv-demo join HOST"));
        assert!(refusal(&["a:b"], 1).to_string().contains("host:port"));
        for anywhere in ["0.0.0.0", "0.0.0.0:7946", "b/[::]:1", "::"] {
            let refused = refusal(&["127.0.0.1:1", anywhere], 1).to_string();
            assert!(refused.contains("give a member's own"), "{refused}");
        }
        assert!(refusal(&["a"], 61).to_string().contains("60 s at most"));
    }
}
