//! Tests of opening a store: old formats, copies, damage and votes.

use std::sync::mpsc;

use kv_store::{Limits, Now, Origin, SetOptions, Store};
use tempfile::{TempDir, tempdir};

use super::*;

fn open(folder: &TempDir, fsync: Fsync) -> Result<(Disk, Saved), DiskError> {
    Disk::open(folder.path(), fsync, |_, _| ())
}

fn store(saved: Saved) -> Store {
    let own = kv_store::saved::writer(&saved.known).unwrap();
    Store::restore(&saved.known, saved.records, own, Limits::default(), [1; 16]).unwrap()
}

#[test]
fn copies_of_damaged_stores_do_not_replace_each_other() {
    let folder = tempdir().unwrap();
    for name in ["store.redb.damaged", "store.redb.damaged-2", "store.redb.damaged-3"] {
        let copy = copy_of_damaged(&folder.path().join(FILE));
        assert_eq!(copy, folder.path().join(name));
        fs::write(copy, name).unwrap();
    }
}

#[test]
fn a_store_of_format_1_opens_whole() {
    let folder = tempdir().unwrap();
    let file = include_bytes!("../../tests/stores/format-1.redb");
    fs::write(folder.path().join(FILE), file).unwrap();
    let (_disk, saved) = open(&folder, Fsync::No).unwrap();
    assert!(!saved.is_whole, "it is a copy, and may lack what its node wrote since");
    let store = store(saved);
    assert_eq!(store.own().name[..], b"alpha"[..]);
    let values = [b"k1", b"k2", b"k3"].map(|key| store.get(key));
    assert_eq!(values, [Some("v1".into()), None, Some("v3".into())]);
    assert_eq!((store.len(), store.last_write()), (2, 4));
}

#[test]
fn the_store_of_each_release_opens_with_all_types() {
    let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stores");
    let paths = fs::read_dir(recorded).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.is_dir()).for_each(|path| check_released_store(&path));
}

fn check_released_store(released: &Path) {
    use kv_store::CollectionKind::{Hash, Set, Sorted};

    println!("opening {}", released.display());
    let folder = tempdir().unwrap();
    for file in [FILE, WATERMARK_FILE] {
        fs::copy(released.join(file), folder.path().join(file)).unwrap();
    }
    let (disk, saved) = open(&folder, Fsync::No).unwrap();
    assert!(disk.was_complete, "the store of a release must serve without another node");
    let mut store = store(saved);
    store.catch_up(Now { wall_ms: 3_000_000_000_000, steady_ms: 0 });
    let values = ["k1", "k2", "counter"].map(|key| store.get(key.as_bytes()));
    assert_eq!(values, [Some("v1".into()), None, Some("7".into())]);
    for (kind, key) in [(Hash, "hash"), (Set, "set"), (Sorted, "sorted")] {
        assert_eq!(store.count_elements(kind, key.as_bytes()), 1, "{key}");
    }
    // Later releases have retired the writers that incremented this counter.
    if !released.ends_with("0.1.4") {
        assert!(store.retired_writers() >= 32, "the ledger is restored");
        assert_eq!(store.get(b"visits"), Some("40".into()));
    }
    // Later releases have kept the tombstones of a key, of a field and of an expired key.
    if !released.ends_with("0.1.4") && !released.ends_with("0.1.5") {
        assert_eq!((store.keys(), store.get(b"expired")), (7, None));
        assert_eq!(store.expires(b"expiring"), Some(Some(4_000_000_000_000)));
        if released.ends_with("0.1.6") {
            assert_eq!(store.deleted(), 3);
        } else {
            check_stripped_values(&store);
        }
    }
}

#[test]
fn the_incomplete_store_of_each_release_stays_incomplete() {
    let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/incomplete-stores");
    for released in fs::read_dir(recorded).unwrap().map(|entry| entry.unwrap().path()) {
        let folder = tempdir().unwrap();
        for file in [FILE, WATERMARK_FILE] {
            fs::copy(released.join(file), folder.path().join(file)).unwrap();
        }
        let (disk, _) = open(&folder, Fsync::No).unwrap();
        assert!(!disk.was_complete, "{}", released.display());
    }
}

