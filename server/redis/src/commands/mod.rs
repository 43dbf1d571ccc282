//! Specifications of commands, and the table of the commands that a server supports.

mod help;
mod keys;
mod rules;
mod table;
pub mod usage;

use bytes::Bytes;

use crate::reply::Fault;
use crate::words::{SHOWN_MAX, SYNTAX, shown};
use keys::{KeyPositions, find_keys};
pub(crate) use rules::Rule;
use usage::Usage;

pub use table::{CommandKind, CommandSpec, Groups};

/// Execution of a command at a server.
pub trait CommandHandler {
    /// Reason why the server refuses this command, as the end of a sentence. `None`: the command is supported.
    fn refusal(&self) -> Option<&'static str> {
        None
    }
}

/// Commands that every server executes with [`Commands::explain`].
pub const EXPLAINED: &[&str] = &[
    "client",
    "command",
    "command|count",
    "command|docs",
    "command|getkeys",
    "command|info",
    "command|list",
    "config",
    "pubsub",
];

/// Command of a server.
#[derive(Debug)]
pub struct Command<R> {
    /// Name in lower case. A subcommand is written as `client|id`.
    pub name: &'static str,
    /// Kind of the command.
    pub kind: CommandKind,
    /// Whether the command is refused when the memory is full: Redis' flag `denyoom`.
    pub needs_memory: bool,
    /// Execution at this server.
    pub run: R,
    pub(crate) rule: Rule,
    group: &'static str,
    usage: Usage,
    /// Number of words in the name.
    name_words: usize,
    key_positions: KeyPositions,
    /// Number of words, including the name. If negative, it is the minimum.
    arity: i64,
    summary: &'static str,
    /// Whether the command has subcommands.
    has_subcommands: bool,
}

impl<R> Command<R> {
    fn new(group: &'static str, spec: &CommandSpec, run: R) -> Self {
        let (name, rest) = spec.usage.split_once(' ').unwrap_or((spec.usage, ""));
        let usage = Usage::read(rest);
        let (least, has_more) = usage.words();
        let name_words = name.split('|').count();
        let key_positions = KeyPositions::new(&usage.0, name_words);
        let arity = i64::try_from(least + name_words).unwrap_or(i64::MAX);
        let arity = if has_more { -arity } else { arity };
        let CommandSpec { kind, needs_memory, summary, .. } = *spec;
        let has_keys = key_positions.first > 0 || key_positions.has_movable;
        Self {
            name,
            kind,
            needs_memory,
            run,
            rule: Rule::find(name, kind, has_keys),
            group,
            usage,
            name_words,
            key_positions,
            arity,
            summary,
            has_subcommands: false,
        }
    }

    /// Keys among the words of a call, as `COMMAND GETKEYS` reports them.
    pub fn keys<'a>(&self, words: &'a [Bytes]) -> impl Iterator<Item = &'a Bytes> + use<'a, R> {
        let (fixed, found) = match self.may_be_keys(words) {
            arguments if self.key_positions.has_movable => {
                (&[][..], find_keys(&self.usage.0, arguments))
            }
            span => (span, None),
        };
        fixed.iter().step_by(self.key_positions.step.max(1)).chain(found.into_iter().flatten())
    }

    /// Returns the key of a command that always takes exactly one key.
    pub(crate) fn only_key<'a>(&self, words: &'a [Bytes]) -> Option<&'a Bytes> {
        let KeyPositions { first, last, has_movable, .. } = self.key_positions;
        words.get(first).filter(|_| first > 0 && last == first.cast_signed() && !has_movable)
    }

    /// Calls `visit` for each of the [keys](Self::keys). An invalid `numkeys` is an error here, so that a check of
    /// permissions never passes because it found no keys.
    pub(crate) fn visit_keys<'a>(
        &self,
        words: &'a [Bytes],
        visit: &mut dyn FnMut(&'a Bytes) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let span = self.may_be_keys(words);
        if self.key_positions.has_movable {
            return find_keys(&self.usage.0, span).ok_or(SYNTAX)?.into_iter().try_for_each(visit);
        }
        let mut position = 0;
        while let Some(key) = span.get(position) {
            visit(key)?;
            position += self.key_positions.step.max(1);
        }
        Ok(())
    }

    /// Words of a call that may be keys: all [keys](Self::keys), and perhaps other arguments. Needs no search.
    #[must_use]
    pub fn may_be_keys<'a>(&self, words: &'a [Bytes]) -> &'a [Bytes] {
        if self.key_positions.has_movable {
            words.get(self.name_words..).unwrap_or_default()
        } else {
            self.key_positions.span(words)
        }
    }

    fn accepts(&self, words: usize) -> bool {
        match usize::try_from(self.arity) {
            Ok(exactly) => words == exactly,
            Err(_) => words as u64 >= self.arity.unsigned_abs(),
        }
    }
}

