//! The routes under `/keys`, through which `kv-demo keys` changes the encryption keys of a cell's server.
//!
//! A node has the same routes in its own table, and shares the limit and the parser here.

use core::convert::Infallible;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, FromRequestParts, RawQuery, Request};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use serde::Serialize;

use crate::access::Caller;
use crate::http_error::HttpError;
use crate::query::QueryParams;

/// Maximum size of a request body with a key, in bytes.
pub const BODY_LEN_MAX: usize = 4 << 10;
/// Header that operators' requests need. A form or a script of another site cannot send it.
const OPERATOR: &str = "kv-demo-operator";
/// Header with the proof that a client without a token has one of the member's keys.
const KEY_PROOF: &str = "kv-demo-key-proof";

/// The credential with which a client requests a change of the keys.
#[derive(Debug)]
pub enum KeyCredential {
    /// The client has sent a token that may operate the member.
    Token,
    /// The client has no token. The handler must verify this proof of a current key, which may be empty.
    Proof(String),
}

impl KeyCredential {
    /// Reads the credential of a request that was admitted as `caller`.
    #[must_use]
    pub fn of(head: &Parts, caller: Option<&Caller>) -> Self {
        if caller.and_then(Caller::name).is_some() {
            return Self::Token;
        }
        let proof = head.headers.get(KEY_PROOF).and_then(|proof| proof.to_str().ok());
        Self::Proof(proof.unwrap_or_default().to_owned())
    }
}

impl<S: Send + Sync> FromRequestParts<S> for KeyCredential {
    type Rejection = Infallible;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::of(head, head.extensions.get()))
    }
}

/// A request about the keys of this member.
#[derive(Debug)]
pub enum KeyRequest {
    /// Lists the fingerprints.
    List,
    /// Adds the key that the body has in base64.
    Install(Bytes),
    /// Makes a key the primary key.
    Use(KeySelection),
    /// Removes a key.
    Remove(KeySelection),
}

/// The key to which a request refers.
#[derive(Debug)]
pub struct KeySelection {
    /// The key's fingerprint, or its first digits.
    pub fingerprint: String,
    /// Set if the change is to be made even if it may cut off other members.
    pub is_forced: bool,
}

impl KeySelection {
    /// Parses the query of a request.
    ///
    /// # Errors
    ///
    /// If the key is missing, or a parameter is unknown or invalid.
    pub fn parse(query: Option<&str>) -> Result<Self, HttpError> {
        let params = QueryParams::read(query, &["key", "force"])?;
        let missing = || HttpError::bad_request("the key is missing: add ?key=FINGERPRINT");
        let fingerprint = params.text("key")?.ok_or_else(missing)?;
        Ok(Self { fingerprint, is_forced: params.boolean("force")?.unwrap_or_default() })
    }
}

/// Returns the routes, which respond with the result of `handle` as JSON. They refuse web pages, but authenticate
/// nobody: the caller must put its own access control in front of them, and add the [`Caller`] to each request.
pub fn routes<S, T, F>(
    handle: impl Fn(KeyRequest, KeyCredential) -> F + Clone + Send + Sync + 'static,
) -> Router<S>
where
    S: Clone + Send + Sync + 'static,
    T: Serialize,
    F: Future<Output = Result<T, HttpError>> + Send,
{
    let respond = move |request: Result<KeyRequest, HttpError>, credential: KeyCredential| async move {
        let json = serde_json::to_string(&handle(request?, credential).await?)?;
        Ok::<_, HttpError>(([(header::CONTENT_TYPE, "application/json")], json).into_response())
    };
    let with_selection = |request: fn(KeySelection) -> KeyRequest| {
        let respond = respond.clone();
        post(move |credential: KeyCredential, RawQuery(query)| {
            respond(KeySelection::parse(query.as_deref()).map(request), credential)
        })
    };
    let (list, install) = (respond.clone(), respond.clone());
    let install = post(move |credential: KeyCredential, RawQuery(query), body: Bytes| {
        let checked = QueryParams::expect_none(query.as_deref()).map_err(HttpError::from);
        install(checked.map(|()| KeyRequest::Install(body)), credential)
    });
    Router::new()
        .route(
            "/keys",
            get(move |credential: KeyCredential| list(Ok(KeyRequest::List), credential)),
        )
        .route("/keys/install", install.layer(DefaultBodyLimit::max(BODY_LEN_MAX)))
        .route("/keys/use", with_selection(KeyRequest::Use))
        .route("/keys/remove", with_selection(KeyRequest::Remove))
        .route_layer(from_fn(refuse_web_pages))
}

async fn refuse_web_pages(request: Request, next: Next) -> Result<Response, HttpError> {
    let headers = request.headers();
    if !headers.contains_key(OPERATOR) || headers.contains_key(header::ORIGIN) {
        let why = format!(
            "this endpoint is not for web pages: use kv-demo keys, or send the header `{OPERATOR}: 1`"
        );
        return Err(HttpError::new(StatusCode::FORBIDDEN, why));
    }
    Ok(next.run(request).await)
}