/// Checks that two expired values have lost their bytes, but have kept their real expiries and have not become deletes.
fn check_stripped_values(store: &Store) {
    assert_eq!(store.deleted(), 4);
    for key in ["expired", "shortened"] {
        let lines = store.describe(key.as_bytes());
        assert!(lines.len() == 1 && lines[0].contains("a value that has ended"), "{lines:?}");
        let (_, expiry) = lines[0].split_once("ends at ").unwrap();
        let expiry_ms: u64 = expiry.split(',').next().unwrap().parse().unwrap();
        assert!(expiry_ms > 1_700_000_000_000, "{lines:?}");
    }
}

#[test]
fn the_address_book_of_release_0_1_7_is_read() {
    /// A live node, a live server, and a node that has left.
    const ADDRESS_BOOK: &[u8] = b"\x01\
        \x04beta\x0f127.0.0.1:14589\x00\x80\xa3\x05\
        \x06server\x0f127.0.0.1:16544\x01\x80\xa3\x05\
        \x07visitor\x0f127.0.0.1:16774\x02\xf3\xa1\x05";

    let folder = tempdir().unwrap();
    let path = folder.path().join(FILE);
    fs::write(&path, include_bytes!("../../tests/stores/0.1.7/store.redb")).unwrap();
    // A copy of a store drops its address book, so we pass the creation time of the original file.
    let content = read_content(&Database::create(&path).unwrap(), "1798869622150073452").unwrap();
    assert_eq!(content.address_book, ADDRESS_BOOK);
}

/// The address book in the store of release 0.1.8: a seed, the node's own address, a live node, a live server, and a node
/// that has left.
pub(crate) const ADDRESS_BOOK_OF_0_1_8: &[u8] = b"\x02\
    \x01\x0f127.0.0.1:14421\
    \x0f127.0.0.1:14421\
    \x04beta\x0f127.0.0.1:12561\x00\x80\xa3\x05\
    \x06server\x0f127.0.0.1:10213\x01\x80\xa3\x05\
    \x07visitor\x0f127.0.0.1:10544\x02\xf3\xa1\x05";

#[test]
fn the_address_book_and_the_idle_copy_of_release_0_1_8_are_read() {
    /// The creation time of the original file, to which both the address book and the id of a copy are tied.
    const CREATED: &str = "1799036409053967219";

    let folder = tempdir().unwrap();
    let path = folder.path().join(FILE);
    fs::write(&path, include_bytes!("../../tests/stores/0.1.8/store.redb")).unwrap();
    let content = read_content(&Database::create(&path).unwrap(), CREATED).unwrap();
    assert_eq!(content.address_book, ADDRESS_BOOK_OF_0_1_8);
    assert!(content.is_copy);
    assert_eq!(content.idle_copy_id, "copy-ecd5a8c4");
    // With another id, the upgraded node would no longer know that this copy has never voted.
    assert_eq!(copy_id(CREATED, content.position.unwrap().database), content.idle_copy_id);
}

#[test]
fn writes_survive_a_restart_with_every_fsync_policy() {
    for fsync in [Fsync::Always, Fsync::Everysec, Fsync::No] {
        let folder = tempdir().unwrap();
        let own = Origin { name: (*b"n").into(), generation: 1 };
        let mut written = Store::new(own, Limits::default(), [1; 16]);
        written.keep_changes();
        let (mut disk, saved) = open(&folder, fsync).unwrap();
        assert!(saved.known.is_empty() && saved.records.is_empty());
        for number in 0..100_u64 {
            let now = Now { wall_ms: 1_700_000_000_000 + number, steady_ms: number };
            let (key, value) = (format!("k{}", number % 30), number.to_string());
            written.set(now, key.as_bytes(), value.as_bytes(), SetOptions::default()).unwrap();
            disk.write(written.take_changes().unwrap());
        }
        disk.save_members(vec!["127.0.0.1:7946".parse().unwrap()]);
        drop(disk);
        let (_disk, saved) = open(&folder, fsync).unwrap();
        assert!(saved.is_whole);
        assert_eq!(saved.members.len(), 1);
        assert_eq!(store(saved).digest(), written.digest());
    }
}

#[test]
fn an_address_book_survives_a_restart_but_not_a_copy() {
    let (folder, copy) = (tempdir().unwrap(), tempdir().unwrap());
    open(&folder, Fsync::No).unwrap().0.save_address_book("members".into());
    assert_eq!(open(&folder, Fsync::No).unwrap().0.address_book, "members");
    fs::copy(folder.path().join(FILE), copy.path().join(FILE)).unwrap();
    // Some file systems have no creation times, or only coarse ones.
    let is_recognisable =
        creation_time(&folder.path().join(FILE)) != creation_time(&copy.path().join(FILE));
    assert_eq!(open(&copy, Fsync::No).unwrap().0.address_book.is_empty(), is_recognisable);
}

