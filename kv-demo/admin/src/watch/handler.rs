//! Commands that run for each membership change. Environment and input are the same as for Serf's event
//! handlers, so that a command can serve both.

use std::ffi::{OsStr, OsString};
use std::io::{self, Write as _};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kv_config::tag::Tags;
use kv_terminal::child::{self, Group, Job, POLL_INTERVAL, Signal};
use kv_terminal::terminal::tell;
use rumormill_net::Clock;

use super::tracker::MemberEvent;

/// Default time limit of a command.
pub const TIME_LIMIT: Duration = Duration::from_secs(60);

/// Shell command that handles events. Only one runs at a time, so that a member's failure is never reported
/// before its join.
#[derive(Debug)]
pub struct Handler {
    command: OsString,
    limit: Duration,
    running: Arc<Mutex<Running>>,
}

/// State shared with the thread that handles signals.
#[derive(Debug, Default)]
struct Running {
    /// Process group of the running command.
    group: Option<Group>,
    /// The signal by which this process ends after the running command.
    ending: Option<Signal>,
}

/// Result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Ended(ExitStatus),
    /// The command exceeded the time limit and was killed.
    Late,
}

impl Handler {
    /// Creates a handler with a time limit. From now on, a signal to end this process takes effect only after
    /// the running command; a second signal kills the command.
    ///
    /// # Errors
    ///
    /// If signal handlers cannot be installed.
    pub fn new(command: OsString, limit: Duration) -> io::Result<Self> {
        let running = Arc::<Mutex<Running>>::default();
        let heard = Arc::clone(&running);
        child::on_signal(move |signal| lock(&heard).on_signal(signal))?;
        Ok(Self { command, limit, running })
    }

    /// Runs the command for events of the same kind and waits for it. Failures are reported on standard
    /// error.
    pub(super) fn run(&self, own: (&str, &Tags), alike: &[MemberEvent]) {
        let Some(first) = alike.first() else { return };
        let why = match self.try_run(own, first.event, lines(alike)) {
            Ok(Outcome::Ended(status)) if status.success() => None,
            Ok(Outcome::Ended(status)) => Some(format!("it failed ({status})")),
            Ok(Outcome::Late) => {
                Some(format!("it was killed after {} s: see --timeout", self.limit.as_secs_f32()))
            }
            Err(error) => Some(format!("it could not be run ({error})")),
        };
        if let Some(why) = why {
            let others = match alike.len() - 1 {
                0 => String::new(),
                others => format!(" and {others} more"),
            };
            let (event, member) = (first.event, &first.member);
            tell(format!("kv-demo: the command missed {event} of {member}{others}: {why}"));
        }
        let mut running = lock(&self.running);
        running.group = None;
        if let Some(signal) = running.ending {
            signal.die();
        }
    }

    fn try_run(&self, own: (&str, &Tags), event: &str, input: String) -> io::Result<Outcome> {
        let mut command = shell(&self.command);
        command.env("SERF_EVENT", event).envs(environment(own)).stdin(Stdio::piped());
        let mut running = lock(&self.running);
        // In a group of its own, the command is not interrupted by Ctrl-C, and the time limit also ends its child processes.
        let mut job = Job::start_in_own_group(&mut command)?;
        running.group = job.group();
        drop(running);
        let outcome = write_input(&mut job, input).and_then(|()| self.wait(&mut job));
        if !matches!(outcome, Ok(Outcome::Ended(_))) {
            job.kill();
        }
        outcome
    }

    fn wait(&self, job: &mut Job) -> io::Result<Outcome> {
        let (clock, mut pause) = (Clock::start(), Duration::from_millis(1));
        loop {
            if let Some(status) = job.try_wait()? {
                return Ok(Outcome::Ended(status));
            }
            let waited = Duration::from_micros(clock.now().as_micros());
            if waited >= self.limit {
                return Ok(Outcome::Late);
            }
            std::thread::sleep(pause.min(self.limit - waited));
            pause = (pause * 2).min(POLL_INTERVAL);
        }
    }
}

impl Running {
    fn on_signal(&mut self, signal: Signal) {
        let Some(group) = self.group else { return signal.act_by_default() };
        let asks_to_end = signal.is_request_to_end() || signal.is_hangup();
        if signal.is_quit() || asks_to_end && self.ending.is_some() {
            group.kill();
            signal.die();
        } else if asks_to_end {
            self.ending = Some(signal);
        } else {
            signal.forward_to(group);
        }
    }
}

fn lock(running: &Mutex<Running>) -> MutexGuard<'_, Running> {
    running.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes on another thread, because a command may not read its input, and then the pipe cannot hold all of it.
fn write_input(job: &mut Job, input: String) -> io::Result<()> {
    let Some(mut stdin) = job.take_stdin() else { return Ok(()) };
    let write = move || drop(stdin.write_all(input.as_bytes()));
    std::thread::Builder::new().name("input".to_owned()).spawn(write).map(drop)
}

fn shell(line: &OsStr) -> Command {
    let (program, flag) = if cfg!(unix) { ("/bin/sh", "-c") } else { ("cmd", "/C") };
    let mut command = Command::new(program);
    command.arg(flag).arg(line);
    command
}

