//! Client connection to a server that speaks Redis' protocol.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};

use crate::ImportError;

/// Timeouts for a reply and for connecting.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of bytes per read.
const READ_LEN: usize = 1 << 20;
/// First byte of an alert, the answer of TLS to anything unexpected.
const TLS_ALERT: u8 = 21;

/// Reply of a server.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Reply {
    Text(Bytes),
    Number(i64),
    Nil,
    List(Vec<Self>),
    Error(String),
}

impl Reply {
    /// Parses a reply at the beginning of a buffer. `None` if it is incomplete.
    pub(crate) fn read(from: &mut Bytes) -> Option<Result<Self, Malformed>> {
        let end = from.iter().position(|&byte| byte == b'\n')?;
        let line = from.split_to(end + 1);
        let line = line.slice(..line.len() - 1 - usize::from(line.ends_with(b"\r\n")));
        let Some(&kind) = line.first() else { return Self::read(from) };
        let rest = line.slice(1..);
        let number = || core::str::from_utf8(&rest).ok()?.parse::<i64>().ok();
        Some(Ok(match (kind, number()) {
            (b'+', _) => Self::Text(rest),
            (b'-', _) => Self::Error(String::from_utf8_lossy(&rest).into_owned()),
            (b':', Some(number)) => Self::Number(number),
            (b'$' | b'*', Some(..0)) => Self::Nil,
            (b'$', Some(len)) => {
                let len = usize::try_from(len).ok()?;
                if from.len() < len + 2 {
                    return None;
                }
                let text = from.split_to(len);
                from.advance(2);
                Self::Text(text)
            }
            (b'*', Some(len)) => {
                let mut all = Vec::new();
                for _ in 0..len {
                    match Self::read(from)? {
                        Ok(one) => all.push(one),
                        Err(malformed) => return Some(Err(malformed)),
                    }
                }
                Self::List(all)
            }
            _ => return Some(Err(Malformed)),
        }))
    }

    pub(crate) const fn text(&self) -> Option<&Bytes> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    pub(crate) const fn number(&self) -> Option<i64> {
        if let Self::Number(number) = self { Some(*number) } else { None }
    }

    pub(crate) fn into_list(self) -> Vec<Self> {
        if let Self::List(all) = self { all } else { Vec::new() }
    }
}

/// Error for bytes that are not a reply of Redis' protocol.
#[derive(Debug)]
pub(crate) struct Malformed;

/// Arguments of a command, with its name first.
pub(crate) type Args = Vec<Bytes>;

pub(crate) fn args(line: &str) -> Args {
    line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
}

/// Address of a server, and the credentials for it.
#[derive(Clone, Debug, Default)]
pub struct Endpoint {
    /// `HOST:PORT`.
    pub addr: String,
    /// Name of an ACL user. `None`: the default user.
    pub user: Option<String>,
    /// Password, if the server requires one.
    pub password: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Connection {
    endpoint: Endpoint,
    socket: TcpStream,
    /// Received bytes that were not parsed yet.
    unread: Bytes,
    buffer: Vec<u8>,
    /// Total number of bytes received.
    pub(crate) received: u64,
    /// Selected database.
    db: u64,
}

impl Connection {
    pub(crate) fn open(endpoint: &Endpoint) -> Result<Self, ImportError> {
        let addr = endpoint.addr.clone();
        let unreachable = |source| ImportError::Unreachable { addr: addr.clone(), source };
        let mut last = io::ErrorKind::NotFound.into();
        for one in addr.to_socket_addrs().map_err(unreachable)? {
            match TcpStream::connect_timeout(&one, CONNECT_TIMEOUT) {
                Ok(socket) => {
                    socket.set_nodelay(true).map_err(unreachable)?;
                    socket.set_write_timeout(Some(REPLY_TIMEOUT)).map_err(unreachable)?;
                    let mut connection = Self {
                        endpoint: endpoint.clone(),
                        socket,
                        unread: Bytes::new(),
                        buffer: vec![0; READ_LEN],
                        received: 0,
                        db: 0,
                    };
                    connection.greet()?;
                    return Ok(connection);
                }
                Err(error) => last = error,
            }
        }
        Err(unreachable(last))
    }