#[test]
fn a_vote_is_synced_at_once() {
    let folder = tempdir().unwrap();
    let (saved, is_saved) = mpsc::channel();
    let (mut disk, content) =
        Disk::open(folder.path(), Fsync::No, move |number, _| saved.send(number).unwrap()).unwrap();
    assert!(content.ballot.is_empty());
    let number = disk.write_ballot(Bytes::from_static(b"b in epoch 3"));
    // The usual 30 s would be too late: a candidate is waiting for the vote.
    assert_eq!(is_saved.recv_timeout(Duration::from_secs(20)), Ok(number));
    drop(disk);
    assert_eq!(open(&folder, Fsync::No).unwrap().1.ballot, b"b in epoch 3"[..]);
}

/// Returns the stored ballot, and whether that ballot may be outdated.
fn open_vote(folder: &TempDir) -> (Bytes, bool) {
    let (disk, saved) = open(folder, Fsync::No).unwrap();
    (saved.ballot, disk.copy_id.is_some())
}

#[test]
fn a_vote_is_outdated_in_a_copy_and_after_the_store_was_deleted() {
    let (folder, copy) = (tempdir().unwrap(), tempdir().unwrap());
    assert_eq!(open_vote(&folder), (Bytes::new(), false));
    open(&folder, Fsync::No).unwrap().0.write_ballot("a vote".into());
    // The copy is made while the store is open, so it lacks the marker of a clean shutdown.
    let (disk, _) = open(&folder, Fsync::No).unwrap();
    fs::copy(folder.path().join(FILE), copy.path().join(FILE)).unwrap();
    drop(disk);
    assert_eq!(open_vote(&folder), ("a vote".into(), false));
    let has_creation_times = !creation_time(&copy.path().join(FILE)).is_empty();
    assert_eq!(open_vote(&copy), ("a vote".into(), has_creation_times));
    fs::remove_file(folder.path().join(FILE)).unwrap();
    assert_eq!(open_vote(&folder), (Bytes::new(), true));
}

#[test]
fn a_copied_store_without_a_vote_is_remembered_until_the_next_vote() {
    let folder = tempdir().unwrap();
    fs::write(folder.path().join(FILE), include_bytes!("../../tests/stores/format-1.redb"))
        .unwrap();
    for _ in 0..2 {
        assert_eq!(open_vote(&folder), (Bytes::new(), true));
    }
    open(&folder, Fsync::No).unwrap().0.write_ballot("a vote".into());
    assert_eq!(open_vote(&folder), ("a vote".into(), false));
}

#[test]
fn a_copy_is_known_to_have_run_without_voting_until_it_is_replaced() {
    let folder = tempdir().unwrap();
    let path = folder.path().join(FILE);
    fs::write(&path, include_bytes!("../../tests/stores/format-1.redb")).unwrap();
    let was_idle = || {
        let (disk, _) = open(&folder, Fsync::No).unwrap();
        let id = disk.copy_id.clone().unwrap();
        disk.save_idle_copy_id(id.clone());
        disk.idle_copy_id == id
    };
    assert!(!was_idle());
    let older = fs::read(&path).unwrap();
    assert!(was_idle());
    fs::write(&path, older).unwrap();
    assert!(!was_idle());
    assert!(was_idle());
    fs::remove_file(&path).unwrap();
    assert!(!was_idle());
}

#[test]
fn a_half_created_file_is_replaced_only_under_its_temporary_name() {
    let folder = tempdir().unwrap();
    let unfinished = folder.path().join("store.redb.creating");
    fs::write(&unfinished, [0; 8_192]).unwrap();
    drop(open(&folder, Fsync::No).unwrap());
    assert!(!unfinished.exists());
    fs::write(folder.path().join(FILE), [0; 8_192]).unwrap();
    assert!(matches!(open(&folder, Fsync::No), Err(DiskError::Damaged { .. })));
}

#[test]
fn a_full_or_read_only_disk_is_not_reported_as_damage() {
    for (kind, fix) in [
        (io::ErrorKind::StorageFull, "make room on its disk"),
        (io::ErrorKind::ReadOnlyFilesystem, "make its disk writable"),
        (io::ErrorKind::PermissionDenied, storage::OWN_THE_FOLDER),
        (io::ErrorKind::NotADirectory, "name another with --data-dir"),
    ] {
        let error = StorageError::from(redb::Error::Io(kind.into()));
        let StorageError::Folder(source) = error else { panic!("{error:?}") };
        let message = DiskError::Folder { path: "/data".into(), source }.to_string();
        assert!(message.ends_with(fix), "{message}");
    }
}

