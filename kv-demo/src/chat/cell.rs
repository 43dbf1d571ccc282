//! Chat through a cell, whose log stores the lines and determines their order. The history survives all members and any
//! single server.
//!
//! Each line is a key of its own: `chat/GROUP/WRITER/BLOCK/NUMBER` with the value `NAME`, a line feed, and the text.
//! Lines are printed in the order of their creation.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use kv_terminal::signals;
use kv_terminal::terminal::{escape, escape_json};
use rumormill_lock::blocking::Client;
use rumormill_lock::{ClientError, Entry, Tree};

use crate::chat::error::ChatError;
use crate::chat::history::LINES_MAX;
use crate::chat::lines;
use crate::chat::prompt::{self, print_above, print_notice};
use crate::chat::run::EXIT_INTERRUPTED;

/// Maximum wait of one request for new lines. The end of the input is noticed within the same time.
const WAIT: Duration = Duration::from_secs(1);
/// Number of lines per block. Old lines are deleted by block.
const BLOCK: u64 = 100;
/// Number of blocks kept per writer.
const BLOCKS_KEPT: u64 = 3;
/// Number of latest lines of the group that survive when a joining member deletes old blocks.
const LINES_KEPT: usize = 1_000;

/// Sends the lines of standard input to a group through a cell, and prints the lines of all writers. Returns when the
/// input has ended. With `is_json`, each line is printed as a JSON object.
pub(crate) fn run(
    client: &Client,
    group: &str,
    name: &str,
    is_json: bool,
) -> Result<(), ChatError> {
    let system = |source| ChatError::System { what: "draw a number", source };
    let _turn = prompt::TerminalGuard;
    let on_signal = || {
        prompt::restore();
        std::process::exit(EXIT_INTERRUPTED);
    };
    let handled = signals::on_stop(move |_| on_signal());
    handled.map_err(|source| ChatError::System { what: "handle signals", source })?;
    let writer = u64::from_ne_bytes(rumormill_mio::entropy().map_err(system)?);
    let prefix = format!("chat/{group}/");
    let own = format!("{writer:016x}");
    let mut input = Some(send(client.clone(), format!("{prefix}{own}/"), name.replace('\n', " "))?);
    let (mut printed, mut index, mut sent) =
        (PrintedLines { is_json, ..PrintedLines::default() }, None, None);
    while sent.is_none_or(|sent| printed.numbers.get(&own).copied().unwrap_or(0) < sent) {
        let tree = match client.tree(&prefix, index, WAIT) {
            Err(ClientError::Unanswered(why)) => {
                print_notice(format!("the cell does not answer, retrying: {why}"));
                continue;
            }
            tree => tree?,
        };
        if index.replace(tree.index).is_none() {
            delete_old_blocks(client, &prefix, &tree)?;
        }
        let news = printed.take_new(&prefix, tree);
        let print = || news.iter().try_for_each(|line| writeln!(io::stdout(), "{line}"));
        print_above(print).map_err(ChatError::Output)?;
        if let Some(ended) = input.take_if(|input| input.is_finished()) {
            sent = Some(ended.join().unwrap_or(Ok(0))?);
        }
    }
    Ok(())
}

/// Stores each line of standard input. The thread returns the number of lines.
fn send(
    client: Client,
    prefix: String,
    name: String,
) -> Result<JoinHandle<Result<u64, ChatError>>, ChatError> {
    let send = move || {
        let mut sent = 0;
        let all = lines::each(|line| {
            let (block, text) = (sent / BLOCK, String::from_utf8_lossy(&line));
            client.put(&format!("{prefix}{block}/{sent}"), &format!("{name}\n{text}"))?;
            if sent % BLOCK == 0 && block >= BLOCKS_KEPT {
                client.delete_tree(&format!("{prefix}{}/", block - BLOCKS_KEPT))?;
            }
            sent += 1;
            Ok(())
        });
        all.map(|()| sent)
    };
    let thread = Builder::new().name("input".to_owned()).spawn(send);
    thread.map_err(|source| ChatError::System { what: "start a thread", source })
}

