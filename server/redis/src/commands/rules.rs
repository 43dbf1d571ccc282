//! The access rule of each command. [`access`](crate::access) applies a rule to the words of a call.

use super::CommandKind;

/// The permissions that the calls of a command need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// None. The command concerns the client's own connection, or libraries send it when they connect.
    Open,
    /// Reading each key.
    ReadKeys,
    /// Writing each key.
    WriteKeys,
    /// Writing the first key, and reading the others.
    Store,
    /// Reading the first key, and writing the second one.
    Copy,
    /// Reading the key and all keys that its patterns can name, and writing the key after `STORE`.
    Sort,
    /// Reading the key, and writing the key after `STORE` or `STOREDIST`. The options begin at this position.
    Radius(usize),
    /// Reading each key after `STREAMS`, or writing it if a consumer group reads.
    Streams,
    /// Reading each declared key. The commands that the script calls are checked when it runs.
    Script,
    /// Reading some key. The reply lists only readable keys.
    ListKeys,
    /// Reading some key.
    ReadSome,
    /// Reading all keys.
    ReadAll,
    /// Writing all keys.
    WriteAll,
    /// Writing the channel.
    Publish,
    /// Reading each channel.
    Subscribe,
    /// Reading each channel after the subcommand.
    CountSubscribers,
    /// Seeing the state of the server.
    Status,
    /// Changing the server, or the connections of other clients.
    Operate,
    /// The command has no rule, so only clients without restrictions may call it.
    Missing,
}

/// Commands whose rule does not follow from their kind and their keys. This includes those that nodes and cells add.
#[rustfmt::skip]
const RULES: &[(Rule, &str)] = &[
    (Rule::Open,
        "auth hello ping echo quit reset select readonly readwrite multi exec discard unwatch wait waitaof info role \
         time lastsave config|get cluster|info client|getname client|id client|info client|no-evict client|no-touch \
         client|reply client|setinfo client|setname command|count command|docs command|getkeys command|info \
         command|list sentinel|get-master-addr-by-name sentinel|master sentinel|masters sentinel|replicas \
         sentinel|sentinels sentinel|slaves unsubscribe punsubscribe sunsubscribe"),
    // Without a subcommand, these only describe commands.
    (Rule::Open, "client cluster command config function gossip memory object pubsub script sentinel slowlog xgroup xinfo"),
    // A pattern can match any channel, so each message is checked when it is delivered.
    (Rule::Open, "psubscribe"),
    (Rule::ReadKeys, "watch gossip|key"),
    (Rule::Store, "bitop geosearchstore pfmerge sdiffstore sinterstore sunionstore zdiffstore zinterstore zrangestore zunionstore"),
    (Rule::Copy, "copy"),
    (Rule::Sort, "sort sort_ro"),
    (Rule::Radius(6), "georadius"),
    (Rule::Radius(5), "georadiusbymember"),
    (Rule::Streams, "xread xreadgroup"),
    (Rule::Script, "eval eval_ro evalsha evalsha_ro fcall fcall_ro"),
    (Rule::ListKeys, "keys randomkey scan"),
    (Rule::ReadSome, "script|exists script|load function|stats pubsub|channels pubsub|numpat pubsub|shardchannels"),
    // The slow log and the code of libraries can contain any client's keys and values.
    (Rule::ReadAll, "dbsize slowlog|get function|dump function|list"),
    // A function runs with the permissions of its caller, so whoever can replace it can reach every key.
    (Rule::WriteAll, "flushall flushdb swapdb function|delete function|flush function|load function|restore"),
    (Rule::Publish, "publish spublish"),
    (Rule::Subscribe, "subscribe ssubscribe"),
    (Rule::CountSubscribers, "pubsub|numsub pubsub|shardnumsub"),
    (Rule::Status, "client|list memory|doctor slowlog|len gossip|digest gossip|health gossip|members"),
    (Rule::Operate, "bgrewriteaof bgsave save shutdown client|kill client|unblock config|set function|kill script|flush slowlog|reset"),
];

impl Rule {
    /// Finds the rule of a command when the table of commands is built.
    pub(super) fn find(name: &str, kind: CommandKind, has_keys: bool) -> Self {
        let listed = RULES.iter().find(|(_, names)| names.split(' ').any(|other| other == name));
        match (listed, kind) {
            (Some((rule, _)), _) => *rule,
            (None, CommandKind::Read) if has_keys => Self::ReadKeys,
            (None, CommandKind::Write) if has_keys => Self::WriteKeys,
            (None, _) => Self::Missing,
        }
    }
}
