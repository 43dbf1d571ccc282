//! Commands about the session and about the clients of the server.

use core::time::Duration;
use std::net::SocketAddr;

use bytes::Bytes;

use super::{ReplyMode, Session};
use crate::access::{DefaultUser, Identity, channel_need};
use crate::clients::{ClientFilter, Clients};
use crate::introduction::{self, Names, Wish, admit, hello_reply, require_authenticated};
use crate::reply::{Fault, OK, Protocol, Reply};
use crate::topics::{self, Topics};
use crate::words::{SYNTAX, option};

/// State that the sessions of a server share.
#[expect(missing_debug_implementations, reason = "it is only lent for a command")]
pub struct Server<'a> {
    /// The steady clock in milliseconds.
    pub now_ms: u64,
    /// Compares a word with the password; `None`: clients need none.
    pub check_password: &'a dyn Fn(&[u8]) -> Option<bool>,
    /// Records a wrong password from an address. Returns the delay for the reply.
    pub on_wrong_password: fn(Option<SocketAddr>) -> Duration,
    /// All clients.
    pub clients: &'a mut Clients,
    /// All subscriptions.
    pub topics: &'a mut Topics,
    /// Role of the server in the reply to `HELLO`.
    pub role: &'static str,
    /// Number of databases.
    pub databases: u8,
}

type Outcome = Result<Reply, Fault>;

