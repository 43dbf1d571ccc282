//! Queries about other domains, forwarded to another DNS server.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use kv_catalog::dns::Transport;
use kv_config::resolve::exchange;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Timeout of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of attempts, as a datagram may be lost.
const ATTEMPTS: usize = 2;

/// Client of the DNS server that answers for other domains.
#[derive(Debug)]
pub(super) struct Forwarder {
    server: SocketAddr,
    permits: Semaphore,
}

impl Forwarder {
    pub(super) fn new(server: SocketAddr) -> Self {
        Self { server, permits: Semaphore::new(super::sockets_max()) }
    }

    /// Forwards a query. `None`: the server has not answered in time, or too many queries are in flight.
    pub(super) async fn query(&self, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let _permit = self.permits.try_acquire().ok()?;
        for _ in 0..ATTEMPTS {
            match timeout(ATTEMPT_TIMEOUT, self.query_once(query, transport)).await {
                Ok(Ok(answer)) => return Some(answer),
                Ok(Err(error)) => {
                    tracing::debug!(server = %self.server, %error, "a forwarded DNS query failed");
                }
                Err(_) => {}
            }
        }
        None
    }

    async fn query_once(&self, query: &[u8], transport: Transport) -> io::Result<Vec<u8>> {
        // The client's query ID may be predictable, so that an attacker could forge the answer.
        let id = rumormill_mio::entropy::<2>()?;
        let with_id = |message: &[u8], id: &[u8]| -> Vec<u8> {
            id.iter().chain(message.iter().skip(2)).copied().collect()
        };
        let forwarded = with_id(query, &id);
        let answer = match transport {
            Transport::Udp => {
                let read = |message: &[u8]| Ok(message.starts_with(&id).then(|| message.to_vec()));
                exchange::by_udp(self.server, &forwarded, read).await?
            }
            Transport::Tcp => exchange::by_tcp(self.server, &forwarded).await?,
        };
        Ok(with_id(&answer, query.get(..2).unwrap_or_default()))
    }
}
