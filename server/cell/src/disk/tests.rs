use std::cell::RefCell;
use std::fs;
use std::sync::{Arc, mpsc};

use std::sync::mpsc::Receiver;

use super::journal::Room;
use super::*;
use crate::command::{Command, Condition, Entry, Op};
use crate::parcel::Parcel;
use crate::state::State;

fn open(folder: &Path) -> (Disk, Saved, Receiver<Result<u64, String>>) {
    let (sender, saved_numbers) = mpsc::channel();
    let on_saved = move |number| sender.send(number).unwrap_or_default();
    let (disk, saved) = Disk::open(folder, Fsync::Always, on_saved).unwrap();
    (disk, saved, saved_numbers)
}

#[test]
fn writes_survive_a_restart() {
    for fsync in [Fsync::Always, Fsync::Everysec] {
        write_and_open_again(fsync);
    }
}

fn write_and_open_again(fsync: Fsync) {
    let folder = tempfile::tempdir().unwrap();
    let (sender, saved_numbers) = mpsc::channel();
    let on_saved = move |number| sender.send(number).unwrap_or_default();
    let (disk, mut expected) = Disk::open(folder.path(), fsync, on_saved).unwrap();
    assert_eq!(expected, Saved::default());
    let entries = |range: std::ops::Range<u64>| range.map(|index| (index, vec![7; 9])).collect();
    let saves = [
        DiskWrite {
            metadata: vec![(MetadataKey::Vote, vec![1])],
            entries: entries(1..9),
            ..DiskWrite::default()
        },
        DiskWrite { cut_from: Some(5), entries: entries(5..6), ..DiskWrite::default() },
        DiskWrite { cut_before: Some(3), snapshot: Some(vec![2].into()), ..DiskWrite::default() },
    ];
    for (number, save) in saves.into_iter().enumerate() {
        let save = DiskWrite { number: number as u64, ..save };
        expected.take(&save);
        disk.write(save);
    }
    while saved_numbers.recv().unwrap() != Ok(2) {}
    drop(disk);
    assert_eq!(expected.entries.keys().copied().collect::<Vec<_>>(), [3, 4, 5]);
    assert_eq!(open(folder.path()).1, expected);
}

/// Runs the writer in this thread. `next` returns another write for each number that is reported as safe, or `None` to
/// stop.
fn run(folder: &Path, first: Vec<DiskWrite>, next: impl Fn(u64) -> Option<DiskWrite>) -> Vec<u64> {
    drop(open(folder));
    let (saves, work) = mpsc::channel();
    first.into_iter().for_each(|save| saves.send(save).unwrap());
    let (saves, saved_numbers) = (RefCell::new(Some(saves)), RefCell::new(Vec::new()));
    let saved = |number: Result<u64, String>| {
        let number = number.unwrap();
        saved_numbers.borrow_mut().push(number);
        match next(number) {
            Some(save) => saves.borrow().iter().for_each(|it| it.send(save.clone()).unwrap()),
            None => *saves.borrow_mut() = None,
        }
    };
    let files = files_around(Database::open(folder.join(FILE)).unwrap(), folder);
    Writer::new(files, Vec::new(), Fsync::Always, saved).run(&work);
    saved_numbers.into_inner()
}

/// Opens the other files of a folder. The journal has no mark, so all writes go to `database`.
fn files_around(database: Database, folder: &Path) -> Files {
    let journal = Journal::open(folder, None).unwrap().journal;
    let watermark = Watermark::open(&folder.join(WATERMARK_FILE)).unwrap().0;
    let path = folder.join(FILE);
    let position = Position::default();
    let file = WatchedFile::open(&path).unwrap();
    Files { database, path, journal, watermark, position, created_at: 0, format: format(0), file }
}

fn entry(index: u64) -> DiskWrite {
    DiskWrite { number: index, entries: vec![(index, vec![7; 9])], ..DiskWrite::default() }
}