#[test]
fn a_corrupt_file_is_rejected_with_the_fix() {
    let mut file = include_bytes!("../../tests/stores/format-1.redb").to_vec();
    for offset in 0..file.len() - 1 {
        if file[offset..].starts_with(b"v3") {
            file[offset + 1] = b'4';
        }
    }
    let folder = tempdir().unwrap();
    fs::write(folder.path().join(FILE), file).unwrap();
    let error = open(&folder, Fsync::No).unwrap_err().to_string();
    assert!(error.contains("is damaged") && error.contains("`mv "), "{error}");
}

#[test]
fn a_truncated_file_opens_or_is_rejected_with_the_fix() {
    let file = include_bytes!("../../tests/stores/format-1.redb");
    let folder = tempdir().unwrap();
    let lengths = (0..file.len()).step_by(4_096).flat_map(|len| [len, len + 1]);
    for len in lengths {
        fs::write(folder.path().join(FILE), &file[..len]).unwrap();
        match open(&folder, Fsync::No) {
            Ok((_, saved)) => {
                assert!(saved.known.is_empty() || store(saved).len() <= 3, "{len}");
            }
            Err(error) => {
                let error = error.to_string();
                assert!(error.contains("is damaged") && error.contains("`mv "), "{len}: {error}");
            }
        }
    }
}

/// Simulates damage to the last commit after a crash, where redb falls back to the previous commit.
#[test]
fn a_rolled_back_store_opens_only_if_members_are_known() {
    for others in [vec![], vec!["127.0.0.1:7946".parse().unwrap()]] {
        let folder = tempdir().unwrap();
        let own = Origin { name: (*b"n").into(), generation: 1 };
        let mut written = Store::new(own, Limits::default(), [1; 16]);
        written.keep_changes();
        let mut older = Vec::new();
        for number in 0..3_u64 {
            let (mut disk, _) = open(&folder, Fsync::Always).unwrap();
            if number == 2 {
                older = fs::read(folder.path().join(FILE)).unwrap();
            }
            let now = Now { wall_ms: 1_700_000_000_000 + number, steady_ms: number };
            written.set(now, b"key", number.to_string().as_bytes(), SetOptions::default()).unwrap();
            disk.write(written.take_changes().unwrap());
            disk.save_members(others.clone());
            drop(disk);
        }
        fs::write(folder.path().join(FILE), older).unwrap();
        if others.is_empty() {
            let error = open(&folder, Fsync::Always).unwrap_err().to_string();
            assert!(error.contains("is damaged") && error.contains("`rm "), "{error}");
            fs::remove_file(folder.path().join(WATERMARK_FILE)).unwrap();
        }
        let (_disk, saved) = open(&folder, Fsync::Always).unwrap();
        assert!(others.is_empty() || !saved.is_whole);
        assert_eq!(store(saved).get(b"key"), Some("1".into()));
    }
}

#[test]
fn damage_to_the_first_commit_does_not_pass_for_a_new_store() {
    let (folder, crashed) = (tempdir().unwrap(), tempdir().unwrap());
    let (synced, progress) = mpsc::channel();
    let (mut disk, _) =
        Disk::open(folder.path(), Fsync::Always, move |count, _| _ = synced.send(count)).unwrap();
    let (mut written, now) = (new_store(), Now { wall_ms: 1_700_000_000_000, steady_ms: 0 });
    written.keep_changes();
    written.set(now, b"key", b"precious", SetOptions::default()).unwrap();
    disk.write(written.take_changes().unwrap());
    assert!(progress.iter().any(|count| count > 0));
    let mut bytes = fs::read(folder.path().join(FILE)).unwrap();
    let at = bytes.windows(8).position(|it| it == b"precious").unwrap();
    bytes[at] ^= 1;
    fs::write(crashed.path().join(FILE), bytes).unwrap();
    fs::copy(folder.path().join(WATERMARK_FILE), crashed.path().join(WATERMARK_FILE)).unwrap();
    assert!(matches!(open(&crashed, Fsync::Always), Err(DiskError::Lost { .. })));
}

