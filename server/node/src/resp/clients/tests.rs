//! Tests of the scheduling of clients, on an event loop with real sockets. Each test plays the disk and the other nodes.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use kv_common::local_user::LocalUsers;
use kv_config::secret::Secret;
use kv_store::{Limits, Origin, Store};
use rumormill::{Event, EventKind};
use rumormill_mio::{App, NodeOptions, Runtime};

use super::super::RespConfig;
use super::*;

/// Maximum wait of a turn for the sockets.
const TURN_WAIT: Duration = Duration::from_millis(10);
/// Number of turns after which a test gives up waiting.
const TURNS_MAX: usize = 3_000;

/// A node with `--fsync always`, whose disk syncs only when the test says so.
struct TestApp {
    clients: Clients,
    replica: Replica,
    node: NodeKey,
    /// Number of the last change for the disk. Each turn with a writer queues one change.
    queued: u64,
    saved: u64,
    disk_fault: Option<StoreFault>,
    defers_writes: bool,
    is_loading: bool,
}

impl App for TestApp {
    type Command = ();

    fn on_event(&mut self, _: &mut Ctl<'_>, _: NodeKey, event: Event) {
        self.clients.on_event(&event.fact);
    }

    fn on_source(&mut self, ctl: &mut Ctl<'_>, token: Token, event: &mio::event::Event) {
        self.clients.on_ready(ctl.now(), token, event);
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let steady_ms = ctl.now().as_micros() / 1_000;
        let wall_ms = 1_000_000 + steady_ms;
        let store_access = StoreAccess {
            replica: &mut self.replica,
            now: Now { wall_ms, steady_ms },
            saved: self.saved,
            disk_fault: self.disk_fault,
            defers_writes: self.defers_writes,
            is_leaving: false,
            is_loading: self.is_loading,
        };
        self.clients.serve(ctl, self.node, store_access);
        self.queued += u64::from(self.clients.has_writer());
        self.clients.forward_messages(ctl, self.node, wall_ms, false);
    }

    fn on_sent(&mut self, ctl: &mut Ctl<'_>) {
        self.clients.send_replies(ctl, (self.saved < self.queued).then_some(self.queued));
    }
}

struct Fixture {
    runtime: Runtime<TestApp>,
    addr: SocketAddr,
}

impl Fixture {
    fn new() -> Self {
        let addr = "127.0.0.1:0".parse().unwrap();
        let config = RespConfig { addr, secret: Secret::None, tls: None };
        let (clients, addr) = config.open(&Access::default(), LocalUsers::Own, true).unwrap();
        let origin = Origin { name: b"a"[..].into(), generation: 1 };
        let replica = Replica::new(Store::new(origin, Limits::default(), [7; 16]), [7; 16]);
        let app = |node| TestApp {
            clients,
            replica,
            node,
            queued: 0,
            saved: 0,
            disk_fault: None,
            defers_writes: false,
            is_loading: false,
        };
        let options = NodeOptions::quick("a", "127.0.0.1:0").unwrap();
        let options =
            options.configure(|config| *config = rumormill::Config::memberlist()).unwrap();
        Self { runtime: Runtime::with_node(options, app).unwrap().0, addr }
    }

    fn app(&mut self) -> &mut TestApp {
        self.runtime.app_mut()
    }

    fn connect(&self) -> TcpStream {
        let client = TcpStream::connect(self.addr).unwrap();
        client.set_nodelay(true).unwrap();
        client.set_nonblocking(true).unwrap();
        client
    }

    /// Runs turns until the condition holds.
    #[track_caller]
    fn run_until(&mut self, mut holds: impl FnMut(&mut TestApp) -> bool) {
        let has_held = (0..TURNS_MAX).any(|_| {
            self.runtime.turn(Some(TURN_WAIT)).unwrap();
            holds(self.app())
        });
        assert!(has_held, "waited in vain");
    }

    /// Sends inline commands as one pipeline, and runs turns until the node has executed them.
    fn execute(&mut self, client: &mut TcpStream, commands: &[&str]) {
        let total = self.app().clients.shared.total_commands + commands.len() as u64;
        client.write_all((commands.join("\r\n") + "\r\n").as_bytes()).unwrap();
        self.run_until(|app| app.clients.shared.total_commands == total);
    }