/// A snapshot of eight parts.
fn long_snapshot(number: u64) -> DiskWrite {
    let mut state = State::default();
    for index in 1..32_u64 {
        let (key, value) = (index.to_string().into(), vec![7; 256 << 10].into());
        let (condition, owner) = (Condition::Always, None);
        let set = Op::Set { key, value, flags: None, condition, owner };
        let entry = Entry { ticket: None, command: Command::Txn(vec![set]) };
        state.apply(index, &entry, &mut Vec::new());
    }
    let snapshot = Some(Parcel::with_state(vec![1], vec![2], Arc::new(state)));
    DiskWrite {
        number,
        may_wait: true,
        snapshot,
        cut_before: Some(number - 1),
        ..DiskWrite::default()
    }
}

#[test]
fn entries_are_safe_while_a_long_snapshot_is_being_written() {
    let folder = tempfile::tempdir().unwrap();
    let first = (1..9).map(entry).chain([long_snapshot(9)]).collect();
    let next = |number: u64| (number != 9).then(|| entry(number.max(9) + 1));
    let saved_numbers = run(folder.path(), first, next);
    // One write per part, and one each for the last part of the snapshot and for the removal of old entries.
    assert_eq!(saved_numbers, [8, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 9, 20]);
    let saved = open(folder.path()).1;
    let snapshot = long_snapshot(9).snapshot.unwrap().to_vec();
    assert!(saved.snapshot.concat() == snapshot && saved.snapshot.len() == 9);
    assert_eq!(saved.entries.keys().next(), Some(&8));
}

#[test]
fn half_a_snapshot_does_not_count() {
    let folder = tempfile::tempdir().unwrap();
    let short = |number| {
        let snapshot = Some(vec![1, 2, 3].into());
        DiskWrite { number, snapshot, ..DiskWrite::default() }
    };
    let first = (1..9).map(entry).chain([short(9), long_snapshot(10)]).collect();
    run(folder.path(), first, |number| (number < 14).then(|| entry(number.max(10) + 1)));
    let saved = open(folder.path()).1;
    assert_eq!(saved.snapshot, [[1, 2, 3]]);
    assert_eq!(saved.entries.keys().next(), Some(&1));
    // A leader's snapshot is newer than one that is being written.
    let next = |number| match number {
        21 => Some(short(22)),
        22 => Some(entry(23)),
        _ => None,
    };
    assert_eq!(run(folder.path(), vec![entry(21), long_snapshot(20)], next), [21, 22, 23]);
    assert_eq!(open(folder.path()).1.snapshot, [[1, 2, 3]]);
}

#[test]
fn the_journal_survives_a_crash_and_gaps_are_detected() {
    let folder = tempfile::tempdir().unwrap();
    let (disk, _, saved_numbers) = open(folder.path());
    let begin = DiskWrite {
        metadata: vec![(MetadataKey::Format, format(1))],
        snapshot: Some(vec![2].into()),
        ..DiskWrite::default()
    };
    for save in [begin].into_iter().chain((1..9).map(entry)) {
        let number = save.number;
        disk.write(save);
        while saved_numbers.recv().unwrap() != Ok(number) {}
    }
    // Opens a copy as after a crash, with one file changed.
    let crashed = |name: &str, change: &dyn Fn(&mut Vec<u8>)| {
        let copy = folder.path().join("copy");
        let _ = fs::remove_dir_all(&copy);
        fs::create_dir(&copy).unwrap();
        for name in [FILE, journal::FILE, WATERMARK_FILE] {
            fs::copy(folder.path().join(name), copy.join(name)).unwrap();
        }
        let mut file = fs::read(copy.join(name)).unwrap();
        change(&mut file);
        match file[..] {
            [] => fs::remove_file(copy.join(name)).unwrap(),
            _ => fs::write(copy.join(name), file).unwrap(),
        }
        let (disk, saved) = Disk::open(&copy, Fsync::Always, |_| ()).unwrap();
        drop(disk);
        assert_eq!(open(&copy).1, saved, "the database has caught up, and knows what is lost");
        let has_loss = saved.metadata[&MetadataKey::Loss] != COPY.as_bytes();
        assert_eq!(copy.join("damaged-1").join(FILE).exists(), has_loss);
        (saved.entries.len(), has_loss)
    };
    assert_eq!(crashed(journal::FILE, &|_| ()), (8, false));
    let flip = |at: usize| move |file: &mut Vec<u8>| file[at] ^= 1;
    assert_eq!(crashed(journal::FILE, &flip(7 * 4_096 + 30)), (7, true), "the last was safe");
    assert_eq!(crashed(journal::FILE, &flip(4_096 + 30)), (1, true), "there is a gap");
    assert_eq!(crashed(journal::FILE, &|file| file.truncate(3 * 4_096 + 9)), (3, true));
    assert_eq!(crashed(journal::FILE, &|file| file.fill(0)), (0, true));
    assert_eq!(crashed(journal::FILE, &Vec::clear), (0, true), "the database knows of it");
    assert_eq!(crashed(WATERMARK_FILE, &Vec::clear), (8, false), "the others have all");
    // Crash during the next write, which was not acknowledged.
    let tear = |file: &mut Vec<u8>| file.extend([7; 4_096]);
    assert_eq!(crashed(journal::FILE, &tear), (8, false));
    drop(disk);
    assert_eq!(open(folder.path()).1.entries.len(), 8);
}

