//! Receives queries by UDP and TCP, and sends the answers.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kv_catalog::dns::{Answer, Transport};
use kv_common::strangers::Strangers;
use kv_config::resolve::exchange;
use tokio::net::tcp::ReadHalf;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use super::resolver::DnsResolver;
use super::udp::DnsSocket;

/// Maximum length of a query by UDP, in bytes.
const QUERY_LEN_MAX: usize = 4_096;
/// Time after which a connection is closed that sends no query, or does not read its answer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Divisor of the forwarded queries in flight that gives the share of one connection. A connection that has used up its
/// share is not read until an answer has been sent.
const CONNECTION_SHARE: usize = 4;
/// Pause after an error of a socket, such as too many open files.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// Answers queries. Returns only if the sockets cannot be used.
pub(super) async fn serve(
    udp: std::net::UdpSocket,
    tcp: std::net::TcpListener,
    resolver: &Arc<DnsResolver>,
) {
    let sockets = UdpSocket::from_std(udp).and_then(|udp| Ok((udp, TcpListener::from_std(tcp)?)));
    match sockets {
        Ok((udp, tcp)) => tokio::select! {
            () = serve_udp(Arc::new(DnsSocket::new(udp)), resolver) => {}
            () = serve_tcp(tcp, resolver) => {}
        },
        Err(error) => tracing::error!(%error, "the DNS server cannot start"),
    }
}

async fn serve_udp(socket: Arc<DnsSocket>, resolver: &Arc<DnsResolver>) {
    let mut buf = [0; QUERY_LEN_MAX];
    loop {
        let Ok((len, client)) = socket.receive(&mut buf).await else {
            sleep(ERROR_PAUSE).await;
            continue;
        };
        let message = buf.get(..len).unwrap_or_default();
        match resolver.answer_from_catalog(message, Transport::Udp, client.addr.ip()) {
            Answer::Message(answer) => socket.send(&answer, client).await,
            Answer::Ignore => {}
            // Other clients must not wait for another server.
            answer => {
                let (socket, resolver) = (Arc::clone(&socket), Arc::clone(resolver));
                let message = message.to_vec();
                tokio::spawn(async move {
                    if let Some(answer) = resolver.complete(answer, &message, Transport::Udp).await
                    {
                        socket.send(&answer, client).await;
                    }
                });
            }
        }
    }
}

/// DNS has no authentication, so every connection stays a [stranger](kv_common::strangers). Silent connections thus
/// displace each other, and cannot fill the port.
async fn serve_tcp(listener: TcpListener, resolver: &Arc<DnsResolver>) {
    let strangers = Strangers::new(super::sockets_max());
    loop {
        // Queries are answered, and displaced connections close, even while connections keep arriving.
        yield_now().await;
        let Ok((stream, from)) = listener.accept().await else {
            sleep(ERROR_PAUSE).await;
            continue;
        };
        let eviction = Arc::default();
        let seat = strangers.seat(from.ip(), &eviction);
        let resolver = Arc::clone(resolver);
        tokio::spawn(async move {
            tokio::select! {
                // An error means that the client has disconnected, or does not read its answers.
                _ = serve_connection(stream, &resolver) => {}
                () = eviction.notified() => {}
            }
            drop(seat);
        });
    }
}

/// Answers the queries of a connection, each as soon as its answer is ready (RFC 7766, section 6.2.1.1).
async fn serve_connection(mut stream: TcpStream, resolver: &Arc<DnsResolver>) -> io::Result<()> {
    let client = stream.peer_addr()?.ip();
    // Otherwise the second of two answers would wait for the client's delayed acknowledgement of the first.
    stream.set_nodelay(true)?;
    let (reader, mut writer) = stream.split();
    let (answers, mut ready) = mpsc::channel::<Vec<u8>>(1);
    let receive = async {
        receive_queries(reader, client, resolver, answers).await;
        Ok(())
    };
    // This loop ends when the last query has been answered, also if the client has closed its sending side.
    let send = async {
        while let Some(answer) = ready.recv().await {
            timeout(IDLE_TIMEOUT, exchange::write(&mut writer, &answer)).await??;
        }
        Ok(())
    };
    tokio::try_join!(receive, send).map(drop)
}

/// Reads queries until the client's input ends or is idle for too long, and passes their answers to `answers`.
async fn receive_queries(
    mut reader: ReadHalf<'_>,
    client: IpAddr,
    resolver: &Arc<DnsResolver>,
    answers: mpsc::Sender<Vec<u8>>,
) {
    let permits = Arc::new(Semaphore::new(super::sockets_max().div_ceil(CONNECTION_SHARE).max(1)));
    while let Ok(Ok(message)) = timeout(IDLE_TIMEOUT, exchange::read(&mut reader)).await {
        // Sending an answer fails only if the connection has ended.
        match resolver.answer_from_catalog(&message, Transport::Tcp, client) {
            Answer::Message(answer) => drop(answers.send(answer).await),
            Answer::Ignore => return,
            // Later queries must not wait for another server.
            answer => {
                let permit = Arc::clone(&permits).acquire_owned().await;
                let (resolver, answers) = (Arc::clone(resolver), answers.clone());
                tokio::spawn(async move {
                    if let Some(answer) = resolver.complete(answer, &message, Transport::Tcp).await
                    {
                        drop(answers.send(answer).await);
                    }
                    drop(permit);
                });
            }
        }
    }
}
