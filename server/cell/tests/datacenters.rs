//! Two datacentres on loopback, of one server each: what is asked of one for the other.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use rumormill::{Config, Key, Keyring, NodeName, Params};
use rumormill_coord::disk::Fsync;
use rumormill_coord::http::{self, AccessToken, HttpPort};
use rumormill_coord::serve::{self, Datacenter, Wan, WanOptions};
use rumormill_tokio::NodeOptions;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(60);
const TOKEN: &str = "s3cret";

/// A datacentre's only server.
struct Server {
    runtime: Runtime,
    _server: serve::Server,
    port: HttpPort,
    wan: SocketAddr,
}

#[derive(Debug)]
struct Answer {
    status: u16,
    body: String,
    headers: ureq::http::HeaderMap,
}

impl Answer {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    fn number(&self, header: &str) -> u64 {
        self.headers[header].to_str().unwrap().parse().unwrap()
    }
}

impl Server {
    fn start(datacenter: &str, folder: PathBuf, seeds: Vec<SocketAddr>) -> Self {
        let runtime = Runtime::new().unwrap();
        let datacenter: Datacenter = datacenter.parse().unwrap();
        let node = |config| {
            let mut keyring = Keyring::new();
            keyring.install(Key::new(&[7; 32]).unwrap()).unwrap();
            let params = Params::try_from(Config { keyring, ..config }).unwrap();
            let name = NodeName::new("a").unwrap();
            NodeOptions::new(name, "127.0.0.1:0".parse().unwrap(), params)
        };
        let (server, port, wan) = runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let options = serve::Options {
                node: node(Config::memberlist()),
                seeds: Vec::new(),
                folder,
                fsync: Fsync::Everysec,
                expect: 1,
                peers: None,
                http: listener.local_addr().ok(),
                tags: Vec::new(),
            };
            let server = serve::Server::start(options).await.unwrap();
            let config = Config { rumor_mode: rumormill::Mode::Classic, ..Config::wan() };
            let options = WanOptions { node: node(config), seeds, peers: None };
            let wan = Wan::start(&server, datacenter.clone(), options).await.unwrap();
            let addr = wan.pool().cluster().local_addr();
            let token = AccessToken::new(TOKEN).ok();
            let options = http::HttpOptions {
                token,
                datacenter,
                wan: Some(wan),
                ..http::HttpOptions::default()
            };
            let port = http::serve(listener, &server, options).unwrap();
            (server, port, addr)
        });
        Self { runtime, _server: server, port, wan }
    }

    fn ask(&self, method: &str, path: &str, body: &str) -> Answer {
        self.ask_as(TOKEN, method, path, body)
    }

    fn ask_as(&self, token: &str, method: &str, path: &str, body: &str) -> Answer {
        let agent = ureq::Agent::config_builder()
            .proxy(None)
            .http_status_as_error(false)
            .build()
            .new_agent();
        let url = format!("http://{}/v1/{path}", self.port.addr());
        let request = ureq::http::Request::builder().method(method).uri(url);
        let request = request.header("x-consul-token", token).body(body.to_owned()).unwrap();
        let (head, mut body) = agent.run(request).unwrap().into_parts();
        let (status, headers) = (head.status.as_u16(), head.headers);
        Answer { status, headers, body: body.read_to_string().unwrap() }
    }
}

