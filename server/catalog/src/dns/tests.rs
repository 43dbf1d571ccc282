//! Questions as clients ask them.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use proptest::prelude::*;
use simple_dns::rdata::{OPT, RData};
use simple_dns::{
    CLASS, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, ResourceRecord, TYPE,
};

use super::{Answer, Distances, Settings, Transport, Zone};
use crate::{Catalog, CatalogBuilder, Check, Health, Host, Service, Weights};

fn service(id: &str, name: &str, port: u16) -> Service {
    Service { id: id.to_owned(), name: name.to_owned(), port, ..Service::default() }
}

/// Name, address, tags and services of a node.
type NodeRow<'a> = (&'a str, &'a str, &'a [(&'a str, &'a str)], Vec<Service>);

/// A catalog with the settings of its zone.
struct TestZone {
    catalog: Arc<Catalog>,
    settings: Settings,
}

impl TestZone {
    fn new(nodes: Vec<NodeRow<'_>>) -> Self {
        let mut builder = CatalogBuilder::default();
        let host = |&(name, addr, tags, _): &NodeRow<'_>| {
            let tags = tags.iter().map(|&(key, value)| (key.to_owned(), value.to_owned()));
            let host = Host::member(name, addr.parse().unwrap(), tags.collect());
            Host { is_excluded: name.starts_with("excluded"), ..host }
        };
        builder.set_hosts(nodes.iter().map(host));
        let own = nodes[0].0.to_owned();
        for (name, _, _, services) in nodes {
            for service in services {
                builder.set_service(name, &service.id.clone(), Some(service));
            }
        }
        let settings = Settings { own, ..Settings::default() };
        Self { catalog: builder.publish().unwrap(), settings }
    }

    fn zone(&self) -> Zone<'_> {
        Zone {
            catalog: &self.catalog,
            settings: &self.settings,
            leader: Some("bob"),
            distances: None,
        }
    }
}

/// Two nodes with `web`, one of them with two instances, and services in every other state.
fn usual() -> TestZone {
    let sick = |health| vec![Check { health, ..Check::default() }];
    let mut ada = vec![
        Service { tags: vec!["v2".to_owned()], ..service("web1", "Web", 80) },
        service("web2", "web", 81),
        Service { checks: sick(Health::Critical), ..service("web3", "web", 82) },
        Service { checks: sick(Health::Critical), ..service("db", "db", 5432) },
        Service { address: Some("db.example.org".to_owned()), ..service("away", "away", 1) },
        Service { address: Some("10.9.9.9".to_owned()), ..service("vip", "vip", 9) },
        service("odd", "gr\u{fc}ne \u{c4}pfel 2.0", 3),
    ];
    ada[1].weights = Weights { passing: 5, warning: 2 };
    ada[1].checks = sick(Health::Warning);
    let web = || vec![service("web", "web", 80)];
    let note = "x".repeat(300);
    TestZone::new(vec![
        ("ada", "10.0.0.1", &[], ada),
        ("bob", "10.0.0.2", &[], web()),
        ("10.0.0.3:7946", "2001:db8::3", &[], vec![service("six", "six", 6)]),
        ("eve", "10.0.0.5", &[("dc", "Berlin"), ("note", &note)], web()),
    ])
}

fn query<'a>(name: &'a str, kind: TYPE, room: Option<u16>) -> Packet<'a> {
    let mut packet = Packet::new_query(77);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    let (name, class) = (Name::new(name).unwrap(), QCLASS::CLASS(CLASS::IN));
    packet.questions.push(Question::new(name, QTYPE::TYPE(kind), class, false));
    *packet.opt_mut() = room.map(|udp_packet_size| OPT {
        opt_codes: vec![],
        udp_packet_size,
        version: 0,
        flags: 0,
    });
    packet
}

fn bytes(zone: &TestZone, query: &Packet<'_>, transport: Transport) -> Vec<u8> {
    match zone.zone().answer(&query.build_bytes_vec().unwrap(), transport, 3) {
        Answer::Message(bytes) => bytes,
        other => panic!("{other:?}"),
    }
}

