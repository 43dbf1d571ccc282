//! The beginning of a connection to a port with TLS or Noise. It runs in the connection's own task and holds the
//! connection's slot, so a slow client delays nobody and counts against the limit of connections.

use core::any::Any;
use core::pin::Pin;
use core::task::{Context, Poll};
use core::time::Duration;
use std::sync::Arc;

use rumormill::Key;
use tokio::io::{AsyncBufReadExt as _, AsyncWrite as _, BufReader};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::{AnyStream, HEAD_TIMEOUT, refuse};
use crate::http_error::HttpError;
use crate::noise::{self, NoiseStream};
use crate::refusal_code::RefusalCode;
use crate::socket::close_lingering;
use crate::tls::{HttpTls, is_tls_handshake};

/// Maximum time from the connection to the end of the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Error for clients that connect without TLS.
const HTTPS_REQUIRED: &str = "this port requires TLS: write https:// in front of its address";

/// A function that returns the current gossip keys.
pub type KeySource = Arc<dyn Fn() -> Vec<Key> + Send + Sync>;

/// The encryption that a port offers.
#[derive(Clone)]
pub(super) enum Encryption {
    None,
    /// All clients must use TLS.
    Tls(HttpTls),
    /// Clients that have a gossip key may use Noise, and other clients speak in clear.
    Noise(KeySource),
}

/// Protection of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Security {
    /// No encryption.
    Plain,
    /// Noise under a gossip key, which replaces neither a token nor TLS.
    Noise,
    /// TLS, with a verified client certificate if the port requires one.
    Tls,
    /// TLS without the client certificate that the port requires.
    MissingCertificate,
}

/// Completes the handshake if the connection has one. Returns `None` if the connection has failed or was refused.
pub(super) async fn accept(
    stream: Box<dyn AnyStream>,
    encryption: &Encryption,
) -> Option<(Box<dyn AnyStream>, Security)> {
    // The state of a handshake is large. Boxed, it takes no room in the tasks of established or plain connections.
    match encryption {
        Encryption::None => Some((stream, Security::Plain)),
        Encryption::Tls(tls) => {
            Box::pin(timeout(HANDSHAKE_TIMEOUT, accept_tls(stream, tls))).await.ok()?
        }
        Encryption::Noise(keys) => Box::pin(accept_noise_or_plain(stream, keys)).await,
    }
}

/// Waits for the first byte of a connection, and returns it with a stream that still begins with that byte.
async fn peek(stream: Box<dyn AnyStream>) -> Option<(u8, Box<dyn AnyStream>)> {
    // The buffer only serves to peek at the first byte. Later reads bypass it.
    let mut stream = BufReader::with_capacity(1, stream);
    let first = *stream.fill_buf().await.ok()?.first()?;
    Some((first, Box::new(stream)))
}

async fn accept_noise_or_plain(
    stream: Box<dyn AnyStream>,
    keys: &KeySource,
) -> Option<(Box<dyn AnyStream>, Security)> {
    // A client without encryption may connect long before it has a request.
    let (first, stream) = timeout(HEAD_TIMEOUT, peek(stream)).await.ok()??;
    if first != noise::FIRST_BYTE {
        return Some((stream, Security::Plain));
    }
    let keys = keys();
    match timeout(HANDSHAKE_TIMEOUT, NoiseStream::accept(stream, &keys)).await.ok()? {
        Ok(stream) => Some((Box::new(stream), Security::Noise)),
        Err(error) => {
            tracing::debug!(%error, "a node's handshake has failed");
            None
        }
    }
}

async fn accept_tls(
    stream: Box<dyn AnyStream>,
    tls: &HttpTls,
) -> Option<(Box<dyn AnyStream>, Security)> {
    let (first, stream) = peek(stream).await?;
    if !is_tls_handshake(first) {
        let error = HttpError::bad_request(HTTPS_REQUIRED);
        refuse(stream, error.with_refusal_code(RefusalCode::TlsRequired)).await;
        return None;
    }
    match TlsAcceptor::from(tls.config()).accept(stream).into_fallible().await {
        Ok(stream) => {
            let is_missing = tls.requires_client_certificate()
                && stream.get_ref().1.peer_certificates().is_none();
            let security = if is_missing { Security::MissingCertificate } else { Security::Tls };
            Some((Box::new(stream), security))
        }
        Err((error, mut stream)) => {
            tracing::debug!(%error, "a TLS handshake has failed");
            // A client of TLS 1.3 has already sent its request. A reset would destroy the alert that says what is wrong.
            close_lingering(&mut stream).await;
            None
        }
    }
}

/// Returns whether the client has reset a connection that [`accept`] has returned.
///
/// After the end of input, only a write reports a reset. An empty write sends nothing, but it must go to the socket
/// itself, because TLS would not pass it on.
pub(super) fn is_reset(stream: &mut Box<dyn AnyStream>, context: &mut Context<'_>) -> bool {
    let any: &mut dyn Any = &mut **stream;
    let written = match any.downcast_mut::<TlsStream<Box<dyn AnyStream>>>() {
        Some(tls) => Pin::new(tls.get_mut().0).poll_write(context, &[]),
        None => Pin::new(stream).poll_write(context, &[]),
    };
    matches!(written, Poll::Ready(Err(_)))
}
