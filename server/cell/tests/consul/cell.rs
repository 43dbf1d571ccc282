//! Three servers in one process, each with its own runtime, so that a server can be killed.

use std::net::SocketAddr;
use std::time::Duration;

use rumormill::{Config, NodeName, Params};
use rumormill_coord::cell::Cell as StateMachine;
use rumormill_coord::cell::request::Freshness;
use rumormill_coord::disk::Fsync;
use rumormill_coord::http::{self, AccessToken, HttpPort};
use rumormill_coord::serve;
use rumormill_tokio::NodeOptions;
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::time::Instant;

/// A server with its HTTP port.
pub(crate) struct Server {
    runtime: Runtime,
    server: serve::Server,
    port: HttpPort,
    agent: ureq::Agent,
}

/// An answer by HTTP.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    /// Value of `X-Consul-Index`.
    pub(crate) index: u64,
    /// Value of `X-Fencing-Token`.
    pub(crate) token: Option<u64>,
    /// `X-Consul-LastContact`, in milliseconds.
    pub(crate) last_contact: Option<u64>,
    pub(crate) body: String,
}

impl Answer {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

impl Server {
    pub(crate) fn addr(&self) -> SocketAddr {
        self.port.addr()
    }

    /// Asks by HTTP.
    pub(crate) fn ask(&self, method: &str, path: &str, body: &str) -> Answer {
        self.ask_with(method, path, body, &[])
    }

    pub(crate) fn ask_with(
        &self,
        method: &str,
        path: &str,
        body: &str,
        headers: &[(&str, &str)],
    ) -> Answer {
        let url = format!("http://{}/v1/{path}", self.addr());
        let mut request = ureq::http::Request::builder().method(method).uri(url);
        for &(name, value) in headers {
            request = request.header(name, value);
        }
        let mut answer = self.agent.run(request.body(body.to_owned()).unwrap()).unwrap();
        let number = |name| answer.headers().get(name)?.to_str().ok()?.parse().ok();
        Answer {
            status: answer.status().as_u16(),
            index: number("x-consul-index").unwrap_or_default(),
            token: number("x-fencing-token"),
            last_contact: number("x-consul-lastcontact"),
            body: answer.body_mut().read_to_string().unwrap(),
        }
    }

    /// Opens a session.
    pub(crate) fn session(&self, body: &str) -> String {
        let created = self.ask("PUT", "session/create", body);
        created.json()["ID"].as_str().unwrap().to_owned()
    }

    /// Closes the HTTP port, and returns whether connections are then refused.
    pub(crate) fn close_port(self) -> bool {
        let addr = self.addr();
        self.runtime.block_on(self.port.close());
        let is_closed = std::net::TcpStream::connect(addr).is_err();
        self.runtime.shutdown_background();
        is_closed
    }

    fn serves(&self) -> bool {
        let handle = self.server.handle();
        self.runtime.block_on(handle.read(Freshness::Agreed, None, |_| ())).is_ok()
    }

    fn leads(&self) -> bool {
        let handle = self.server.handle();
        self.runtime.block_on(handle.read(Freshness::Local, None, StateMachine::leads)) == Ok(true)
    }
}

/// A cell of three.
pub(crate) struct Cell {
    pub(crate) servers: Vec<Server>,
    folder: TempDir,
}

impl Cell {
    /// Starts one and waits until all its servers serve.
    pub(crate) fn start(name: &str, token: Option<&str>) -> Self {
        let folder = TempDir::with_prefix(format!("coord-{name}-")).unwrap();
        let mut cell = Self { servers: Vec::new(), folder };
        let mut seeds = Vec::new();
        for name in ["a", "b", "c"] {
            let server = cell.start_one(name, &seeds, token);
            seeds.push(server.server.cluster().local_addr());
            cell.servers.push(server);
        }
        let began = Instant::now();
        while !cell.servers.iter().all(Server::serves) {
            assert!(began.elapsed() < Duration::from_secs(60), "they do not become a cell");
            std::thread::sleep(Duration::from_millis(20));
        }
        cell
    }

    fn start_one(&self, name: &str, seeds: &[SocketAddr], token: Option<&str>) -> Server {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let (server, port) = runtime.block_on(async {
            let bind = "127.0.0.1:0".parse().unwrap();
            let listener = TcpListener::bind(bind).await.unwrap();
            let params = Params::try_from(Config::memberlist()).unwrap();
            let options = serve::Options {
                node: NodeOptions::new(NodeName::new(name).unwrap(), bind, params),
                seeds: seeds.to_vec(),
                folder: self.folder.path().join(name),
                fsync: Fsync::Always,
                expect: 3,
                peers: None,
                http: listener.local_addr().ok(),
                tags: Vec::new(),
            };
            let server = serve::Server::start(options).await.unwrap();
            let token = token.map(|token| AccessToken::new(token).unwrap());
            let options = http::HttpOptions { token, ..http::HttpOptions::default() };
            let port = http::serve(listener, &server, options).unwrap();
            (server, port)
        });
        let agent = ureq::Agent::config_builder()
            .proxy(None)
            .http_status_as_error(false)
            .build()
            .new_agent();
        Server { runtime, server, port, agent }
    }

    /// Index of the leader.
    pub(crate) fn leader(&self) -> usize {
        let began = Instant::now();
        loop {
            if let Some(position) = self.servers.iter().position(Server::leads) {
                return position;
            }
            assert!(began.elapsed() < Duration::from_secs(60), "nobody leads");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Kills a server.
    pub(crate) fn kill(&mut self, position: usize) {
        self.servers.remove(position).runtime.shutdown_background();
    }
}

impl Drop for Cell {
    fn drop(&mut self) {
        while !self.servers.is_empty() {
            self.kill(0);
        }
    }
}