/// Implementation of a command.
#[derive(Clone, Copy, Debug)]
enum SessionHandler {
    Plain(fn(&[Bytes], &mut Session, &mut Server<'_>) -> Outcome),
    /// The command changes the connection's user, or its reply depends on the user.
    WithIdentity(fn(&[Bytes], &mut Session, &mut Server<'_>, &mut dyn Identity) -> Outcome),
}

/// A command that sessions execute alike at all servers.
#[derive(Clone, Copy, Debug)]
pub struct SessionCommand {
    run: SessionHandler,
    /// Whether the command affects the execution of later commands, or replies. All previous commands must be done
    /// first.
    pub is_barrier: bool,
}

impl SessionCommand {
    /// Executes the command.
    ///
    /// # Errors
    ///
    /// The client's mistake.
    pub fn run(self, words: &[Bytes], session: &mut Session, server: &mut Server<'_>) -> Outcome {
        self.run_as(&mut DefaultUser, words, session, server)
    }

    /// Like [`run`](Self::run), at a server with named users. `identity` decides about `AUTH`, and `PUBSUB` lists only
    /// the channels that it may read.
    ///
    /// # Errors
    ///
    /// The client's mistake.
    pub fn run_as(
        self,
        identity: &mut dyn Identity,
        words: &[Bytes],
        session: &mut Session,
        server: &mut Server<'_>,
    ) -> Outcome {
        match self.run {
            SessionHandler::Plain(run) => run(words, session, server),
            SessionHandler::WithIdentity(run) => run(words, session, server, identity),
        }
    }
}

/// Commands of sessions, by name.
#[must_use]
pub fn commands() -> Vec<(&'static str, SessionCommand)> {
    let barrier = |run| SessionCommand { run: SessionHandler::Plain(run), is_barrier: true };
    let plain = |run| SessionCommand { run: SessionHandler::Plain(run), is_barrier: false };
    let with_identity =
        |run, is_barrier| SessionCommand { run: SessionHandler::WithIdentity(run), is_barrier };
    vec![
        ("auth", with_identity(auth, true)),
        ("client|getname", plain(|_, session, server| Ok(server.names(session)?.own()))),
        ("client|id", plain(client_id)),
        ("client|info", plain(client_info)),
        ("client|kill", barrier(client_kill)),
        ("client|list", plain(client_list)),
        ("client|no-evict", plain(accept_switch)),
        ("client|no-touch", plain(accept_switch)),
        ("client|reply", barrier(client_reply)),
        ("client|setinfo", plain(client_setinfo)),
        ("client|setname", plain(client_setname)),
        ("discard", plain(|_, session, _| session.discard())),
        ("echo", plain(|words, _, _| Ok(Reply::Bytes(words[1].clone())))),
        ("hello", with_identity(hello, true)),
        ("multi", plain(|_, session, _| session.multi())),
        ("ping", plain(ping)),
        ("pubsub|channels", with_identity(list_channels, false)),
        ("pubsub|numpat", plain(pubsub)),
        ("pubsub|numsub", plain(pubsub)),
        ("pubsub|shardchannels", with_identity(list_channels, false)),
        ("pubsub|shardnumsub", plain(pubsub)),
        ("quit", barrier(quit)),
        ("reset", barrier(reset)),
        ("select", barrier(|words, session, server| session.select(words, server.databases))),
        ("unwatch", plain(|_, session, _| Ok(session.unwatch()))),
    ]
}

impl Server<'_> {
    fn names(&mut self, session: &Session) -> Result<&mut Names, Fault> {
        Ok(&mut self.clients.get_mut(session.client)?.names)
    }

    /// Lists the clients that match the options of `CLIENT LIST`.
    fn list(&mut self, session: &Session, options: &[Bytes]) -> Outcome {
        self.clients.set_activity(session.client, session.activity(self.now_ms));
        Ok(self.clients.list(&ClientFilter::for_list(options)?, self.topics, self.now_ms))
    }
}

fn auth(
    words: &[Bytes],
    session: &mut Session,
    server: &mut Server<'_>,
    identity: &mut dyn Identity,
) -> Outcome {
    match words {
        [_, password] => authenticate(session, server, identity, None, password)?,
        [_, user, password] => authenticate(session, server, identity, Some(user), password)?,
        _ => return Err(SYNTAX.into()),
    }
    Ok(OK)
}

fn authenticate(
    session: &mut Session,
    server: &mut Server<'_>,
    identity: &mut dyn Identity,
    user: Option<&Bytes>,
    password: &[u8],
) -> Result<(), Fault> {
    let is_password = (server.check_password)(password);
    let is_right = identity.authenticate(user.map(|user| &user[..]), password, is_password);
    let outcome = if is_right == Some(true) { Ok(()) } else { admit(user, is_right) };
    if outcome.is_ok() {
        session.is_authenticated = true;
        server.clients.set_authenticated(session.client, true);
    } else if is_right.is_some() {
        let from = server.clients.get(session.client).map(|info| info.addr);
        let delay = (server.on_wrong_password)(from).as_millis();
        session.reply_at_ms = Some(server.now_ms + u64::try_from(delay).unwrap_or(u64::MAX));
    }
    outcome
}

/// Applies the options in order: options before an invalid option take effect.
fn hello(
    words: &[Bytes],
    session: &mut Session,
    server: &mut Server<'_>,
    identity: &mut dyn Identity,
) -> Outcome {
    let protocol = introduction::hello(words, session.protocol, |option| match option {
        Wish::Enter(user, password) => {
            authenticate(session, server, identity, Some(user), password)
        }
        Wish::Name(name) => server.names(session)?.rename(name),
    })?;
    require_authenticated(session.is_authenticated)?;
    session.protocol = protocol;
    Ok(hello_reply(server.role, protocol, server.clients.get_mut(session.client)?.id))
}

fn ping(words: &[Bytes], session: &mut Session, _: &mut Server<'_>) -> Outcome {
    let message = words.get(1).cloned();
    Ok(match message {
        _ if words.len() > 2 => return Err("wrong number of arguments for 'ping' command".into()),
        message if session.is_subscribed() && session.protocol == Protocol::Resp2 => {
            Reply::List(vec![Reply::word("pong"), Reply::Bytes(message.unwrap_or_default())])
        }
        Some(message) => Reply::Bytes(message),
        None => Reply::Word("PONG"),
    })
}

fn pubsub(words: &[Bytes], _: &mut Session, server: &mut Server<'_>) -> Outcome {
    topics::commands::pubsub(server.topics, words)
}

fn list_channels(
    words: &[Bytes],
    _: &mut Session,
    server: &mut Server<'_>,
    identity: &mut dyn Identity,
) -> Outcome {
    let mut reply = topics::commands::pubsub(server.topics, words)?;
    if let Reply::List(names) = &mut reply {
        names.retain(|name| matches!(name, Reply::Bytes(name) if identity.may(channel_need(name))));
    }
    Ok(reply)
}

fn quit(_: &[Bytes], session: &mut Session, _: &mut Server<'_>) -> Outcome {
    session.is_over = true;
    Ok(OK)
}

fn reset(_: &[Bytes], session: &mut Session, server: &mut Server<'_>) -> Outcome {
    server.topics.remove(session.client);
    server.names(session)?.name = Bytes::new();
    session.reset(server.now_ms);
    server.clients.set_authenticated(session.client, session.is_authenticated);
    Ok(Reply::Word("RESET"))
}

// ── CLIENT ──────────────────────────────────────────────────────────────────────────────────────

fn client_id(_: &[Bytes], session: &mut Session, server: &mut Server<'_>) -> Outcome {
    Ok(Reply::Number(server.clients.get_mut(session.client)?.id.cast_signed()))
}

fn client_info(_: &[Bytes], session: &mut Session, server: &mut Server<'_>) -> Outcome {
    let id = server.clients.get_mut(session.client)?.id.to_string();
    server.list(session, &[Bytes::from_static(b"id"), id.into()])
}

fn client_list(words: &[Bytes], session: &mut Session, server: &mut Server<'_>) -> Outcome {
    server.list(session, &words[2..])
}

fn client_setinfo(words: &[Bytes], session: &mut Session, server: &mut Server<'_>) -> Outcome {
    server.names(session)?.set_info(&words[2], &words[3])?;
    Ok(OK)
}

fn client_setname(words: &[Bytes], session: &mut Session, server: &mut Server<'_>) -> Outcome {
    server.names(session)?.rename(&words[2])?;
    Ok(OK)
}

fn client_kill(words: &[Bytes], session: &mut Session, server: &mut Server<'_>) -> Outcome {
    let by_addr = words.len() == 3;
    let filter = if by_addr {
        ClientFilter::by_addr(&words[2])
    } else {
        ClientFilter::for_kill(&words[2..])?
    };
    let (count, is_own) = server.clients.kill(&filter, server.topics, session.client);
    session.is_over |= is_own;
    match (by_addr, count) {
        (true, 0) => Err("No such client".into()),
        (true, _) => Ok(OK),
        (false, count) => Ok(Reply::count(count)),
    }
}

fn client_reply(words: &[Bytes], session: &mut Session, _: &mut Server<'_>) -> Outcome {
    session.reply_mode = match option(&words[2]).as_str() {
        "ON" => ReplyMode::On,
        "OFF" => ReplyMode::Off,
        "SKIP" if session.reply_mode == ReplyMode::Off => ReplyMode::Off,
        "SKIP" => ReplyMode::SkipNext,
        _ => return Err(SYNTAX.into()),
    };
    Ok(OK)
}

/// Does nothing: no client is evicted for memory, and eviction of keys does not depend on the client.
fn accept_switch(words: &[Bytes], _: &mut Session, _: &mut Server<'_>) -> Outcome {
    match option(&words[2]).as_str() {
        "ON" | "OFF" => Ok(OK),
        _ => Err(SYNTAX.into()),
    }
}
