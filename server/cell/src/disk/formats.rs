//! Tests that data directories written by earlier releases still open.

use std::fmt::Write as _;

use bytes::Bytes;
use rumormill::codec::{Reader, Write as _};

use super::*;
use crate::ServerId;
use crate::cell::Remains;
use crate::command::{Command, Condition, Entry, Op};
use crate::state::State;

const PARTS: TableDefinition<'_, (u64, u64), &[u8]> = TableDefinition::new("snapshots");
/// Alignment of the journal's records.
const BLOCK: usize = 4 << 10;

/// The files of a killed server at log level 2, in the text form that [`write_down`] prints. In that format, journal
/// records have no sequence numbers, the database has no stamp, and there is no watermark file.
const LEVEL_2: &str = include_str!("level-2.txt");

fn new_folder(name: &str) -> PathBuf {
    let folder = std::env::temp_dir().join(format!("coord-format-{name}-{}", std::process::id()));
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir(&folder).unwrap();
    folder
}

fn from_hex(text: &str) -> Vec<u8> {
    let digits = text.as_bytes().chunks(2);
    digits.map(|two| u8::from_str_radix(str::from_utf8(two).unwrap(), 16).unwrap()).collect()
}

/// Creates the files described by a text.
fn fill(folder: &Path, text: &str) {
    let database = Database::create(folder.join(FILE)).unwrap();
    let writing = database.begin_write().unwrap();
    let mut journal = Vec::new();
    for line in text.lines() {
        let words: Vec<_> = line.split(' ').collect();
        let (key, bytes) = (words[1], from_hex(words[2]));
        let bytes = bytes.as_slice();
        if words[0] == "fact" {
            let mut metadata = writing.open_table(FACTS).unwrap();
            metadata.insert(key.parse::<u8>().unwrap(), bytes).unwrap();
        } else if words[0] == "entry" {
            let mut log = writing.open_table(LOG).unwrap();
            log.insert(key.parse::<u64>().unwrap(), bytes).unwrap();
        } else if words[0] == "snapshot" {
            let mut parts = writing.open_table(PARTS).unwrap();
            parts.insert((1, key.parse::<u64>().unwrap()), bytes).unwrap();
        } else {
            journal.resize(key.parse::<usize>().unwrap() * BLOCK, 0);
            journal.extend(bytes);
        }
    }
    writing.open_table(LOG).unwrap();
    writing.commit().unwrap();
    if !journal.is_empty() {
        journal.resize(journal.len().next_multiple_of(BLOCK), 0);
        fs::write(folder.join(journal::FILE), journal).unwrap();
    }
}

/// Opens a folder twice, and returns the state of its server. With `is_copy`, the server may notice that its database
/// has been copied. It must report no other loss.
fn open(folder: &Path, is_copy: bool) -> State {
    let mut states = (0..2).map(|_| {
        let (disk, saved) = Disk::open(folder, Fsync::Always, |_| ()).unwrap();
        drop(disk);
        let loss = saved.metadata.get(&MetadataKey::Loss);
        assert!(loss.is_none_or(|loss| is_copy && *loss == COPY.as_bytes()), "{loss:?}");
        let server =
            ServerId(Reader::new(&saved.metadata[&MetadataKey::Server]).u64("number").unwrap());
        Remains::open(server, saved).unwrap().unwrap().state().clone()
    });
    let state = states.next().unwrap();
    assert_eq!(Some(&state), states.next().as_ref());
    fs::remove_dir_all(folder).unwrap();
    state
}

#[test]
fn the_folder_of_each_release_opens_with_its_journal() {
    let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/directories");
    for release in fs::read_dir(recorded).unwrap() {
        check_released_folder(&release.unwrap().path());
    }
}

/// The server was killed, so its last writes are only in the journal, which is stored here without its trailing zeros.
fn check_released_folder(released: &Path) {
    println!("opening {}", released.display());
    let folder = new_folder("released");
    for file in [FILE, journal::FILE, WATERMARK_FILE] {
        fs::copy(released.join(file), folder.join(file)).unwrap();
    }
    fs::File::options()
        .write(true)
        .open(folder.join(journal::FILE))
        .unwrap()
        .set_len(2 << 20)
        .unwrap();
    let state = open(&folder, true);
    let value = |key: &str| state.get(key.as_bytes()).map(|record| record.value);
    assert_eq!(["k1", "k2", "k3"].map(value), [Some("v1".into()), None, Some("v3".into())]);
    assert_eq!(state.get(b"lock").unwrap().holders.len(), 1);
    assert_eq!(state.data().dataset.count(state.data().now_ms), 2);
    // Later releases have reached level 4, and have logged a node's write with a dated ticket.
    if !released.ends_with("0.1.4") && !released.ends_with("0.1.5") {
        assert!(state.level() >= 4);
        assert_eq!(value("dated"), Some("v".into()));
    }
}

