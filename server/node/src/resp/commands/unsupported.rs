//! Errors for Redis commands that nodes do not support, each with the reason.

use bytes::Bytes;
use kv_config::member_role::redis_of_cell;
use rumormill::Node;
use rumormill_redis::reply::Fault;
use rumormill_redis::words::option;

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
    let example = redis_of_cell(node).map(|addr| format!(", such as {addr}")).unwrap_or_default();
    format!("{name} {reason}: ask a server of kv-demo cell{example}").into()
}

/// Returns the error for a conditional command outside cache mode. Two nodes may decide differently at the same time,
/// which breaks locks but is harmless in a cache.
pub(super) fn needs_cache(command: &str) -> Fault {
    format!(
        "{command} is evaluated on one node, and two nodes may decide differently: start the nodes with --cache if \
         that is acceptable, or ask a server of kv-demo cell"
    )
    .into()
}

/// Rejects commands that need cache mode. Runs before a command is queued by `MULTI`; otherwise the rest of the
/// transaction would still execute.
pub(super) fn reject_cache_only(
    name: &str,
    is_cache_only: bool,
    words: &[Bytes],
) -> Result<(), Fault> {
    if is_cache_only {
        return Err(needs_cache(&name.replace('|', " ").to_ascii_uppercase()));
    }
    let mut options = words.iter().skip(3).filter(|_| name == "set");
    let is_condition =
        |word: &Bytes| [b"NX", b"XX"].iter().any(|it| word.eq_ignore_ascii_case(*it));
    match options.find(|word| is_condition(word)) {
        Some(condition) => Err(needs_cache(&format!("SET {}", option(condition)))),
        None => Ok(()),
    }
}
