//! HTTP server for ports of nodes and cells. Connections and routes are boxed, so that the server is compiled only
//! once.
//!
//! Connection limits and timeouts bound the resources of silent, slow or many clients.
//!
//! Routes receive a `HEAD` request as a `GET` request, and the server leaves out the body of the response. So `HEAD` has
//! the access rules and the headers of `GET` on every route. A route that changes something on `GET` must check
//! [`client_method`].

mod client_certificate;
mod consul_token;
mod half_close;
mod handshake;
pub mod key_routes;
mod listener;
pub mod member_routes;

use core::any::Any;
use core::convert::Infallible;
use core::pin::{Pin, pin};
use core::time::Duration;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::body::HttpBody as _;
use axum::extract::ConnectInfo;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, Request, StatusCode, header};
use axum::middleware::from_fn_with_state;
use axum::response::IntoResponse as _;
use axum::serve::Listener;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Semaphore, watch};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

pub use self::client_certificate::PortTokens;
use self::half_close::WatchedStream;
pub use self::handshake::KeySource;
use self::handshake::{Encryption, Security};
pub use self::listener::{ClientListener, Origin};
use crate::connection_limit::{ConnectionLimiter, ConnectionSlot};
use crate::guard::{OVER_TLS, PASSWORD_TIMEOUT};
use crate::http_error::HttpError;
use crate::measured_io::{MeasuredBody, MeasuredStream, RequestError};
use crate::socket::close_lingering;
use crate::strangers::PortLimits;
use crate::tls::HttpTls;

/// Maximum time until a request's head has arrived, from the connection or from the last response.
const HEAD_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum length of a request's head in bytes: a URI of 64 KiB, and the headers.
const HEAD_LEN_MAX: usize = 128 << 10;
/// Maximum number of clients that are refused at a time. Connections beyond it are closed without a response.
const REFUSALS_MAX: usize = 16;
/// Maximum time for refusing a client.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");

/// A boxed future.
type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A connection of any type.
trait AnyStream: Any + AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: Any + AsyncRead + AsyncWrite + Send + Unpin> AnyStream for S {}

/// A listener of any type.
trait AnyListener: Send {
    fn next(&mut self) -> Pending<'_, (Box<dyn AnyStream>, Origin)>;
}

impl<L: Listener<Addr: Into<Origin>>> AnyListener for L {
    fn next(&mut self) -> Pending<'_, (Box<dyn AnyStream>, Origin)> {
        Box::pin(async {
            let (stream, from) = self.accept().await;
            (Box::new(stream) as Box<dyn AnyStream>, from.into())
        })
    }
}

/// Marks a `GET` request that the client has sent as `HEAD`.
#[derive(Clone, Copy, Debug)]
struct HeadRequest;

/// Returns the method that the client has sent. It differs from the request's method only for `HEAD`.
#[must_use]
pub fn client_method(head: &Parts) -> Method {
    if head.extensions.get::<HeadRequest>().is_some() { Method::HEAD } else { head.method.clone() }
}

/// Tells the server that a request is from a client that may use the port. Until then, a connection to a port that asks
/// for a secret is a [stranger](crate::strangers), and is closed after its first response.
///
/// # Errors
///
/// Status 503 if the port has no room for another client.
pub fn accept_client(head: &Parts) -> Result<(), HttpError> {
    if head.extensions.get::<Arc<ConnectionSlot>>().is_none_or(|slot| slot.promote()) {
        return Ok(());
    }
    Err(too_many_clients())
}

fn too_many_clients() -> HttpError {
    let why = "too many clients are connected: close unused connections, or try again in a moment";
    HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why)
}

/// Tells the server that a request lacks a valid secret. The connection is a stranger again, because a proxy may send
/// the requests of many clients over one connection.
pub fn reject_client(head: &Parts) {
    if let Some(slot) = head.extensions.get::<Arc<ConnectionSlot>>() {
        slot.demote();
    }
}