    /// Runs turns until the client has received as many bytes as expected, and compares them. In `expected`, a space
    /// stands for a line break, and `EOF` for the end of the connection.
    #[track_caller]
    fn expect(&mut self, client: &mut TcpStream, expected: &str) {
        let mut received = String::new();
        self.run_until(|_| {
            received += &receive(client);
            received.len() >= expected.len()
        });
        assert_eq!(received.trim_end(), expected);
    }

    /// Asserts that some further turns send nothing to the client.
    #[track_caller]
    fn expect_silence(&mut self, client: &mut TcpStream) {
        for _ in 0..3 {
            self.runtime.turn(Some(TURN_WAIT)).unwrap();
        }
        assert_eq!(receive(client), "");
    }

    /// Makes all queued changes durable.
    fn sync(&mut self) {
        self.app().saved = self.app().queued;
    }

    fn lose_events(&mut self) {
        self.app().clients.on_event(&EventKind::Resync { dropped: 1 });
    }
}

/// Returns what has arrived at a client, in the notation of [`Fixture::expect`].
fn receive(client: &mut TcpStream) -> String {
    let mut bytes = Vec::new();
    let end = match client.read_to_end(&mut bytes) {
        Ok(_) => "EOF",
        Err(error) if error.kind() == ErrorKind::WouldBlock => "",
        Err(error) => panic!("{error}"),
    };
    String::from_utf8(bytes).unwrap().replace("\r\n", " ") + end
}

#[test]
fn every_kind_of_write_queues_a_change_at_once_and_waits_for_it() {
    let mut fixture = Fixture::new();
    fixture.app().clients.enable_cache_mode(Memory { max: 1 << 20, ..Memory::default() });
    let mut client = fixture.connect();
    for (commands, replies) in [
        (&["SET a 1"][..], "+OK"),
        (&["SET a 2", "GET a", "PING"], "+OK $1 2 +PONG"),
        (&["MULTI", "INCR a", "GET a", "EXEC"], "+OK +QUEUED +QUEUED *2 :3 $1 3"),
        (&["EVAL \"return redis.call('INCR', 'a')\" 0"], ":4"),
        // This write changes nothing, but relies on a value that may not be durable.
        (&["SETNX a 5"], ":0"),
        (&["SET a 6", "RESET"], "+OK +RESET"),
        (&["SET a 7", "WAIT 1 1"], "+OK :0"),
        (&["SET a 8", "QUIT"], "+OK +OK EOF"),
    ] {
        fixture.execute(&mut client, commands);
        let app = fixture.app();
        assert_eq!(app.queued, app.saved + 1, "{commands:?}");
        fixture.expect_silence(&mut client);
        fixture.sync();
        fixture.expect(&mut client, replies);
    }
}

#[test]
fn readers_neither_queue_changes_nor_wait_for_the_disk() {
    let mut fixture = Fixture::new();
    let (mut writer, mut reader) = (fixture.connect(), fixture.connect());
    fixture.execute(&mut writer, &["SET a 1"]);
    fixture.execute(&mut reader, &["GET b", "PUBLISH c m", "MULTI", "GET b", "EXEC"]);
    fixture.expect(&mut reader, "$-1 :0 +OK +QUEUED *1 $-1");
    assert_eq!(fixture.app().queued, 1);
    fixture.expect_silence(&mut writer);
}

#[test]
fn a_client_that_keeps_writing_gets_each_reply_when_its_change_is_durable() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect();
    fixture.execute(&mut client, &["INCR n"]);
    for number in 1..=3 {
        // The next command arrives while the previous one waits for the disk.
        client.write_all(b"INCR n\r\n").unwrap();
        fixture.expect_silence(&mut client);
        assert_eq!(fixture.app().queued, number);
        fixture.sync();
        fixture.expect(&mut client, &format!(":{number}"));
        fixture.run_until(|app| app.queued == number + 1);
    }
}

