//! A member among Serf's agents: what it says to them, and what it makes of their words. Byte strings
//! are as Serf 0.9.4 writes them.

use std::time::Duration;

use crate::util::{self, Cluster};
use bytes::Bytes;
use rumormill::wire::message::{Message, NodeAddr, PushPullHeader};
use rumormill::wire::serf::read_ltime;
use rumormill::wire::serf_query::Relay;
use rumormill::{AskId, Channel, Config, EventKind, Key, KeyChange, Keyring, MetaError, Node};

const SECOND: Duration = Duration::from_secs(1);

/// Members that agents take for plain ones, so that all they say is bare.
fn config() -> Config {
    Config { advertise: false, ..Config::serf() }
}

/// All user messages that a node sent, in order, each once.
fn said(cluster: &Cluster, index: usize) -> Vec<Vec<u8>> {
    let mut said = Vec::new();
    for sent in cluster.sent.iter().filter(|sent| sent.from == index) {
        for message in util::parts(&sent.bytes) {
            if let Message::User(bytes) = message
                && !said.iter().any(|known| known == bytes)
            {
                said.push(bytes.to_vec());
            }
        }
    }
    said
}

/// The time of the last intent of its own that it sent, to join (1) or to leave (0).
fn last_intent(cluster: &Cluster, index: usize, kind: u8) -> Option<u64> {
    let said = said(cluster, index);
    let is_its = |bytes: &[u8]| bytes[0] == kind && bytes.ends_with(util::name(index).as_bytes());
    read_ltime(said.iter().rfind(|bytes| is_its(bytes))?).expect("its own words")
}

#[test]
fn who_comes_back_says_so_above_the_time_at_which_it_left() {
    let mut cluster = Cluster::joined(3, &config());
    cluster.run_for(5 * SECOND);
    cluster.act(2, Node::leave);
    cluster.run_for(10 * SECOND);
    let left = last_intent(&cluster, 2, 0).expect("it said that it leaves");
    // The seed is an agent, which remembers when the member changed last.
    let state = [
        b"\x02\x82\xa5LTime\x28\xacStatusLTimes\x81\xa6node-2",
        &[u8::try_from(left).unwrap()][..],
    ]
    .concat();
    cluster.act(0, |node, _| node.set_channel_state(Channel::BARE, state.into()));
    cluster.crash(2);
    cluster.sent.clear();
    cluster.start_at(2, config(), 9);
    cluster.act(2, |node, now| node.join(now, &[util::addr(0)]));
    cluster.run_for(5 * SECOND);
    let joined = last_intent(&cluster, 2, 1).expect("it says that it is here");
    assert!(joined > 0x28 + 8, "{joined}: others may remember more than the seed's clock shows");
}

#[test]
fn whoever_believes_that_it_left_is_told_that_it_is_here() {
    let mut cluster = Cluster::joined(2, &config());
    cluster.run_for(5 * SECOND);
    let joined = last_intent(&cluster, 1, 1).expect("it says that it is here");
    cluster.sent.clear();
    // Somebody else leaves, and it left before it joined: nothing of it asks for an answer.
    cluster.hear(1, 0, b"\x08\x00\x83\xa5LTime\x63\xa4Node\xa6node-0\xa5Prune\xc2");
    cluster.hear(1, 0, b"\x08\x00\x83\xa5LTime\x01\xa4Node\xa6node-1\xa5Prune\xc2");
    cluster.run_for(5 * SECOND);
    assert_eq!(last_intent(&cluster, 1, 1), None);
    cluster.hear(1, 0, b"\x08\x00\x83\xa5LTime\x70\xa4Node\xa6node-1\xa5Prune\xc2");
    cluster.run_for(5 * SECOND);
    let again = last_intent(&cluster, 1, 1).expect("it contradicts");
    assert!(joined < 0x70 && again > 0x70, "{joined}, then {again}");

    // The same in the state of an exchange: the time of each member's last change.
    cluster.sent.clear();
    let state =
        b"\x02\x83\xa5LTime\x09\xabLeftMembers\xc0\xacStatusLTimes\x81\xa6node-1\xcd\x01\x00";
    let mut half = Vec::new();
    let header =
        PushPullHeader { nodes: 0, user_state_len: state.len().try_into().unwrap(), join: false };
    header.encode(&mut half).unwrap();
    half.extend_from_slice(state);
    assert_eq!(cluster.hear_stream(1, &half).1, Ok(()));
    cluster.run_for(5 * SECOND);
    assert!(last_intent(&cluster, 1, 1).expect("it contradicts") > 0x100);
}

