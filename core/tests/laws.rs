//! What a view makes of statements does not depend on how they come.
//!
//! The result is the same in every order, grouping and number of repetitions (`docs/reference/protocol.md#precedence`), with two
//! exceptions:
//!
//! - A suspected member is dead already for a node that saw an earlier incarnation go. `orders.rs` compares the states
//!   after suspicions have run out.
//! - An accusation that overtakes the alive message of its incarnation hides that message's meta until the member
//!   refutes. So only members that are not accused have the same meta everywhere.
//!
//! Nor does it matter in which form a statement is written. Repetitions in the usual form, which are
//! most of gossip, are judged early, and all others the long way.

use std::net::SocketAddr;
use std::time::Duration;

use crate::util::{Accuse, Cluster, accusation, addr, blob, encoded, ping_from, statement, still};
use proptest::prelude::*;
use rumormill::wire::message::{Alive, Message, NodeAddr, NodeState, PushPullHeader, WireState};
use rumormill::wire::msgpack::Blob;
use rumormill::{Config, Incarnation, MemberState, Params, Stats, StreamInput};

const MEMBERS: usize = 3;
const LIVES: u32 = 3;

/// Statements about a member, one by one in datagrams or in a peer's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    Alive,
    /// The same from another address, which nobody believes of a name that is taken.
    Elsewhere,
    Suspect,
    Dead,
    Left,
    Listed(WireState),
}

/// How bad a statement is, or a state: what is worse overrides in the same incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Badness {
    Alive,
    /// Suspect or dead.
    Accused,
    Left,
}

impl Claim {
    const ALL: [Self; 9] = [
        Self::Alive,
        Self::Elsewhere,
        Self::Suspect,
        Self::Dead,
        Self::Left,
        Self::Listed(WireState::ALIVE),
        Self::Listed(WireState::SUSPECT),
        Self::Listed(WireState::DEAD),
        Self::Listed(WireState::LEFT),
    ];

    fn badness(self) -> Badness {
        match self {
            Self::Suspect | Self::Dead | Self::Listed(WireState::SUSPECT | WireState::DEAD) => {
                Badness::Accused
            }
            Self::Left | Self::Listed(WireState::LEFT) => Badness::Left,
            _ => Badness::Alive,
        }
    }
}

/// Something about a member in one of its incarnations.
type Statement = (usize, u32, Claim);

/// Statements in any order.
fn statements() -> impl Strategy<Value = Vec<Statement>> {
    let claim = prop::sample::select(Claim::ALL.to_vec());
    let all = prop::collection::vec((1..=MEMBERS, 1..=LIVES, claim), 1..12).prop_map(|mut all| {
        // Who is accused of something has lived: nobody can be accused of what it never stated.
        let real = all.iter().filter(|(.., claim)| *claim != Claim::Elsewhere);
        let lives: Vec<Statement> =
            real.map(|&(member, incarnation, _)| (member, incarnation, Claim::Alive)).collect();
        all.extend(lives);
        all
    });
    all.prop_shuffle()
}

/// What a member says of itself in one of its incarnations.
fn of_life(member: usize, incarnation: u32, at: SocketAddr) -> Alive<'static> {
    let at = NodeAddr::from(at);
    Alive {
        incarnation: Incarnation(incarnation),
        addr: blob(at.ip_bytes()),
        port: at.port,
        meta: blob(&meta(incarnation)),
        ..statement(member)
    }
}

fn meta(incarnation: u32) -> Vec<u8> {
    format!("incarnation {incarnation}").into_bytes()
}