#[test]
fn a_failing_disk_leaves_only_the_clients_unsure_whose_writes_are_not_durable() {
    let mut fixture = Fixture::new();
    let (mut early, mut late) = (fixture.connect(), fixture.connect());
    fixture.execute(&mut early, &["SET a 1"]);
    fixture.execute(&mut late, &["SET b 1", "GET b", "WAIT 1 0"]);
    (fixture.app().saved, fixture.app().disk_fault) = (1, Some(StoreFault::FULL));
    fixture.expect(&mut early, "+OK");
    fixture.expect(&mut late, &format!("-UNSURE {} EOF", StoreFault::FULL.unknown_outcome()));
    fixture.execute(&mut early, &["SET c 1"]);
    fixture.expect(&mut early, &format!("-MISCONF {}", StoreFault::FULL));
    assert!(fixture.app().replica.store().get(b"c").is_none());
}

#[test]
fn only_commands_that_may_write_wait_for_a_bulk_write() {
    let mut fixture = Fixture::new();
    fixture.app().defers_writes = true;
    let (mut writer, mut reader) = (fixture.connect(), fixture.connect());
    writer.write_all(b"SET a 1\r\n").unwrap();
    fixture.run_until(|app| !app.clients.throttled.is_empty());
    fixture.execute(&mut reader, &["GET a", "PUBLISH c m"]);
    fixture.expect(&mut reader, "$-1 :0");
    fixture.app().defers_writes = false;
    fixture.run_until(|app| app.queued == 1);
    fixture.sync();
    fixture.expect(&mut writer, "+OK");
}

#[test]
fn a_client_is_served_on_the_same_connection_when_the_store_has_loaded() {
    let mut fixture = Fixture::new();
    fixture.app().is_loading = true;
    let mut client = fixture.connect();
    fixture.execute(&mut client, &["SET a 1"]);
    fixture.expect(&mut client, "-LOADING Redis is loading the dataset in memory");
    fixture.app().is_loading = false;
    fixture.execute(&mut client, &["GET a"]);
    fixture.expect(&mut client, "$-1");
}

#[test]
fn a_loss_disconnects_all_subscribers_and_no_other_client() {
    let mut fixture = Fixture::new();
    let [mut by_name, mut by_pattern, mut former] = [(); 3].map(|()| fixture.connect());
    fixture.execute(&mut by_name, &["SUBSCRIBE c"]);
    fixture.execute(&mut by_pattern, &["PSUBSCRIBE *"]);
    fixture.execute(&mut former, &["SUBSCRIBE c", "UNSUBSCRIBE"]);
    fixture.run_until(|app| app.clients.wake_at() != Some(Instant::ZERO));
    fixture.lose_events();
    assert_eq!(fixture.app().clients.wake_at(), Some(Instant::ZERO), "an idle node must wake up");
    fixture.expect(&mut by_name, "*3 $9 subscribe $1 c :1 EOF");
    fixture.expect(&mut by_pattern, "*3 $10 psubscribe $1 * :1 EOF");
    fixture.execute(&mut former, &["PUBLISH c m"]);
    fixture.expect(&mut former, "*3 $9 subscribe $1 c :1 *3 $11 unsubscribe $1 c :0 :0");
}

#[test]
fn a_client_that_subscribes_after_a_loss_stays_connected() {
    let mut fixture = Fixture::new();
    let (mut subscriber, mut publisher) = (fixture.connect(), fixture.connect());
    fixture.lose_events();
    fixture.execute(&mut subscriber, &["SUBSCRIBE c"]);
    fixture.execute(&mut publisher, &["PUBLISH c m"]);
    fixture.expect(&mut subscriber, "*3 $9 subscribe $1 c :1 *3 $7 message $1 c $1 m");
}

#[test]
fn a_subscriber_gets_its_pending_replies_and_messages_before_it_is_disconnected() {
    let mut fixture = Fixture::new();
    let (mut subscriber, mut publisher) = (fixture.connect(), fixture.connect());
    fixture.execute(&mut subscriber, &["SET a 1", "SUBSCRIBE c"]);
    fixture.execute(&mut publisher, &["PUBLISH c m"]);
    fixture.lose_events();
    fixture.expect_silence(&mut subscriber);
    fixture.sync();
    fixture.expect(&mut subscriber, "+OK *3 $9 subscribe $1 c :1 *3 $7 message $1 c $1 m EOF");
}
