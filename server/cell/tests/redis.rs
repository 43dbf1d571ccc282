//! The Redis ports of servers on loopback.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use rumormill_coord::cell::Cell as CellState;
use rumormill_coord::cell::request::{Freshness, Operation};
use rumormill_coord::redis::{self, Password, RedisPort, RedisPortError};
use rumormill_coord::serve::{Options, REDIS, Server};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::serve::options;

pub(crate) struct Cell {
    runtime: Runtime,
    servers: Vec<(Server, RedisPort)>,
    addrs: Vec<SocketAddr>,
    /// Removes the files of the servers when the cell is dropped.
    _folder: TempDir,
}

impl Cell {
    pub(crate) fn start(name: &str, password: Option<&str>) -> Self {
        Self::of(1, name, password)
    }

    fn of(count: usize, name: &str, password: Option<&str>) -> Self {
        let folder = TempDir::with_prefix(format!("coord-{name}-")).unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
        let (mut servers, mut seeds) = (Vec::new(), Vec::new());
        for name in ["a", "b", "c"].into_iter().take(count) {
            let seeds_so_far = seeds.clone();
            let options = options(name, folder.path().join(name));
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let tags = vec![(REDIS.to_owned(), listener.local_addr().unwrap().to_string())];
            let options = Options { expect: count, seeds: seeds_so_far, tags, ..options };
            let server = runtime.block_on(Server::start(options)).unwrap();
            seeds.push(server.cluster().local_addr());
            let password = password.map(|text| Password::new(text.as_bytes()));
            let options = redis::RedisOptions { password, ..redis::RedisOptions::default() };
            let port = redis::serve(listener, &server, options).unwrap();
            servers.push((server, port));
        }
        let addrs = servers.iter().map(|(_, port)| port.addr()).collect();
        Self { runtime, servers, addrs, _folder: folder }
    }

    /// A connection to a cell that serves.
    pub(crate) fn connect(&self) -> Client {
        self.connect_to(0)
    }

    fn connect_to(&self, server: usize) -> Client {
        let stream = TcpStream::connect(self.addrs[server]).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        Client(stream)
    }

    pub(crate) fn connect_when_it_serves(&self) -> Client {
        let mut client = self.connect();
        while !client.ask("get nothing", 1).starts_with('$') {
            std::thread::sleep(Duration::from_millis(20));
        }
        client
    }
}

impl Drop for Cell {
    fn drop(&mut self) {
        let servers = core::mem::take(&mut self.servers);
        self.runtime.block_on(async {
            for (server, port) in servers {
                port.close().await;
                server.stop().await;
            }
        });
    }
}

pub(crate) struct Client(TcpStream);

impl Client {
    /// Sends several lines at once, and reads the given number of lines.
    pub(crate) fn ask(&mut self, lines: &str, count: usize) -> String {
        self.0.write_all(format!("{}\r\n", lines.replace('\n', "\r\n")).as_bytes()).unwrap();
        self.hear(count)
    }

    fn hear(&mut self, count: usize) -> String {
        let (mut said, mut buffer) = (String::new(), [0; 1 << 10]);
        while said.lines().count() < count || !said.ends_with('\n') {
            let len = self.0.read(&mut buffer).unwrap();
            assert!(len > 0, "the connection ends after {said:?}");
            said += core::str::from_utf8(&buffer[..len]).unwrap();
        }
        said.replace("\r\n", " ")
    }
}

