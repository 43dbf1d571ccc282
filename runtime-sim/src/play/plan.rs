//! Parses a URL of the browser playground into a plan: a simulated cluster, its network, and a list of timed actions.
//!
//! The URL's parameters are those of `kv-demo experiment`, for example
//! `nodes=16&topology=ring&delay=uniform:10&do=write.1@0,kill.6@800`.

use core::str::FromStr;
use core::time::Duration;

use thiserror::Error;

use crate::chance::Ratio;
use crate::graphs;
use crate::network::{Latency, Network};

/// Maximum number of members.
pub const NODES_MAX: usize = 2_000;
/// Maximum number of actions in a plan.
const ACTS_MAX: usize = 1_000;
/// Latest allowed time of an action, which is one hour.
const AT_MAX_MS: u32 = 3_600_000;
const DELAY_MS_MAX: u64 = 60_000;
/// Jitter between regions, so that no two datagrams take exactly the same time.
const REGIONS_JITTER: Duration = Duration::from_millis(1);
/// Maximum size of a full mesh, which follows from the limit on a member's neighbours.
const FULL_MAX: usize = rumormill::NEIGHBORS_MAX + 1;

/// A cluster and the events of its run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Seed of all random numbers.
    pub seed: u64,
    /// Number of members.
    pub nodes: usize,
    /// The neighbours of each member, or `None` if members choose their own links.
    pub links: Option<Vec<Vec<usize>>>,
    /// Behaviour of the network.
    pub network: Network,
    /// Interval between gossip ticks.
    pub interval: Duration,
    /// Number of targets of a gossip tick.
    pub fanout: usize,
    /// Retransmission multiplier. A member sends a message this many times log10 of the number of members.
    pub repeats: u32,
    /// Interval between probes of a member.
    pub probe: Duration,
    /// Number of warm-up messages that each member broadcasts before the plan starts, so that its tree is formed.
    pub warm: u32,
    /// The actions, ordered by time.
    pub acts: Vec<Act>,
}

/// A scheduled action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Act {
    /// Time in milliseconds.
    pub at_ms: u32,
    /// The action.
    pub deed: ActKind,
}

/// Kind of action. Members are numbered from 0 here, but from 1 in URLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActKind {
    /// A member broadcasts a message.
    Write(usize),
    /// A member crashes.
    Kill(usize),
    /// A member is paused.
    Pause(usize),
    /// A member resumes, or restarts and joins.
    Wake(usize),
    /// The link between two members is cut.
    Cut(usize, usize),
    /// These members are partitioned from the rest.
    Part(Vec<usize>),
    /// All links are restored.
    Mend,
    /// From now on this share of datagrams is lost.
    Loss(Ratio),
    /// Sets the latency and the jitter.
    Delay(Latency, Duration),
}

/// An error in parsing a playground URL.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{part}` in the link: {fix}")]
pub struct BadPlan {
    /// The invalid part.
    pub part: String,
    /// Description of a valid value.
    pub fix: String,
}

fn bad<T>(part: &str, fix: impl Into<String>) -> Result<T, BadPlan> {
    Err(BadPlan { part: part.to_owned(), fix: fix.into() })
}

fn number<N: FromStr + PartialOrd + core::fmt::Display + Copy>(
    text: &str,
    least: N,
    most: N,
) -> Result<N, BadPlan> {
    match text.parse() {
        Ok(number) if (&least..=&most).contains(&&number) => Ok(number),
        _ => bad(text, format!("give a whole number from {least} to {most}")),
    }
}

fn millis(text: &str, least: u64) -> Result<Duration, BadPlan> {
    Ok(Duration::from_millis(number(text, least, DELAY_MS_MAX)?))
}

fn share(text: &str) -> Result<Ratio, BadPlan> {
    text.parse().or_else(|_| bad(text, "give a share such as 0.05"))
}

impl FromStr for Plan {
    type Err = BadPlan;

