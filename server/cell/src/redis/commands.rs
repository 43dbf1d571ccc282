//! The table that maps each Redis command to its handler, and the commands that do not access the data.

use std::sync::LazyLock;

use bytes::Bytes;
use kv_common::access::RedisCaller;
use rumormill_redis::commands::{
    Command, CommandHandler, CommandKind, CommandSpec, Commands, EXPLAINED, Groups,
};
use rumormill_redis::reply::{Fault, OK, Reply};
use rumormill_redis::session::Session;
use rumormill_redis::session::commands::{self as session, SessionCommand};
use rumormill_redis::words::number;
use rumormill_redis::{data, pages};

use super::introspection::{self, CellView};
use super::{Outcome, SharedState, durability};
use crate::serve::SlowCommand;

/// Specifies where and how a command is executed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Handler {
    /// Runs on the dataset: on this server if all commands pipelined with it only read, and otherwise on the leader.
    Data,
    /// Runs on the dataset, always on the leader.
    Leader,
    /// Handled by the connection's `Session`, which is shared code with the Redis port of a node.
    Session(SessionCommand),
    /// `READONLY` and `READWRITE`.
    ReadOnly(bool),
    Exec,
    Watch,
    /// `SUBSCRIBE`, `UNSUBSCRIBE`, and their pattern and shard variants.
    Subscription {
        is_subscribe: bool,
    },
    /// `CLIENT UNBLOCK`.
    Unblock,
    /// Runs immediately on this server, without the dataset.
    Local(fn(&[Bytes], &SharedState) -> Outcome),
    /// Runs on this server, and reads the cell's status, such as its leader and members.
    Inspect(fn(&[Bytes], &CellView<'_>) -> Outcome),
    /// Answered from the command table: `COMMAND`, and the `HELP` subcommands.
    Help,
    /// Refused with this reason.
    Refuse(&'static str),
}

impl CommandHandler for Handler {
    fn refusal(&self) -> Option<&'static str> {
        if let Self::Refuse(reason) = self { Some(reason) } else { None }
    }
}

const CELL_COMMANDS: Groups = &[
    (
        "cluster",
        &[
            CommandSpec::new(
                "cluster subcommand...",
                CommandKind::Other,
                "Redis Cluster commands.",
            ),
            CommandSpec::new(
                "cluster|info",
                CommandKind::Other,
                "Reports that cluster mode is disabled.",
            ),
            CommandSpec::new(
                "readonly",
                CommandKind::Other,
                "Allows stale reads from this server.",
            ),
            CommandSpec::new("readwrite", CommandKind::Other, "Makes reads linearizable again."),
        ],
    ),
    (
        "sentinel",
        &[
            CommandSpec::new(
                "sentinel subcommand...",
                CommandKind::Other,
                "Redis Sentinel commands.",
            ),
            CommandSpec::new(
                "sentinel|get-master-addr-by-name name",
                CommandKind::Other,
                "Returns the leader's address.",
            ),
            CommandSpec::new("sentinel|master name", CommandKind::Other, "Describes the leader."),
            CommandSpec::new("sentinel|masters", CommandKind::Other, "Describes the leader."),
            CommandSpec::new(
                "sentinel|replicas name",
                CommandKind::Other,
                "Describes the followers.",
            ),
            CommandSpec::new(
                "sentinel|sentinels name",
                CommandKind::Other,
                "Describes the followers.",
            ),
            CommandSpec::new(
                "sentinel|slaves name",
                CommandKind::Other,
                "Describes the followers.",
            ),
        ],
    ),
];

const SUBSCRIBE: Handler = Handler::Subscription { is_subscribe: true };
const UNSUBSCRIBE: Handler = Handler::Subscription { is_subscribe: false };

static COMMANDS: LazyLock<Commands<Handler>> = LazyLock::new(|| {
    use Handler::{Help, Inspect, Local, Refuse};
    let own = [
        ("bgrewriteaof", Local(durability::bgrewriteaof)),
        ("bgsave", Local(durability::bgsave)),
        ("client|unblock", Handler::Unblock),
        ("cluster", Help),
        ("cluster|info", Local(|_, _| Ok(Reply::word("cluster_enabled:0\r\n")))),
        ("config|get", Inspect(introspection::config_get)),
        ("config|set", Local(config_set)),
        ("exec", Handler::Exec),
        ("info", Inspect(introspection::info)),
        ("lastsave", Local(durability::lastsave)),
        ("psubscribe", SUBSCRIBE),
        ("publish", Handler::Leader),
        ("punsubscribe", UNSUBSCRIBE),
        ("readonly", Handler::ReadOnly(true)),
        ("readwrite", Handler::ReadOnly(false)),
        ("role", Inspect(introspection::role)),
        ("save", Inspect(durability::save)),
        ("sentinel", Help),
        ("sentinel|get-master-addr-by-name", Inspect(introspection::sentinel_master_addr)),
        ("sentinel|master", Inspect(introspection::sentinel_master)),
        ("sentinel|masters", Inspect(introspection::sentinel_masters)),
        ("sentinel|replicas", Inspect(introspection::sentinel_replicas)),
        ("sentinel|sentinels", Inspect(introspection::sentinel_replicas)),
        ("sentinel|slaves", Inspect(introspection::sentinel_replicas)),
        ("shutdown", Refuse("is not supported: stop the server's process instead")),
        ("slowlog", Help),
        ("slowlog|get", Local(slowlog_get)),
        ("slowlog|len", Local(|_, shared| Ok(Reply::count(shared.stats.slow_commands().len())))),
        ("slowlog|reset", Local(reset_slow_log)),
        ("spublish", Handler::Leader),
        ("ssubscribe", SUBSCRIBE),
        ("subscribe", SUBSCRIBE),
        ("sunsubscribe", UNSUBSCRIBE),
        ("time", Inspect(introspection::time)),
        ("unsubscribe", UNSUBSCRIBE),
        ("wait", Inspect(durability::wait)),
        ("waitaof", Inspect(durability::waitaof)),
        ("watch", Handler::Watch),
    ];
    let explained = EXPLAINED.iter().map(|name| (*name, Help));
    let session = session::commands().into_iter().map(|(name, run)| (name, Handler::Session(run)));
    let own: Vec<_> = own.into_iter().chain(explained).chain(session).collect();
    let data = data::handlers().filter(|(name, _)| own.iter().all(|(other, _)| other != name));
    let data = data.map(|(name, _)| (name, Handler::Data));
    let all = own.iter().copied().chain(data);
    #[cfg(feature = "scripts")]
    let all =
        all.chain(rumormill_redis::scripts::Scripts::names().map(|name| (name, Handler::Leader)));
    Commands::new(CELL_COMMANDS, &all.collect::<Vec<_>>())
});

/// Looks up a command, and checks that the client's access rules and connection state allow it.
pub(super) fn find(
    words: &[Bytes],
    session: &Session,
    caller: &mut RedisCaller,
) -> Result<&'static Command<Handler>, Fault> {
    let command = COMMANDS.find(words)?;
    caller.permit(session, command, words)?;
    if session.is_in_transaction()
        && command.kind != CommandKind::Transaction
        && !is_allowed_in_transaction(command)
    {
        return Err("Command not allowed inside a transaction".into());
    }
    Ok(command)
}