fn say(cluster: &mut Cluster, (member, incarnation, claim): Statement) {
    // The accuser is somebody whom nobody knows, so that nobody's word weighs more than once.
    let accuse = |kind, from| accusation(kind, member, from, incarnation);
    let alive = |at| encoded(&Message::Alive(of_life(member, incarnation, at)));
    let packet = match claim {
        Claim::Alive => alive(addr(member)),
        Claim::Elsewhere => alive(addr(member + 50)),
        Claim::Suspect => accuse(Accuse::Suspect, 9),
        Claim::Dead => accuse(Accuse::Dead, 9),
        Claim::Left => accuse(Accuse::Dead, member),
        Claim::Listed(state) => {
            let alive = of_life(member, incarnation, addr(member));
            return list(cluster, &[NodeState { alive, state }]);
        }
    };
    cluster.hear(0, 9, &packet);
}

/// A peer's half of an exchange.
fn list(cluster: &mut Cluster, members: &[NodeState<'_>]) {
    let mut bytes = Vec::new();
    let nodes = u32::try_from(members.len()).unwrap();
    PushPullHeader { nodes, user_state_len: 0, join: false }.encode(&mut bytes).unwrap();
    for member in members {
        member.encode(&mut bytes).unwrap();
    }
    let (stream, heard) = cluster.hear_stream(0, &bytes);
    heard.unwrap();
    // The peer has heard enough.
    let _ = cluster.act(0, |node, now| node.handle_stream(now, stream, StreamInput::Failed));
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct MemberView {
    badness: Badness,
    incarnation: Incarnation,
    addr: SocketAddr,
    /// Of whom nobody accuses.
    meta: Option<Vec<u8>>,
}

fn view(cluster: &Cluster) -> Vec<MemberView> {
    let of = |member| {
        let member = cluster.node(0).member(crate::util::name(member).as_bytes()).unwrap();
        let badness = match member.state {
            MemberState::Alive => Badness::Alive,
            MemberState::Suspect | MemberState::Dead => Badness::Accused,
            MemberState::Left => Badness::Left,
        };
        let meta = (badness == Badness::Alive).then(|| member.meta.to_vec());
        MemberView { badness, incarnation: member.incarnation, addr: member.addr, meta }
    };
    (1..=MEMBERS).map(of).collect()
}

/// A node that has met all members in their first incarnation, and does nothing by itself.
fn newcomer() -> Cluster {
    let mut cluster = Cluster::new(1, &still(Config::memberlist()));
    for member in 1..=MEMBERS {
        say(&mut cluster, (member, 1, Claim::Alive));
    }
    cluster
}

/// A node that has heard each of these statements once.
fn heard(statements: &[Statement]) -> Cluster {
    let mut cluster = newcomer();
    statements.iter().for_each(|&statement| say(&mut cluster, statement));
    cluster
}

/// One node tells another its view.
fn tell(from: &Cluster, to: &mut Cluster) {
    for member in 1..=MEMBERS {
        let name = crate::util::name(member);
        let believed = from.node(0).member(name.as_bytes()).unwrap();
        let incarnation = believed.incarnation.0;
        let alive =
            Alive { meta: blob(believed.meta), ..of_life(member, incarnation, believed.addr) };
        to.hear(0, 9, &encoded(&Message::Alive(alive)));
        match believed.state {
            MemberState::Alive => {}
            MemberState::Suspect => say(to, (member, incarnation, Claim::Suspect)),
            MemberState::Dead => say(to, (member, incarnation, Claim::Dead)),
            MemberState::Left => say(to, (member, incarnation, Claim::Left)),
        }
    }
}

/// What a node ends with that believes what the first says, and then hears the second's view.
fn joined(mut first: Cluster, second: &Cluster) -> Cluster {
    tell(second, &mut first);
    first
}

// ── Repetitions ─────────────────────────────────────────────────────────────────────────────────

type Change = (&'static str, fn(&mut Alive<'static>));

/// How a statement may differ from what was said before.
const CHANGES: [Change; 13] = [
    ("IPv4", |alive| alive.addr = blob(&alive.addr[alive.addr.len() - 4..])),
    ("IPv4 in IPv6", |alive| {
        let ipv4 = &alive.addr[alive.addr.len() - 4..];
        alive.addr = blob(&[&[0; 10][..], &[0xff; 2], ipv4].concat());
    }),
    ("elsewhere", |alive| alive.addr = blob(&[10, 0, 0, 99])),
    ("no address", |alive| alive.addr = Blob::Nil),
    ("port 0", |alive| alive.port = 0),
    ("another port", |alive| alive.port += 1),
    ("no meta", |alive| alive.meta = Blob::Nil),
    ("other meta", |alive| alive.meta = blob(b"other")),
    ("too much meta", |alive| alive.meta = blob(&[7; 513])),
    ("other versions", |alive| alive.vsn = blob(&[1, 5, 3, 0, 0, 0])),
    ("longer versions", |alive| alive.vsn = blob(&[1, 5, 2, 0, 0, 0, 0])),
    ("versions cut off", |alive| alive.vsn = blob(&[1, 5, 2])),
    ("versions that nobody here speaks", |alive| alive.vsn = blob(&[5, 5, 5, 0, 0, 0])),
];

/// Something like what a node knows already.
#[derive(Clone, Debug)]
struct Repetition {
    /// What the node is told to do after it has met the members.
    config: Config,
    /// The node itself, two members that it knows, or a stranger.
    about: usize,
    /// What the member was accused of before.
    accused: Option<Claim>,
    /// A member, or a stranger.
    from: usize,
    /// From the known incarnation to the stated one.
    step: i32,
    changes: Vec<Change>,
}

fn repetitions() -> impl Strategy<Value = Repetition> {
    let usual = still(Config::memberlist());
    let configs = [
        usual.clone(),
        Config { protocol_version: 1, ..usual.clone() },
        // Members 2 and 3.
        Config {
            allowed_networks: Some(
                ["10.0.0.3/32", "10.0.0.4/32"].map(|ip| ip.parse().unwrap()).into(),
            ),
            ..usual
        },
    ];
    let accused = [None, Some(Claim::Suspect), Some(Claim::Dead), Some(Claim::Left)];
    (
        prop::sample::select(configs.to_vec()),
        prop::sample::select(vec![0, 1, 1, 2, 2, 9]),
        prop::sample::select(accused.to_vec()),
        prop::sample::select(vec![3, 9]),
        prop::sample::select(vec![-1, 0, 1, 1 << 17]),
        prop::sample::subsequence(CHANGES.to_vec(), 0..=2),
    )
        .prop_map(|(config, about, accused, from, step, changes)| Repetition {
            config,
            about,
            accused,
            from,
            step,
            changes,
        })
}

/// All that is seen of a node that hears a repetition, as it is usually written or with the longer
/// form of its map's length.
fn seen_after(repetition: &Repetition, is_longer: bool) -> (Vec<String>, Stats) {
    let Repetition { config, about, accused, from, step, changes } = repetition;
    let mut cluster = Cluster::new(1, &still(Config::memberlist()));
    let mut known = [0, 1, 2, 3].map(|member| of_life(member, 2, addr(member)));
    // The other form of an address, and a port that is not the node's own.
    CHANGES[1].1(&mut known[2]);
    known[2].port = 9_000;
    for alive in &known[1..] {
        cluster.hear(0, 3, &encoded(&Message::Alive(alive.clone())));
    }
    if let Some(claim) = *accused {
        say(&mut cluster, (*about, 2, claim));
    }
    let params = Params::try_from(config.clone()).unwrap();
    cluster.act(0, |node, now| node.set_params(now, params));

    let mut alive = known.get(*about).cloned().unwrap_or_else(|| statement(*about));
    if let Some(member) = cluster.node(0).member(crate::util::name(*about).as_bytes()) {
        (alive.incarnation, alive.meta) = (member.incarnation, blob(member.meta));
        alive.vsn = blob(member.versions.as_bytes());
    }
    alive.incarnation.0 = alive.incarnation.0.saturating_add_signed(*step);
    for (_, change) in changes {
        change(&mut alive);
    }
    let mut packet = encoded(&Message::Alive(alive));
    if is_longer {
        assert_eq!(packet[1], 0x86, "a map of six");
        packet.splice(1..2, [0xde, 0, 6]);
    }
    cluster.hear(0, *from, &packet);

    let mut seen: Vec<_> = cluster.node(0).members().map(|member| format!("{member:?}")).collect();
    // What waits to be told goes with an ack; and suspicions run out.
    cluster.hear(0, 3, &ping_from(0, 3));
    cluster.run_for(Duration::from_secs(60));
    seen.extend(cluster.events[0].iter().map(|event| format!("{event:?}")));
    seen.extend(cluster.sent.iter().map(|sent| format!("{sent:?}")));
    let mut stats = cluster.node(0).stats().clone();
    stats.bytes_received = 0;
    (seen, stats)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if crate::is_whole() { 2_048 } else { 512 }))]

    #[test]
    fn repetitions_are_judged_early_as_they_are_the_long_way(repetition in repetitions()) {
        prop_assert_eq!(seen_after(&repetition, false), seen_after(&repetition, true));
    }
}

