//! Names and addresses of an experiment's hosts, and the command that reaches them. `agent_pool.rs` runs the agents
//! there.

use std::ffi::OsString;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::str::FromStr;

use kv_config::is_partial_ip;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Default command to start an agent. OpenSSH authenticates both sides.
pub(crate) const LAUNCHER_DEFAULT: &str = "ssh {host} kv-demo agent";

/// Placeholder for the host's name in a launcher.
const PLACEHOLDER: &str = "{host}";

/// Maximum length of a host name in bytes, including a user name before it.
const NAME_LEN_MAX: usize = 320;

/// A host as given on the command line: `NAME` or `NAME=ADDR`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostSpec {
    /// Name for the launcher.
    pub name: String,
    /// Address that the nodes bind and advertise. `None`: the address that the name resolves to.
    pub addr: Option<IpAddr>,
}

/// Hosts of the agents, and the command that starts them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostsPlan {
    /// Hosts. The first one runs the first nodes.
    pub hosts: Vec<HostSpec>,
    /// Command with the placeholder `{host}`.
    pub launcher: String,
    /// Whether the nodes gossip in clear, so that anybody who reaches them can join. Otherwise they get a fresh key.
    pub insecure: bool,
}

/// Invalid hosts or launcher. One line that names the fix.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum HostsError {
    /// A host has the wrong format.
    #[error("`{given}` is not a host: write NAME or NAME=ADDR, such as b=192.0.2.2")]
    BadHost {
        /// Rejected text.
        given: String,
    },
    /// A host is named twice.
    #[error("host {name}: is given twice: name each host once")]
    Twice {
        /// Name of the host.
        name: String,
    },
    /// More hosts than nodes.
    #[error("{hosts} hosts for {nodes} nodes: name at most {nodes} hosts or raise the dimension")]
    MoreHostsThanNodes {
        /// Number of hosts.
        hosts: usize,
        /// Number of nodes in the smallest topology.
        nodes: usize,
    },
    /// The name of a host could not be resolved.
    #[error(
        "host {name}: its address is unknown ({reason}): write {name}=ADDR with the address at which the other hosts reach it"
    )]
    Unknown {
        /// Name of the host.
        name: String,
        /// Error of the resolver.
        reason: String,
    },
    /// The address is not reachable from other hosts.
    #[error(
        "host {name}: {addr} is not an address at which the other hosts reach it: write {name}=ADDR with one that is"
    )]
    Unusable {
        /// Name of the host.
        name: String,
        /// Rejected address.
        addr: IpAddr,
    },
    /// A socket supports one address family, so a part of the cluster could not reach the rest.
    #[error("hosts mix IPv4 ({v4}) and IPv6 ({v6}): write NAME=ADDR with addresses of one family")]
    MixedFamilies {
        /// Address of an IPv4 host.
        v4: IpAddr,
        /// Address of an IPv6 host.
        v6: IpAddr,
    },
    /// The launcher is empty or has an unclosed quotation mark.
    #[error("--launcher `{launcher}` is not a command: name a program, and close every quote")]
    NoCommand {
        /// Rejected text.
        launcher: String,
    },
    /// Without the placeholder, the launcher would start all agents on one host.
    #[error(
        "--launcher `{launcher}` would start the same host every time: put {PLACEHOLDER} where the host's name belongs"
    )]
    NoPlace {
        /// Rejected text.
        launcher: String,
    },
}

impl FromStr for HostSpec {
    type Err = HostsError;

    fn from_str(text: &str) -> Result<Self, HostsError> {
        let bad = || HostsError::BadHost { given: text.to_owned() };
        // Lists may have spaces after their commas.
        let text = text.trim_matches(' ');
        let (name, addr) = match text.split_once('=') {
            Some((name, addr)) => (name, Some(addr.parse().map_err(|_| bad())?)),
            None if is_partial_ip(text.rsplit('@').next().unwrap_or(text)) => return Err(bad()),
            None => (text, None),
        };
        // The launcher would take a name with a leading hyphen for an option.
        let is_name = !name.is_empty()
            && name.len() <= NAME_LEN_MAX
            && !name.starts_with('-')
            && !name.contains(|c: char| c.is_whitespace() || c.is_control());
        if is_name { Ok(Self { name: name.to_owned(), addr }) } else { Err(bad()) }
    }
}

