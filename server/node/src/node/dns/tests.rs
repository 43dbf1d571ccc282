//! Queries over real sockets on loopback.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use kv_catalog::{Catalog, CatalogBuilder, Host, Service};
use simple_dns::{CLASS, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, TYPE};
use tokio::sync::watch;

use super::{DnsConfig, DnsError, DnsResolver};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A catalog in which `count` nodes run `web`.
fn catalog(count: u8) -> Arc<Catalog> {
    let mut catalog_builder = CatalogBuilder::default();
    let host = |n: u8| Host::member(&format!("node{n}"), [10, 0, 0, n].into(), BTreeMap::new());
    catalog_builder.set_hosts((1..=count).map(host));
    for n in 1..=count {
        let web = Service { id: "web".into(), name: "web".into(), port: 80, ..Service::default() };
        catalog_builder.set_service(&format!("node{n}"), "web", Some(web));
    }
    let address = Some("web.service.example.org".to_owned());
    let away = Service { id: "away".into(), name: "away".into(), address, ..Service::default() };
    catalog_builder.set_service("node1", "away", Some(away));
    catalog_builder.publish().unwrap()
}

fn config(forward: Option<SocketAddr>) -> DnsConfig {
    let addr = "127.0.0.1:0".parse().unwrap();
    DnsConfig { addr, domain: "consul".parse().unwrap(), ttl: 0, forward }
}

/// Starts a server that answers from a catalog until the returned sender is dropped.
fn start_server(
    config: &DnsConfig,
    catalog: Arc<Catalog>,
) -> (SocketAddr, watch::Sender<Arc<Catalog>>) {
    let (listener, catalog) = (config.bind().unwrap(), watch::Sender::new(catalog));
    let (addr, mut sent) = (listener.addr(), catalog.subscribe());
    let until_dropped = async move |_: &DnsResolver| while sent.changed().await.is_ok() {};
    listener.serve_while("node1".to_owned(), catalog.subscribe(), until_dropped).unwrap();
    (addr, catalog)
}

fn start_web(forward: Option<SocketAddr>, count: u8) -> (SocketAddr, watch::Sender<Arc<Catalog>>) {
    start_server(&config(forward), catalog(count))
}

fn query_bytes(name: &str) -> Vec<u8> {
    let mut packet = Packet::new_query(7);
    let (name, class) = (Name::new(name).unwrap(), QCLASS::CLASS(CLASS::IN));
    packet.questions.push(Question::new(name, QTYPE::TYPE(TYPE::A), class, false));
    packet.build_bytes_vec().unwrap()
}

/// Response code and number of answers of a message, and whether it is truncated.
fn summary(message: &[u8]) -> (RCODE, usize, bool) {
    let packet = Packet::parse(message).unwrap();
    assert_eq!(packet.id(), 7);
    (packet.rcode(), packet.answers.len(), packet.has_flags(PacketFlag::TRUNCATION))
}

fn query_udp(server: SocketAddr, name: &str) -> (RCODE, usize, bool) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.send_to(&query_bytes(name), server).unwrap();
    let mut buf = [0; 4_096];
    let len = socket.recv(&mut buf).unwrap();
    summary(&buf[..len])
}

fn query_tcp(stream: &mut TcpStream, name: &str) -> Option<(RCODE, usize, bool)> {
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let query_bytes = query_bytes(name);
    let len = u16::try_from(query_bytes.len()).unwrap().to_be_bytes();
    stream.write_all(&[&len[..], &query_bytes].concat()).ok()?;
    let mut len = [0; 2];
    stream.read_exact(&mut len).ok()?;
    let mut answer = vec![0; u16::from_be_bytes(len).into()];
    stream.read_exact(&mut answer).ok()?;
    Some(summary(&answer))
}

#[test]
fn answers_too_long_for_udp_are_truncated_and_complete_over_tcp() {
    let (server, catalogs) = start_web(None, 100);
    assert_eq!(query_udp(server, "web.service.consul"), (RCODE::NoError, 29, true));
    let mut stream = TcpStream::connect(server).unwrap();
    for _ in 0..2 {
        let whole = Some((RCODE::NoError, 100, false));
        assert_eq!(query_tcp(&mut stream, "web.service.consul"), whole);
    }
    catalogs.send_replace(catalog(1));
    assert_eq!(query_udp(server, "web.service.consul"), (RCODE::NoError, 1, false));
    assert_eq!(query_udp(server, "example.org"), (RCODE::Refused, 0, false));
    // The catalog of a node that has just started.
    catalogs.send_replace(Arc::default());
    assert_eq!(query_udp(server, "web.service.consul"), (RCODE::ServerFailure, 0, false));
}