/// Opens the store, changes it, and closes it cleanly.
fn change(folder: &TempDir, store: &mut Store, change: impl FnOnce(&mut Store, Now)) {
    let (mut disk, _) = open(folder, Fsync::Always).unwrap();
    let steady_ms = store.last_write();
    store.keep_changes();
    change(store, Now { wall_ms: 1_700_000_000_000 + steady_ms, steady_ms });
    disk.write(store.take_changes().unwrap());
}

fn new_store() -> Store {
    Store::new(Origin { name: (*b"n").into(), generation: 1 }, Limits::default(), [1; 16])
}

#[test]
fn a_restored_backup_opens_as_a_copy_and_is_not_called_damaged() {
    let (folder, mut written) = (tempdir().unwrap(), new_store());
    let mut set = |value: &[u8]| {
        change(&folder, &mut written, |store, now| {
            store.set(now, b"key", value, SetOptions::default()).unwrap();
        });
        fs::read(folder.path().join(FILE)).unwrap()
    };
    let backup = set(b"old");
    set(b"new");
    // As with `cp`, the file keeps its creation time.
    fs::write(folder.path().join(FILE), backup).unwrap();
    let (disk, saved) = open(&folder, Fsync::Always).unwrap();
    assert!(!saved.is_whole, "the node would use its sequence numbers a second time");
    assert_eq!(store(saved).get(b"key"), Some("old".into()));
    // The node crashes before its first write.
    let crashed = tempdir().unwrap();
    for name in [FILE, WATERMARK_FILE] {
        fs::copy(folder.path().join(name), crashed.path().join(name)).unwrap();
    }
    drop(disk);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2, "nothing is copied aside");
    for folder in [&crashed, &folder] {
        assert_eq!(store(open(folder, Fsync::Always).unwrap().1).get(b"key"), Some("old".into()));
    }
}

#[test]
fn the_file_shrinks_at_the_start_after_its_keys_were_deleted() {
    let (folder, mut written) = (tempdir().unwrap(), new_store());
    let value = vec![7; 1_000_000];
    change(&folder, &mut written, |store, now| {
        for key in 0..100 {
            store.set(now, &[key], &value, SetOptions::default()).unwrap();
        }
    });
    // This value lies behind the others, so that cutting off the file's free end is not enough.
    change(&folder, &mut written, |store, now| {
        store.set(now, b"last", &value, SetOptions::default()).unwrap();
    });
    change(&folder, &mut written, |store, now| {
        for key in 0..100 {
            store.delete_unseen(now, &[key]).unwrap();
        }
    });
    assert!(storage::file_len(&folder.path().join(FILE)) > 90 << 20);
    let (_disk, saved) = open(&folder, Fsync::Always).unwrap();
    assert!(storage::file_len(&folder.path().join(FILE)) < 10 << 20);
    assert_eq!(store(saved).digest(), written.digest());
}

#[test]
fn a_store_in_use_or_of_a_later_format_is_rejected() {
    let folder = tempdir().unwrap();
    let (disk, _) = open(&folder, Fsync::No).unwrap();
    assert!(matches!(open(&folder, Fsync::No), Err(DiskError::InUse { .. })));
    drop(disk);
    let database = Database::create(folder.path().join(FILE)).unwrap();
    write_metadata(&database, FORMAT_KEY, b"3").unwrap();
    drop(database);
    let error = open(&folder, Fsync::No).unwrap_err().to_string();
    assert!(error.contains("has format 3, and this version reads 2"), "{error}");
}

#[test]
fn tombstones_do_not_keep_the_pages_of_their_values() {
    use redb::ReadableTableMetadata as _;

    let (folder, mut written) = (tempdir().unwrap(), new_store());
    let keys = || (0..1_000_u32).map(u32::to_be_bytes);
    change(&folder, &mut written, |store, now| {
        keys()
            .for_each(|key| _ = store.set(now, &key, &[7; 1_000], SetOptions::default()).unwrap());
    });
    change(&folder, &mut written, |store, now| keys().for_each(|key| _ = store.delete(now, &key)));
    let database = Database::create(folder.path().join(FILE)).unwrap();
    let pages =
        database.begin_read().unwrap().open_table(ITEMS).unwrap().stats().unwrap().leaf_pages();
    assert!(pages < 60, "{pages} pages hold 50 kB");
}

