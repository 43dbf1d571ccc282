//! Exchange of a single query and answer with a DNS server.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};

/// Sends a query over UDP and returns the first answer that `read` accepts. `read` returns `None` for
/// unrelated messages.
///
/// # Errors
///
/// An error of the socket or of `read`.
pub async fn by_udp<T>(
    server: SocketAddr,
    question: &[u8],
    mut read: impl FnMut(&[u8]) -> io::Result<Option<T>>,
) -> io::Result<T> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    // A new, connected port for each query keeps out datagrams from other senders.
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(question).await?;
    let mut buf = vec![0; u16::MAX.into()];
    loop {
        let len = socket.recv(&mut buf).await?;
        // Anything else is a late answer to an earlier query, or a forged one: keep waiting.
        if let Some(answer) = read(buf.get(..len).unwrap_or_default())? {
            return Ok(answer);
        }
    }
}

/// Sends a query over a new TCP connection and returns the answer.
///
/// # Errors
///
/// An error of the connection.
pub async fn by_tcp(server: SocketAddr, question: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    write(&mut stream, question).await?;
    read(&mut stream).await
}

/// Writes a message with its length in front, as DNS over TCP does.
pub async fn write(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    let len = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&len.to_be_bytes(), message].concat()).await
}

/// Reads a message with its length in front.
pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let len = stream.read_u16().await?;
    let mut message = vec![0; len.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}