/// Response code and records in the format of `dig +short`, sorted.
fn ask(zone: &TestZone, name: &str, kind: TYPE) -> (RCODE, Vec<String>) {
    let bytes = bytes(zone, &query(name, kind, Some(4_096)), Transport::Udp);
    let packet = Packet::parse(&bytes).unwrap();
    assert!(packet.has_flags(PacketFlag::AUTHORITATIVE_ANSWER | PacketFlag::RECURSION_DESIRED));
    assert_eq!((packet.id(), packet.questions[0].qname.to_string().as_str()), (77, name));
    // Resolvers take the time of negative caching from the zone's SOA record.
    let apex =
        if packet.rcode() == RCODE::NameError { name.split_once('.').unwrap().1 } else { name };
    let has_authority =
        matches!(packet.name_servers[..], [ref one] if one.name.to_string() == apex);
    assert_eq!(has_authority, packet.answers.is_empty());
    let mut answers: Vec<_> = packet.answers.iter().map(|record| short(&record.rdata)).collect();
    answers.sort_unstable();
    (packet.rcode(), answers)
}

fn short(data: &RData<'_>) -> String {
    match data {
        RData::A(a) => IpAddr::V4(a.address.into()).to_string(),
        RData::AAAA(aaaa) => IpAddr::V6(aaaa.address.into()).to_string(),
        RData::SRV(srv) => format!("{} {} {}", srv.weight, srv.port, srv.target),
        RData::PTR(name) => name.to_string(),
        RData::CNAME(name) => name.to_string(),
        RData::NS(name) => name.to_string(),
        RData::SOA(soa) => format!("{} {}", soa.mname, soa.serial),
        RData::TXT(text) => String::try_from(text.clone()).unwrap(),
        other => format!("{other:?}"),
    }
}

fn found(zone: &TestZone, name: &str, kind: TYPE) -> Vec<String> {
    let (code, records) = ask(zone, name, kind);
    assert_eq!(code, RCODE::NoError, "{name}");
    records
}

#[test]
fn a_service_has_the_addresses_of_those_that_are_not_critical_each_once() {
    let zone = usual();
    assert_eq!(found(&zone, "web.service.consul", TYPE::A), ["10.0.0.1", "10.0.0.2"]);
    assert_eq!(found(&zone, "WEB.service.Consul", TYPE::A), ["10.0.0.1", "10.0.0.2"]);
    assert_eq!(found(&zone, "v2.web.service.consul", TYPE::A), ["10.0.0.1"]);
    assert_eq!(found(&zone, "vip.service.consul", TYPE::A), ["10.9.9.9"]);
    assert_eq!(found(&zone, "six.service.consul", TYPE::AAAA), ["2001:db8::3"]);
    assert_eq!(found(&zone, "away.service.consul", TYPE::A), ["db.example.org"]);
    assert_eq!(found(&zone, "web.service.berlin.consul", TYPE::A), ["10.0.0.5"]);
    // Labels can hold any characters, and names with dots are tried, too.
    assert_eq!(found(&zone, "gr\u{fc}ne \u{e4}pfel 2.0.service.consul", TYPE::A), ["10.0.0.1"]);
}

#[test]
fn an_excluded_member_answers_only_the_lookups_that_no_other_instance_can() {
    let web = || service("web", "web", 80);
    let primary = Service { tags: vec!["primary".to_owned()], ..web() };
    let zone = TestZone::new(vec![
        ("ada", "10.0.0.1", &[], vec![web()]),
        ("excluded1", "10.0.0.2", &[], vec![primary, service("db", "db", 5432)]),
        ("excluded2", "10.0.0.3", &[("dc", "berlin")], vec![web()]),
    ]);
    assert_eq!(found(&zone, "web.service.consul", TYPE::A), ["10.0.0.1"]);
    assert_eq!(found(&zone, "primary.web.service.consul", TYPE::A), ["10.0.0.2"]);
    assert_eq!(found(&zone, "web.service.berlin.consul", TYPE::A), ["10.0.0.3"]);
    let target = "excluded1.node.dc1.consul";
    assert_eq!(found(&zone, "db.service.consul", TYPE::SRV), [format!("1 5432 {target}")]);
    assert_eq!(found(&zone, target, TYPE::A), ["10.0.0.2"]);
}