#[test]
fn queries_about_other_domains_are_forwarded() {
    // Another server of ours stands in for the public DNS.
    let other = DnsConfig { domain: "example.org".parse().unwrap(), ..config(None) };
    let (other_server, _catalog) = start_server(&other, catalog(3));
    let (server, _catalogs) = start_web(Some(other_server), 1);
    let found = (RCODE::NoError, 3, false);
    assert_eq!(query_udp(server, "web.service.example.org"), found);
    let mut stream = TcpStream::connect(server).unwrap();
    assert_eq!(query_tcp(&mut stream, "web.service.example.org"), Some(found));
    assert_eq!(query_udp(server, "web.service.consul"), (RCODE::NoError, 1, false));
    let alias_and_addresses = (RCODE::NoError, 4, false);
    assert_eq!(query_udp(server, "away.service.consul"), alias_and_addresses);
    assert_eq!(query_tcp(&mut stream, "away.service.consul"), Some(alias_and_addresses));
    // A server that is gone.
    let closed = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let (server, _catalogs) = start_web(Some(closed), 1);
    assert_eq!(query_udp(server, "example.org"), (RCODE::ServerFailure, 0, false));
    assert_eq!(query_udp(server, "away.service.consul"), (RCODE::ServerFailure, 0, false));
}

#[test]
fn a_truncated_response_about_an_alias_is_fetched_again_over_tcp() {
    let other = DnsConfig { domain: "example.org".parse().unwrap(), ..config(None) };
    let (other_server, _catalog) = start_server(&other, catalog(100));
    let (server, _catalogs) = start_web(Some(other_server), 1);
    let (code, _, is_truncated) = query_udp(server, "away.service.consul");
    assert_eq!((code, is_truncated), (RCODE::NoError, true));
    let mut stream = TcpStream::connect(server).unwrap();
    assert_eq!(query_tcp(&mut stream, "away.service.consul"), Some((RCODE::NoError, 101, false)));
}

#[test]
fn a_query_does_not_wait_for_an_earlier_one_on_its_connection() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (server, _catalogs) = start_web(Some(silent.local_addr().unwrap()), 1);
    let mut stream = TcpStream::connect(server).unwrap();
    let query = query_bytes("example.org");
    let len = u16::try_from(query.len()).unwrap().to_be_bytes();
    stream.write_all(&[&len[..], &query].concat()).unwrap();
    assert_eq!(query_tcp(&mut stream, "web.service.consul"), Some((RCODE::NoError, 1, false)));
    // The earlier query is still answered, even after the client has closed its sending side.
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    drop(silent);
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    assert_eq!(summary(&answer[2..]), (RCODE::ServerFailure, 0, false));
}

/// On Linux, all of 127.0.0.0/8 is local, and the system would answer from 127.0.0.1.
#[cfg(target_os = "linux")]
#[test]
fn a_wildcard_address_answers_from_the_address_of_the_query() {
    let other = DnsConfig { domain: "example.org".parse().unwrap(), ..config(None) };
    let (other_server, _catalog) = start_server(&other, catalog(1));
    let has_ipv6 = UdpSocket::bind("[::1]:0").is_ok();
    for (wildcard, client, destination) in [
        ("0.0.0.0:0", "127.0.0.1:0", "127.0.0.2"),
        ("[::]:0", "127.0.0.1:0", "127.0.0.2"),
        ("[::]:0", "[::1]:0", "::1"),
    ] {
        let config = DnsConfig { addr: wildcard.parse().unwrap(), ..config(Some(other_server)) };
        if config.addr.is_ipv6() && !has_ipv6 {
            continue;
        }
        let (bound, _catalogs) = start_server(&config, catalog(1));
        let server = SocketAddr::new(destination.parse().unwrap(), bound.port());
        let socket = UdpSocket::bind(client).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        // The answer to a forwarded query is sent by another task.
        for name in ["web.service.consul", "web.service.example.org"] {
            socket.send_to(&query_bytes(name), server).unwrap();
            let mut buf = [0; 512];
            let (len, source) = socket.recv_from(&mut buf).unwrap();
            assert_eq!((source, summary(&buf[..len])), (server, (RCODE::NoError, 1, false)));
        }
    }
}

#[test]
fn a_tcp_client_that_half_closes_gets_its_answer() {
    let (server, _catalogs) = start_web(None, 1);
    let mut stream = TcpStream::connect(server).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let query = query_bytes("web.service.consul");
    let len = u16::try_from(query.len()).unwrap().to_be_bytes();
    stream.write_all(&[&len[..], &query].concat()).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    assert_eq!(summary(&answer[2..]), (RCODE::NoError, 1, false));
}

#[test]
fn a_node_does_not_forward_queries_to_itself() {
    let bound = config(None).bind().unwrap().addr();
    for listen in [bound, SocketAddr::new([0, 0, 0, 0].into(), bound.port())] {
        let config = DnsConfig { addr: listen, ..config(Some(bound)) };
        assert!(matches!(config.bind(), Err(DnsError::Circle(_))), "{listen}");
    }
}

#[test]
fn a_connection_beyond_the_limit_displaces_the_oldest() {
    let (server, _catalogs) = start_web(None, 1);
    let connect = || TcpStream::connect(server).unwrap();
    let mut all: Vec<_> = (0..super::sockets_max()).map(|_| connect()).collect();
    // Each connection is served.
    assert!(all.iter_mut().all(|stream| query_tcp(stream, "web.service.consul").is_some()));
    assert!(query_tcp(&mut connect(), "web.service.consul").is_some());
    assert_eq!(all[0].read(&mut [0]).unwrap(), 0, "the oldest connection is closed");
    assert!(all[1..].iter_mut().all(|stream| query_tcp(stream, "web.service.consul").is_some()));
}