#[test]
fn a_pipeline_is_answered_in_its_order() {
    let cell = Cell::start("pipeline", None);
    let (mut a, mut b) = (cell.connect_when_it_serves(), cell.connect());
    let lines = "set n 1\nping\nincr n\nnonsense\nselect 3\nget n\nset n x\nselect 0\nget n";
    let unknown = "-ERR unknown command 'nonsense', with args beginning with: ";
    assert_eq!(a.ask(lines, 10), format!("+OK +PONG :2 {unknown} +OK $-1 +OK +OK $1 2 "));

    assert_eq!(
        a.ask("watch n\nmulti\nincr n\necho hi\nselect 3\nget n", 6),
        "+OK +OK +QUEUED +QUEUED +QUEUED +QUEUED "
    );
    assert_eq!(b.ask("hello 3", 26).matches("proto").count(), 1);
    assert_eq!(b.ask("mget n none", 4), "*2 $1 2 _ ");
    assert_eq!(a.ask("exec\nget n", 9), "*4 :3 $2 hi +OK $1 x $1 x ");
    assert_eq!(a.ask("select 0\nwatch n", 2), "+OK +OK ");
    assert_eq!(b.ask("incr n", 1), ":4 ");
    assert_eq!(a.ask("multi\nset n 9\nexec\nget n", 5), "+OK +QUEUED *-1 $1 4 ");
    // A key that has come and gone aborts a transaction that writes, and one that only reads.
    for (command, other, reply) in [
        ("set n 9", "set free 1\ndel free", "*-1"),
        ("exists n", "set free 1\ndel free", "*-1"),
        ("del free", "set other 1\ndel other", "*1 :0"),
    ] {
        assert_eq!((a.ask("watch free", 1), b.ask(other, 2)), ("+OK ".into(), "+OK :1 ".into()));
        let said = a.ask(&format!("multi\n{command}\nexec"), 2 + reply.split(' ').count());
        assert_eq!(said, format!("+OK +QUEUED {reply} "));
    }
    assert_eq!(a.ask("multi\nset n\nexec", 3).matches("EXECABORT").count(), 1);
    assert_eq!(a.ask("multi\nset n 9\nshutdown\nexec", 4).matches("EXECABORT").count(), 1);
    assert_eq!(a.ask("watch n\nmulti\nexec now", 3).matches("EXECABORT").count(), 1);
    assert_eq!(b.ask("incr n", 1), ":5 ");
    assert_eq!(a.ask("multi\nget n\nexec", 5), "+OK +QUEUED *1 $1 5 ", "it watches nothing more");
    let told = a.ask("pexpire n 100000\ninfo keyspace", 6);
    assert!(told.contains("db0:keys=1,expires=1,") && told.contains("db3:keys=1,expires=0,"));
}

#[test]
fn idle_keys_expire_and_long_values_come_back_whole() {
    let cell = Cell::start("values", None);
    let mut client = cell.connect_when_it_serves();
    assert_eq!(client.ask("set a 1 px 300\npexpire b 10", 2), "+OK :0 ");
    while client.ask("exists a", 1) != ":0 " {
        std::thread::sleep(Duration::from_millis(20));
    }
    let long = "x".repeat(3 << 20);
    let command = format!("*3\n$3\nset\n$1\na\n${}\n{long}", long.len());
    assert_eq!(client.ask(&command, 1), "+OK ");
    assert_eq!(client.ask("get a", 2), format!("${} {long} ", long.len()));
}

#[test]
fn the_clock_of_a_new_cell_does_not_lag_by_the_wait_of_its_first_command() {
    let cell = Cell::start("clock", None);
    let (handle, mut client) = (cell.servers[0].0.handle(), cell.connect());
    cell.runtime.block_on(async {
        while handle.read(Freshness::Local, None, CellState::leader).await.unwrap().is_none() {}
        // The read is queued first, so the command waits at least as long for the leader to be confirmed.
        let (ready_at, reply) = tokio::join!(
            biased;
            handle.read(Freshness::Agreed, None, |_| rumormill_net::wall_clock()),
            async { client.ask("set a 1", 1) },
        );
        assert_eq!(reply, "+OK ");
        let data = handle.read(Freshness::Agreed, None, CellState::data).await;
        let (_, now_ms) = data.unwrap().unwrap();
        assert!(u128::from(now_ms) >= ready_at.unwrap().as_millis());
    });
}

#[test]
fn an_unauthenticated_client_learns_nothing() {
    let cell = Cell::start("password", Some("s3cret"));
    let mut client = cell.connect();
    assert!(
        client
            .ask("get a\nauth wrong", 2)
            .starts_with("-NOAUTH Authentication required. -WRONGPASS")
    );
    assert_eq!(client.ask("auth s3cret\nping", 2), "+OK +PONG ");
    let open = redis::check("0.0.0.0:6379".parse().unwrap(), None);
    assert!(matches!(open, Err(RedisPortError::Unguarded(_))));
}