#[test]
fn a_full_disk_has_room_for_votes_behind_all_entries() {
    let folder = tempfile::tempdir().unwrap();
    let mark = Some([7; 8]);
    let mut journal = Journal::open(folder.path(), mark).unwrap().journal;
    journal.begin(mark).unwrap();
    let mut fill = |room| {
        let long = |index| DiskWrite {
            entries: vec![(index, vec![7; 100 << 10])],
            ..DiskWrite::default()
        };
        (1..).take_while(|&index| journal.add(&[long(index)], room).unwrap()).count()
    };
    let (usual, full) = (fill(Room::Normal), fill(Room::DiskIsFull));
    assert!(usual > 0 && full > 0);
    let vote = DiskWrite { metadata: vec![(MetadataKey::Vote, vec![1])], ..DiskWrite::default() };
    let votes = (0..50)
        .filter(|_| journal.add(std::slice::from_ref(&vote), Room::DiskIsFull).unwrap())
        .count();
    assert_eq!(votes, 50);
    let opened = Journal::open(folder.path(), mark).unwrap();
    assert_eq!(opened.saves.len(), usual + full + votes);
}

/// A storage backend that can simulate a full disk.
#[derive(Debug, Default)]
struct FullDisk {
    content: redb::backends::InMemoryBackend,
    is_full: Arc<AtomicBool>,
}

impl redb::StorageBackend for FullDisk {
    fn len(&self) -> Result<u64, redb::BackendError> {
        self.content.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), redb::BackendError> {
        self.content.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), redb::BackendError> {
        self.content.set_len(len)
    }

    fn sync_data(&self) -> Result<(), redb::BackendError> {
        self.content.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), redb::BackendError> {
        if self.is_full.load(Ordering::Relaxed) {
            return Err(redb::BackendError::Io(io::ErrorKind::StorageFull.into()));
        }
        self.content.write(offset, data)
    }
}

#[test]
fn a_write_that_a_full_disk_refused_is_reported_only_after_a_retry() {
    let folder = tempfile::tempdir().unwrap();
    drop(open(folder.path()));
    let backend = FullDisk::default();
    let is_full = Arc::clone(&backend.is_full);
    let database = Database::builder().create_with_backend(backend).unwrap();
    is_full.store(true, Ordering::Relaxed);

    // The snapshot wakes the thread before the retry is due. The retry opens the real file, whose disk has room.
    let (saves, work) = mpsc::channel();
    let snapshot = Some(vec![2].into());
    saves.send(entry(1)).unwrap();
    saves.send(DiskWrite { number: 2, may_wait: true, snapshot, ..DiskWrite::default() }).unwrap();
    let (saves, has_committed) = (RefCell::new(Some(saves)), Arc::new(AtomicBool::new(false)));
    let on_saved = |number: Result<u64, String>| {
        assert!(has_committed.load(Ordering::Relaxed), "{number:?} is reported, but not on disk");
        saves.take();
    };
    let writer =
        Writer::new(files_around(database, folder.path()), Vec::new(), Fsync::Always, on_saved);
    let on_commit = Arc::clone(&has_committed);
    writer.observer().set(Box::new(move |_| on_commit.store(true, Ordering::Relaxed)));
    writer.run(&work);
    assert_eq!(open(folder.path()).1.entries.len(), 1);
}

