//! Findings about gossip: silent members, seeds, firewalls, keys and labels.

use std::collections::BTreeMap;

use rumormill::Reach;

use super::enumerate;
use super::evidence::{Evidence, is_loopback};
use crate::answers::{Change, ChangeKind, MemberView, MembersView};
use crate::member_role::CELL;
use crate::membership::address_warnings::ALONE_FIX;
use crate::membership::problems::Problem;
use crate::port_diagnosis::NO_GOSSIP;

/// Length of the IP and UDP headers of a datagram, in bytes.
const HEADERS_LEN: u64 = 48;
/// Maximum length of a datagram's payload in bytes, unless configured otherwise.
const DATAGRAM_LEN: u64 = 1_400;
/// Maximum time between two signs of the same fault, in milliseconds.
pub(super) const SAME_FAULT_MS: u64 = 60_000;
/// Fix for keyrings that differ between nodes.
const SAME_KEYS: &str = "give all nodes the same --encrypt-key-file; `kv-demo keys list` shows the keys of a node that has some";

pub(super) fn findings(evidence: &Evidence) -> Vec<Problem> {
    let mut found = Vec::new();
    let silent = silent_members(&evidence.view);
    // The findings about the cell already name its dead servers.
    let is_unnamed = |name: &&str| !evidence.cell.as_ref().is_some_and(|cell| cell.is_dead(name));
    let unnamed: Vec<&str> = silent.iter().copied().filter(is_unnamed).collect();
    found.extend(silent_finding(&unnamed, &evidence.view));
    found.extend(seed_finding(evidence, &silent));
    if !evidence.is_server {
        found.extend(still_alone_finding(evidence));
    }
    found.extend(only_cells_finding(&evidence.view).filter(|_| !evidence.is_server));
    found.extend(one_way_findings(evidence, &silent));
    found.extend(left_behind_finding(evidence, &silent));
    found.extend(exclusion_findings(evidence));
    for (name, why) in &evidence.view.conflicts {
        found.push(Problem::new(format!("two nodes are called {name}"), why));
    }
    if evidence.figure("label_mismatches_recently") > 0 {
        let what = "received datagrams from a cluster with another label in the last minute";
        found.push(Problem::new(what, "if they belong here, give all nodes the same --label"));
    }
    if evidence.figure("undecryptable_recently") > 0 {
        let what = "received datagrams that none of the keys can decrypt in the last minute";
        found.push(Problem::new(what, SAME_KEYS));
    }
    if is_slow(evidence, &silent) {
        let what = format!(
            "the node is slow: its health score is {}, and 0 is good",
            evidence.view.health
        );
        found.push(Problem::new(what, "give it more processor time, or look for lost packets"));
    }
    // Long datagrams are fragmented, so a small MTU matters only if datagrams get lost.
    let mtu = evidence.mtu.filter(|&mtu| mtu < DATAGRAM_LEN + HEADERS_LEN);
    if let Some(mtu) = mtu
        && silent.is_empty()
        && evidence.loses_datagrams()
        && uses_networks(&evidence.view)
    {
        let what = format!(
            "a network interface of this host has an MTU of {mtu} bytes, and datagrams are longer"
        );
        let fix = format!(
            "if it connects the nodes, set `packet_size_max = {}` below [defaults] in their --config files",
            mtu.saturating_sub(HEADERS_LEN)
        );
        found.push(Problem::new(what, fix));
    }
    found
}

/// Whether the health score is the node's own fault. Probes of dead members raise the score, too, and only
/// each answer of a live member lowers the score by a point. A single point is a single lost probe.
fn is_slow(evidence: &Evidence, silent: &[&str]) -> bool {
    use ChangeKind::{Failed, Left, Restarted};
    let is_recent_death = |change: &Change| {
        matches!(change.what, Failed | Left | Restarted) && is_recent(evidence, change)
    };
    let has_others = evidence.view.live > 1 && silent.is_empty();
    evidence.view.health > 1 && has_others && !evidence.changes.iter().any(is_recent_death)
}

const fn is_recent(evidence: &Evidence, change: &Change) -> bool {
    evidence.now_ms.saturating_sub(change.at_ms) < SAME_FAULT_MS
}

