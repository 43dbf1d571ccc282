//! Connection to a real `redis-server`, for pipelines of commands.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use bytes::Bytes;

use super::process::Process;

/// Decoded reply, with the type byte.
#[derive(Clone, Debug, PartialEq, PartialOrd)]
pub(crate) enum Answer {
    One(u8, Bytes),
    /// Bulk string.
    Text(Bytes),
    None(u8),
    Many(u8, Vec<Self>),
}

pub(crate) struct Server {
    socket: TcpStream,
    _process: Process,
}

impl Server {
    /// Starts the program. Panics if it is not installed, so mark the test as ignored with that need.
    pub(crate) fn start() -> Self {
        let process = Process::start(&[]);
        Self { socket: TcpStream::connect(&process.addr).unwrap(), _process: process }
    }

    /// Returns whether the program is older than Redis 7.2, as Debian's is.
    pub(crate) fn is_before_7_2(&mut self) -> bool {
        matches!(&self.ask(&[words("ZRANK none member WITHSCORE")])[0], Answer::One(b'-', _))
    }

    /// Sends all commands at once, and returns the replies.
    pub(crate) fn ask(&mut self, commands: &[Vec<Bytes>]) -> Vec<Answer> {
        let mut sent = Vec::new();
        for words in commands {
            write!(sent, "*{}\r\n", words.len()).unwrap();
            for word in words {
                write!(sent, "${}\r\n", word.len()).unwrap();
                sent.extend_from_slice(word);
                sent.extend_from_slice(b"\r\n");
            }
        }
        self.socket.write_all(&sent).unwrap();
        let (mut answers, mut received, mut buffer) = (Vec::new(), Vec::new(), vec![0; 1 << 16]);
        while answers.len() < commands.len() {
            let len = self.socket.read(&mut buffer).unwrap();
            assert!(len > 0, "redis-server has closed the connection");
            received.extend_from_slice(&buffer[..len]);
            let mut rest = &received[..];
            while let Some((answer, after)) = read(rest) {
                answers.push(answer);
                rest = after;
            }
            received.drain(..received.len() - rest.len());
        }
        answers
    }
}

/// Splits a line into words.
pub(crate) fn words(line: &str) -> Vec<Bytes> {
    line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
}

/// Decodes a reply from received bytes, if complete.
pub(crate) fn read(received: &[u8]) -> Option<(Answer, &[u8])> {
    let end = received.windows(2).position(|two| two == b"\r\n")?;
    let (kind, line, rest) = (received[0], &received[1..end], &received[end + 2..]);
    let len = || core::str::from_utf8(line).unwrap().parse::<i64>().unwrap();
    match kind {
        b'$' | b'=' => match usize::try_from(len()) {
            Err(_) => Some((Answer::None(kind), rest)),
            Ok(len) => {
                let text = rest.get(..len + 2)?;
                Some((Answer::Text(Bytes::copy_from_slice(&text[..len])), &rest[len + 2..]))
            }
        },
        b'*' | b'~' | b'%' | b'>' => {
            let Ok(len) = usize::try_from(len()) else { return Some((Answer::None(kind), rest)) };
            let (mut all, mut rest) = (Vec::new(), rest);
            for _ in 0..if kind == b'%' { 2 * len } else { len } {
                let (one, after) = read(rest)?;
                all.push(one);
                rest = after;
            }
            Some((Answer::Many(kind, all), rest))
        }
        _ => Some((Answer::One(kind, Bytes::copy_from_slice(line)), rest)),
    }
}