/// A record in the wrong place has a valid checksum, so only its sequence number reveals the damage.
#[test]
fn a_record_that_the_disk_has_put_elsewhere_does_not_count() {
    let folder = tempfile::tempdir().unwrap();
    let (disk, _, saved_numbers) = open(folder.path());
    let metadata = vec![(MetadataKey::Format, format(1))];
    let begin = DiskWrite { metadata, snapshot: Some(vec![2].into()), ..DiskWrite::default() };
    for save in [begin].into_iter().chain((1..5).map(entry)) {
        let number = save.number;
        disk.write(save);
        while saved_numbers.recv().unwrap() != Ok(number) {}
    }
    let mut journal = fs::read(folder.path().join(journal::FILE)).unwrap();
    journal.copy_within(..4_096, 3 * 4_096);
    let copy = folder.path().join("copy");
    fs::create_dir(&copy).unwrap();
    for name in [FILE, WATERMARK_FILE] {
        fs::copy(folder.path().join(name), copy.join(name)).unwrap();
    }
    fs::write(copy.join(journal::FILE), journal).unwrap();
    let saved = open(&copy).1;
    assert_eq!(saved.entries.len(), 3);
    assert!(!saved.metadata[&MetadataKey::Loss].is_empty());
    drop(disk);
}

#[test]
fn a_file_is_open_once_and_no_damage_goes_unseen() {
    let folder = tempfile::tempdir().unwrap();
    let (disk, ..) = open(folder.path());
    let again = || Disk::open(folder.path(), Fsync::Always, |_| ());
    assert!(matches!(again(), Err(DiskError::InUse { .. })));
    drop(disk);
    fs::write(folder.path().join(FILE), [7; 4_096]).unwrap();
    assert!(matches!(again(), Err(DiskError::Damaged { .. })));
}

#[test]
fn the_observer_learns_of_each_commit_and_each_sync_of_the_journal() {
    let folder = tempfile::tempdir().unwrap();
    let (disk, _, saved_numbers) = open(folder.path());
    let (sender, durations) = mpsc::channel();
    disk.observe_syncs(move |duration| sender.send(duration).unwrap_or_default());
    // The format goes to the database, and the entries go to the journal.
    let metadata = vec![(MetadataKey::Format, format(1))];
    for save in [DiskWrite { metadata, ..DiskWrite::default() }, entry(1), entry(2)] {
        let number = save.number;
        disk.write(save);
        assert_eq!(saved_numbers.recv().unwrap(), Ok(number));
        assert_eq!(durations.try_iter().count(), 1);
    }
    drop(disk);
}

/// A write of 100 entries that take a MiB each in the database.
fn long_entries() -> DiskWrite {
    let entries = (1..=100).map(|index| (index, vec![7; 1_000_000])).collect();
    DiskWrite { number: 100, entries, ..DiskWrite::default() }
}

#[test]
fn the_file_shrinks_when_a_short_snapshot_has_replaced_a_long_log() {
    let folder = tempfile::tempdir().unwrap();
    let (disk, _, saved_numbers) = open(folder.path());
    let write = |save: DiskWrite| {
        let number = save.number;
        disk.write(save);
        while saved_numbers.recv().unwrap() != Ok(number) {}
    };
    write(long_entries());
    assert!(storage::file_len(&folder.path().join(FILE)) > 100 << 20);
    write(entry(101));
    write(long_snapshot(102));
    write(entry(103));
    assert!(storage::file_len(&folder.path().join(FILE)) < 32 << 20);
    drop(disk);
    let saved = open(folder.path()).1;
    assert_eq!(saved.entries.keys().copied().collect::<Vec<_>>(), [101, 103]);
    assert!(saved.snapshot.concat() == long_snapshot(102).snapshot.unwrap().to_vec());
}

#[test]
fn a_long_file_with_little_data_shrinks_at_the_start() {
    let folder = tempfile::tempdir().unwrap();
    // The second entry is stored after the others in the file, so truncating the file cannot free the space.
    let last = DiskWrite { entries: vec![(101, vec![8; 1_000_000])], ..entry(101) };
    let cut = DiskWrite { number: 102, cut_before: Some(101), ..DiskWrite::default() };
    run(folder.path(), vec![long_entries()], |number| match number {
        100 => Some(last.clone()),
        101 => Some(cut.clone()),
        _ => None,
    });
    assert!(storage::file_len(&folder.path().join(FILE)) > 90 << 20);
    let saved = open(folder.path()).1;
    assert!(storage::file_len(&folder.path().join(FILE)) < 8 << 20);
    assert!(saved.entries.into_iter().eq(last.entries));
}