    pub(crate) const fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    fn addr(&self) -> String {
        self.endpoint.addr.clone()
    }

    fn greet(&mut self) -> Result<(), ImportError> {
        let greeted = self.authenticate();
        let speaks_tls = match &greeted {
            // Cells and nodes name TLS in their error.
            Err(ImportError::Password { fault, .. } | ImportError::Refused { fault, .. }) => {
                fault.contains("TLS")
            }
            _ => self.unread.first() == Some(&TLS_ALERT),
        };
        if speaks_tls { Err(ImportError::Tls(self.addr())) } else { greeted }
    }

    fn authenticate(&mut self) -> Result<(), ImportError> {
        let Endpoint { user, password, .. } = self.endpoint.clone();
        if user.is_some() || password.is_some() {
            let mut command = args("AUTH");
            command.extend(user.map(Bytes::from));
            // Users without a password accept any.
            command.push(password.unwrap_or_default().into());
            self.send(&[command])?;
            if let Reply::Error(fault) = self.reply()? {
                return Err(ImportError::Password { addr: self.addr(), fault });
            }
        }
        self.send(&[args("PING")])?;
        match self.reply()? {
            Reply::Error(fault) if fault.starts_with("NOAUTH") => {
                Err(ImportError::Password { addr: self.addr(), fault })
            }
            // The user may still have the permissions that the import needs.
            Reply::Error(fault) if fault.starts_with("NOPERM") => Ok(()),
            // The import waits for a target that loads, and a source refuses the next command too.
            Reply::Error(fault) if fault.starts_with("LOADING") => Ok(()),
            Reply::Error(fault) => Err(ImportError::Refused { addr: self.addr(), fault }),
            _ => Ok(()),
        }
    }

    pub(crate) fn lost(&self, source: io::Error) -> ImportError {
        ImportError::Lost { addr: self.addr(), source }
    }

    pub(crate) fn refused(&self, reply: &Reply) -> ImportError {
        let fault = match reply {
            Reply::Error(fault) => fault.clone(),
            other => format!("{other:?}").chars().take(100).collect(),
        };
        let addr = self.addr();
        if fault.starts_with("OOM") {
            return ImportError::Full { addr, fault };
        }
        ImportError::Refused { addr, fault }
    }

    pub(crate) fn send(&mut self, commands: &[Args]) -> Result<(), ImportError> {
        let mut out = Vec::new();
        for command in commands {
            out.extend(format!("*{}\r\n", command.len()).bytes());
            for word in command {
                out.extend(format!("${}\r\n", word.len()).bytes());
                out.extend_from_slice(word);
                out.extend_from_slice(b"\r\n");
            }
        }
        self.socket.write_all(&out).map_err(|error| self.lost(error))
    }

    /// Waits for more bytes. Returns whether any arrived before the timeout.
    pub(crate) fn receive(&mut self, timeout: Duration) -> Result<bool, ImportError> {
        self.socket.set_read_timeout(Some(timeout)).map_err(|error| self.lost(error))?;
        // A signal such as Ctrl-C does not end the wait.
        let read = loop {
            match self.socket.read(&mut self.buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read,
            }
        };
        match read {
            Ok(0) => Err(self.lost(io::ErrorKind::UnexpectedEof.into())),
            Ok(len) => {
                self.received += len as u64;
                // The buffer is copied only if parts of it are still referenced.
                let unread = std::mem::take(&mut self.unread).try_into_mut();
                let mut unread = unread.unwrap_or_else(|shared| BytesMut::from(&shared[..]));
                unread.extend_from_slice(&self.buffer[..len]);
                self.unread = unread.freeze();
                Ok(true)
            }
            Err(error) => match error.kind() {
                io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => Ok(false),
                _ => Err(self.lost(error)),
            },
        }
    }

    /// Buffer of received bytes, for data that is not in Redis' protocol.
    pub(crate) const fn unread(&mut self) -> &mut Bytes {
        &mut self.unread
    }

