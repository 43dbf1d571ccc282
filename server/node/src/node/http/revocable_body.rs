//! A body that fails once its client's token is revoked. A client could otherwise outlast the revocation by sending a
//! request or reading a response slowly.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::Error;
use axum::body::{Body, Bytes, HttpBody};
use hyper::body::{Frame, SizeHint};
use kv_common::access::Caller;

struct RevocableBody {
    body: Body,
    caller: Caller,
}

/// Returns a body that passes on no more data after the token of `caller` has been revoked.
pub(super) fn until_revoked(body: Body, caller: &Caller) -> Body {
    if body.is_end_stream() || caller.rules().is_none() {
        return body;
    }
    Body::new(RevocableBody { body, caller: caller.clone() })
}

impl HttpBody for RevocableBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        if self.caller.is_revoked() {
            return Poll::Ready(Some(Err(Error::new("the token was revoked"))));
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
