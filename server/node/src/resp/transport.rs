//! A client's non-blocking socket, with or without TLS.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::Shutdown;
use std::sync::Arc;

use kv_common::tls::{ServerConfig, ServerConnection, TLS_REQUIRED, is_tls_handshake};
use mio::net::TcpStream;
use rumormill_redis::reply::{Fault, Protocol, Reply};

#[derive(Debug)]
pub(super) struct Transport {
    pub(super) socket: TcpStream,
    tls: Option<Box<Tls>>,
}

#[derive(Debug)]
struct Tls {
    session: ServerConnection,
    /// The client has begun a handshake.
    has_handshake_begun: bool,
    /// The client has sent plaintext, and was told to use TLS. Its further input is discarded.
    is_refused: bool,
}

impl Transport {
    /// Returns `None` if the TLS session cannot be created.
    pub(super) fn new(socket: TcpStream, tls: Option<&Arc<ServerConfig>>) -> Option<Self> {
        let begin = |tls: &Arc<ServerConfig>| ServerConnection::new(Arc::clone(tls)).ok();
        let tls = match tls {
            Some(tls) => Some(Box::new(Tls {
                session: begin(tls)?,
                has_handshake_begun: false,
                is_refused: false,
            })),
            None => None,
        };
        Some(Self { socket, tls })
    }

    /// Returns whether TLS is in use. With TLS, a short read does not mean that the socket is drained.
    pub(super) const fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns whether TLS records are still waiting to be written to the socket.
    pub(super) fn has_unsent(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.session.wants_write())
    }

    /// As [`std::io::Read::read`].
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Self { socket, tls: Some(tls) } = self else { return self.socket.read(buffer) };
        if tls.is_refused {
            return discard_input(socket, buffer);
        }
        if !tls.has_handshake_begun {
            let mut first = [0];
            if socket.peek(&mut first)? > 0 && !is_tls_handshake(first[0]) {
                let mut reply = Vec::new();
                Reply::Fault(Fault::from(TLS_REQUIRED)).encode(Protocol::default(), &mut reply);
                socket.write_all(&reply)?;
                // Closing the socket now would reset the connection, and a client that is still sending would fail
                // before it reads the error.
                socket.shutdown(Shutdown::Write)?;
                tls.is_refused = true;
                return discard_input(socket, buffer);
            }
            tls.has_handshake_begun = true;
        }
        loop {
            match tls.session.reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // Many clients close without `close_notify`.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                read => return read,
            }
            tls.session.read_tls(socket)?;
            let processed = tls.session.process_new_packets();
            // Send handshake messages or an alert; any remainder goes out with the next write.
            let sent = write_records(&mut tls.session, socket);
            processed.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
            sent.or_else(ignore_would_block)?;
        }
    }

    /// As [`std::io::Write::write`]. Accepted bytes may still need [`flush`](Self::flush).
    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Self { socket, tls: Some(tls) } = self else { return self.socket.write(bytes) };
        write_records(&mut tls.session, socket)?;
        let len = tls.session.writer().write(bytes)?;
        write_records(&mut tls.session, socket).or_else(ignore_would_block)?;
        Ok(len)
    }

    /// Writes all buffered TLS records to the socket.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        let Self { socket, tls: Some(tls) } = self else { return Ok(()) };
        write_records(&mut tls.session, socket)
    }

    /// Closes the write half, with `close_notify` under TLS.
    pub(super) fn shutdown_write(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.session.send_close_notify();
            // Best effort: the client sees the end of the connection either way.
            let _ = write_records(&mut tls.session, &mut self.socket);
        }
        let _ = self.socket.shutdown(Shutdown::Write);
    }
}

/// Reads once and discards the bytes. Returns 0 at the end of the input, and otherwise `Interrupted`, so that the
/// caller serves other clients before it reads again.
fn discard_input(socket: &mut TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
    match socket.read(buffer)? {
        0 => Ok(0),
        _ => Err(ErrorKind::Interrupted.into()),
    }
}

fn write_records(session: &mut ServerConnection, socket: &mut TcpStream) -> io::Result<()> {
    while session.wants_write() {
        if session.write_tls(socket)? == 0 {
            return Err(ErrorKind::WriteZero.into());
        }
    }
    Ok(())
}

fn ignore_would_block(error: io::Error) -> io::Result<()> {
    if error.kind() == ErrorKind::WouldBlock { Ok(()) } else { Err(error) }
}