#[test]
fn a_store_of_format_2_opens_whole() {
    let folder = tempdir().unwrap();
    fs::write(folder.path().join(FILE), include_bytes!("../../tests/stores/format-2.redb"))
        .unwrap();
    let store = store(open(&folder, Fsync::No).unwrap().1);
    let values = [b"k1", b"k2", b"k3"].map(|key| store.get(key));
    assert_eq!((values, store.deleted()), ([Some("v1".into()), None, Some("v3".into())], 1));
    assert_eq!(store.expires(b"k3"), Some(Some(4_000_000_000_000)));
}

#[test]
fn a_new_store_stays_incomplete_until_it_is_marked() {
    let folder = tempdir().unwrap();
    for _ in 0..2 {
        let (mut disk, _) = open(&folder, Fsync::Always).unwrap();
        assert!(!disk.was_complete);
        // After this commit the file no longer looks new, so only the marker shows the unfinished load.
        disk.write_ballot(Bytes::from_static(b"a vote"));
    }
    open(&folder, Fsync::No).unwrap().0.save_complete();
    assert!(open(&folder, Fsync::No).unwrap().0.was_complete);
}

#[test]
#[cfg(unix)]
fn the_writer_thread_confirms_only_a_file_that_still_exists() {
    let folder = tempdir().unwrap();
    let (on_synced, reports) = mpsc::channel();
    let on_synced = move |number, error| _ = on_synced.send((number, error));
    let (mut disk, _) = Disk::open(folder.path(), Fsync::No, on_synced).unwrap();
    // Without the request, a change would wait for 30 s.
    let next = || reports.recv_timeout(Duration::from_secs(20)).unwrap();
    assert_eq!((disk.request_confirmation(), next()), (1, (1, None)));
    let own = Origin { name: (*b"n").into(), generation: 1 };
    let mut store = Store::new(own, Limits::default(), [1; 16]);
    store.keep_changes();
    store.set(Now { wall_ms: 1_000, steady_ms: 0 }, b"k", b"v", SetOptions::default()).unwrap();
    disk.write(store.take_changes().unwrap());
    assert_eq!((disk.request_confirmation(), next()), (3, (3, None)));
    fs::remove_file(folder.path().join(FILE)).unwrap();
    assert_eq!((disk.request_confirmation(), next()), (4, (3, Some(DELETED))));
}

/// Opens a store, and returns a function that waits for the writer thread's next report.
fn open_with_reports(folder: &Path) -> (Disk, impl Fn() -> (u64, Option<io::ErrorKind>) + use<>) {
    let (on_synced, reports) = mpsc::channel();
    let on_synced = move |number, error| _ = on_synced.send((number, error));
    let (disk, _) = Disk::open(folder, Fsync::Always, on_synced).unwrap();
    (disk, move || reports.recv_timeout(Duration::from_secs(60)).unwrap())
}

#[test]
#[cfg(unix)]
fn a_change_in_a_moved_directory_is_confirmed_when_the_directory_is_back() {
    let root = tempdir().unwrap();
    let [folder, moved] = ["data", "moved"].map(|name| root.path().join(name));
    let (mut disk, next) = open_with_reports(&folder);
    fs::rename(&folder, &moved).unwrap();
    fs::create_dir(&folder).unwrap();
    assert_eq!((disk.write_ballot("a vote".into()), next()), (1, (0, Some(DELETED))));
    fs::rename(&moved, &folder).unwrap();
    while next() != (1, None) {}
    drop(disk);
    assert_eq!(Disk::open(&folder, Fsync::No, |_, _| ()).unwrap().1.ballot, "a vote");
}

#[test]
#[cfg(unix)]
fn nothing_is_confirmed_or_written_after_the_file_was_overwritten() {
    for has_change in [true, false] {
        let folder = tempdir().unwrap();
        let path = folder.path().join(FILE);
        let (mut disk, next) = open_with_reports(folder.path());
        let older = fs::read(&path).unwrap();
        assert_eq!((disk.write_ballot("a vote".into()), next()), (1, (1, None)));
        fs::write(&path, &older).unwrap();
        let _ =
            if has_change { disk.write_ballot("lost".into()) } else { disk.request_confirmation() };
        assert_eq!(next(), (1, Some(OVERWRITTEN)));
        drop(disk);
        assert!(fs::read(&path).unwrap() == older, "the copy is spoilt");
    }
}

#[test]
fn an_empty_file_in_a_new_directory_is_rejected_with_the_fix() {
    let folder = tempdir().unwrap();
    fs::write(folder.path().join(FILE), "").unwrap();
    let error = open(&folder, Fsync::No).unwrap_err().to_string();
    assert!(error.contains("it is empty") && error.contains("`mv "), "{error}");
}