/// Names of the members that do not answer and did not leave.
fn silent_members(view: &MembersView) -> Vec<&str> {
    let others = view.members.iter().filter(|it| it.name != view.node);
    others.filter(|it| matches!(&*it.state, "dead" | "suspect")).map(|it| &*it.name).collect()
}

fn silent_finding(silent: &[&str], view: &MembersView) -> Option<Problem> {
    let (do_not, they_run) = match silent {
        [] => return None,
        [_] => ("does not", "it runs"),
        _ => ("do not", "they run"),
    };
    let what = format!("{} {do_not} answer any more", enumerate(silent));
    let first = view.members.iter().find(|member| member.name == silent[0])?;
    let others = if silent.len() > 1 { " and to the others" } else { "" };
    let fix = format!(
        "check whether {they_run}, and whether the network and its firewalls let UDP and TCP through to {}{others}",
        first.addr
    );
    Some(Problem::new(what, fix + &address_advice(first, view)))
}

/// Returns a further sentence for the advice on a member that has never answered a probe, and otherwise nothing.
fn address_advice(member: &MemberView, view: &MembersView) -> String {
    match own_addr(view) {
        Some(own) if member.rtt_us.is_none() => format!(
            ". If {} or this member's {own} is an address that the other cannot reach, correct it with --advertise",
            member.addr
        ),
        _ => String::new(),
    }
}

fn own_addr(view: &MembersView) -> Option<&str> {
    view.members.iter().find(|member| member.name == view.node).map(|own| &*own.addr)
}

/// Reports that a seed at another address has answered, and that no member has come of it.
pub(super) fn still_alone_finding(evidence: &Evidence) -> Option<Problem> {
    let view = &evidence.view;
    if view.members.len() > 1 || !view.conflicts.is_empty() {
        return None;
    }
    let own = own_addr(view)?;
    let is_other = |seed: &str| seed != own && !seed.parse().is_ok_and(is_loopback);
    // An earlier answer may have come from a member that has gone since.
    let mut recent = evidence.changes.iter().rev().take_while(|change| {
        !matches!(change.what, ChangeKind::Failed | ChangeKind::Left | ChangeKind::Reaped)
    });
    let seed =
        &recent.find(|it| it.what == ChangeKind::SeedReached && is_other(&it.member))?.member;
    Some(Problem::new(
        format!("the seed {seed} has answered, but this member at {own} stays alone"),
        ALONE_FIX,
    ))
}

/// Reports the members that answer, but that the broadcasts of this node have left behind.
fn left_behind_finding(evidence: &Evidence, silent: &[&str]) -> Option<Problem> {
    let names: Vec<_> = evidence
        .left_behind
        .iter()
        .map(String::as_str)
        .filter(|name| !silent.contains(name))
        .collect();
    names.first()?;
    Some(Problem::new(
        format!("{} cannot keep up with the broadcasts of this node", enumerate(&names)),
        "check the bandwidth, the packet loss and the processor load there, or write less",
    ))
}

/// Reports the members that the steady view excludes, in one finding for each cause.
fn exclusion_findings(evidence: &Evidence) -> impl Iterator<Item = Problem> {
    let mut by_cause = BTreeMap::<&str, Vec<&str>>::new();
    for (name, exclusion) in &evidence.excluded {
        by_cause.entry(&exclusion.cause).or_default().push(name);
    }
    by_cause.into_iter().map(|(cause, names)| {
        Problem::new(
            format!("the steady view excludes {}: {cause}", enumerate(&names)),
            "look for packet loss, overload or a crash loop there. A member is readmitted after 45 quiet probe intervals",
        )
    })
}

/// Reports seeds that do not answer, if the node is alone.
fn seed_finding(evidence: &Evidence, silent: &[&str]) -> Option<Problem> {
    if evidence.view.live > 1 {
        return None;
    }
    let last = evidence.last_failed_seed();
    if evidence.view.seeds_waiting > 0
        && let Some(change) = last
        && let Some(fix) = access_fix(&change.cause)
    {
        let what = format!("{} refuses this node: {}", change.member, change.cause);
        return Some(Problem::new(what, fix));
    }
    if let Some(change) = last.filter(|it| it.cause.starts_with(NO_GOSSIP))
        && evidence.view.seeds_waiting > 0
    {
        let (cause, _) = change.cause.split_once(':').unwrap_or((&change.cause, ""));
        let fix = "give --join its gossip port, 7946 by default";
        return Some(Problem::new(format!("{} is {cause}", change.member), fix));
    }
    // The node is alone because all others failed, or because it has nobody to ask.
    if !silent.is_empty() || evidence.view.seeds_waiting == 0 {
        return None;
    }
    let what = last.map_or_else(
        || "no seed has answered yet".to_owned(),
        |change| format!("{} does not answer: {}", change.member, change.cause),
    );
    let fix = if evidence.is_seed_port_closed {
        "its host answers that nothing listens at this port: start a node there, or correct --join"
    } else {
        "check that its host is up and runs a node at this address, and that firewalls let UDP and TCP through to it"
    };
    Some(Problem::new(what, fix))
}

