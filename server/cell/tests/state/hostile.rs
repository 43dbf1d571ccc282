//! What others say and what a disk holds, however wrong it is. The corpora are what the servers of a cell really say
//! and save.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use rumormill::codec::{Reader, Write as _};
use rumormill_coord::ServerId;
use rumormill_coord::cell::request::ClientRequest;
use rumormill_coord::command::Command;
use rumormill_coord::saved::Saved;

use super::cell::set;
use super::files::story;
use super::fuzzed::{self, SERVERS, Server, VICTIM, hand_over};

/// In how many places each input is cut off, beside its own end.
const CUTS: usize = 64;

fn corpus(target: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus").join(target)
}

fn survive(target: &str, survive: fn(&[u8])) {
    let files = fs::read_dir(corpus(target)).unwrap().map(|file| file.unwrap().path());
    let mut files: Vec<_> = files.collect();
    files.sort();
    assert!(files.len() >= 4, "the corpus is missing");
    for file in files {
        println!("{}", file.display());
        let bytes = fs::read(file).unwrap();
        for cut in 0..=CUTS {
            survive(&bytes[..bytes.len() * cut / CUTS]);
        }
    }
}

#[test]
fn any_message_of_a_peer_is_survived() {
    survive("cell", fuzzed::messages);
}

#[test]
fn any_content_of_a_disk_is_survived() {
    survive("disk", fuzzed::disk);
}

#[test]
fn a_server_keeps_no_state_about_non_members() {
    let mut cell = Cell::new();
    cell.run(100, |cell| cell.applied(VICTIM) > 1);
    let server = cell.servers.get_mut(&VICTIM).unwrap();
    let (id, term) = (server.cell.cell().unwrap(), server.cell.term());
    let mut len_after = |strangers: core::ops::Range<u64>| {
        for stranger in strangers {
            // A leader's heartbeat.
            let mut message = vec![1];
            message.put_u128(id);
            message.put_u64(stranger);
            message.extend([0, 6]);
            for number in [stranger, term, 0, 0, 0, 0, 0, VICTIM.0] {
                message.put_u64(number);
            }
            message.extend([0; 4]);
            server.hear(&message);
        }
        format!("{:?}", server.cell).len()
    };
    let few = len_after(1_000..1_010);
    assert_eq!(len_after(2_000..9_000), few);
}

/// It was skipped once, and the state differed from the others' for good.
#[test]
fn nothing_is_applied_behind_what_cannot_be_read() {
    let mut cell = Cell::new();
    let last = |cell: &Cell| cell.servers[&VICTIM].disk.entries.keys().last().copied();
    let restarted = |cell: &Cell| {
        let mut server = Server::start(VICTIM, cell.servers[&VICTIM].disk.clone()).unwrap();
        server.hear(b"");
        server
    };
    cell.run(200, |cell| last(cell) > Some(restarted(cell).cell.applied()));
    let last = last(&cell).unwrap();
    let entry = cell.servers.get_mut(&VICTIM).unwrap().disk.entries.get_mut(&last).unwrap();
    let mut reader = Reader::new(entry);
    let (_, index, term) = (reader.u8("kind"), reader.u64("index"), reader.u64("term"));
    *entry = vec![0];
    entry.put_u64(index.unwrap());
    entry.put_u64(term.unwrap());
    entry.put_bytes(b"of a newer program");
    entry.put_bytes(b"");
    let restarted = restarted(&cell);
    cell.servers.insert(VICTIM, restarted);
    cell.run(50, |cell| cell.servers[&VICTIM].cell.failure().is_some());
    (0..50).for_each(|_| cell.tick());
    assert_eq!(cell.applied(VICTIM), last - 1);
}

/// A cell whose servers hear each other at once.
struct Cell {
    servers: BTreeMap<ServerId, Server>,
    /// What the second one has heard.
    heard: Vec<u8>,
    /// And while it is deaf, it only sees that time passes.
    is_deaf: bool,
}

impl Cell {
    fn new() -> Self {
        let start = |id| (ServerId(id), Server::start(ServerId(id), Saved::default()).unwrap());
        Self { servers: (1..=SERVERS).map(start).collect(), heard: Vec::new(), is_deaf: false }
    }

    fn run(&mut self, ticks: usize, is_so: impl Fn(&Self) -> bool) {
        for _ in 0..ticks {
            if is_so(self) {
                return;
            }
            self.tick();
        }
        panic!("it does not happen");
    }

    fn tick(&mut self) {
        let all: Vec<_> = self.servers.keys().copied().collect();
        let mut said: Vec<_> = all.into_iter().map(|server| (server, Vec::new())).collect();
        while !said.is_empty() {
            let mut answers = Vec::new();
            for (to, message) in said {
                if to == VICTIM && self.is_deaf && !message.is_empty() {
                    continue;
                }
                if to == VICTIM {
                    self.heard.put_bytes(&message);
                }
                answers.extend(self.servers.get_mut(&to).unwrap().hear(&message));
            }
            said = answers;
        }
    }

    fn leads(&self, server: ServerId) -> bool {
        self.servers[&server].cell.leads()
    }

    fn applied(&self, server: ServerId) -> u64 {
        self.servers[&server].cell.applied()
    }
}

/// Writes the corpora.
#[test]
#[ignore = "they are written anew when servers say or save something else"]
fn write_the_corpora() {
    let write = |target: &str, name: &str, bytes: &[u8]| {
        fs::create_dir_all(corpus(target)).unwrap();
        fs::write(corpus(target).join(name), bytes).unwrap();
    };
    let mut cell = Cell::new();
    let founder = ServerId(1);
    cell.run(100, |cell| cell.applied(VICTIM) > 1);
    write("cell", "founded", &cell.heard);
    cell.run(100, |cell| cell.servers[&VICTIM].cell.state().get(b"key").is_some());
    write("cell", "follows", &cell.heard);
    write("disk", "of-a-follower", &fuzzed::pack(&cell.servers[&VICTIM].disk));
    assert!(cell.leads(founder));
    cell.servers.get_mut(&founder).unwrap().ask(hand_over(VICTIM));
    cell.run(100, |cell| cell.leads(VICTIM));
    let before = cell.applied(founder);
    cell.run(40, |cell| cell.applied(founder) > before + 1);
    write("cell", "leads", &cell.heard);
    write("disk", "of-a-leader", &fuzzed::pack(&cell.servers[&VICTIM].disk));

    let mut cell = Cell::new();
    cell.run(100, |cell| cell.applied(VICTIM) > 1);
    cell.is_deaf = true;
    for number in 0..4 {
        let put = Command::Txn(vec![set("large", &"x".repeat(500 + number))]);
        cell.servers.get_mut(&founder).unwrap().ask(ClientRequest::Change(put, None));
        cell.tick();
    }
    cell.is_deaf = false;
    let last = cell.applied(founder);
    cell.run(40, |cell| cell.applied(VICTIM) >= last);
    write("cell", "is-sent-a-snapshot", &cell.heard);

    let story = story();
    let entries = [
        (1, "open-session"),
        (6, "store-and-read"),
        (7, "conditions"),
        (10, "delete-tree"),
        (11, "acquire"),
        (19, "release"),
        (20, "end-session"),
        (23, "stop-waiting"),
        (24, "elapsed"),
    ];
    for (index, name) in entries {
        let mut bytes = Vec::new();
        story.log[index - 1].encode(&mut bytes);
        write("disk", name, &bytes);
    }
    let mut state = Vec::new();
    story.state.encode(&mut state);
    write("disk", "state", &state[..state.len() - 4]);
}
