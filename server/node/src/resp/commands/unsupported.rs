//! Errors for Redis commands that nodes do not support, each with the reason.

use bytes::Bytes;
use kv_status::member_role::redis_of_cell;
use rumormill::Node;
use rumormill_redis::commands::Command;
use rumormill_redis::reply::Fault;
use rumormill_redis::words::option;

use super::Handler;

pub(super) const ONE_DATABASE: &str = "there is only database 0";

/// Returns the error for a command that only cells support.
pub(super) fn needs_cell(name: &Bytes, node: &Node) -> Fault {
    let name = option(name);
    let reason = match name.as_str() {
        "FCALL" | "FCALL_RO" | "FUNCTION" => "needs libraries on which all servers agree",
        "DUMP" | "RESTORE" => "uses Redis' serialization format, which nodes do not support",
        "MOVE" | "SWAPDB" => "needs several databases, and a node has one",
        "SPUBLISH" => "is for sharded Pub/Sub, which nodes do not support",
        // List indexes are only meaningful if all nodes agree on one order.
        _ => "needs one order for all nodes, as lists and streams do",
    };
    format!("{name} {reason}: {}", recommend_cell(node)).into()
}

/// Returns the error for a command that needs cache mode. Two nodes may execute such a command at the same time, each on
/// its own replica. That breaks locks, queues and sums, but is harmless in a cache.
///
/// The cell comes first, because only a cell makes the command correct. `--cache` merely allows the command, and also
/// lets a node answer before it has the keys of the others.
pub(super) fn needs_cache(command: &str, node: &Node) -> Fault {
    format!(
        "{command} is evaluated on one node, so two nodes may decide differently or lose a write: {}, or start the \
         nodes with --cache if that is acceptable, but note that a cache may miss keys",
        recommend_cell(node)
    )
    .into()
}

/// Returns the advice to use a cell, with the address of a server if the node knows one.
fn recommend_cell(node: &Node) -> String {
    let example = redis_of_cell(node).map(|addr| format!(", such as {addr}")).unwrap_or_default();
    format!("ask a server of kv-demo cell{example}")
}

/// Rejects commands that need cache mode. Runs before a command is queued by `MULTI`; otherwise the rest of the
/// transaction would still execute.
pub(super) fn reject_cache_only(
    command: &Command<Handler>,
    words: &[Bytes],
    node: &Node,
) -> Result<(), Fault> {
    if matches!(command.run, Handler::Cache(_)) {
        return Err(needs_cache(&command.name.replace('|', " ").to_ascii_uppercase(), node));
    }
    match find_cache_option(command.name, words) {
        Some(word) => {
            let name = command.name.to_ascii_uppercase();
            Err(needs_cache(&format!("{name} {}", option(word)), node))
        }
        None => Ok(()),
    }
}

/// Returns the first option that makes a command's effect or reply depend on the local replica.
fn find_cache_option<'a>(command: &str, words: &'a [Bytes]) -> Option<&'a Bytes> {
    let is_among = |word: &Bytes, names: &[&str]| {
        names.iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    match command {
        "set" => words.iter().skip(3).find(|word| is_among(word, &["NX", "XX", "GET"])),
        // The options end at the first number. Later words are data, and a member may well be called `NX`.
        "zadd" | "geoadd" => {
            let first = words.iter().skip(2).find(|word| !is_among(word, &["CH", "INCR"]));
            first.filter(|word| is_among(word, &["NX", "XX", "GT", "LT"]))
        }
        _ => None,
    }
}