/// Returns whether a command may be queued inside `MULTI`. The commands that may not would take effect before the
/// leader has decided whether the transaction runs.
fn is_allowed_in_transaction(command: &Command<Handler>) -> bool {
    match command.run {
        // `SAVE` would report the transaction's writes as durable before they have been executed.
        _ if command.name == "save" => false,
        Handler::Data
        | Handler::Leader
        | Handler::Local(_)
        | Handler::Inspect(_)
        | Handler::Help => true,
        Handler::Session(session) => !session.is_barrier || command.name == "select",
        _ => false,
    }
}

/// Replies to a command that needs no data and changes nothing.
pub(super) fn run_local(
    command: &Command<Handler>,
    words: &[Bytes],
    shared: &SharedState,
) -> Outcome {
    let name = || command.name.replace('|', " ").to_ascii_uppercase();
    match command.run {
        // The table also lists the subcommands of data commands.
        Handler::Help => COMMANDS.explain(words),
        Handler::Local(run) => run(words, shared),
        Handler::Refuse(reason) => Err(format!("{} {reason}", name()).into()),
        _ => Err(format!("{} is not allowed inside a transaction", name()).into()),
    }
}

fn config_set(words: &[Bytes], shared: &SharedState) -> Outcome {
    let flags = pages::set_config(words, "kv-demo cell")?;
    shared.pubsub.subscribe(|topics| topics.tell_events(flags));
    Ok(OK)
}

// ── Slow commands ───────────────────────────────────────────────────────────────────────────────

fn slowlog_get(words: &[Bytes], shared: &SharedState) -> Outcome {
    let count = match words.get(2).map(|word| number(word)).transpose()?.unwrap_or(10) {
        -1 => usize::MAX,
        count => {
            usize::try_from(count).map_err(|_| "count should be greater than or equal to -1")?
        }
    };
    let entry = |slow: SlowCommand| {
        let SlowCommand { number, at, duration, words } = slow;
        let integer = |number: u128| Reply::Number(i64::try_from(number).unwrap_or(i64::MAX));
        // The client's address and name stay empty: the server that executes a command does not know them.
        Reply::List(vec![
            integer(number.into()),
            integer(at.as_secs().into()),
            integer(duration.as_micros()),
            Reply::List(words.into_iter().map(Reply::Bytes).collect()),
            Reply::text(""),
            Reply::text(""),
        ])
    };
    Ok(Reply::List(shared.stats.slow_commands().into_iter().take(count).map(entry).collect()))
}

fn reset_slow_log(_: &[Bytes], shared: &SharedState) -> Outcome {
    shared.stats.reset_slow_log();
    Ok(OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_the_manual() {
        let manual = include_str!("../../../../docs/reference/redis.md");
        for command in COMMANDS.iter() {
            let name = command.name.split('|').next().unwrap().to_ascii_uppercase();
            let is_own = !matches!(command.run, Handler::Data | Handler::Leader);
            assert!(!is_own || manual.contains(&format!("`{name}")), "{name}");
        }
    }
}