#[test]
fn messages_reach_subscribers_at_any_server_after_earlier_writes() {
    let cell = Cell::of(3, "messages", None);
    let mut publisher = cell.connect_when_it_serves();
    let mut listeners = [cell.connect_to(1), cell.connect_to(2)];
    assert_eq!(listeners[0].ask("subscribe news", 6), "*3 $9 subscribe $4 news :1 ");
    assert_eq!(listeners[1].ask("hello 3", 26).matches("proto").count(), 1);
    assert_eq!(listeners[1].ask("psubscribe n*", 6), ">3 $10 psubscribe $2 n* :1 ");
    // Servers tell each other who listens.
    while publisher.ask("publish new x", 1) != ":1 " || publisher.ask("publish news x", 1) != ":2 "
    {
        std::thread::sleep(Duration::from_millis(20));
    }
    publisher.ask("publish news end", 1);
    for listener in &mut listeners {
        let mut heard = String::new();
        while !heard.ends_with("$3 end ") {
            heard += &listener.hear(1);
        }
    }
    assert!(listeners[0].ask("get n", 1).starts_with("-ERR Can't execute 'get'"));
    let mut reader = cell.connect_to(2);
    for n in 0..20 {
        // The first answer may come when others have heard already.
        let line = format!("multi\nset n {n}\npublish news {n}\nexec\npublish news after");
        assert_eq!(publisher.ask(&line, 7), "+OK +QUEUED +QUEUED *2 +OK :2 :2 ");
        let len = n.to_string().len();
        let [first, after] = [format!("${len} {n} "), "$5 after ".to_owned()];
        let heard = listeners[0].hear(14);
        let head = "*3 $7 message $4 news ";
        assert_eq!(heard, format!("{head}{first}{head}{after}"));
        assert_eq!(reader.ask("get n", 2), first);
        let heard = listeners[1].hear(18);
        let head = ">4 $8 pmessage $2 n* $4 news ";
        assert_eq!(heard, format!("{head}{first}{head}{after}"));
    }
    // Who has both versions apart may say anything, and hears itself after the answer.
    assert_eq!(listeners[1].ask("publish new me", 10), ":1 >4 $8 pmessage $2 n* $3 new $2 me ");
    assert_eq!(listeners[1].ask("punsubscribe", 6), ">3 $12 punsubscribe $2 n* :0 ");
    assert_eq!(listeners[0].ask("unsubscribe\nget n", 8), "*3 $11 unsubscribe $4 news :0 $2 19 ");
}

#[test]
fn sentinel_clients_get_switch_master_under_their_own_master_name() {
    let cell = Cell::of(3, "leaders", None);
    let mut client = cell.connect_when_it_serves();
    client.ask("sentinel get-master-addr-by-name ours", 1);
    let follows = |server: &usize| cell.connect_to(*server).ask("hello", 26).contains("slave");
    while (0..3).filter(follows).count() != 2 {
        std::thread::sleep(Duration::from_millis(50));
    }
    let mut client = cell.connect();
    assert_eq!(client.ask("subscribe +switch-master", 6), "*3 $9 subscribe $14 +switch-master :1 ");
    let heard = std::thread::spawn(move || {
        let mut heard = String::new();
        while !heard.contains(" ours 127.0.0.1 ") {
            heard += &client.hear(1);
        }
    });
    let handle = cell.servers[0].0.handle();
    while !heard.is_finished() {
        // A server that has just begun to lead may refuse.
        let _ = cell.runtime.block_on(handle.operate(Operation::Transfer(None)));
        std::thread::sleep(Duration::from_millis(300));
    }
    heard.join().unwrap();
}