/// Serves `routes` until `closing` completes, and then finishes requests in progress. Routes get
/// the client's address by `ConnectInfo<SocketAddr>`.
///
/// With `tls`, only TLS connections are served. If `limits` has room for strangers, then `routes` must call
/// [`accept_client`].
pub fn serve(
    listener: impl Listener<Addr: Into<Origin>>,
    tls: Option<HttpTls>,
    tokens: PortTokens,
    limits: PortLimits,
    mut routes: Router,
    closing: impl Future<Output = ()> + Send + 'static,
) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    if tls.as_ref().is_some_and(HttpTls::requires_client_certificate) {
        routes = routes.layer(from_fn_with_state(tokens, client_certificate::require));
    }
    let encryption = tls.map_or(Encryption::None, Encryption::Tls);
    Box::pin(serve_any(Box::new(listener), encryption, limits, routes, Box::pin(closing)))
}

/// Like [`serve`] without TLS, but a client that has one of `keys` may encrypt its connection with a
/// [`NoiseStream`](crate::noise::NoiseStream). The routes and the limits treat such a client like any other.
pub fn serve_with_noise(
    listener: impl Listener<Addr: Into<Origin>>,
    keys: KeySource,
    limits: PortLimits,
    routes: Router,
    closing: impl Future<Output = ()> + Send + 'static,
) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    let encryption = Encryption::Noise(keys);
    Box::pin(serve_any(Box::new(listener), encryption, limits, routes, Box::pin(closing)))
}

async fn serve_any(
    mut listener: Box<dyn AnyListener>,
    encryption: Encryption,
    limits: PortLimits,
    routes: Router,
    mut closing: Pending<'static, ()>,
) {
    let limiter = ConnectionLimiter::new(limits);
    let refusals = Arc::new(Semaphore::new(REFUSALS_MAX));
    let (close, shutdown) = watch::channel(());
    loop {
        // Thousands of clients may connect at once. Connected clients are served in between.
        yield_now().await;
        let (stream, from) = tokio::select! {
            next = listener.next() => next,
            () = &mut closing => break,
        };
        let encryption = encryption.clone();
        if let Some(slot) = limiter.admit(from.addr.ip()) {
            let (routes, shutdown) = (routes.clone(), shutdown.clone());
            tokio::spawn(async move {
                let served = serve_client(stream, &encryption, from, routes, &slot, shutdown);
                tokio::select! {
                    biased;
                    () = slot.evicted() => {}
                    () = served => {}
                    () = login_timeout(&slot) => {}
                }
            });
        } else if let Ok(permit) = Arc::clone(&refusals).try_acquire_owned() {
            tokio::spawn(async move {
                let accepted = timeout(REFUSAL_TIMEOUT, handshake::accept(stream, &encryption));
                if let Ok(Some((stream, _))) = accepted.await {
                    refuse(stream, too_many_clients()).await;
                }
                drop(permit);
            });
        }
    }
    drop((listener, shutdown));
    let _ = close.send(());
    // The channel closes when the last connection has dropped its receiver.
    close.closed().await;
}

/// Completes if the connection is a stranger when its time to authenticate is over.
async fn login_timeout(slot: &ConnectionSlot) {
    if slot.is_stranger() {
        sleep(PASSWORD_TIMEOUT).await;
    }
    if !slot.is_stranger() || slot.is_active() {
        // The response to a stranger ends the connection anyway.
        core::future::pending::<()>().await;
    }
}

/// Serves a connection until the client disconnects or the server shuts down.
async fn serve_client(
    stream: Box<dyn AnyStream>,
    encryption: &Encryption,
    from: Origin,
    routes: Router,
    slot: &Arc<ConnectionSlot>,
    shutdown: watch::Receiver<()>,
) {
    let mut linger_shutdown = shutdown.clone();
    let accepted = tokio::select! {
        accepted = handshake::accept(stream, encryption) => accepted,
        _ = linger_shutdown.changed() => None,
    };
    let Some((mut stream, security)) = accepted else { return };
    serve_requests(&mut stream, security, from, routes, slot, shutdown).await;
    // The buffers of the last request and response are freed, so they no longer count as the client's memory.
    slot.set_response(0);
    tokio::select! {
        // The last response may have refused a request that the client is still sending.
        () = close_lingering(&mut stream) => {}
        // Clients keep idle connections open in their pools, and must not delay the server's shutdown.
        _ = linger_shutdown.changed() => {}
    }
}