#[test]
fn a_sample_of_many_excluded_instances_does_not_hide_the_one_steady_instance() {
    let many = (0..5_000).map(|port| service(&port.to_string(), "web", port)).collect();
    let zone = TestZone::new(vec![
        ("zoe", "10.0.0.1", &[], vec![service("web", "web", 80)]),
        ("excluded", "10.0.0.2", &[], many),
    ]);
    assert_eq!(found(&zone, "web.service.consul", TYPE::A), ["10.0.0.1"]);
}

#[test]
fn a_tag_does_not_take_the_name_of_another_service_whatever_its_health() {
    let name = "billing-db.shop-eu.service.consul";
    let shop = Service { tags: vec!["billing-db".to_owned()], ..service("shop", "shop-eu", 1) };
    for (health, expected) in [(Health::Passing, &["10.0.0.1"][..]), (Health::Critical, &[])] {
        let checks = vec![Check { health, ..Check::default() }];
        let billing = Service { checks, ..service("db", "billing-db.shop-eu", 1) };
        let zone = TestZone::new(vec![
            ("ada", "10.0.0.1", &[], vec![billing]),
            ("bob", "10.0.0.2", &[], vec![shop.clone()]),
        ]);
        assert_eq!(ask(&zone, name, TYPE::A).1, expected);
    }
}

#[test]
fn srv_records_tell_ports_and_weights_and_come_with_addresses() {
    let zone = usual();
    let all = ["1 80 ada.node.dc1.consul", "1 80 bob.node.dc1.consul", "2 81 ada.node.dc1.consul"];
    for name in ["web.service.consul", "_web._tcp.service.consul", "_web._tcp.consul"] {
        assert_eq!(found(&zone, name, TYPE::SRV), all, "{name}");
    }
    assert_eq!(found(&zone, "_web._v2.service.consul", TYPE::SRV), all[..1]);
    assert_eq!(found(&zone, "vip.service.consul", TYPE::SRV), ["1 9 0a090909.addr.dc1.consul"]);
    // Resolvers would not accept the name of this node.
    let six = "1 6 20010db8000000000000000000000003.addr.dc1.consul";
    assert_eq!(found(&zone, "six.service.consul", TYPE::SRV), [six]);
    let bytes = bytes(&zone, &query("web.service.consul", TYPE::SRV, None), Transport::Udp);
    let packet = Packet::parse(&bytes).unwrap();
    let beside = packet.additional_records.iter();
    let mut beside: Vec<_> =
        beside.map(|record| format!("{} {}", record.name, short(&record.rdata))).collect();
    beside.sort_unstable();
    assert_eq!(beside, ["ada.node.dc1.consul 10.0.0.1", "bob.node.dc1.consul 10.0.0.2"]);
}

#[test]
fn nodes_the_leader_and_addresses_have_names() {
    let zone = usual();
    assert_eq!(found(&zone, "ada.node.consul", TYPE::A), ["10.0.0.1"]);
    assert_eq!(found(&zone, "leader.consul", TYPE::A), ["10.0.0.2"]);
    assert_eq!(found(&zone, "ns.consul", TYPE::A), ["10.0.0.1"]);
    assert_eq!(found(&zone, "0a090909.addr.dc1.consul", TYPE::A), ["10.9.9.9"]);
    assert_eq!(found(&zone, "consul", TYPE::NS), ["ns.consul"]);
    assert_eq!(found(&zone, "consul", TYPE::SOA), ["ns.consul 14"]);
    assert_eq!(found(&zone, "1.0.0.10.in-addr.arpa", TYPE::PTR), ["ada.node.dc1.consul"]);
    assert_eq!(found(&zone, "9.9.9.10.in-addr.arpa", TYPE::PTR), ["vip.service.dc1.consul"]);
    let notes = found(&zone, "eve.node.berlin.consul", TYPE::TXT);
    assert_eq!(notes, ["dc=Berlin".to_owned(), format!("note={}", "x".repeat(300))]);
}