/// Clients name a script by its hash in transactions, where none can be sent again.
#[cfg(feature = "scripts")]
#[test]
fn a_script_is_known_to_later_leaders() {
    use rumormill_coord::cell::Cell as Inside;
    use rumormill_coord::cell::request::Freshness;

    let cell = Cell::of(3, "scripts", None);
    let mut client = cell.connect_when_it_serves();
    let hash = client.ask("script load return(7)", 2)[4..].trim().to_owned();
    let run = format!("multi\nevalsha {hash} 0\nexec");
    let handle = cell.servers[0].0.handle();
    let mut leaders = std::collections::BTreeSet::new();
    while leaders.len() < 3 {
        assert_eq!(client.ask(&run, 4), "+OK +QUEUED *1 :7 ");
        let leader = cell.runtime.block_on(handle.read(Freshness::Local, None, Inside::leader));
        leaders.extend(leader.unwrap());
        // A server that has just begun to lead may refuse.
        let _ = cell.runtime.block_on(handle.operate(Operation::Transfer(None)));
    }
    assert_eq!(client.ask("script flush", 1), "+OK ");
    assert!(client.ask(&run, 4).contains("-NOSCRIPT"));
}

#[test]
fn subscribers_get_keyspace_notifications() {
    let cell = Cell::start("events", None);
    let (mut client, mut listener) = (cell.connect_when_it_serves(), cell.connect());
    assert_eq!(client.ask("config set notify-keyspace-events KEA", 1), "+OK ");
    listener.ask("psubscribe __keyevent@0__:*\nsubscribe __keyspace@3__:a", 12);
    client.ask("set a 1 px 50\nselect 3\nset a 2", 3);
    let event = |name: &str, key| {
        let (pattern, channel) = ("__keyevent@0__:*", format!("__keyevent@0__:{name}"));
        let (len, key_len) = (channel.len(), str::len(key));
        format!("*4 $8 pmessage $16 {pattern} ${len} {channel} ${key_len} {key} ")
    };
    let of_other = "*3 $7 message $16 __keyspace@3__:a $3 set ";
    let expected =
        [event("set", "a"), event("expire", "a"), of_other.into(), event("expired", "a")];
    let heard = listener.hear(34);
    // The key may end before the other one is set.
    assert_eq!(heard.len(), expected.concat().len(), "{heard}");
    assert!(expected.iter().all(|event| heard.contains(event)), "{heard}");
}

#[test]
fn a_confirmed_subscriber_gets_the_next_notification() {
    let cell = Cell::of(3, "first-events", None);
    let mut client = cell.connect_when_it_serves();
    for n in 10..40 {
        let mut listener = cell.connect_to(n % 3);
        let (command, lines) = if n % 2 == 0 { ("subscribe", 7) } else { ("psubscribe", 9) };
        let said = listener.ask(&format!("{command} __keyspace@0__:{n}"), 6);
        assert!(said.ends_with(" :1 "), "{said}");
        client.ask(&format!("set {n} 1"), 1);
        assert!(listener.hear(lines).ends_with(" $3 set "));
    }
}

#[test]
fn client_kill_and_client_reply_work() {
    let cell = Cell::start("clients", None);
    let (mut client, mut other) = (cell.connect(), cell.connect());
    let id = other.ask("client id", 1);
    assert_eq!(client.ask("client reply skip\nping\necho hi", 2), "$2 hi ");
    let silent = "client reply off\nclient reply skip\nping\nincr n\nclient reply on";
    assert_eq!(client.ask(silent, 1), "+OK ");
    let id = id.trim_matches([':', ' ']);
    assert!(
        client.ask(&format!("client list id {id}"), 3).contains(&format!(" id={id} addr=127."))
    );
    assert_eq!(client.ask(&format!("client kill id {id}\nclient kill id {id}"), 2), ":1 :0 ");
    // What it said last may be lost with it.
    assert!(!matches!(other.0.read(&mut [0; 8]), Ok(1..)));
    let own = client.0.local_addr().unwrap();
    assert_eq!(client.ask(&format!("client kill {own}"), 1), "+OK ");
    assert!(!matches!(client.0.read(&mut [0; 8]), Ok(1..)));
}
