//! Copies from the event loop what answers need beside the catalog: the leader, and the members' coordinates.

use std::time::Duration;

use kv_status::answers::{KnownLeader, LeaderQuery};
use rumormill_mio::{Handle, HandleError};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::near::{Coordinates, REFRESH_INTERVAL};
use super::resolver::DnsResolver;
use crate::node::command::Command;

/// Pause before the event loop is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Keeps the resolver's leader up to date until the node's event loop ends.
pub(super) async fn follow_leader(resolver: &DnsResolver, handle: &Handle<Command>) {
    let mut known = KnownLeader::default();
    loop {
        let (reply, answer) = oneshot::channel();
        let command =
            Command::Leader { question: LeaderQuery::default(), known: known.clone(), reply };
        if let Err(HandleError::Stopped(_)) = handle.send(command) {
            return;
        }
        if let Ok(Ok(view)) = answer.await {
            known = KnownLeader::from(&view);
            resolver.set_leader(view.leader);
        } else {
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Keeps the resolver's coordinates up to date until the node's event loop ends.
pub(super) async fn follow_coordinates(resolver: &DnsResolver, handle: &Handle<Command>) {
    loop {
        let (reply, answer) = oneshot::channel();
        let command =
            Command::Inspect(Box::new(|snapshot| drop(reply.send(Coordinates::of(snapshot.node)))));
        if let Err(HandleError::Stopped(_)) = handle.send(command) {
            return;
        }
        if let Ok(coordinates) = answer.await {
            resolver.set_coordinates(coordinates);
        }
        sleep(REFRESH_INTERVAL).await;
    }
}