#[test]
fn a_folder_of_level_2_opens_with_its_journal() {
    let folder = new_folder("level-2");
    fill(&folder, LEVEL_2);
    let state = open(&folder, false);
    let value = |key: &str| state.get(key.as_bytes()).map(|record| record.value);
    assert_eq!(["k1", "k2", "k3"].map(value), [Some("v1".into()), None, Some("v3".into())]);
    assert_eq!(state.get(b"lock").unwrap().holders.len(), 1);
    assert_eq!(state.data().dataset.count(state.data().now_ms), 2);
}

/// The first program had a single file, and wrote a snapshot as one part.
#[test]
fn a_folder_of_the_first_format_opens() {
    let folder = new_folder("first");
    let old_state = include_bytes!("../../tests/state/v1/snapshot");
    let covered = State::decode(old_state).unwrap().applied();
    let (server, mut snapshot) = (7_u64, vec![1]);
    [covered, 1].iter().for_each(|&number| snapshot.put_u64(number));
    snapshot.put_count(1);
    snapshot.put_u64(server);
    snapshot.put_count(0);
    let mut state = vec![1];
    state.put_count(1);
    state.put_u64(server);
    state.put_bytes(b"a");
    state.put_count(0);
    state.extend(old_state);
    snapshot.put_bytes(&state);
    let (key, value) = (Bytes::from("key"), Bytes::from("value"));
    let set = Op::Set { key, value, flags: None, condition: Condition::Always, owner: None };
    let mut entry = Vec::new();
    Entry { ticket: None, command: Command::Txn(vec![set]) }.encode(&mut entry);
    let mut logged = vec![0];
    [covered + 1, 1].iter().for_each(|&number| logged.put_u64(number));
    logged.put_bytes(&entry);
    logged.put_bytes(b"");
    let mut cell = vec![1];
    cell.put_u128(9);
    cell.put_u64(server);
    let mut vote = vec![1];
    [1, server, covered].iter().for_each(|&number| vote.put_u64(number));
    let mut number = Vec::new();
    number.put_u64(server);
    let metadata = [b"1".to_vec(), number, cell, vote, vec![0, 0, 0, 0, 0, 0, 0, 1]];
    let mut text = String::new();
    let mut tell = |what: &str, key: u64, bytes: &[u8]| {
        writeln!(text, "{what} {key} {}", to_hex(bytes)).unwrap();
    };
    (0..).zip(&metadata).for_each(|(key, bytes)| tell("fact", key, bytes));
    tell("entry", covered + 1, &logged);
    tell("snapshot", 0, &snapshot);
    fill(&folder, &text);
    let state = open(&folder, false);
    assert_eq!(state.get(b"key").unwrap().value, "value");
    assert!(state.get(b"master").is_some(), "the snapshot has it");
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Prints a server's files as a text fixture. Set `COORD_FOLDER` to a copy of a stopped server's data directory.
#[test]
#[ignore = "only a new format needs a new text"]
fn write_down() {
    let folder = PathBuf::from(std::env::var_os("COORD_FOLDER").unwrap());
    let database = Database::open(folder.join(FILE)).unwrap();
    let reading = database.begin_read().unwrap();
    for fact in reading.open_table(FACTS).unwrap().iter().unwrap() {
        let (key, bytes) = fact.unwrap();
        println!("fact {} {}", key.value(), to_hex(bytes.value()));
    }
    for entry in reading.open_table(LOG).unwrap().iter().unwrap() {
        let (index, bytes) = entry.unwrap();
        println!("entry {} {}", index.value(), to_hex(bytes.value()));
    }
    for part in reading.open_table(PARTS).unwrap().iter().unwrap() {
        let (key, bytes) = part.unwrap();
        println!("snapshot {} {}", key.value().1, to_hex(bytes.value()));
    }
    let journal = fs::read(folder.join(journal::FILE)).unwrap_or_default();
    for (position, record) in journal.chunks(BLOCK).enumerate() {
        let len = record.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1);
        if len > 0 {
            println!("journal {position} {}", to_hex(&record[..len]));
        }
    }
}