/// Number of slots of the index by name, which is more than twice the number of Redis' commands.
const SLOTS: usize = 1 << 10;
/// Maximum length of a name such as `client|setname`, in bytes.
const NAME_LEN_MAX: usize = 40;

/// Slot at which the search for a name starts, whatever the case of its letters.
fn first_slot(name: &[u8]) -> usize {
    let add = |sum: usize, byte: &u8| sum.wrapping_mul(31).wrapping_add(usize::from(byte | 0x20));
    name.iter().take(NAME_LEN_MAX).fold(0, add) % SLOTS
}

/// Commands of a server.
#[derive(Debug)]
pub struct Commands<R> {
    /// Sorted by name.
    all: Vec<Command<R>>,
    /// Hash table of indices into `all`. Collisions are resolved by linear probing from [`first_slot`].
    slots: Vec<Option<u16>>,
}

impl<R: Copy + CommandHandler> Commands<R> {
    /// Creates the table of the commands in `handlers`, with specifications from Redis or from the server's `own`
    /// table.
    ///
    /// # Panics
    ///
    /// If a command has no specification.
    #[must_use]
    pub fn new(own: Groups, handlers: &[(&str, R)]) -> Self {
        let groups = table::REDIS.iter().chain(own);
        let specs = groups.flat_map(|(group, specs)| specs.iter().map(move |spec| (*group, spec)));
        let mut all: Vec<Command<R>> = specs
            .filter_map(|(group, spec)| {
                let name = spec.usage.split(' ').next();
                let (_, run) = handlers.iter().find(|(known, _)| Some(*known) == name)?;
                Some(Command::new(group, spec, *run))
            })
            .collect();
        assert_eq!(all.len(), handlers.len(), "each command has one specification and one handler");
        let subcommands: Vec<&str> =
            all.iter().filter_map(|command| Some(command.name.split_once('|')?.0)).collect();
        all.iter_mut()
            .for_each(|command| command.has_subcommands = subcommands.contains(&command.name));
        all.sort_unstable_by_key(|command| command.name);
        let mut slots = vec![None; SLOTS + all.len()];
        for (index, command) in all.iter().enumerate() {
            let free =
                slots[first_slot(command.name.as_bytes())..].iter_mut().find(|it| it.is_none());
            *free.expect("there is a spare slot for each command") = u16::try_from(index).ok();
        }
        Self { all, slots }
    }

    /// All commands, including subcommands.
    pub fn iter(&self) -> impl Iterator<Item = &Command<R>> {
        self.all.iter()
    }

    /// All commands that are not subcommands.
    fn top_level(&self) -> impl Iterator<Item = &Command<R>> {
        self.iter().filter(|command| !command.name.contains('|'))
    }

    fn subcommands<'a>(
        &'a self,
        top_level: &'a Command<R>,
    ) -> impl Iterator<Item = &'a Command<R>> {
        self.iter().filter(|command| {
            command.name.contains('|') && command.name.split('|').next() == Some(top_level.name)
        })
    }

    /// Finds a command by its name, or a subcommand by `name|subcommand`. Case does not matter.
    #[must_use]
    pub fn named(&self, name: &[u8]) -> Option<&Command<R>> {
        let indices = self.slots[first_slot(name)..].iter().map_while(|slot| *slot);
        let mut candidates = indices.map(|index| &self.all[usize::from(index)]);
        candidates.find(|command| command.name.as_bytes().eq_ignore_ascii_case(name))
    }

    /// Finds the command of a call, and checks the number of its words.
    ///
    /// # Errors
    ///
    /// The command is unknown or has a wrong number of arguments. The text is that of Redis.
    pub fn find(&self, words: &[Bytes]) -> Result<&Command<R>, Fault> {
        self.classify(words).map_err(|mismatch| match mismatch {
            Mismatch::UnknownCommand => unknown(words),
            Mismatch::UnknownSubcommand { command } => {
                let (subcommand, command) = (shown(&words[1]), command.to_ascii_uppercase());
                format!("unknown subcommand '{subcommand}'. Try {command} HELP.").into()
            }
            Mismatch::WrongNumber { command } => wrong_number(&command),
        })
    }

    /// Returns the command of a call, or why the call fits none. Redis has other texts for these reasons in scripts and in
    /// `COMMAND GETKEYS`.
    pub(crate) fn classify(&self, words: &[Bytes]) -> Result<&Command<R>, Mismatch> {
        let name = words.first().map_or(&b""[..], AsRef::as_ref);
        let command = self.named(name).filter(|command| command.name_words == 1);
        let mut command = command.ok_or(Mismatch::UnknownCommand)?;
        let is_help =
            words.get(1).is_some_and(|subcommand| subcommand.eq_ignore_ascii_case(b"help"));
        if command.has_subcommands && is_help && words.len() > 2 {
            return Err(Mismatch::WrongNumber { command: format!("{}|help", command.name) });
        }
        if command.has_subcommands
            && let Some(subcommand) = words.get(1)
            && !is_help
        {
            let unknown = Mismatch::UnknownSubcommand { command: command.name };
            command = self.named(&[name, subcommand].join(&b'|')).ok_or(unknown)?;
        }
        if !command.accepts(words.len()) {
            return Err(Mismatch::WrongNumber { command: command.name.to_owned() });
        }
        Ok(command)
    }
}