/// Says how a lone node finds others. This is only a note, because every cluster begins so, and a trial stays so.
pub(super) fn no_seeds_note(evidence: &Evidence) -> Option<Problem> {
    let fix = if own_addr(&evidence.view).is_some_and(|own| own.parse().is_ok_and(is_loopback)) {
        "if there are other members on this host, join one: kv-demo join HOST:PORT. For other hosts, first give \
         the node another --bind or --advertise than a loopback address"
    } else {
        "if there are other members, join one: kv-demo join HOST:PORT"
    };
    is_alone_without_seeds(evidence)
        .then(|| Problem::new("the node is alone and has no seeds", fix))
}

/// Reports a node whose only other members are servers of a cell.
fn only_cells_finding(view: &MembersView) -> Option<Problem> {
    let others = || view.members.iter().filter(|it| it.name != view.node && it.state == "alive");
    if !others().any(|it| it.tags.contains_key(CELL))
        || others().any(|it| !it.tags.contains_key(CELL))
    {
        return None;
    }
    let what = "all other members are servers of a cell, which do not store the keys of nodes";
    let fix = "join a node, too: kv-demo join HOST:PORT. Clients ask a cell at its HTTP port, by default 8500";
    Some(Problem::new(what, fix))
}

/// Fix for a seed that answered, but refused the node because of its keys or label.
fn access_fix(cause: &str) -> Option<&'static str> {
    if cause.contains("label") {
        // A closed connection does not show whether keys or label were the cause.
        Some("give all nodes the same --label, and the same --encrypt-key-file if one has keys")
    } else if cause.contains("crypt") {
        Some(SAME_KEYS)
    } else {
        None
    }
}

/// Reports members that only UDP or only TCP reaches.
fn one_way_findings(evidence: &Evidence, silent: &[&str]) -> Vec<Problem> {
    let view = &evidence.view;
    let is_other = |it: &&MemberView| it.name != view.node && it.state == "alive";
    let others = || {
        view.members
            .iter()
            .filter(is_other)
            .filter(|it| !is_falling_silent(evidence, &it.name, silent))
    };
    let ways = [
        (Reach::DatagramsOnly, "UDP reaches {}, TCP does not", "TCP"),
        (Reach::StreamsOnly, "TCP reaches {}, UDP does not, or the answers get lost", "UDP"),
    ];
    let judge = |(reach, what, blocked): (Reach, &str, &str)| {
        let such: Vec<&MemberView> = others().filter(|it| it.reach == reach.to_string()).collect();
        let first = such.first()?;
        let names: Vec<&str> = such.iter().map(|it| &*it.name).collect();
        let what = what.replace("{}", &enumerate(&names));
        let fix = if such.len() > 1 && such.len() == others().count() {
            format!(
                "this affects all members: let this host send {blocked}, and check its own --advertise"
            )
        } else {
            format!(
                "open {blocked} to {} in the firewalls between{}",
                first.addr,
                address_advice(first, view)
            )
        };
        let is_new = |member: &&MemberView| {
            last_reach_change(evidence, &member.name)
                .is_some_and(|change| is_recent(evidence, change))
        };
        let doubt =
            "a lost packet or a busy member looks the same for a while; if it lasts a minute, ";
        let fix = if such.iter().all(is_new) { format!("{doubt}{fix}") } else { fix };
        Some(Problem::new(what, fix))
    };
    ways.into_iter().filter_map(judge).collect()
}

