//! A randomized test that damages the files of a killed server, and checks that each loss of data is detected.
//!
//! The environment variable `COORD_DAMAGES` sets the number of cases, and `COORD_SEED` sets the seed.

use std::fs;
use std::sync::mpsc;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng as _, SeedableRng as _};

use super::*;

/// Number of test cases that share one set of files.
const DAMAGES_PER_FOLDER: u64 = 40;
const FILES: [&str; 3] = [FILE, journal::FILE, WATERMARK_FILE];

struct Random(ChaCha8Rng);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.0.next_u64() % end.max(1) as u64).unwrap()
    }
}

/// Files of a server at some time, and the data that it had acknowledged.
struct FolderImage {
    files: Vec<Vec<u8>>,
    saved: Saved,
}

/// Draws a write similar to those of servers: most are short, some replace earlier entries, a few are long or have a
/// snapshot.
fn draw_save(rng: &mut Random, number: u64, saved: &Saved) -> DiskWrite {
    let last = saved.entries.last_key_value().map_or(0, |(&index, _)| index);
    let len = if rng.below(8) == 0 { 150 << 10 } else { rng.below(3_000) };
    let from = last + 1 - (rng.below(5) == 0 && last > 1) as u64;
    let (count, filler) = (1 + rng.below(3) as u64, number.to_be_bytes()[7]);
    let entries = (from..from + count).map(|index| (index, vec![filler; len])).collect();
    let mut save = DiskWrite { number, cut_from: Some(from), entries, ..DiskWrite::default() };
    save.metadata.push((MetadataKey::Vote, number.to_be_bytes().to_vec()));
    if rng.below(20) == 0 {
        save.snapshot = Some(vec![filler; 9_000].into());
        save.cut_before = Some(from.saturating_sub(2));
    }
    save
}

/// Writes random data for a while. Returns the content after each write, and copies of the files at some times.
fn write_folder(folder: &Path, rng: &mut Random) -> (Vec<Saved>, Vec<FolderImage>) {
    let (sender, saved_numbers) = mpsc::channel();
    let on_saved = move |number| sender.send(number).unwrap_or_default();
    let (disk, mut saved) = Disk::open(folder, Fsync::Always, on_saved).unwrap();
    let (mut all, mut images) = (Vec::new(), Vec::new());
    let metadata = vec![(MetadataKey::Format, format(1)), (MetadataKey::Server, vec![7; 8])];
    let mut save = DiskWrite { metadata, snapshot: Some(vec![2].into()), ..DiskWrite::default() };
    for number in 1..30 + rng.below(60) as u64 {
        saved.take(&save);
        let sent = save.number;
        disk.write(save);
        while saved_numbers.recv().unwrap() != Ok(sent) {}
        all.push(saved.clone());
        if rng.below(8) == 0 {
            images.push(read_files(folder, &saved));
        }
        save = draw_save(rng, number, &saved);
    }
    images.push(read_files(folder, &saved));
    (all, images)
}

fn read_files(folder: &Path, saved: &Saved) -> FolderImage {
    let files = FILES.iter().map(|name| fs::read(folder.join(name)).unwrap()).collect();
    FolderImage { files, saved: saved.clone() }
}

/// Damages a file. Returns `None` if the file is to be deleted.
fn damage(rng: &mut Random, file: &[u8], older: &[u8]) -> (&'static str, Option<Vec<u8>>) {
    let mut bytes = file.to_vec();
    let at = rng.below(bytes.len());
    let to = bytes.len().min(at + 1 + rng.below(3 * 4_096));
    let kind = match rng.below(6) {
        0 => {
            (0..=rng.below(3)).for_each(|_| {
                let at = rng.below(bytes.len());
                bytes[at] ^= 1 << rng.below(8);
            });
            "flipped bits"
        }
        1 => {
            rng.0.fill_bytes(&mut bytes[at..to]);
            "overwritten"
        }
        2 => {
            bytes.truncate(at);
            "cut"
        }
        3 => {
            bytes[at..to].fill(0);
            "zeros"
        }
        4 => return ("deleted", None),
        _ => {
            bytes = older.to_vec();
            "older"
        }
    };
    (kind, Some(bytes))
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap())
}

#[test]
fn any_damage_to_a_file_is_repaired_or_detected() {
    let usual = if crate::is_whole() { 200 } else { DAMAGES_PER_FOLDER };
    let (times, seed) =
        (number("COORD_DAMAGES").unwrap_or(usual), number("COORD_SEED").unwrap_or(1));
    let mut outcomes = std::collections::BTreeMap::new();
    for round in 0..times.div_ceil(DAMAGES_PER_FOLDER) {
        let mut rng = Random(ChaCha8Rng::seed_from_u64(seed + round));
        let folder = std::env::temp_dir().join(format!("coord-damages-{}", std::process::id()));
        let _ = fs::remove_dir_all(&folder);
        let (all, images) = write_folder(&folder, &mut rng);
        let last = images.last().unwrap();
        for _ in 0..DAMAGES_PER_FOLDER {
            fs::remove_dir_all(&folder).unwrap();
            fs::create_dir(&folder).unwrap();
            let damaged = rng.below(FILES.len());
            let older = &images[rng.below(images.len())].files[damaged];
            let (kind, bytes) = damage(&mut rng, &last.files[damaged], older);
            for (index, name) in FILES.iter().enumerate() {
                let file = if index == damaged { bytes.as_ref() } else { Some(&last.files[index]) };
                file.iter().for_each(|file| fs::write(folder.join(name), file).unwrap());
            }
            let case = format!("{kind} in {}, COORD_SEED={}", FILES[damaged], seed + round);
            let outcome = match Disk::open(&folder, Fsync::Always, |_| ()) {
                Err(DiskError::Damaged { .. } | DiskError::Newer { .. }) => "refused",
                Err(error) => panic!("{case}: {error}"),
                // The server gets a new ID, without a vote.
                Ok((_, saved)) if saved.metadata.is_empty() => "another server",
                Ok((_, mut saved)) => {
                    let loss = saved
                        .metadata
                        .remove(&MetadataKey::Loss)
                        .filter(|why| why != COPY.as_bytes());
                    let is_same = |one: &Saved| {
                        let metadata =
                            || one.metadata.iter().filter(|(key, _)| **key != MetadataKey::Format);
                        metadata().eq(&saved.metadata)
                            && one.entries == saved.entries
                            && one.snapshot.concat() == saved.snapshot.concat()
                    };
                    assert!(all.iter().any(is_same), "{case}: this was never so");
                    assert!(loss.is_some() || is_same(&last.saved), "{case}: nobody sees it");
                    if loss.is_some() { "restored by others" } else { "nothing is missing" }
                }
            };
            *outcomes.entry((FILES[damaged], outcome)).or_insert(0) += 1;
        }
        fs::remove_dir_all(&folder).unwrap();
    }
    println!("{outcomes:?}");
}