#[test]
fn a_node_of_memberlist_alone_says_nothing_in_serfs_words() {
    let mut cluster = Cluster::joined(2, &Config::memberlist());
    cluster.hear(1, 0, b"\x08\x00\x83\xa5LTime\x70\xa4Node\xa6node-1\xa5Prune\xc2");
    cluster.run_for(5 * SECOND);
    assert_eq!(last_intent(&cluster, 1, 1), None);
}

// ── Queries ─────────────────────────────────────────────────────────────────────────────────────

/// What an agent asks of all members.
#[derive(Clone, Copy)]
struct Asked {
    name: &'static str,
    id: u8,
    /// 1 asks for an ack.
    flags: u8,
    relays: u8,
    /// The byte that its key repeats.
    key: u8,
}

const LIST: Asked = Asked { name: "_serf_list-keys", id: 1, flags: 0, relays: 0, key: 1 };
const INSTALL: Asked = Asked { name: "_serf_install-key", key: 2, ..LIST };

fn raw(bytes: &[u8]) -> Vec<u8> {
    let len = u8::try_from(bytes.len()).expect("a short string");
    let header = if len < 32 { vec![0xa0 | len] } else { vec![0xda, 0, len] };
    [&header[..], bytes].concat()
}

/// The query as the member `from` would ask it, without memberlist's type byte.
fn query(asked: Asked, from: usize) -> Vec<u8> {
    let asker = NodeAddr::from(util::addr(from));
    let fields: [(&str, Vec<u8>); 10] = [
        ("Addr", raw(asker.ip_bytes())),
        ("Filters", vec![0xc0]),
        ("Flags", vec![asked.flags]),
        ("ID", vec![asked.id]),
        ("LTime", vec![9]),
        ("Name", raw(asked.name.as_bytes())),
        ("Payload", raw(&[&b"\x07\x81\xa3Key"[..], &raw(&[asked.key; 16])].concat())),
        ("Port", [&[0xcd][..], &asker.port.to_be_bytes()].concat()),
        ("RelayFactor", vec![asked.relays]),
        // 3.2 s in nanoseconds.
        ("Timeout", vec![0xce, 0xbe, 0xbc, 0x20, 0]),
    ];
    let fields = fields.iter().flat_map(|(name, value)| [raw(name.as_bytes()), value.clone()]);
    [vec![0x04, 0x8a], fields.flatten().collect()].concat()
}

/// Lets node 0 ask.
fn ask(cluster: &mut Cluster, asked: Asked) {
    let query = query(asked, 0);
    cluster.act(0, |node, now| node.broadcast(now, Channel::BARE, &query)).expect("it is short");
    cluster.run_for(SECOND);
}

/// The answers that node 0 got.
fn answers(cluster: &mut Cluster) -> Vec<Bytes> {
    let answer = |fact| match fact {
        EventKind::Message { payload, channel: Channel::BARE, .. } => Some(payload),
        _ => None,
    };
    cluster.facts(0).into_iter().filter_map(answer).collect()
}

fn holds(answer: &[u8], part: &[u8]) -> bool {
    answer.windows(part.len()).any(|bytes| bytes == part)
}

fn keyed() -> Config {
    let mut keyring = Keyring::new();
    keyring.install(key(1)).expect("the first");
    Config { keyring, ..config() }
}

fn key(byte: u8) -> Key {
    Key::new(&[byte; 16]).expect("16 bytes")
}

/// What node 1 is asked to do to its keys.
fn wanted(cluster: &mut Cluster) -> Vec<(AskId, KeyChange)> {
    let wanted = |fact| match fact {
        EventKind::AskKeyChange { ask, change, from } => {
            assert_eq!(from, util::addr(0));
            Some((ask, change))
        }
        _ => None,
    };
    cluster.facts(1).into_iter().filter_map(wanted).collect()
}