#[test]
fn a_snapshot_that_waited_for_another_is_written_without_a_further_write() {
    let folder = tempfile::tempdir().unwrap();
    let (disk, _, saved_numbers) = open(folder.path());
    // Holds the disk's thread in its first commit, until the second snapshot is queued.
    let gate = Arc::new(std::sync::Barrier::new(2));
    let (held, once) = (Arc::clone(&gate), std::sync::Once::new());
    disk.observe_syncs(move |_| {
        once.call_once(|| {
            held.wait();
            held.wait();
        });
    });
    disk.write(long_snapshot(1));
    gate.wait();
    disk.write(long_snapshot(2));
    gate.wait();
    for number in [1, 2] {
        assert_eq!(saved_numbers.recv_timeout(Duration::from_secs(120)), Ok(Ok(number)));
    }
    drop(disk);
}

/// Opens a new folder, and stores a snapshot and the entry 1. Later entries go to the journal.
fn open_with_journal(folder: &Path, fsync: Fsync) -> (Disk, Receiver<Result<u64, String>>) {
    let (sender, saved_numbers) = mpsc::channel();
    let on_saved = move |number| sender.send(number).unwrap_or_default();
    let (disk, _) = Disk::open(folder, fsync, on_saved).unwrap();
    let metadata = vec![(MetadataKey::Format, format(1))];
    disk.write(DiskWrite { metadata, snapshot: Some(vec![2].into()), ..entry(1) });
    assert_eq!(saved_numbers.recv().unwrap(), Ok(1));
    (disk, saved_numbers)
}

#[test]
#[cfg(unix)]
fn a_write_in_a_moved_folder_is_reported_when_the_folder_is_back() {
    for fsync in [Fsync::Always, Fsync::Everysec] {
        let root = tempfile::tempdir().unwrap();
        let [folder, moved] = ["data", "moved"].map(|name| root.path().join(name));
        let (disk, saved_numbers) = open_with_journal(&folder, fsync);
        fs::rename(&folder, &moved).unwrap();
        disk.write(entry(2));
        while !disk.is_deleted() {
            std::thread::yield_now();
        }
        assert!(saved_numbers.try_recv().is_err());
        fs::rename(&moved, &folder).unwrap();
        assert_eq!((saved_numbers.recv().unwrap(), disk.is_deleted()), (Ok(2), false));
        drop(disk);
        assert_eq!(open(&folder).1.entries.len(), 2);
    }
}

#[test]
#[cfg(unix)]
fn no_write_is_reported_after_a_file_was_overwritten() {
    let long = || DiskWrite { entries: vec![(4, vec![7; 200 << 10])], ..entry(4) };
    for name in [FILE, journal::FILE] {
        // The first write is meant for the journal, and the second for the database.
        for save in [entry(4), long()] {
            let folder = tempfile::tempdir().unwrap();
            let (disk, saved_numbers) = open_with_journal(folder.path(), Fsync::Always);
            let path = folder.path().join(name);
            let older = fs::read(&path).unwrap();
            for save in [DiskWrite { snapshot: Some(vec![3].into()), ..entry(2) }, entry(3)] {
                disk.write(save);
                saved_numbers.recv().unwrap().unwrap();
            }
            fs::write(&path, &older).unwrap();
            disk.write(save);
            assert!(saved_numbers.recv().unwrap().is_err() && disk.is_overwritten(), "{name}");
            drop(disk);
            assert!(fs::read(&path).unwrap() == older, "the copy of {name} is spoilt");
            if name == journal::FILE {
                let saved = open(folder.path()).1;
                assert!(saved.entries.contains_key(&3), "the journal's record is lost");
                assert!(!saved.metadata.contains_key(&MetadataKey::Loss));
            }
        }
    }
}

#[test]
fn an_empty_database_in_a_new_folder_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join(FILE), "").unwrap();
    let error = Disk::open(folder.path(), Fsync::Always, |_| ()).unwrap_err().to_string();
    assert!(error.contains("it is empty") && error.contains("rename it"), "{error}");
}