/// Deletes blocks without any of the last [`LINES_KEPT`] lines of the group.
fn delete_old_blocks(client: &Client, prefix: &str, tree: &Tree) -> Result<(), ClientError> {
    let own = || tree.entries.iter().filter(|entry| writer_and_number(prefix, entry).is_some());
    let mut newest: BTreeMap<&str, u64> = BTreeMap::new();
    for entry in own() {
        let block = entry.key.rsplit_once('/').map_or("", |(block, _)| block);
        newest.insert(block, entry.created.max(newest.get(block).copied().unwrap_or(0)));
    }
    let mut lines: Vec<u64> = own().map(|entry| entry.created).collect();
    lines.sort_unstable();
    let oldest = lines.len().checked_sub(LINES_KEPT).map_or(0, |start| lines[start]);
    let mut old = newest.into_iter().filter(|(_, newest)| *newest < oldest);
    old.try_for_each(|(block, _)| client.delete_tree(&format!("{block}/")))
}

/// Returns the writer and number of a line. `None` if the line belongs to a group below this one, as `a/b` is below
/// `a`.
fn writer_and_number<'a>(prefix: &str, entry: &'a Entry) -> Option<(&'a str, u64)> {
    let mut parts = entry.key.strip_prefix(prefix)?.split('/');
    let (writer, _, number) = (parts.next()?, parts.next()?, parts.next()?);
    parts.next().is_none().then_some((writer, number.parse().ok()?))
}

/// Position up to which lines have been printed.
#[derive(Debug, Default)]
struct PrintedLines {
    /// Modify index of the last printed line.
    last: u64,
    /// Number of lines printed per writer.
    numbers: BTreeMap<String, u64>,
    is_json: bool,
}

impl PrintedLines {
    /// Formats the lines that are new, in order. The first call returns the last [`LINES_MAX`] lines only.
    fn take_new(&mut self, prefix: &str, tree: Tree) -> Vec<String> {
        let is_first = self.last == 0;
        let mut news: Vec<Entry> =
            tree.entries.into_iter().filter(|entry| entry.created > self.last).collect();
        news.sort_by_key(|entry| entry.created);
        let mut lines = Vec::new();
        for entry in &news {
            let Some((writer, number)) = writer_and_number(prefix, entry) else { continue };
            let count = self.numbers.entry(writer.to_owned()).or_default();
            if number > *count && !is_first {
                print_notice(format!(
                    "{} lines were deleted before they could be read",
                    number - *count
                ));
            }
            *count = number + 1;
            self.last = entry.created;
            let text = String::from_utf8_lossy(&entry.value);
            let (name, text) = text.split_once('\n').unwrap_or(("", &text));
            lines.push(if self.is_json {
                escape_json(&serde_json::json!({"name": name, "text": text}).to_string())
                    .into_owned()
            } else {
                format!("{}: {}", escape(name), escape(text))
            });
        }
        let old = if is_first { lines.len().saturating_sub(LINES_MAX) } else { 0 };
        lines.split_off(old)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(key: &str, created: u64) -> Entry {
        Entry { key: format!("chat/g/{key}"), value: format!("ann\n{created}").into(), created }
    }

    #[test]
    fn lines_are_printed_once_in_the_order_of_the_cell() {
        let mut printed = PrintedLines::default();
        let tree = |entries| Tree { index: 0, entries };
        let first = vec![entry("a/0/0", 7), entry("b/0/0", 5), entry("sub/a/0/0", 6)];
        assert_eq!(printed.take_new("chat/g/", tree(first.clone())), ["ann: 5", "ann: 7"]);
        let more = [first, vec![entry("b/0/1", 9), entry("a/0/1", 8)]].concat();
        assert_eq!(printed.take_new("chat/g/", tree(more)), ["ann: 8", "ann: 9"]);
        assert_eq!(printed.numbers["a"], 2);
    }
}