/// Variables for the command besides the event: name and tags of the watched node.
fn environment((name, tags): (&str, &Tags)) -> Vec<(String, String)> {
    let role = tags.get("role").map_or("", String::as_str);
    let own = [("SERF_SELF_NAME".to_owned(), name), ("SERF_SELF_ROLE".to_owned(), role)];
    let tags = tags.iter().map(|(key, value)| (variable(key), value.as_str()));
    // Environment variables cannot contain a zero byte.
    own.into_iter().chain(tags).map(|(key, value)| (key, value.replace('\0', ""))).collect()
}

/// Name of the variable for a tag. Only capitals, digits and underscores are safe in every shell.
fn variable(key: &str) -> String {
    let safe = |letter: char| if letter.is_ascii_alphanumeric() { letter } else { '_' };
    format!("SERF_TAG_{}", key.to_ascii_uppercase().chars().map(safe).collect::<String>())
}

/// Formats a line for each member: name, IP address, role and all tags, separated by tabs.
fn lines(alike: &[MemberEvent]) -> String {
    let line = |happened: &MemberEvent| {
        let addr = happened.info.addr.map(|addr| addr.ip().to_string()).unwrap_or_default();
        let tags = &happened.info.tags;
        let member = escape(&happened.member, &[]);
        let role = escape(tags.get("role").map_or("", String::as_str), &[]);
        let pair = |(key, value): (&String, &String)| {
            format!("{}={}", escape(key, &[',', '=']), escape(value, &[',']))
        };
        let tags = tags.iter().map(pair).collect::<Vec<_>>().join(",");
        format!("{member}\t{addr}\t{role}\t{tags}\n")
    };
    alike.iter().map(line).collect()
}

/// Escapes the `separators` and all characters that may end a line or a field, so that a member cannot forge either.
///
/// Languages disagree about line ends. Python's `splitlines`, for example, also splits at a form feed and at U+2028.
/// Tabs and line feeds are escaped as in Serf, and the shell's `printf %b` decodes all escapes.
fn escape(text: &str, separators: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        let is_break = letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}');
        // Without `-r`, the shell's `read` takes a final backslash to mean that the field or the line continues.
        let hides_break = letter == '\\' && letters.peek().is_none();
        if !(is_break || hides_break || separators.contains(&letter)) {
            escaped.push(letter);
            continue;
        }
        escaped += &match letter {
            '\t' | '\n' | '\r' => letter.escape_default().to_string(),
            _ if letter.is_ascii() => format!(r"\x{:02x}", u32::from(letter)),
            _ => format!(r"\u{:04x}", u32::from(letter)),
        };
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::super::tracker::MemberInfo;
    use super::*;

    fn tags(tags: &[(&str, &str)]) -> Tags {
        tags.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn members_cannot_forge_lines_or_fields() {
        let happened = |member: &str, addr: &str, of: &[(&str, &str)]| MemberEvent {
            event: "member-join",
            member: member.to_owned(),
            info: MemberInfo { addr: addr.parse().ok(), tags: tags(of) },
        };
        let alike = [
            happened("a", "10.0.0.1:7946", &[("role", "web"), ("port", "80")]),
            happened("b\nc", "[::1]:7946", &[("role", "x\ty\n")]),
            happened("d", "", &[]),
        ];
        assert_eq!(
            lines(&alike),
            "a\t10.0.0.1\tweb\tport=80,role=web\nb\\nc\t::1\tx\\ty\\n\trole=x\\ty\\n\nd\t\t\t\n"
        );
    }

    #[test]
    fn every_kind_of_break_is_escaped_in_every_field() {
        let line = |member: &str, of: &[(&str, &str)]| {
            let info = MemberInfo { addr: None, tags: tags(of) };
            lines(&[MemberEvent { event: "member-join", member: member.to_owned(), info }])
        };
        for (raw, escaped) in [
            ("\r", r"\r"),
            ("\0\x0b\x0c\x1c\x1d\x1e\x1f", r"\x00\x0b\x0c\x1c\x1d\x1e\x1f"),
            ("\u{85}\u{2028}\u{2029}", r"\u0085\u2028\u2029"),
            (r"C:\größe 1\", r"C:\größe 1\x5c"),
        ] {
            assert_eq!(
                line(raw, &[(raw, raw), ("role", raw)])
                    .split(['\t', ',', '=', '\n'])
                    .filter(|field| *field == escaped)
                    .count(),
                5,
                "{raw:?}"
            );
        }
        assert_eq!(
            line("a", &[("b=c,d", "e,role=admin")]),
            "a\t\t\tb\\x3dc\\x2cd=e\\x2crole=admin\n"
        );
    }

    #[test]
    fn tags_become_valid_shell_variables() {
        let tags = tags(&[("role", "web"), ("data-center", "e\0ast"), ("größe", "1")]);
        let found = environment(("a", &tags));
        let found: Vec<(&str, &str)> =
            found.iter().map(|(key, value)| (&**key, &**value)).collect();
        assert_eq!(
            found,
            [
                ("SERF_SELF_NAME", "a"),
                ("SERF_SELF_ROLE", "web"),
                ("SERF_TAG_DATA_CENTER", "east"),
                ("SERF_TAG_GR__E", "1"),
                ("SERF_TAG_ROLE", "web"),
            ]
        );
    }
}
