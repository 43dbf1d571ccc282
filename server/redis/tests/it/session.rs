//! Sessions on a dataset, without sockets: replies do not depend on how the network splits the input, and timeouts
//! work.

use core::time::Duration;
use std::sync::LazyLock;

use bytes::Bytes;
use proptest::prelude::*;
use rumormill_redis::clients::{ClientInfo, Clients};
use rumormill_redis::commands::{Command, CommandHandler, Commands, EXPLAINED};
use rumormill_redis::data::{self, Context, DATABASES, Dataset};
use rumormill_redis::introduction::Names;
use rumormill_redis::reply::{Fault, Reply};
use rumormill_redis::session::Session;
use rumormill_redis::session::commands::{self as session, Server, SessionCommand};
use rumormill_redis::topics::Topics;
use rumormill_redis::transaction::WATCHED_MAX;

#[derive(Clone, Copy, Debug)]
enum TestCommand {
    Session(SessionCommand),
    Data,
    Exec,
    Explain,
    #[cfg(feature = "scripts")]
    Script,
    Subscribe,
    Watch,
}

impl CommandHandler for TestCommand {}

static COMMANDS: LazyLock<Commands<TestCommand>> = LazyLock::new(|| {
    let mut all: Vec<_> = session::commands()
        .into_iter()
        .map(|(name, run)| (name, TestCommand::Session(run)))
        .collect();
    all.extend(EXPLAINED.iter().map(|name| (*name, TestCommand::Explain)));
    all.extend([("exec", TestCommand::Exec), ("watch", TestCommand::Watch)]);
    all.extend(["subscribe", "unsubscribe"].map(|name| (name, TestCommand::Subscribe)));
    #[cfg(feature = "scripts")]
    all.extend(rumormill_redis::scripts::Scripts::names().map(|name| (name, TestCommand::Script)));
    let own: Vec<_> = all.iter().map(|(name, _)| *name).collect();
    let data = data::handlers().filter(|(name, _)| !own.contains(name));
    all.extend(data.map(|(name, _)| (name, TestCommand::Data)));
    Commands::new(&[], &all)
});

/// Server with a client that may have to give the password `s3cret`.
pub(crate) struct Connection {
    pub(crate) session: Session,
    clients: Clients,
    topics: Topics,
    #[cfg(feature = "scripts")]
    scripts: super::scripts::TestScripts,
    now_ms: u64,
    has_password: bool,
}

impl Default for Connection {
    fn default() -> Self {
        Self::new(false)
    }
}

impl Connection {
    fn new(has_password: bool) -> Self {
        let addr = ([127, 0, 0, 1], 1).into();
        let info = ClientInfo { id: 1, addr, local: addr, since_ms: 0, names: Names::default() };
        let mut clients = Clients::default();
        clients.insert(1, info);
        Self {
            session: Session::new(1, 0, has_password.then_some(Duration::from_secs(10))),
            clients,
            topics: Topics::default(),
            #[cfg(feature = "scripts")]
            scripts: super::scripts::TestScripts::default(),
            now_ms: 0,
            has_password,
        }
    }

    /// Executes a command, or queues it until `EXEC`.
    pub(crate) fn run(
        &mut self,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &[Bytes],
    ) -> Reply {
        let found = COMMANDS.find(words);
        let found = found.and_then(|command| self.session.permit(command).map(|()| command));
        match self.session.admit(found, words) {
            Ok(command) => self.execute(command, dataset, ctx, words).unwrap_or_else(Reply::Fault),
            Err(reply) => reply,
        }
    }

    fn execute(
        &mut self,
        command: &Command<TestCommand>,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &[Bytes],
    ) -> Result<Reply, Fault> {
        let (db, now_ms) = (self.session.db, ctx.now_ms);
        ctx.db = db;
        match command.run {
            TestCommand::Data => Ok(data::run(dataset, ctx, words)),
            TestCommand::Explain => COMMANDS.explain(words),
            #[cfg(feature = "scripts")]
            TestCommand::Script => Ok(self.scripts.run(dataset, ctx, words)),
            TestCommand::Subscribe => self.session.subscribe(&mut self.topics, words),
            TestCommand::Watch => {
                self.session.watch(words, Ok(|key: &Bytes| dataset.changed(db, key, now_ms)))
            }
            TestCommand::Exec => {
                let (watched, commands) = self.session.exec()?;
                if watched.iter().any(|it| dataset.changed(it.db, &it.key, now_ms) != it.version) {
                    return Ok(Reply::NoList);
                }
                let replies = commands.iter().map(|words| {
                    let command = COMMANDS.find(words)?;
                    self.execute(command, dataset, ctx, words)
                });
                Ok(Reply::List(replies.map(|reply| reply.unwrap_or_else(Reply::Fault)).collect()))
            }
            TestCommand::Session(command) => {
                let has_password = self.has_password;
                let mut server = Server {
                    now_ms: self.now_ms,
                    check_password: &|word| has_password.then_some(word == b"s3cret"),
                    on_wrong_password: |_| Duration::from_secs(1),
                    clients: &mut self.clients,
                    topics: &mut self.topics,
                    role: "master",
                    databases: DATABASES,
                };
                command.run(words, &mut self.session, &mut server)
            }
        }
    }

