//! The permissions that commands and published messages need. The server decides which client has them.
//!
//! Suppose a client may read keys that begin with `shop/`, and write keys that begin with `report/`.
//! `SUNIONSTORE report/all shop/a shop/b` needs to write its first key and to read the others, so the client may call
//! it. `KEYS *` is allowed too, but the server must execute it with [`run_filtered`](crate::data::run_filtered). The
//! client may also subscribe to `__keyevent@0__:del`, and [`message_need`] then withholds the events of other keys.
//!
//! ```
//! use rumormill_redis::access::{self, Need};
//! use rumormill_redis::data::COMMANDS;
//! use rumormill_redis::reply::Fault;
//!
//! let mut require = |need: Need<'_>| match need {
//!     Need::Read(key) if key.starts_with(b"shop/") => Ok(()),
//!     Need::Write(key) if key.starts_with(b"report/") => Ok(()),
//!     _ => Err(Fault::new("NOPERM", "this client may only summarize the shop")),
//! };
//! let words = ["sunionstore", "report/all", "shop/a", "shop/b"].map(Into::into);
//! access::check(COMMANDS.find(&words)?, &words, &mut require)?;
//! # Ok::<(), Fault>(())
//! ```

use bytes::Bytes;

use crate::commands::{Command, CommandKind, Rule};
use crate::data::{sort_keys, stream_keys};
use crate::reply::{Fault, Reply};

/// A permission. Channels count as keys. A server must deny a variant that it does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Need<'a> {
    /// Reading this key and all keys that begin with it. The empty key therefore stands for all keys.
    Read(&'a [u8]),
    /// Changing this key.
    Write(&'a [u8]),
    /// Reading at least one key.
    ReadSome,
    /// Changing at least one key.
    WriteSome,
    /// Changing all keys.
    WriteAll,
    /// Seeing the state of the server and of its clients.
    Status,
    /// Changing the server, or the connections of other clients.
    Operate,
    /// Having no restrictions at all. A command needs this if it has no rule.
    Unrestricted,
}

/// The user of a connection, at a server that has more users than `default`.
pub trait Identity {
    /// Checks the credentials of an `AUTH` command. If they are valid, switches the connection to that user.
    ///
    /// `is_password` tells whether `secret` equals the server's password. It is `None` if the server has no password.
    ///
    /// Returns whether the credentials are valid, or `None` if the server does not require authentication.
    fn authenticate(
        &mut self,
        user: Option<&[u8]>,
        secret: &[u8],
        is_password: Option<bool>,
    ) -> Option<bool>;

    /// Returns whether the user has a permission.
    fn may(&self, need: Need<'_>) -> bool;
}

/// The only user of a server that has at most a password. This user may do everything.
pub(crate) struct DefaultUser;

impl Identity for DefaultUser {
    fn authenticate(
        &mut self,
        user: Option<&[u8]>,
        _: &[u8],
        is_password: Option<bool>,
    ) -> Option<bool> {
        is_password.map(|is_right| is_right && user.is_none_or(|user| user == b"default"))
    }

    fn may(&self, _: Need<'_>) -> bool {
        true
    }
}

/// Calls `require` with each permission that a call needs. `command` must be the one that was
/// [found](crate::commands::Commands::find) for `words`. A command whose keys have fixed positions allocates nothing.
///
/// # Errors
///
/// The first error of `require`, or the arguments are so wrong that the keys cannot be found.
pub fn check<'a, R>(
    command: &Command<R>,
    words: &'a [Bytes],
    require: &mut dyn FnMut(Need<'a>) -> Result<(), Fault>,
) -> Result<(), Fault> {
    match command.rule {
        Rule::ReadKeys => command.visit_keys(words, &mut |key| require(Need::Read(key))),
        Rule::WriteKeys => command.visit_keys(words, &mut |key| require(Need::Write(key))),
        Rule::Store => {
            let mut is_first = true;
            command.visit_keys(words, &mut |key| {
                let is_destination = core::mem::take(&mut is_first);
                require(if is_destination { Need::Write(key) } else { Need::Read(key) })
            })
        }
        Rule::Script => {
            require(Need::ReadSome)?;
            command.visit_keys(words, &mut |key| require(Need::Read(key)))
        }
        rule => list_needs(rule, command.kind, words)?.into_iter().try_for_each(require),
    }
}

/// Returns the only permission that a call needs, if the command reads or writes exactly one key. Most calls do, and this
/// is faster for them than [`check`].
#[must_use]
pub fn only_need<'a, R>(command: &Command<R>, words: &'a [Bytes]) -> Option<Need<'a>> {
    match command.rule {
        Rule::ReadKeys => command.only_key(words).map(|key| Need::Read(key)),
        Rule::WriteKeys => command.only_key(words).map(|key| Need::Write(key)),
        _ => None,
    }
}