#[test]
fn unknown_names_and_missing_records_have_different_answers() {
    let zone = usual();
    for name in ["nobody.service.consul", "db.service.consul", "v3.web.service.consul", "x.consul"]
    {
        assert_eq!(ask(&zone, name, TYPE::A), (RCODE::NameError, vec![]), "{name}");
    }
    for name in ["web.service.consul", "service.consul", "berlin.consul", "_tcp.service.consul"] {
        assert_eq!(ask(&zone, name, TYPE::AAAA), (RCODE::NoError, vec![]), "{name}");
    }
    // This type has no name.
    let message =
        query("web.service.consul", TYPE::Unknown(65_280), None).build_bytes_vec().unwrap();
    let Answer::Message(reply) = zone.zone().answer(&message, Transport::Udp, 0) else {
        panic!("an answer")
    };
    let refusal = super::refuse(&message, RCODE::Refused);
    for (reply, code) in [(reply, RCODE::NoError), (refusal, RCODE::Refused)] {
        assert_eq!(simple_dns::header_buffer::rcode(&reply), Ok(code));
        assert_eq!(reply[12..message.len()], message[12..], "the question is repeated");
    }
}

#[test]
fn long_answers_are_truncated_over_udp_and_complete_over_tcp() {
    let names: Vec<_> = (1..=100).map(|n| (format!("node{n}"), format!("10.0.0.{n}"))).collect();
    let web = || vec![service("web", "web", 80)];
    let zone = TestZone::new(
        names.iter().map(|(name, addr)| (&**name, &**addr, &[][..], web())).collect(),
    );
    for (kind, room, transport, least) in [
        (TYPE::A, None, Transport::Udp, 28),
        (TYPE::A, Some(100), Transport::Udp, 28),
        (TYPE::A, Some(1_232), Transport::Udp, 73),
        (TYPE::SRV, None, Transport::Udp, 6),
        (TYPE::SRV, Some(u16::MAX), Transport::Udp, 100),
        (TYPE::A, None, Transport::Tcp, 100),
        (TYPE::SRV, None, Transport::Tcp, 100),
    ] {
        let bytes = bytes(&zone, &query("web.service.consul", kind, room), transport);
        let packet = Packet::parse(&bytes).unwrap();
        let count = packet.answers.len();
        assert!(count >= least, "{kind:?} {room:?}: {count}");
        assert_eq!(packet.has_flags(PacketFlag::TRUNCATION), count < 100);
        assert_eq!(packet.opt().is_some(), room.is_some());
        if transport == Transport::Udp {
            assert!(bytes.len() <= usize::from(room.unwrap_or(512).max(512)));
        }
    }
}

#[test]
fn questions_outside_the_zone_are_refused_or_forwarded() {
    let zone = usual();
    let code = |message: &[u8]| match zone.zone().answer(message, Transport::Udp, 0) {
        Answer::Message(bytes) => Ok(Packet::parse(&bytes).unwrap().rcode()),
        other => Err(other),
    };
    let message = |name, change: &dyn Fn(&mut Packet<'_>)| {
        let mut packet = query(name, TYPE::A, None);
        change(&mut packet);
        packet.build_bytes_vec().unwrap()
    };
    assert_eq!(code(&message("example.org", &|_| ())), Err(Answer::OtherDomain));
    assert_eq!(code(&message("8.8.8.8.in-addr.arpa", &|_| ())), Err(Answer::OtherDomain));
    let response = message("consul", &|packet| packet.set_flags(PacketFlag::RESPONSE));
    assert_eq!(code(&response), Err(Answer::Ignore));
    assert_eq!(code(&response[..5]), Err(Answer::Ignore));
    let none = message("consul", &|packet| packet.questions.clear());
    assert_eq!(code(&none), Ok(RCODE::FormatError));
    let whole = message("consul", &|_| ());
    assert_eq!(code(&whole[..20]), Ok(RCODE::FormatError));
    let update = message("consul", &|packet| *packet.opcode_mut() = simple_dns::OPCODE::Update);
    assert_eq!(code(&update), Ok(RCODE::NotImplemented));
    let transfer = message("consul", &|packet| packet.questions[0].qtype = QTYPE::AXFR);
    assert_eq!(code(&transfer), Ok(RCODE::Refused));
}

/// Answers of a response in their order, as `OWNER DATA`.
fn answers(response: &[u8]) -> Vec<String> {
    let answers = Packet::parse(response).unwrap().answers;
    answers.iter().map(|it| format!("{} {}", it.name, short(&it.rdata))).collect()
}