    /// Parses the fragment of a URL (the part after `#`), or the whole text if it has no `#`.
    fn from_str(link: &str) -> Result<Self, BadPlan> {
        let text = &plain(link.split_once('#').map_or(link, |(_, text)| text));
        let mut plan = Self {
            seed: 1,
            nodes: 16,
            links: None,
            network: network("uniform:10", 16)?,
            interval: Duration::from_millis(200),
            fanout: 3,
            repeats: 4,
            probe: Duration::from_secs(1),
            warm: 3,
            acts: Vec::new(),
        };
        let [mut topology, mut delay, mut loss, mut acts] = ["hypercube", "uniform:10", "0", ""];
        for part in text.split('&').filter(|part| !part.is_empty()) {
            let Some((key, value)) = part.split_once('=') else {
                return bad(part, "write NAME=VALUE, with & between them");
            };
            match key {
                "seed" => plan.seed = number(value, 0, u64::MAX)?,
                "nodes" => plan.nodes = number(value, 2, NODES_MAX)?,
                "topology" => topology = value,
                "delay" => delay = value,
                "loss" => loss = value,
                "interval" => plan.interval = millis(value, 1)?,
                "fanout" => plan.fanout = number(value, 1, 64)?,
                "repeats" => plan.repeats = number(value, 1, 64)?,
                "probe" => plan.probe = millis(value, 10)?,
                "warm" => plan.warm = number(value, 0, 10)?,
                "do" => acts = value,
                _ => {
                    return bad(
                        key,
                        "it has seed, nodes, topology, delay, loss, interval, fanout, repeats, probe, warm, do",
                    );
                }
            }
        }
        plan.links = links(topology, plan.nodes)?;
        plan.network = Network { loss: share(loss)?, ..network(delay, plan.nodes)? };
        plan.acts = plan.acts_of(acts)?;
        Ok(plan)
    }
}

impl Plan {
    /// Parses a comma-separated list of actions, and sorts them by time.
    ///
    /// # Errors
    ///
    /// [`BadPlan`].
    pub fn acts_of(&self, text: &str) -> Result<Vec<Act>, BadPlan> {
        let acts = text.split(',').filter(|act| !act.is_empty());
        let mut acts = acts.map(|act| self.act(act)).collect::<Result<Vec<Act>, BadPlan>>()?;
        if acts.len() > ACTS_MAX {
            return bad("do", format!("at most {ACTS_MAX} things can be done"));
        }
        acts.sort_by_key(|act| act.at_ms);
        Ok(acts)
    }

    fn act(&self, text: &str) -> Result<Act, BadPlan> {
        let Some((what, at)) = text.split_once('@') else {
            return bad(text, "say when, in milliseconds, as in write.1@0");
        };
        let (verb, rest) = what.split_once('.').unwrap_or((what, ""));
        let node = |text: &str| Ok(number(text, 1, self.nodes)? - 1);
        let deed = match verb {
            "write" => ActKind::Write(node(rest)?),
            "kill" => ActKind::Kill(node(rest)?),
            "pause" => ActKind::Pause(node(rest)?),
            "wake" => ActKind::Wake(node(rest)?),
            "cut" => match rest.split_once('.') {
                Some((a, b)) if a != b => ActKind::Cut(node(a)?, node(b)?),
                _ => return bad(text, "name two members, as in cut.1.2@0"),
            },
            "part" => ActKind::Part(rest.split('.').map(node).collect::<Result<_, BadPlan>>()?),
            "mend" => ActKind::Mend,
            "loss" => ActKind::Loss(share(rest)?),
            "delay" => {
                let Network { latency, jitter, .. } = network(rest, self.nodes)?;
                ActKind::Delay(latency, jitter)
            }
            _ => return bad(verb, "it can write, kill, pause, wake, cut, part, mend, loss, delay"),
        };
        Ok(Act { at_ms: number(at, 0, AT_MAX_MS)?, deed })
    }
}

/// Decodes percent-encoded ASCII characters, because some programs write `%2C` for a comma.
fn plain(text: &str) -> String {
    let mut parts = text.split('%');
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let code = part.get(..2).and_then(|code| u8::from_str_radix(code, 16).ok());
        if let Some(code) = code.filter(u8::is_ascii) {
            plain.push(code.into());
            plain.push_str(&part[2..]);
        } else {
            plain.push('%');
            plain.push_str(part);
        }
    }
    plain
}

/// Parses a topology into the neighbours of each member. Returns `None` for `auto`.
fn links(topology: &str, nodes: usize) -> Result<Option<Vec<Vec<usize>>>, BadPlan> {
    let rule = match topology {
        "auto" => return Ok(None),
        "bus" => graphs::bus,
        "ring" => graphs::ring,
        "hypercube" if nodes.is_power_of_two() => graphs::hypercube,
        "hypercube" => return bad("hypercube", "it has 4, 8, 16, 32 … nodes"),
        "full" if nodes <= FULL_MAX => graphs::full,
        "full" => return bad("full", format!("it has at most {FULL_MAX} nodes")),
        listed => return listed_links(listed, nodes).map(Some),
    };
    Ok(Some((0..nodes).map(|index| rule(nodes, index)).collect()))
}