    /// Passes input of the client to the session as long as the session wants it, and executes the commands.
    fn send(&mut self, dataset: &mut Dataset, mut bytes: &[u8]) {
        while self.session.wants_input(false) && !bytes.is_empty() {
            let part = bytes.split_off(..bytes.len().min(64 << 10)).unwrap();
            self.session.receive(part);
            self.serve(dataset);
        }
    }

    fn serve(&mut self, dataset: &mut Dataset) {
        let mut ctx = Context { now_ms: 1, ..Context::default() };
        loop {
            match self.session.next_request(false) {
                Ok(Some(words)) => {
                    let reply = self.run(dataset, &mut ctx, &words);
                    self.session.reply(&reply);
                }
                Ok(None) => break,
                Err(malformed) => self.session.refuse(malformed),
            }
        }
    }

    /// Reads at most `len` bytes of the output.
    fn read(&mut self, len: usize) -> Vec<u8> {
        let output = self.session.output();
        let read = output[..output.len().min(len)].to_vec();
        self.session.on_sent(read.len());
        read
    }

    /// Sends typed lines. Returns the output, with blanks instead of line breaks.
    fn say(&mut self, lines: &str) -> String {
        self.send(&mut Dataset::default(), format!("{lines}\n").as_bytes());
        String::from_utf8(self.read(usize::MAX)).unwrap().replace("\r\n", " ")
    }

    fn pass(&mut self, ms: u64) -> Option<u64> {
        self.now_ms += ms;
        self.session.update_timers(self.now_ms, false)
    }
}

/// Commands that affect the execution of later commands.
const LINES: &[&str] = &[
    "set a 1",
    "incr a",
    "get a",
    "watch a",
    "unwatch",
    "multi",
    "multi",
    "exec",
    "exec",
    "exec x",
    "discard",
    "nonsense",
    "get",
    "select 1",
    "select 99",
    "hello 3",
    "hello 2",
    "hello 3 setname x",
    "hello 9",
    "client getname",
    "client reply off",
    "client reply on",
    "client reply skip",
    "subscribe a b",
    "unsubscribe",
    "ping",
    "ping hi",
    "reset",
    "client info",
    "client kill id 7",
    "auth x",
    "auth default x",
    "*1\r\n$4\r\nping\r",
    "quit",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if crate::is_whole() { 256 } else { 64 }))]

    /// The output does not depend on how the network splits the input, or on how slowly the client reads.
    #[test]
    fn split_input_has_the_same_output(
        lines in proptest::collection::vec(0..LINES.len(), 0..40),
        noise in prop_oneof![9 => Just(vec![]), 1 => any::<Vec<u8>>()],
        cuts in proptest::collection::vec((1_usize..30, 0_usize..60), 1..20),
    ) {
        let mut sent = lines.iter().flat_map(|&at| format!("{}\n", LINES[at]).into_bytes()).collect::<Vec<_>>();
        sent.extend(noise);
        let (mut whole, mut parts) = (Connection::default(), Connection::default());
        whole.send(&mut Dataset::default(), &sent);
        let expected = whole.read(usize::MAX);
        let (mut dataset, mut rest, mut read) = (Dataset::default(), &sent[..], Vec::new());
        for (len, reads) in cuts.into_iter().cycle() {
            if rest.is_empty() {
                break;
            }
            let part = rest.split_off(..len.min(rest.len())).unwrap();
            parts.send(&mut dataset, part);
            read.extend(parts.read(reads));
        }
        read.extend(parts.read(usize::MAX));
        prop_assert_eq!(String::from_utf8_lossy(&read), String::from_utf8_lossy(&expected));
        prop_assert_eq!(parts.session.is_over, whole.session.is_over);
    }
}