#[test]
fn an_alias_comes_with_the_addresses_behind_it() {
    let at = |name, address: &str| Service {
        address: Some(address.to_owned()),
        ..service(name, name, 1)
    };
    let services = vec![
        at("web", "10.9.9.9"),
        at("shop", "Web.service.consul."),
        at("circle", "circle.service.consul"),
        at("db", "db.example.org"),
        at("lost", "none.service.consul"),
    ];
    let mut zone = TestZone::new(vec![("ada", "10.0.0.1", &[], services)]);
    zone.settings = Settings { forwards: true, ttl: 60, ..zone.settings };
    let ask = |name, kind| answers(&bytes(&zone, &query(name, kind, None), Transport::Udp));
    let shop = ["shop.service.consul Web.service.consul", "Web.service.consul 10.9.9.9"];
    assert_eq!(ask("shop.service.consul", TYPE::A), shop);
    assert_eq!(ask("shop.service.consul", TYPE::AAAA), shop[..1]);
    assert_eq!(ask("shop.service.consul", TYPE::CNAME), shop[..1]);
    assert_eq!(ask("circle.service.consul", TYPE::A).len(), 9);

    let message = query("db.service.consul", TYPE::A, None).build_bytes_vec().unwrap();
    let Answer::ForeignAlias(alias) = zone.zone().answer(&message, Transport::Udp, 0) else {
        panic!("another server must be asked")
    };
    let asked = alias.query();
    let mut response = Packet::parse(&asked).unwrap().into_reply();
    let (name, address) =
        (response.questions[0].qname.clone(), RData::A(Ipv4Addr::new(192, 0, 2, 7).into()));
    response.answers.push(ResourceRecord::new(name, CLASS::IN, 5, address));
    let complete =
        |response| zone.zone().answer_alias(&message, Transport::Udp, alias.clone(), response);
    let response = response.build_bytes_vec().unwrap();
    let whole = complete(Some(&response));
    let db = ["db.service.consul db.example.org", "db.example.org 192.0.2.7"];
    assert_eq!(answers(&whole), db);
    assert_eq!(Packet::parse(&whole).unwrap().answers[1].ttl, 5);

    let code = |message: &[u8]| Packet::parse(message).unwrap().rcode();
    assert_eq!(code(&complete(None)), RCODE::ServerFailure);
    for (theirs, flags, ours) in [
        (RCODE::NoError, PacketFlag::empty(), RCODE::NoError),
        (RCODE::NameError, PacketFlag::empty(), RCODE::NameError),
        (RCODE::NoError, PacketFlag::TRUNCATION, RCODE::ServerFailure),
        (RCODE::ServerFailure, PacketFlag::empty(), RCODE::ServerFailure),
        (RCODE::Refused, PacketFlag::empty(), RCODE::ServerFailure),
    ] {
        let mut response = Packet::parse(&asked).unwrap().into_reply();
        *response.rcode_mut() = theirs;
        response.set_flags(flags);
        let response = response.build_bytes_vec().unwrap();
        let answer =
            zone.zone().answer_alias(&message, Transport::Udp, alias.clone(), Some(&response));
        let aliases = usize::from(ours != RCODE::ServerFailure);
        assert_eq!(
            (code(&answer), &answers(&answer)[..]),
            (ours, &db.map(str::to_owned)[..aliases])
        );
    }
    let lost = bytes(&zone, &query("lost.service.consul", TYPE::A, None), Transport::Udp);
    assert_eq!((code(&lost), answers(&lost).len()), (RCODE::NameError, 1));
}

#[test]
fn targets_of_srv_records_resolve_whatever_the_datacentre_is_called() {
    for datacenter in
        ["us.east", "US.East.1", "node", "eu.service", "eu.dc", "dc", "rack 7", &"x".repeat(70)]
    {
        let vip = Service { address: Some("10.9.9.9".to_owned()), ..service("vip", "vip", 9) };
        let services = vec![service("web", "web", 80), vip];
        let zone = TestZone::new(vec![("ada", "10.0.0.1", &[("dc", datacenter)], services)]);
        for (name, address) in
            [("web.service.consul", "10.0.0.1"), ("vip.service.consul", "10.9.9.9")]
        {
            let (_, records) = ask(&zone, name, TYPE::SRV);
            let target = records[0].rsplit(' ').next().unwrap();
            assert_eq!(ask(&zone, target, TYPE::A).1, [address], "{datacenter}");
        }
    }
}