/// Responds to the requests of a connection until either side ends the connection.
async fn serve_requests(
    stream: &mut Box<dyn AnyStream>,
    security: Security,
    from: Origin,
    routes: Router,
    slot: &Arc<ConnectionSlot>,
    mut shutdown: watch::Receiver<()>,
) {
    let routes = TowerToHyperService::new(routes);
    let response = service_fn(|request: Request<Incoming>| {
        let (active, is_head) = (slot.begin_request(), request.method() == Method::HEAD);
        let (mut request, error) = MeasuredBody::of(request, slot);
        request.extensions_mut().insert(ConnectInfo(from.addr));
        // Whoever has the gossip key is a member, and so is trusted under any user.
        if let Some(refusal) = from.refusal.filter(|_| security != Security::Noise) {
            request.extensions_mut().insert(refusal);
        }
        request.extensions_mut().insert(Arc::clone(slot));
        consul_token::normalize(&mut request);
        if is_head {
            // The HTTP library remembers the original method, and drops the body of the response.
            *request.method_mut() = Method::GET;
            request.extensions_mut().insert(HeadRequest);
        }
        match security {
            Security::Plain | Security::Noise => request.headers_mut().remove(OVER_TLS),
            _ => request.headers_mut().insert(OVER_TLS, HeaderValue::from_static("1")),
        };
        request.extensions_mut().insert(security);
        let response = routes.call(request);
        async move {
            let response = response.await?;
            let mut response = error.get().map_or(response, |error| error.into_response());
            // Another site's page must not load a value as a script or an image, even with a token that the browser remembers.
            response.headers_mut().insert(RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
            if slot.is_stranger() {
                response
                    .headers_mut()
                    .insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            // Responses of unknown length are streamed in pieces.
            let len = response.body().size_hint().exact().filter(|_| !is_head).unwrap_or(0);
            let has_room = slot.set_response(usize::try_from(len).unwrap_or(usize::MAX));
            drop(active);
            Ok::<_, Infallible>(if has_room {
                response
            } else {
                RequestError::OutOfMemory.into_response()
            })
        }
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
    builder.max_header_size(HEAD_LEN_MAX).max_buf_size(HEAD_LEN_MAX);
    // Otherwise the HTTP library would cancel a request as soon as the client's input ends.
    builder.half_close(true);
    let watched = WatchedStream::new(stream);
    let stream = MeasuredStream::new(&watched, Arc::clone(slot));
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), response));
    let serve = async {
        tokio::select! {
            // An error here means that the client has disconnected, or that its request was malformed.
            _ = connection.as_mut() => return,
            _ = shutdown.changed() => connection.as_mut().graceful_shutdown(),
        }
        let _ = connection.await;
    };
    tokio::select! {
        biased;
        () = serve => {}
        () = watched.client_gone(slot) => {}
    }
}

/// Responds to the first request with an error, and closes the connection.
async fn refuse(mut stream: Box<dyn AnyStream>, error: HttpError) {
    let has_body = AtomicBool::new(false);
    let response = service_fn(|request: Request<Incoming>| {
        has_body.store(!request.body().is_end_stream(), Ordering::Relaxed);
        core::future::ready(Ok::<_, Infallible>(error.clone().into_response()))
    });
    let respond = async {
        let mut builder = http1::Builder::new();
        builder.keep_alive(false).half_close(true);
        let _ = builder.serve_connection(TokioIo::new(&mut stream), response).await;
        // Only a few clients are refused at a time, so the connection lingers only if more input is due.
        if has_body.load(Ordering::Relaxed) {
            close_lingering(&mut stream).await;
        }
    };
    let _ = timeout(REFUSAL_TIMEOUT, respond).await;
}