/// Lists the permissions that a call needs, for commands whose keys cannot be found from the usage line alone.
///
/// If a command accepts its options in any order, this function uses the command's own parser. A second parser might
/// read the options differently, and a client could exploit the difference to access a key unchecked.
fn list_needs(rule: Rule, kind: CommandKind, words: &[Bytes]) -> Result<Vec<Need<'_>>, Fault> {
    let is_write = kind == CommandKind::Write;
    Ok(match rule {
        Rule::Open => Vec::new(),
        Rule::Copy => vec![Need::Read(&words[1]), Need::Write(&words[2])],
        Rule::Sort => {
            let (sources, destination) = sort_keys(words, is_write)?;
            sources.into_iter().map(Need::Read).chain(destination.map(Need::Write)).collect()
        }
        Rule::Radius(first_option) => {
            let (mut needs, mut options) =
                (vec![Need::Read(&words[1])], words[first_option..].iter());
            let stores = |word: &Bytes| {
                word.eq_ignore_ascii_case(b"store") || word.eq_ignore_ascii_case(b"storedist")
            };
            while options.any(stores) {
                needs.extend(options.next().map(|key| Need::Write(key)));
            }
            needs
        }
        Rule::Streams => {
            let keys = stream_keys(words)?.iter();
            keys.map(|key| if is_write { Need::Write(key) } else { Need::Read(key) }).collect()
        }
        Rule::ListKeys | Rule::ReadSome => vec![Need::ReadSome],
        Rule::ReadAll => vec![Need::Read(b"")],
        Rule::WriteAll => vec![Need::WriteAll],
        Rule::Publish => vec![Need::Write(&words[1])],
        Rule::Subscribe => {
            // Sentinel clients subscribe to events such as `+sdown` when they connect. Messages that other clients
            // publish under such a name are still checked when they are delivered.
            let is_sentinel_event = |name: &Bytes| matches!(name.first(), Some(b'+' | b'-'));
            let channels = words[1..].iter().filter(|name| !is_sentinel_event(name));
            channels.map(|name| channel_need(name)).collect()
        }
        Rule::CountSubscribers => words[2..].iter().map(|name| channel_need(name)).collect(),
        Rule::Status => vec![Need::Status],
        Rule::Operate => vec![Need::Operate],
        Rule::Missing | Rule::ReadKeys | Rule::WriteKeys | Rule::Store | Rule::Script => {
            vec![Need::Unrestricted]
        }
    })
}

/// Lists what a call may change, for an audit log. For a script these are its declared keys, or [`Need::WriteSome`] if
/// it declares none.
#[must_use]
pub fn changes<'a, R>(command: &Command<R>, words: &'a [Bytes]) -> Vec<Need<'a>> {
    let is_writing_script = command.rule == Rule::Script && command.kind == CommandKind::Write;
    let mut changes = Vec::new();
    // A call whose keys cannot be found fails, and changes nothing.
    let _ = check(command, words, &mut |need| {
        match need {
            Need::Read(key) if is_writing_script => changes.push(Need::Write(key)),
            Need::Write(_) | Need::WriteAll | Need::Operate => changes.push(need),
            _ => {}
        }
        Ok(())
    });
    if is_writing_script && changes.is_empty() {
        changes.push(Need::WriteSome);
    }
    changes
}

/// Returns the permission that a client needs to run `command` without further checks during execution.
///
/// If the client lacks this permission, the caller must filter the keys that the command lists, or check each command
/// that a script runs. Returns `None` if [`check`] suffices for every client.
#[must_use]
pub const fn unsupervised_need<R>(command: &Command<R>) -> Option<Need<'static>> {
    match command.rule {
        Rule::ListKeys => Some(Need::Read(b"")),
        Rule::Script => Some(Need::WriteAll),
        _ => None,
    }
}

/// Returns the permission that a subscriber needs to receive a message of [`Topics`](crate::topics::Topics). Returns
/// `None` for the confirmation of a subscription, and for Sentinel's announcement of a new leader.
#[must_use]
pub fn message_need(message: &Reply) -> Option<Need<'_>> {
    let Reply::Push(parts) = message else { return None };
    let [.., Reply::Bytes(channel), Reply::Bytes(payload)] = &parts[..] else { return None };
    if strip_notification_prefix(channel, KEYEVENT).is_some() {
        return Some(Need::Read(payload));
    }
    (channel != "+switch-master").then(|| channel_need(channel))
}

/// Start of a channel whose name ends with a key, and whose messages are events.
const KEYSPACE: &[u8] = b"__keyspace@";
/// Start of a channel whose name ends with an event, and whose messages are keys.
const KEYEVENT: &[u8] = b"__keyevent@";

/// Returns the permission that a client needs to subscribe to a channel, or to see its name.
pub(crate) fn channel_need(channel: &[u8]) -> Need<'_> {
    if strip_notification_prefix(channel, KEYEVENT).is_some() {
        return Need::ReadSome;
    }
    Need::Read(strip_notification_prefix(channel, KEYSPACE).unwrap_or(channel))
}

/// Returns the rest of a channel's name after a prefix such as `__keyspace@0__:`.
fn strip_notification_prefix<'a>(channel: &'a [u8], start: &[u8]) -> Option<&'a [u8]> {
    let rest = channel.strip_prefix(start)?;
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    rest[digits..].strip_prefix(b"__:")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{CommandHandler, CommandSpec, Commands, Groups};
    use crate::words::words;

    #[derive(Clone, Copy)]
    struct NoHandler;
    impl CommandHandler for NoHandler {}

    #[test]
    fn a_command_without_a_rule_is_only_for_unrestricted_clients() {
        const OWN: Groups = &[(
            "own",
            &[
                CommandSpec::new("debug key", CommandKind::Other, ""),
                CommandSpec::new("wipe", CommandKind::Write, ""),
            ],
        )];
        let commands = Commands::new(OWN, &[("debug", NoHandler), ("wipe", NoHandler)]);
        for call in ["debug a", "wipe"].map(words) {
            let mut needs = Vec::new();
            let checked = check(commands.find(&call).unwrap(), &call, &mut |need| {
                needs.push(need);
                Ok(())
            });
            assert_eq!((checked, needs), (Ok(()), vec![Need::Unrestricted]));
        }
    }
}