    /// Returns the next reply, or the next command of a master, with its length. `None` if it has not arrived
    /// completely.
    pub(crate) fn next(&mut self) -> Result<Option<(Reply, usize)>, ImportError> {
        let mut rest = self.unread.clone();
        let Some(read) = Reply::read(&mut rest) else { return Ok(None) };
        let reply = read.map_err(|Malformed| ImportError::NoRedis(self.addr()))?;
        let len = self.unread.len() - rest.len();
        self.unread = rest;
        Ok(Some((reply, len)))
    }

    fn reply(&mut self) -> Result<Reply, ImportError> {
        loop {
            if let Some((reply, _)) = self.next()? {
                return Ok(reply);
            }
            if !self.receive(REPLY_TIMEOUT)? {
                return Err(self.lost(io::ErrorKind::TimedOut.into()));
            }
        }
    }

    /// Reconnects if the server has closed the connection, as one with a `timeout` does with idle clients.
    /// There must be no outstanding replies.
    fn ensure_open(&mut self) -> Result<(), ImportError> {
        self.socket.set_nonblocking(true).map_err(|error| self.lost(error))?;
        let peeked = self.socket.peek(&mut [0]);
        self.socket.set_nonblocking(false).map_err(|error| self.lost(error))?;
        let is_open = match peeked {
            Ok(len) => len > 0,
            Err(error) => error.kind() == io::ErrorKind::WouldBlock,
        };
        if !is_open {
            let received = self.received;
            *self = Self::open(&self.endpoint)?;
            self.received += received;
        }
        Ok(())
    }

    /// Sends commands in a pipeline and waits for all replies.
    pub(crate) fn pipeline(&mut self, commands: &[Args]) -> Result<Vec<Reply>, ImportError> {
        self.ensure_open()?;
        self.exchange(commands)
    }

    fn exchange(&mut self, commands: &[Args]) -> Result<Vec<Reply>, ImportError> {
        self.send(commands)?;
        commands.iter().map(|_| self.reply()).collect()
    }

    /// Like [`pipeline`](Self::pipeline), but in a database, which stays selected.
    pub(crate) fn pipeline_in(
        &mut self,
        db: u64,
        commands: &[Args],
    ) -> Result<Vec<Reply>, ImportError> {
        self.ensure_open()?;
        if self.db != db {
            self.require(args(&format!("SELECT {db}")))?;
            self.db = db;
        }
        self.exchange(commands)
    }

    pub(crate) fn request(&mut self, command: Args) -> Result<Reply, ImportError> {
        let mut replies = self.pipeline(&[command])?;
        Ok(replies.pop().unwrap_or(Reply::Nil))
    }

    /// Sends a command whose refusal is an error.
    pub(crate) fn require(&mut self, command: Args) -> Result<Reply, ImportError> {
        match self.request(command)? {
            fault @ Reply::Error(_) => Err(self.refused(&fault)),
            reply => Ok(reply),
        }
    }

    /// Reads a setting. `None` if the server does not reveal it.
    pub(crate) fn get_config(&mut self, name: &str) -> Result<Option<Bytes>, ImportError> {
        let pair = self.request(args(&format!("CONFIG GET {name}")))?.into_list();
        Ok(pair.get(1).and_then(Reply::text).cloned())
    }

    /// Changes a setting. Returns whether the server permits that.
    pub(crate) fn set_config(&mut self, name: &str, value: Bytes) -> Result<bool, ImportError> {
        let mut command = args(&format!("CONFIG SET {name}"));
        command.push(value);
        Ok(!matches!(self.request(command)?, Reply::Error(_)))
    }

    /// Returns a section of `INFO`.
    pub(crate) fn info(&mut self, section: &str) -> Result<Info, ImportError> {
        let reply = self.require(args(&format!("INFO {section}")))?;
        let text = reply.text().ok_or_else(|| self.refused(&reply))?;
        Ok(Info(String::from_utf8_lossy(text).into_owned()))
    }
}

/// Lines of `INFO`, each with a name and a value.
#[derive(Debug)]
pub(crate) struct Info(String);

impl Info {
    pub(crate) fn lines(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.lines().filter_map(|line| line.trim().split_once(':'))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.lines().find(|(other, _)| *other == name).map(|(_, value)| value)
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.get(name)?.parse().ok()
    }
}