#[test]
fn an_operator_of_agents_changes_the_keys_through_the_application() {
    let mut cluster = Cluster::joined(2, &keyed());
    ask(&mut cluster, INSTALL);
    let [(install, change)] = &wanted(&mut cluster)[..] else { panic!("asked once") };
    assert_eq!(*change, KeyChange::Install(key(2)));
    assert!(answers(&mut cluster).is_empty(), "nothing is done yet");
    assert!(cluster.act(1, |node, now| node.answer_key_change(now, *install, Ok(()))));
    assert!(!cluster.act(1, |node, now| node.answer_key_change(now, *install, Ok(()))), "once");
    cluster.run_for(SECOND);
    let [done] = &answers(&mut cluster)[..] else { panic!("answered once") };
    assert!(done.starts_with(b"\x05") && done.ends_with(b"\xa6Result\xc3"), "{done:?}");

    // The same query, somewhat later and in another form, is none to act upon.
    let again = [&query(INSTALL, 0)[..], b"\xc0"].concat();
    cluster.act(0, |node, now| node.broadcast(now, Channel::BARE, &again)).expect("it is short");
    cluster.run_for(SECOND);
    assert_eq!(wanted(&mut cluster), []);

    ask(&mut cluster, Asked { name: "_serf_remove-key", id: 2, key: 1, ..LIST });
    let [(remove, _)] = wanted(&mut cluster)[..] else { panic!("asked once") };
    cluster.act(1, |node, now| node.answer_key_change(now, remove, Err("it is the primary one")));
    cluster.run_for(SECOND);
    let [refused] = &answers(&mut cluster)[..] else { panic!("answered once") };
    assert!(refused.ends_with(b"\xa6Result\xc2") && holds(refused, b"it is the primary one"));

    ask(&mut cluster, Asked { name: "_serf_use-key", id: 3, ..INSTALL });
    let [(late, _)] = wanted(&mut cluster)[..] else { panic!("asked once") };
    cluster.run_for(3 * SECOND);
    assert!(!cluster.act(1, |node, now| node.answer_key_change(now, late, Ok(()))), "too late");
}

#[test]
fn a_fifth_waiting_key_change_is_refused() {
    let mut cluster = Cluster::joined(2, &keyed());
    for id in 1..=5 {
        let query = query(Asked { id, ..INSTALL }, 0);
        cluster
            .act(0, |node, now| node.broadcast(now, Channel::BARE, &query))
            .expect("it is short");
    }
    cluster.run_for(SECOND);
    assert_eq!(wanted(&mut cluster).len(), 4);
    let [refused] = &answers(&mut cluster)[..] else { panic!("answered once") };
    assert!(holds(refused, b"too many changes"), "{refused:?}");
}

#[test]
fn a_query_that_overtakes_its_agents_join_is_answered_only_when_repeated() {
    let confirm_change = |cluster: &mut Cluster| {
        let [(install, _)] = wanted(cluster)[..] else { panic!("asked once") };
        cluster.act(1, |node, now| node.answer_key_change(now, install, Ok(())));
        cluster.run_for(SECOND);
    };
    let mut cluster = Cluster::new(3, &keyed());
    cluster.act(2, |node, now| node.join(now, &[util::addr(1)]));
    cluster.run_for(SECOND);

    // Node 2 passes on a query of node 0, which node 1 does not list yet.
    let early = query(INSTALL, 0);
    cluster.act(2, |node, now| node.broadcast(now, Channel::BARE, &early)).expect("it is short");
    cluster.run_for(SECOND);
    confirm_change(&mut cluster);
    assert!(answers(&mut cluster).is_empty(), "a non-member gets no answer");
    assert_eq!(cluster.node(1).stats().query_answers_dropped, 1);

    cluster.act(0, |node, now| node.join(now, &[util::addr(2)]));
    assert!(cluster.run_until(10 * SECOND, |cluster| cluster.node(1).live_members() == 3));
    ask(&mut cluster, Asked { id: 2, ..INSTALL });
    confirm_change(&mut cluster);
    let [done] = &answers(&mut cluster)[..] else { panic!("answered once") };
    assert!(done.ends_with(b"\xa6Result\xc3"), "{done:?}");
}

#[test]
fn keys_are_neither_told_nor_changed_where_plaintext_passes() {
    let open = [
        config(),
        Config { verify_incoming: false, ..keyed() },
        Config { verify_incoming: false, verify_outgoing: false, ..keyed() },
    ];
    for config in open {
        let mut cluster = Cluster::joined(2, &config);
        ask(&mut cluster, INSTALL);
        ask(&mut cluster, Asked { id: 2, ..LIST });
        assert_eq!(wanted(&mut cluster), []);
        let answers = answers(&mut cluster);
        assert_eq!(answers.len(), 2);
        assert!(
            answers.iter().all(|answer| answer.ends_with(b"\xa0\xa6Result\xc2")),
            "{answers:?}"
        );
    }
    let mut cluster = Cluster::joined(2, &keyed());
    ask(&mut cluster, LIST);
    let [list] = &answers(&mut cluster)[..] else { panic!("answered once") };
    assert!(holds(list, b"\xa4Keys\x91\xb8AQEBAQEBAQEBAQEBAQEBAQ==") && list.ends_with(b"\xc3"));
}

