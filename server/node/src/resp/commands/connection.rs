//! Commands about the connection, which all servers execute alike.

use bytes::Bytes;
use kv_common::guard::on_wrong_password;
use rumormill_redis::session::commands::{Server, SessionCommand};

use super::super::session::{CommandEnv, Session, SharedState};
use super::Outcome;

/// Number of databases that a node has.
const DATABASES: u8 = 1;

pub(super) fn run(
    command: SessionCommand,
    words: &[Bytes],
    session: &mut Session,
    env: &mut CommandEnv<'_>,
) -> Outcome {
    let SharedState { password, clients, topics, .. } = &mut *env.shared;
    let mut server = Server {
        now_ms: env.now.steady_ms,
        check_password: &|word| password.as_ref().map(|password| password.matches(word)),
        on_wrong_password,
        clients,
        topics,
        // Every node accepts writes.
        role: "master",
        databases: DATABASES,
    };
    session.run(command, words, &mut server)
}

pub(super) fn select(words: &[Bytes], session: &mut Session) -> Outcome {
    session.select(words, DATABASES)
}
