//! HTTP checks, with the requests that Consul sends.

mod secrets;

use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::client::conn::http1::Builder;
use kv_catalog::Health;
use kv_catalog::service::OUTPUT_LEN_MAX;
use rumormill_lock::connector;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use super::tls::TlsOptions;
use super::url::Url;

/// Headers of Consul's checks. Servers use them to keep checks out of their logs, and to choose a short answer.
const USER_AGENT: HeaderValue = HeaderValue::from_static("Consul Health Check");
const ACCEPT: HeaderValue = HeaderValue::from_static("text/plain, text/*, */*");
/// Maximum number of requests of one check, as in Go.
const REQUESTS_MAX: usize = 10;
/// Maximum number of headers in a response. The HTTP library's default of 100 is too few for pages with many cookies.
const HEADERS_MAX: usize = 1_000;
/// Maximum time to wait for the beginning of a body. The status alone decides, and a stream of events has no end.
const BODY_TIMEOUT: Duration = Duration::from_secs(1);

/// HTTP request of a check.
#[derive(Clone, Debug)]
pub(in crate::services) struct HttpProbe {
    pub(in crate::services) method: Method,
    pub(in crate::services) url: Url,
    pub(in crate::services) headers: HeaderMap,
    pub(in crate::services) body: String,
    pub(in crate::services) tls: TlsOptions,
    pub(in crate::services) follows_redirects: bool,
}

impl HttpProbe {
    /// Sends the request, and follows redirects. Returns the last response, whose body has not been read.
    pub(super) async fn send(&self) -> Result<Response<Incoming>, String> {
        let mut next = self.clone();
        for _ in 0..REQUESTS_MAX {
            let response = next
                .send_once()
                .await
                .map_err(|why| format!("{} {}: {why}", next.method, next.url))?;
            if !next.redirect(&response)? {
                return Ok(response);
            }
        }
        Err(format!("{} {}: stopped after {REQUESTS_MAX} redirects", self.method, self.url))
    }

    /// Health by the status of a response, and an output with the beginning of its body. As in Consul, 429 is a warning.
    pub(super) async fn judge(
        &self,
        mut response: Response<Incoming>,
        deadline: Instant,
    ) -> (Health, String) {
        let (mut text, deadline) = (Vec::new(), deadline.min(Instant::now() + BODY_TIMEOUT));
        while text.len() < OUTPUT_LEN_MAX
            && let Ok(Some(Ok(frame))) = timeout_at(deadline, response.body_mut().frame()).await
        {
            text.extend(frame.data_ref().into_iter().flatten().take(OUTPUT_LEN_MAX));
        }
        let status = response.status();
        let health = match status {
            status if status.is_success() => Health::Passing,
            StatusCode::TOO_MANY_REQUESTS => Health::Warning,
            _ => Health::Critical,
        };
        let body = self.hide_secrets(&String::from_utf8_lossy(&text));
        (health, format!("{} {}: {status} {body}", self.method, self.url))
    }

    /// Changes the request as a response demands. Returns `false` if there is no redirect to follow.
    fn redirect(&mut self, response: &Response<Incoming>) -> Result<bool, String> {
        let status = response.status().as_u16();
        let is_redirect = self.follows_redirects && matches!(status, 301..=303 | 307 | 308);
        let Some(location) = response.headers().get(header::LOCATION).filter(|_| is_redirect)
        else {
            return Ok(false);
        };
        let url = self.url.join(&String::from_utf8_lossy(location.as_bytes()));
        let url = url.map_err(|why| format!("{} redirects, but {why}", self.url))?;
        let is_other_host = !url.host().eq_ignore_ascii_case(self.url.host());
        if is_other_host || self.url.is_https() && !url.is_https() {
            self.headers.remove(header::AUTHORIZATION);
            self.headers.remove(header::COOKIE);
        }
        if is_other_host {
            self.headers.remove(header::HOST);
            self.tls.server_name = None;
        }
        if status < 307 && self.method != Method::HEAD {
            (self.method, self.body) = (Method::GET, String::new());
            self.headers.remove(header::CONTENT_TYPE);
        }
        self.url = url;
        Ok(true)
    }

    async fn send_once(&self) -> Result<Response<Incoming>, String> {
        let Self { method, url, headers, body, tls, .. } = self;
        let mut request = Request::new(Body::from(body.clone()));
        *request.method_mut() = method.clone();
        *request.uri_mut() = url.target().parse().map_err(|_| "the address has no path")?;
        *request.headers_mut() = headers.clone();
        // The HTTP library gives the length only of a body that is not empty. A method that expects a body needs the
        // length in any case (RFC 9110, section 8.6).
        let expects_body = matches!(*method, Method::POST | Method::PUT | Method::PATCH);
        for (name, value) in [
            (header::CONTENT_LENGTH, expects_body.then(|| body.len().into())),
            (header::HOST, url.authority().parse().ok()),
            (header::AUTHORIZATION, url.credentials.clone()),
            (header::USER_AGENT, Some(USER_AGENT)),
            (header::ACCEPT, Some(ACCEPT)),
            (header::CONNECTION, Some(HeaderValue::from_static("close"))),
        ] {
            if let Some(value) = value {
                request.headers_mut().entry(name).or_insert(value);
            }
        }
        let stream =
            TcpStream::connect((url.host(), url.port())).await.map_err(|it| it.to_string())?;
        let response = if url.is_https() {
            exchange(tls.connect(url.host(), stream).await?, request).await
        } else {
            exchange(stream, request).await
        };
        // The error's own text is only a category, such as "connection error".
        response.map_err(|error| match core::error::Error::source(&error) {
            Some(source) => format!("{error}: {source}"),
            None => error.to_string(),
        })
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Body>,
) -> hyper::Result<Response<Incoming>> {
    let mut builder = Builder::new();
    // Go writes `User-Agent`, and simple servers compare the case.
    builder.title_case_headers(true).max_headers(HEADERS_MAX);
    // A client must accept folded headers (RFC 9112, section 5.2). Go also tolerates a blank before the colon.
    builder.allow_obsolete_multiline_headers_in_responses(true);
    builder.allow_spaces_after_header_name_in_responses(true);
    let mut sender = connector::start_client(&builder, stream).await?;
    sender.send_request(request).await
}