/// A host with a known address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Host {
    pub(super) name: String,
    pub(super) addr: IpAddr,
    /// Command that starts the agent. Never empty.
    pub(super) command: Vec<OsString>,
}

impl HostsPlan {
    /// Checks everything that can be checked before the start. `nodes` is the size of the smallest topology.
    ///
    /// # Errors
    ///
    /// [`HostsError`] for invalid hosts or launchers.
    pub fn check(&self, nodes: usize) -> Result<(), HostsError> {
        for (index, host) in self.hosts.iter().enumerate() {
            if self.hosts[..index].iter().any(|other| other.name == host.name) {
                return Err(HostsError::Twice { name: host.name.clone() });
            }
        }
        if self.hosts.len() > nodes {
            return Err(HostsError::MoreHostsThanNodes { hosts: self.hosts.len(), nodes });
        }
        self.command("a name").map(drop)
    }

    /// Resolves the addresses of all hosts.
    ///
    /// # Errors
    ///
    /// [`HostsError`] if an address is unknown or not usable.
    pub(super) fn resolve(&self) -> Result<Vec<Host>, HostsError> {
        let is_alone = self.hosts.len() == 1;
        let mut found: Vec<Host> = Vec::with_capacity(self.hosts.len());
        for spec in &self.hosts {
            let name = spec.name.clone();
            let addr = match spec.addr {
                Some(addr) => addr,
                None => look_up(&name)?,
            };
            // An explicit loopback address is accepted, so that one machine can act as several hosts.
            let is_usable = spec.addr.is_some() || is_alone || !addr.is_loopback();
            if addr.is_unspecified() || !is_usable {
                return Err(HostsError::Unusable { name, addr });
            }
            if let Some(other) =
                found.first().filter(|other| other.addr.is_ipv4() != addr.is_ipv4())
            {
                let (v4, v6) = if addr.is_ipv4() { (addr, other.addr) } else { (other.addr, addr) };
                return Err(HostsError::MixedFamilies { v4, v6 });
            }
            let command = self.command(&name)?;
            found.push(Host { name, addr, command });
        }
        Ok(found)
    }

    /// Arguments of the launcher for one host, split as by a shell, but executed without one.
    fn command(&self, name: &str) -> Result<Vec<OsString>, HostsError> {
        let launcher = || self.launcher.clone();
        let words = shlex::split(&self.launcher).filter(|words| !words.is_empty());
        let words = words.ok_or_else(|| HostsError::NoCommand { launcher: launcher() })?;
        if !words.iter().any(|word| word.contains(PLACEHOLDER)) {
            return Err(HostsError::NoPlace { launcher: launcher() });
        }
        Ok(words.iter().map(|word| word.replace(PLACEHOLDER, name).into()).collect())
    }
}