/// Notes the members whose datagrams take a tunnel. That is no fault, because everything still arrives.
pub(super) fn tunnel_note(evidence: &Evidence) -> Option<Problem> {
    let tunneled = Reach::Tunneled.to_string();
    let is_tunneled = |it: &&MemberView| it.state == "alive" && it.reach == tunneled;
    let members: Vec<&MemberView> = evidence.view.members.iter().filter(is_tunneled).collect();
    let addr = &members.first()?.addr;
    let names: Vec<&str> = members.iter().map(|it| &*it.name).collect();
    // Several members that UDP does not reach more likely share a firewall near this node than each have their own.
    let place = match members.len() {
        1 => format!("to {addr} in the firewalls between"),
        _ => "for the gossip ports in the firewalls between, beginning with that of this host"
            .to_owned(),
    };
    Some(Problem::new(
        format!("only TCP reaches {}, so datagrams take a tunnel", enumerate(&names)),
        format!(
            "a tunnel loses nothing, but is slower when packets get lost; to avoid that, open UDP {place}"
        ),
    ))
}

fn last_reach_change<'a>(evidence: &'a Evidence, member: &str) -> Option<&'a Change> {
    evidence.changes.iter().rev().find(|it| it.what == ChangeKind::Reach && it.member == member)
}

/// Whether the transports to a member changed at about the time when others failed: then this member is
/// failing, too.
fn is_falling_silent(evidence: &Evidence, member: &str, silent: &[&str]) -> bool {
    let Some(reach) = last_reach_change(evidence, member) else { return false };
    evidence.changes.iter().any(|change| {
        matches!(change.what, ChangeKind::Suspected | ChangeKind::Failed)
            && silent.contains(&&*change.member)
            && change.at_ms.abs_diff(reach.at_ms) <= SAME_FAULT_MS
    })
}

/// Whether there are members beyond this host's loopback interface, which has no small MTU.
fn uses_networks(view: &MembersView) -> bool {
    !view.members.iter().all(|member| member.addr.parse().is_ok_and(is_loopback))
}

/// Names the saved members that the node has not met. This is only a note, because a cluster may have shrunk on purpose.
pub(super) fn unmet_note(evidence: &Evidence) -> Option<Problem> {
    let names: Vec<_> = evidence.unmet.iter().map(String::as_str).collect();
    names.first()?;
    Some(Problem::new(
        format!(
            "the node remembers {} from an earlier run, and has had no contact since its start",
            enumerate(&names)
        ),
        "run `kv-demo join HOST:PORT` for a member that runs, and `kv-demo forget NAME` for one that is gone for good",
    ))
}

/// Returns whether a node has never had other members, and has nobody to ask for them.
fn is_alone_without_seeds(evidence: &Evidence) -> bool {
    let view = &evidence.view;
    let is_alone = view.live <= 1 && view.seeds_waiting == 0 && silent_members(view).is_empty();
    // A cell of one server is complete, and a member that waits for others has a finding of its own.
    is_alone && !evidence.is_server && still_alone_finding(evidence).is_none()
}

/// Names `--advertise` where the rules for a guessed address may have chosen wrongly. This is only a note, because a seed may
/// simply be down, and a cluster may well use a second network.
pub(super) fn address_note(evidence: &Evidence) -> Option<Problem> {
    let own = own_addr(&evidence.view)?;
    // A seed that has turned out to be the member itself does not count.
    let doubt = if !is_alone_without_seeds(evidence) && evidence.figure("guessed_address_alone") > 0
    {
        "and is alone although it has seeds"
    } else if evidence.figure("guessed_address_not_default") > 0 {
        "which is not the default address of its host"
    } else {
        return None;
    };
    Some(Problem::new(
        format!("this member has guessed its address {own}, {doubt}"),
        "give it the address at which all members reach it with --advertise",
    ))
}

/// Returns the notes of `doctor` about the route. They do not change the exit code, because the cluster still works.
pub(super) fn route_notes(evidence: &Evidence) -> Vec<Problem> {
    let (route, own) = (&evidence.route, &evidence.view.node);
    let live = evidence.view.members.iter().filter(|it| matches!(&*it.state, "alive" | "suspect"));
    let ours = live.filter(|member| member.rumormill).count() as u64;
    // If no member can relay, the operator has configured the whole cluster on purpose, and no member weakens another.
    if route.is_own_choice(own) && ours <= evidence.figure("members_without_relays") {
        return Vec::new();
    }
    route.notes(own)
}
