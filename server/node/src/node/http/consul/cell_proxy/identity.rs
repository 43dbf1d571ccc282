//! Keeps a node with one cell if `--cell` lists several servers.
//!
//! Suppose that the list names server A of one cell, and by mistake server B of another. If the node used B while A is
//! down, a lock would have two holders. Gossip need not know either server, so the node asks a server for its cell
//! before it forwards anything. It asks on each new connection, because another cell may have got the address since.

use axum::body::{Body, to_bytes};
use axum::http::request::Parts;
use axum::http::{Request, StatusCode};
use axum::response::Response;
use kv_common::forward::Upstream;
use kv_status::member_role::{LOST_CELL, SERVED_CELL};
use serde_json::Value;
use tokio::time::timeout;

use super::{
    CHECK_TIMEOUT, CONNECT_TIMEOUT, CellServer, ConnectError, check_head, is_refusal,
    note_response, servers,
};
use crate::node::directory::cells::{CellAccess, CellChoice, CellMatch, ServerStatus};
use crate::node::http::state::{HttpState, read_node};

/// Maximum length in bytes of a server's description of itself.
const DESCRIPTION_LEN_MAX: usize = 64 << 10;

/// Asks the first server of a list for its cell, in case that server fails before the first request.
///
/// If the server is down or requires a token, the choice is left to gossip or to the first request.
pub(super) async fn ask_first_server(state: &HttpState) -> Option<()> {
    let named = state.cell.as_ref().filter(|named| named.is_list())?;
    let first = named.addresses().await.ok()?.into_iter().find(|named| named.is_first)?;
    let access = read_node(&state.handle, |it| CellAccess::new(it.cells, it.node)).await.ok()?;
    let servers = servers(state, &access, false).await.ok()?;
    let server = servers.iter().find(|server| server.addr == first.addr)?;
    let mut upstream = timeout(CONNECT_TIMEOUT, server.connect()).await.ok()?.ok()?;
    let (head, ()) = Request::new(()).into_parts();
    check_cell(&mut upstream, &head, server, &access.choice).await.ok().map(drop)
}

/// Checks that a new connection leads to the chosen cell, using the token in `head`. Returns `None` if it does.
///
/// A server that refuses the check would refuse the client's request, too. The refusal is then returned as the answer
/// to that request, so that a wrong token counts as a single guess.
pub(super) async fn check_cell(
    upstream: &mut Upstream,
    head: &Parts,
    server: &CellServer<'_>,
    choice: &CellChoice,
) -> Result<Option<Response>, ConnectError> {
    let ask = async {
        let sent = upstream.send(&check_head(head, "/v1/agent/self"), Body::empty()).await;
        let mut response = sent.map_err(|error| match error.is_tls_failure {
            true => ConnectError::Tls(error.reason),
            false => ConnectError::Other(error.reason),
        })?;
        note_response(choice, server.addr, &mut response);
        if is_refusal(response.status()) || response.status() == StatusCode::TOO_MANY_REQUESTS {
            return Ok(Some(response));
        }
        let text = to_bytes(response.into_body(), DESCRIPTION_LEN_MAX).await.unwrap_or_default();
        let description: Value = serde_json::from_slice(&text).unwrap_or_default();
        let tags = &description["Meta"];
        let Some(cell) = tags[SERVED_CELL].as_str() else {
            return Err(ConnectError::Other("it has not joined a cell".to_owned()));
        };
        match choice.match_or_choose(cell, tags[LOST_CELL].as_str()) {
            CellMatch::Same => {}
            // The idle connections lead to servers of the lost cell.
            CellMatch::Successor => server.state.upstreams.clear(),
            CellMatch::Other => return Err(ConnectError::OtherCell),
        }
        upstream.wait_until_idle().await;
        Ok(None)
    };
    timeout(CHECK_TIMEOUT, ask).await.unwrap_or_else(|_| {
        choice.note_status(server.addr, ServerStatus::Unresponsive);
        Err(ConnectError::Other("it does not answer".to_owned()))
    })
}