/// Parses an explicit list of links. For example, `1.2_2.3` links member 1 with 2, and 2 with 3.
fn listed_links(text: &str, nodes: usize) -> Result<Vec<Vec<usize>>, BadPlan> {
    let mut links = vec![Vec::new(); nodes];
    for link in text.split('_') {
        let Some((a, b)) = link.split_once('.') else {
            return bad(
                link,
                "a topology is bus, ring, hypercube, full, auto, or links such as 1.2_2.3",
            );
        };
        let (a, b) = (number(a, 1, nodes)? - 1, number(b, 1, nodes)? - 1);
        for (end, other) in [(a, b), (b, a)] {
            let ends: &mut Vec<usize> = &mut links[end];
            if a == b || ends.contains(&other) || ends.len() == rumormill::NEIGHBORS_MAX {
                return bad(link, "link each pair once, and nobody with more than 64");
            }
            ends.push(other);
        }
    }
    Ok(links)
}

/// Parses a value of `--delay` into a network without loss.
fn network(delay: &str, nodes: usize) -> Result<Network, BadPlan> {
    let (latency, jitter) = match delay {
        "none" => (Latency::Uniform(Duration::ZERO), Duration::ZERO),
        "thesis" => (Latency::thesis(nodes), Duration::ZERO),
        "regions" => (Latency::Regions { nodes }, REGIONS_JITTER),
        _ => match delay.strip_prefix("uniform:") {
            Some(ms) => (Latency::Uniform(millis(ms, 0)?), Duration::ZERO),
            None => return bad(delay, "a delay is none, uniform:MS, thesis or regions"),
        },
    };
    Ok(Network { latency, jitter, ..Network::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_says_all_and_an_empty_one_the_usual() {
        let usual: Plan = "".parse().unwrap();
        assert_eq!((usual.nodes, usual.warm, usual.acts.len()), (16, 3, 0));
        let link = "file:///tmp/play.html#nodes=4&topology=ring&delay=thesis&loss=0.05&seed=9\
                    &do=kill.2@900,write.1@0,part.1.3@1000,loss.0.5@1000,delay.uniform:7@1000,mend@1000";
        let plan: Plan = link.parse().unwrap();
        assert_eq!(plan.links.as_ref().unwrap()[0], [1, 3]);
        assert_eq!((plan.seed, plan.network.loss), (9, Ratio::percent(5)));
        let deeds: Vec<ActKind> = plan.acts.into_iter().map(|act| act.deed).collect();
        let delay = ActKind::Delay(Latency::Uniform(Duration::from_millis(7)), Duration::ZERO);
        let loss = ActKind::Loss(Ratio::percent(50));
        let expected = [
            ActKind::Write(0),
            ActKind::Kill(1),
            ActKind::Part(vec![0, 2]),
            loss,
            delay,
            ActKind::Mend,
        ];
        assert_eq!(deeds, expected, "in the order of time, then of the link");
    }

    #[test]
    fn a_link_that_others_wrote_their_way_says_the_same() {
        let written: Plan = "do=write.1%400%2Cpart.1.2%4050".parse().unwrap();
        assert_eq!(written, "do=write.1@0,part.1.2@50".parse().unwrap());
        for odd in ["100%", "%ff", "%é"] {
            assert_eq!(plain(odd), odd);
        }
    }

    #[test]
    fn listed_links_go_both_ways() {
        let plan: Plan = "nodes=3&topology=1.2_3.2".parse().unwrap();
        assert_eq!(plan.links.unwrap(), [vec![1], vec![0, 2], vec![1]]);
    }

    #[test]
    fn what_makes_no_sense_is_refused_with_its_fix() {
        for (link, told) in [
            ("nodes", "NAME=VALUE"),
            ("nodes=1", "from 2 to 2000"),
            ("nodes=12", "4, 8, 16"),
            ("nodes=80&topology=full", "at most 65"),
            ("nodes=3&topology=1.2_2.1", "each pair once"),
            ("nodes=3&topology=star", "bus, ring"),
            ("delay=far", "uniform:MS"),
            ("loss=2", "0.05"),
            ("colour=red", "it has seed"),
            ("do=write.1", "say when"),
            ("do=write.17@0", "from 1 to 16"),
            ("do=cut.1.1@0", "two members"),
            ("do=burn.1@0", "it can write"),
            ("do=write.1@3600001", "to 3600000"),
        ] {
            let error = link.parse::<Plan>().unwrap_err().to_string();
            assert!(error.contains(told), "{link}: {error}");
        }
    }
}