/// The reason why a call fits no command.
pub(crate) enum Mismatch {
    /// No command has the first word as its name.
    UnknownCommand,
    /// The second word is no subcommand of `command`.
    UnknownSubcommand { command: &'static str },
    /// The call has too few or too many arguments for `command`.
    WrongNumber { command: String },
}

/// Error: a command has a wrong number of arguments.
#[must_use]
pub fn wrong_number(command: &str) -> Fault {
    format!("wrong number of arguments for '{command}' command").into()
}

/// Error: unknown command. The text repeats the first words, as far as they fit a line.
fn unknown(words: &[Bytes]) -> Fault {
    let mut rest = String::new();
    for word in words.iter().skip(1) {
        let room = SHOWN_MAX.saturating_sub(rest.len());
        if room > 0 {
            rest += &format!("'{}' ", shown(&word[..word.len().min(room)]));
        }
    }
    let name = words.first().map_or_else(String::new, |name| shown(name));
    format!("unknown command '{name}', with args beginning with: {rest}").into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::words::words;

    #[derive(Clone, Copy)]
    struct NoHandler;
    impl CommandHandler for NoHandler {}

    fn all_commands() -> Commands<NoHandler> {
        let specs = table::REDIS.iter().flat_map(|(_, specs)| *specs);
        let names = specs.map(|spec| (spec.usage.split(' ').next().unwrap(), NoHandler));
        Commands::new(&[], &names.collect::<Vec<_>>())
    }

    #[test]
    fn keys_are_found_wherever_the_usage_line_has_them() {
        let commands = all_commands();
        for (line, expected) in [
            ("ping a", ""),
            ("get a", "a"),
            ("mset a 1 b 2", "a b"),
            ("blpop a b 0", "a b"),
            ("smove a b member", "a b"),
            ("object encoding a", "a"),
            ("pfmerge a", "a"),
            ("bitop and and a", "and a"),
            ("eval script 1 a b c", "a"),
            ("fcall f 0 a", ""),
            ("fcall f 2 a", ""),
            ("zunionstore a 2 b c weights 1 2", "a b c"),
            ("xreadgroup noack group g streams count 1 streams a b > >", "a b"),
            ("sort a store b get store limit 0 1 store c", "a c"),
        ] {
            let words = words(line);
            let keys = commands.find(&words).unwrap().keys(&words).cloned().collect::<Vec<_>>();
            assert_eq!(keys.join(&b' '), expected.as_bytes(), "{line}");
        }
    }

    #[test]
    fn every_command_has_an_access_rule() {
        for command in all_commands().iter() {
            assert_ne!(command.rule, Rule::Missing, "add {} to `RULES`", command.name);
        }
    }

    #[test]
    fn commands_are_found_in_upper_and_lower_case() {
        let all = all_commands();
        assert!(all.all.is_sorted_by(|a, b| a.name < b.name));
        for command in all.iter() {
            let name = command.name.to_ascii_uppercase();
            assert_eq!(all.named(name.as_bytes()).unwrap().name, command.name);
        }
        for other in ["", "ge", "gett", &"a".repeat(NAME_LEN_MAX + 1)] {
            assert!(all.named(other.as_bytes()).is_none());
        }
    }
}