#[test]
fn clients_can_turn_replies_off() {
    let mut client = Connection::default();
    assert_eq!(client.say("client reply skip\nping\necho hi"), "$2 hi ");
    assert_eq!(client.say("client reply off\nping\nclient reply skip\nping\nping"), "");
    assert_eq!(client.say("client reply on\nping"), "+OK +PONG ");
}

#[test]
fn exec_and_discard_end_a_transaction() {
    let mut client = Connection::default();
    assert_eq!(client.say("multi\nmulti\nwatch a\nexec").matches("-ERR").count(), 2);
    assert!(
        client
            .say("multi\nget\nget a\nexec")
            .ends_with("+QUEUED -EXECABORT Transaction discarded because of previous errors. ")
    );
    assert!(client.say("multi\nexec now\nexec").ends_with("-ERR EXEC without MULTI "));
    assert_eq!(client.say("multi\nsubscribe a\ndiscard").matches("not allowed").count(), 1);
    // Not every client checks the reply to a failed WATCH.
    let words = vec![Bytes::from_static(b"x"); WATCHED_MAX + 2];
    let too_many = client.session.watch(&words, Ok(|_: &Bytes| 0));
    assert!(too_many.is_err() && client.say("multi\nget a\nexec").contains("-EXECABORT"));
    assert_eq!(client.say("multi\nget a\nexec"), "+OK +QUEUED *1 $-1 ");
}

#[test]
fn the_password_has_a_timeout_and_wrong_ones_are_delayed() {
    let mut client = Connection::new(true);
    assert_eq!(client.pass(0), Some(10_000));
    assert!(client.say("get a").starts_with("-NOAUTH"));
    assert_eq!(client.say("auth guess\nping"), "", "the reply is delayed, and later commands wait");
    assert_eq!(client.pass(999), Some(1_000));
    assert_eq!(client.pass(1), Some(10_000));
    assert!(client.say("").starts_with("-WRONGPASS"));
    client.serve(&mut Dataset::default());
    assert!(client.say("").starts_with("-NOAUTH"));
    assert_eq!(client.say("hello 2 auth default s3cret").matches("proto").count(), 1);
    assert_eq!((client.pass(20_000), client.session.is_aborted()), (None, false));
    // The timeout starts again when the password is needed again.
    assert_eq!(client.say("reset"), "+RESET ");
    assert_eq!(client.pass(9_999), Some(31_000));
    client.pass(1);
    assert!(client.session.is_aborted());
}

#[test]
fn clients_that_do_not_read_are_disconnected_with_a_reason() {
    let (mut client, mut dataset) = (Connection::default(), Dataset::default());
    let long = format!("*2\r\n$4\r\necho\r\n${}\r\n{}\r\n", 1 << 20, "x".repeat(1 << 20));
    // Commands behind unread replies are queued, up to a limit.
    (0..200).for_each(|_| client.send(&mut dataset, long.as_bytes()));
    assert!(client.session.unsent_len() < 3 << 20 && client.session.memory() < 131 << 20);
    assert!(!client.session.wants_input(false));
    assert_eq!(client.pass(0), Some(10_000));
    client.pass(9_000);
    client.read(100);
    client.serve(&mut dataset);
    client.send(&mut dataset, long.as_bytes());
    assert_eq!(client.pass(0), Some(19_000), "the client makes progress");
    client.pass(10_000);
    assert!(client.session.is_over && client.session.memory() < 5 << 20);
    assert!(client.session.wants_input(false), "the client may finish sending");
    client.pass(10_000);
    assert!(client.session.is_aborted());
    let mut client = Connection::default();
    client.send(&mut dataset, &long.as_bytes()[..long.len() / 2]);
    client.session.evict("no room");
    assert_eq!(client.say("ping"), "-ERR no room ");
    assert!(client.session.is_refused() && !client.session.is_finished());
    client.session.receive(b"");
    assert!(client.session.is_finished());
}

#[test]
fn a_closed_client_still_gets_all_replies() {
    let mut client = Connection::default();
    client.send(&mut Dataset::default(), b"ping\nping");
    client.session.receive(b"");
    client.serve(&mut Dataset::default());
    assert!(!client.session.is_finished());
    assert_eq!(client.read(usize::MAX), b"+PONG\r\n");
    assert!(client.session.is_finished());
    let mut client = Connection::default();
    assert_eq!(client.say("quit\nping"), "+OK ");
    assert!(client.session.is_finished());
}