// ── Orders and groupings ────────────────────────────────────────────────────────────────────────

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    #[test]
    fn the_order_of_statements_does_not_matter_in_the_end(
        claim in statements(), seed in any::<prop::sample::Index>(),
    ) {
        let expected = view(&heard(&claim));
        let mut turned = claim.clone();
        turned.rotate_left(seed.index(claim.len()));
        prop_assert_eq!(&view(&heard(&turned)), &expected);
        turned.reverse();
        prop_assert_eq!(&view(&heard(&turned)), &expected);
    }

    #[test]
    fn hearing_it_again_in_whatever_part_changes_nothing(
        claim in statements(), part in any::<prop::sample::Index>(),
    ) {
        let mut cluster = heard(&claim);
        let before = view(&cluster);
        for &statement in claim[..part.index(claim.len())].iter().chain(&claim) {
            say(&mut cluster, statement);
        }
        prop_assert_eq!(view(&cluster), before);
    }

    #[test]
    fn the_last_life_decides_and_in_it_the_worst_that_was_said(claim in statements()) {
        let cluster = heard(&claim);
        let seen = view(&cluster);
        for member in 1..=MEMBERS {
            let is_real = |(about, _, claim): &&Statement| {
                *about == member && *claim != Claim::Elsewhere
            };
            let real = || claim.iter().filter(is_real);
            let last = real().map(|&(_, incarnation, _)| incarnation).max().unwrap_or(1);
            let of_last = real().filter(|&&(_, incarnation, _)| incarnation == last);
            let badness = of_last.map(|&(.., claim)| claim.badness()).max().unwrap_or(Badness::Alive);
            let expected = MemberView {
                badness,
                incarnation: Incarnation(last),
                addr: addr(member),
                meta: (badness == Badness::Alive).then(|| meta(last)),
            };
            prop_assert_eq!(&seen[member - 1], &expected);
            // A death that is only heard of is a suspicion, unless the member has left before.
            if real().all(|&(.., claim)| claim.badness() != Badness::Left) {
                prop_assert_ne!(cluster.state(0, member), Some(MemberState::Dead));
            }
        }
    }

    #[test]
    fn views_may_be_joined_in_any_grouping(
        a in statements(), b in statements(), c in statements(),
    ) {
        let from_the_left = joined(joined(heard(&a), &heard(&b)), &heard(&c));
        let from_the_right = joined(heard(&a), &joined(heard(&b), &heard(&c)));
        prop_assert_eq!(view(&from_the_left), view(&from_the_right));
    }

    #[test]
    fn it_does_not_matter_who_tells_whom(a in statements(), b in statements()) {
        let [one, other] = [
            joined(heard(&a), &heard(&b)),
            joined(heard(&b), &heard(&a)),
        ];
        prop_assert_eq!(view(&one), view(&other));
    }
}