/// Resolves a name. In SSH's form `user@host` only the host counts.
fn look_up(name: &str) -> Result<IpAddr, HostsError> {
    let unknown = |reason: String| HostsError::Unknown { name: name.to_owned(), reason };
    let host = name.rsplit_once('@').map_or(name, |(_, host)| host);
    if let Ok(addr) = host.parse() {
        return Ok(addr);
    }
    let mut found = (host, 0).to_socket_addrs().map_err(|error| unknown(error.to_string()))?;
    let first = found.next().ok_or_else(|| unknown("it has none".to_owned()))?;
    Ok(first.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(hosts: &[&str], launcher: &str) -> HostsPlan {
        let hosts = hosts.iter().map(|host| host.parse().unwrap()).collect();
        HostsPlan { hosts, launcher: launcher.to_owned(), insecure: false }
    }

    #[test]
    fn a_host_has_a_name_and_an_optional_address() {
        let spec: HostSpec = "b=2001:db8::2".parse().unwrap();
        assert_eq!((spec.name.as_str(), spec.addr), ("b", "2001:db8::2".parse().ok()));
        let spec: HostSpec = "user@192.0.2.7".parse().unwrap();
        assert_eq!((spec.name.as_str(), spec.addr), ("user@192.0.2.7", None));
        for bad in
            ["", "=192.0.2.1", "b=", "b=here", "-oProxyCommand=x", "-v", "a b", "a\n", "192.168.1"]
        {
            let error = bad.parse::<HostSpec>().unwrap_err().to_string();
            assert!(error.contains("NAME=ADDR"), "{error}");
        }
    }

    #[test]
    fn a_name_that_is_an_address_needs_no_other() {
        let hosts = plan(&["192.0.2.1", "user@192.0.2.2", "c=192.0.2.3"], LAUNCHER_DEFAULT);
        let addrs: Vec<String> =
            hosts.resolve().unwrap().iter().map(|host| host.addr.to_string()).collect();
        assert_eq!(addrs, ["192.0.2.1", "192.0.2.2", "192.0.2.3"]);
    }

    #[test]
    fn the_launcher_is_split_like_a_shell_line_and_a_name_stays_one_word() {
        let hosts = plan(&["b;$(x)=192.0.2.1"], "ssh -o 'User name' {host} \"kv demo\" on-{host}");
        let command = hosts.resolve().unwrap().remove(0).command;
        assert_eq!(command, ["ssh", "-o", "User name", "b;$(x)", "kv demo", "on-b;$(x)"]);
    }

    #[test]
    fn launchers_that_cannot_work_are_refused_with_the_fix() {
        for (launcher, fix) in [
            ("", "name a program"),
            ("ssh '{host}", "close every quote"),
            ("kv-demo agent", PLACEHOLDER),
        ] {
            let error = plan(&["a=192.0.2.1"], launcher).check(2).unwrap_err().to_string();
            assert!(error.contains(fix), "{error}");
            assert_eq!(error.lines().count(), 1);
        }
    }

    #[test]
    fn hosts_that_cannot_reach_each_other_are_refused_with_the_fix() {
        let cases = [
            (vec!["a=0.0.0.0", "b=192.0.2.1"], "host a: 0.0.0.0 is not an address"),
            (vec!["192.0.2.1", "127.0.0.1"], "host 127.0.0.1: 127.0.0.1 is not an address"),
            (vec!["a=192.0.2.1", "b=2001:db8::1"], "mix IPv4 (192.0.2.1) and IPv6 (2001:db8::1)"),
            (vec!["a=2001:db8::1", "b=192.0.2.1"], "mix IPv4 (192.0.2.1) and IPv6 (2001:db8::1)"),
        ];
        for (hosts, start) in cases {
            let error = plan(&hosts, LAUNCHER_DEFAULT).resolve().unwrap_err().to_string();
            assert!(error.contains(start) && error.contains("=ADDR"), "{error}");
        }
        assert!(plan(&["a=127.0.0.1", "b=127.0.0.1"], LAUNCHER_DEFAULT).resolve().is_ok());
        assert!(plan(&["127.0.0.1"], LAUNCHER_DEFAULT).resolve().is_ok());
    }

    #[test]
    fn duplicate_and_excess_hosts_are_refused() {
        let twice = plan(&["a=192.0.2.1", "b=192.0.2.2", "a=192.0.2.3"], LAUNCHER_DEFAULT);
        assert_eq!(twice.check(8), Err(HostsError::Twice { name: "a".to_owned() }));
        let three = plan(&["a=192.0.2.1", "b=192.0.2.2", "c=192.0.2.3"], LAUNCHER_DEFAULT);
        assert_eq!(three.check(2), Err(HostsError::MoreHostsThanNodes { hosts: 3, nodes: 2 }));
        assert_eq!(three.check(3), Ok(()));
    }
}