#[test]
fn an_answer_goes_to_the_asker_and_copies_of_it_by_way_of_others() {
    let mut cluster = Cluster::joined(5, &config());
    cluster.run_for(5 * SECOND);
    answers(&mut cluster);
    cluster.cut_datagrams(1, 0);
    let ping = Asked { name: "_serf_ping", id: 7, flags: 1, relays: 2, key: 0 };
    cluster.hear(1, 2, &[&[8][..], &query(ping, 0)].concat());
    cluster.run_for(SECOND);
    let mut heard = answers(&mut cluster);
    heard.retain(|answer| holds(answer, b"\xa4From\xa6node-1"));
    let ack = b"\x05\x85\xa5Flags\x01\xa4From\xa6node-1\xa2ID\x07\xa5LTime\x09\xa7Payload\xc0";
    assert_eq!(heard, [&ack[..]; 2], "by two others, though its own was lost");
    // Nobody spreads an answer, or what was to be passed on.
    cluster.run_for(10 * SECOND);
    assert!(answers(&mut cluster).is_empty());
    let is_spread = |fact| matches!(fact, EventKind::Rumor { payload, .. } if payload[0] > 4);
    assert!(!(1..5).any(|index| cluster.facts(index).into_iter().any(is_spread)));
}

#[test]
fn an_answer_is_passed_on_to_members_only() {
    let mut cluster = Cluster::joined(3, &config());
    cluster.run_for(5 * SECOND);
    cluster.facts(0);
    let pass_on = |to: usize, message: &[u8]| {
        let mut relay = vec![8];
        Relay { to: util::addr(to), answer: message }.encode(&mut relay, b"x").expect("room");
        relay
    };
    cluster.hear(1, 2, &pass_on(0, b"\x05\x80"));
    cluster.run_for(SECOND);
    assert_eq!(answers(&mut cluster), [&b"\x05\x80"[..]]);
    let before = cluster.node(1).stats().query_answers_dropped;
    // A stranger, the member itself, and what is no answer.
    for (to, message) in [(77, &b"\x05\x80"[..]), (1, b"\x05\x80"), (0, b"\x00\x80"), (0, b"")] {
        cluster.hear(1, 2, &pass_on(to, message));
    }
    cluster.run_for(SECOND);
    assert_eq!(cluster.node(1).stats().query_answers_dropped, before + 4);
    assert!(answers(&mut cluster).is_empty());
    // Many at a time are an attack on whoever they are for.
    for number in 0..100 {
        cluster.hear(1, 2, &pass_on(0, &[5, number]));
    }
    cluster.run_for(SECOND);
    assert_eq!(answers(&mut cluster).len(), 64);
}

#[test]
fn members_are_found_by_their_tags() {
    let mut cluster = Cluster::joined(3, &Config::memberlist());
    cluster.act(1, |node, now| node.set_tags(now, [("role", "web"), ("port", "8080")])).unwrap();
    cluster.act(2, |node, now| node.set_tags(now, [("role", "db")])).unwrap();
    cluster.run_for(5 * SECOND);
    let names = |node: &Node, role: &str| -> Vec<String> {
        node.members().live().with("role", role).map(|member| member.name.to_string()).collect()
    };
    assert_eq!(names(cluster.node(0), "web"), ["node-1"]);
    assert_eq!(names(cluster.node(0), "db"), ["node-2"]);
    let member = cluster.node(0).member(b"node-1").unwrap();
    assert!(member.takes_envelopes() && member.advert.is_some(), "our own tag is beside them");
    assert_eq!((member.tag("port"), member.tag("rm"), member.tag("x")), (Some("8080"), None, None));
    cluster.act(2, Node::leave);
    cluster.run_for(5 * SECOND);
    assert!(names(cluster.node(0), "db").is_empty(), "who has left is no live member");
    assert_eq!(cluster.node(0).members().with("role", "db").count(), 1);
}

#[test]
fn tags_that_a_meta_cannot_hold_are_refused_and_change_nothing() {
    let mut cluster = Cluster::joined(1, &Config::memberlist());
    // The marker, the map, the key and the value with their headers.
    let text = |len: usize| "v".repeat(len - 1 - 1 - 2 - 3);
    let mut set = |len| cluster.act(0, |node, now| node.set_tags(now, [("k", text(len))]));
    assert_eq!(set(511), Ok(()));
    assert_eq!(set(512), Ok(()));
    assert_eq!(set(513), Err(MetaError::TooLong { len: 513, max: 512 }));
    let own = cluster.act(0, |node, now| node.set_tags(now, [("rm", "x")]));
    assert_eq!(own, Err(MetaError::OwnTag));
    assert_eq!(cluster.node(0).local().tag("k"), Some(&*text(512)));
}