fn wait_until(what: &str, is_so: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_so() {
        assert!(began.elapsed() < TIMEOUT, "in vain: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn each_datacentre_answers_for_the_other() {
    let folder = tempfile::tempdir().unwrap();
    let here = Server::start("dc1", folder.path().join("dc1"), Vec::new());
    let there = Server::start("dc2", folder.path().join("dc2"), vec![here.wan]);
    let names = |server: &Server| server.ask("GET", "catalog/datacenters", "").json();
    wait_until("they meet", || names(&here) == json!(["dc1", "dc2"]));
    wait_until("they meet", || names(&there) == json!(["dc2", "dc1"]));
    wait_until("both have a leader", || {
        [&here, &there].iter().all(|server| server.ask("GET", "kv/?keys", "").status == 200)
    });

    keys_are_where_they_were_put(&here, &there);
    many_ask_at_once(&here);
    a_change_over_there_is_waited_for(&here, &there);
    a_lock_over_there_has_its_token(&here, &there);
    who_is_there(&here, &there);

    who_lacks_the_keys_gets_no_answer(&here);

    let unknown = here.ask("PUT", "kv/color?dc=dc9", "green");
    assert_eq!(unknown.status, 400);
    assert!(unknown.body.starts_with("No path to datacenter \"dc9\": this server knows \"dc1\", "));
    assert_eq!(here.ask("GET", "kv/color?dc=d/c", "").status, 400);
    assert_eq!(here.ask_as("guess", "GET", "kv/color?dc=dc2", "").status, 403);

    // A server that is still shutting down could answer the next request.
    there.runtime.shutdown_timeout(TIMEOUT);
    let began = Instant::now();
    let gone = here.ask("GET", "kv/color?dc=dc2", "");
    assert_eq!(gone.status, 500);
    assert!(gone.body.starts_with("No path to datacenter \"dc2\""), "{gone:?}");
    assert!(began.elapsed() < Duration::from_secs(10), "{:?}", began.elapsed());
    here.runtime.shutdown_background();
}

fn keys_are_where_they_were_put(here: &Server, there: &Server) {
    assert_eq!(here.ask("PUT", "kv/color?dc=dc2", "green").body, "true");
    assert_eq!(there.ask("GET", "kv/color?raw", "").body, "green");
    assert_eq!(here.ask("GET", "kv/color?raw&dc=DC2", "").body, "green");
    assert_eq!(here.ask("GET", "kv/color?dc=dc1", "").status, 404);
    let [large, larger] = [256 << 10, (512 << 10) + 1].map(|len| "x".repeat(len));
    assert_eq!(here.ask("PUT", "kv/long?dc=dc2", &larger).status, 413);
    assert_eq!(here.ask("PUT", "kv/long?dc=dc2", &large).body, "true");
    assert_eq!(here.ask("GET", "kv/long?raw&dc=dc2", "").body, large);
}

fn many_ask_at_once(here: &Server) {
    std::thread::scope(|scope| {
        for client in 0..8 {
            scope.spawn(move || {
                let key = format!("kv/many-{client}?dc=dc2");
                for round in 0..10 {
                    let value = format!("{client} {round} ").repeat(20_000);
                    assert_eq!(here.ask("PUT", &key, &value).body, "true");
                    assert!(here.ask("GET", &format!("{key}&raw"), "").body == value);
                }
            });
        }
    });
}

fn a_change_over_there_is_waited_for(here: &Server, there: &Server) {
    let seen = here.ask("GET", "kv/color?dc=dc2", "");
    let index = seen.number("x-consul-index");
    assert_eq!(seen.headers["x-consul-knownleader"], "true");
    assert_eq!(seen.headers["x-consul-lastcontact"], "0");
    assert_eq!(seen.headers["content-type"], "application/json");
    std::thread::scope(|scope| {
        let path = format!("kv/color?raw&dc=dc2&index={index}&wait=30s");
        let news = scope.spawn(move || here.ask("GET", &path, ""));
        std::thread::sleep(Duration::from_millis(100));
        assert!(!news.is_finished());
        assert_eq!(there.ask("PUT", "kv/color", "blue").body, "true");
        let news = news.join().unwrap();
        assert!(news.body == "blue" && news.number("x-consul-index") > index, "{news:?}");
    });
}

fn a_lock_over_there_has_its_token(here: &Server, there: &Server) {
    let session = here.ask("PUT", "session/create?dc=dc2", r#"{"TTL":"30s"}"#).json();
    let id = session["ID"].as_str().unwrap();
    let locked = here.ask("PUT", &format!("kv/lock?acquire={id}&dc=dc2"), "mine");
    assert_eq!(locked.body, "true");
    let held = there.ask("GET", "kv/lock", "").json();
    assert_eq!(held[0]["Session"], id);
    assert_eq!(held[0]["FencingToken"], locked.number("x-fencing-token"));
    assert_eq!(here.ask("PUT", &format!("kv/lock?release={id}&dc=dc2"), "").body, "true");
}

fn who_is_there(here: &Server, there: &Server) {
    let leader = there.ask("GET", "status/leader", "").json();
    assert_eq!(here.ask("GET", "status/leader?dc=dc2", "").json(), leader);
    assert_ne!(here.ask("GET", "status/leader", "").json(), leader);
    let members = |path| here.ask("GET", path, "").json();
    let name = |member: &Value| member["Name"].as_str().unwrap().to_owned();
    let named = |path| members(path).as_array().unwrap().iter().map(name).collect::<Vec<_>>();
    let mut wan = named("agent/members?wan=1");
    wan.sort();
    assert_eq!(
        (wan, named("agent/members")),
        (vec!["a.dc1".into(), "a.dc2".into()], vec!["a".into()])
    );
}

fn who_lacks_the_keys_gets_no_answer(here: &Server) {
    let members = here.ask("GET", "agent/members?wan=1", "").json();
    let member = members.as_array().unwrap().iter().find(|member| member["Name"] == "a.dc1");
    let port = member.unwrap()["Tags"]["coord-wan-port"].as_str().unwrap().parse().unwrap();
    let mut stream = TcpStream::connect(SocketAddr::new(here.wan.ip(), port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let ask =
        format!("GET /v1/kv/color HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: {TOKEN}\r\n\r\n");
    let len = u32::try_from(ask.len()).unwrap().to_be_bytes();
    // The server closes the connection as soon as it has read the greeting, so a second write could fail.
    stream.write_all(&[&[7; 16][..], &len, ask.as_bytes()].concat()).unwrap();
    let mut said = Vec::new();
    // It may end with what was asked unread.
    let _ = stream.read_to_end(&mut said);
    assert_eq!(said.len(), 16, "only what every connection begins with: {said:?}");
}