#[test]
fn names_with_dots_are_found_and_their_parents_exist() {
    let services = vec![service("web", "web", 80)];
    let zone = TestZone::new(vec![("ada.example.org", "10.0.0.1", &[("dc", "us.east")], services)]);
    for name in ["web.service.us.east.consul", "ada.example.org.node.us.east.dc.consul"] {
        assert_eq!(ask(&zone, name, TYPE::A).1, ["10.0.0.1"], "{name}");
    }
    for name in
        ["east.consul", "us.east.consul", "org.node.us.east.consul", "example.org.node.consul"]
    {
        assert_eq!(ask(&zone, name, TYPE::A), (RCODE::NoError, vec![]), "{name}");
    }
    for name in ["st.consul", "us.consul", "web.service.east.consul", "rg.node.consul"] {
        assert_eq!(ask(&zone, name, TYPE::A).0, RCODE::NameError, "{name}");
    }
}

#[test]
fn refusals_have_edns_and_unknown_versions_of_it_are_named() {
    let zone = usual();
    let mut message = query("web.service.consul", TYPE::A, Some(4_096)).build_bytes_vec().unwrap();
    let refusal = super::refuse(&message, RCODE::Refused);
    assert!(Packet::parse(&refusal).unwrap().opt().is_some());
    // An OPT record ends with the upper bits of the code, the version, two bytes of flags and a length.
    let len = message.len();
    let ask = |message: &[u8]| match zone.zone().answer(message, Transport::Udp, 0) {
        Answer::Message(response) => response,
        other => panic!("{other:?}"),
    };
    message[len - 4] = 0x80;
    assert_eq!(answers(&ask(&message)).len(), 2, "the flag for DNSSEC is no version");
    message[len - 5] = 1;
    let response = ask(&message);
    assert_eq!((response[3] & 15, &response[len - 6..]), (0, &[1, 0, 0, 0, 0, 0][..]));
}

#[test]
fn near_services_come_first_and_equally_near_ones_take_turns() {
    #[derive(Debug)]
    struct ByName;
    impl Distances for ByName {
        fn to(&self, node: &str) -> Option<u32> {
            node.parse::<u32>().ok().map(|number| number.max(2))
        }
    }
    let mut names: Vec<_> = (1..=200).map(|n| (n.to_string(), format!("10.0.0.{n}"))).collect();
    names.push(("unknown".to_owned(), "10.0.1.1".to_owned()));
    let web = || vec![service("web", "web", 80)];
    let zone = TestZone::new(
        names.iter().map(|(name, addr)| (&**name, &**addr, &[][..], web())).collect(),
    );
    let zone = Zone { distances: Some(&ByName), ..zone.zone() };
    let message = query("web.service.consul", TYPE::A, None).build_bytes_vec().unwrap();
    let first_three = |seed| {
        let Answer::Message(response) = zone.answer(&message, Transport::Udp, seed) else {
            panic!()
        };
        answers(&response)[..3].join("").replace("web.service.consul 10.0.0.", "")
    };
    assert_eq!(
        (0..20).map(first_three).collect::<BTreeSet<_>>(),
        ["123".into(), "213".into()].into()
    );
}

proptest! {
    /// Random bytes, and valid queries that are truncated or have one byte changed.
    #[test]
    fn no_message_causes_a_panic(
        noise in proptest::collection::vec(any::<u8>(), 0..100),
        at in 0_usize..60,
        byte: u8,
        name in "([a-z_]{0,6}|web|v2|_tcp|service|node|dc1|addr|7f000001|[0-9]{1,3})(\\.(web|service|node|_web|berlin)){0,3}\\.(consul|in-addr\\.arpa|ip6\\.arpa)",
        kind: u16,
        random: u64,
    ) {
        let zone = usual();
        let whole = query(&name, TYPE::from(kind), Some(kind)).build_bytes_vec().unwrap();
        let mut changed = whole.clone();
        if let Some(there) = changed.get_mut(at) {
            *there = byte;
        }
        for message in [&noise[..], &whole, &whole[..at.min(whole.len())], &changed] {
            for transport in [Transport::Udp, Transport::Tcp] {
                if let Answer::Message(answer) = zone.zone().answer(message, transport, random) {
                    prop_assert_eq!(&answer[..2], &message[..2]);
                    prop_assert!(answer[2] & 0x80 != 0, "an answer is no question");
                }
                let _ = super::refuse(message, RCODE::ServerFailure);
            }
        }
    }
}
