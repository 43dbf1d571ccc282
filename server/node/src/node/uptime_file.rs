//! Carries a node's uptime across quick restarts, such as an upgrade or a crash under a supervisor.
//!
//! The programs beside the node keep running through such a restart, and must keep their sessions. The file `node.uptime` has
//! a version and the time at which the present series of runs began. Its modification time shows when the node last ran. The
//! file is never synced, because a power cut ends the series anyway.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::{Duration, SystemTime};

use kv_common::storage::name_owner;
use rumormill_mio::wall_clock;

use super::uptime::REPORT_INTERVAL;

const FILE: &str = "node.uptime";
const VERSION: &str = "1 ";
/// Maximum age of the last sign of life at a quick restart. A cell lets the node of a session be away for 5 s.
const GAP_MAX: Duration = Duration::from_secs(5).saturating_add(REPORT_INTERVAL);

#[derive(Debug)]
pub(super) struct UptimeFile {
    path: PathBuf,
    /// The start of the series of runs, as the time since the Unix epoch.
    since: Duration,
}

impl UptimeFile {
    /// Reads the file of a data directory. Call this before opening the store, which takes time and writes to the store.
    pub(super) fn read(folder: &Path) -> Self {
        let path = folder.join(FILE);
        // Release 0.1.6 keeps no such file, but writes to its store when it stops.
        let about = fs::metadata(&path).or_else(|_| fs::metadata(folder.join(crate::disk::FILE)));
        let gap = about.and_then(|about| about.modified()).ok().and_then(|at| at.elapsed().ok());
        if gap.is_none_or(|gap| gap > GAP_MAX) {
            return Self { path, since: wall_clock() };
        }
        // An unknown start counts as long ago, because that ends no session.
        let text = fs::read_to_string(&path).unwrap_or_default();
        let since_ms = text.strip_prefix(VERSION).and_then(|rest| rest.trim_end().parse().ok());
        Self { path, since: Duration::from_millis(since_ms.unwrap_or(0)) }
    }

    pub(super) fn uptime(&self) -> Duration {
        wall_clock().saturating_sub(self.since)
    }

    /// Writes the file, and starts a thread that touches it for each message. Call this once the store is locked.
    pub(super) fn keep(&self) -> io::Result<SyncSender<()>> {
        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options.write(true).create(true).truncate(true).open(&self.path);
        let mut file = file.map_err(|error| name_owner(&self.path, error))?;
        writeln!(file, "{VERSION}{}", self.since.as_millis())?;
        // A disk that hangs must not block the event loop.
        let (sender, signs_of_life) = sync_channel(1);
        std::thread::Builder::new().name("uptime".to_owned()).spawn(move || {
            for () in signs_of_life {
                // The store reports a failing disk.
                let _ = file.set_modified(SystemTime::UNIX_EPOCH + wall_clock());
            }
        })?;
        Ok(sender)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_the_releases_are_read() {
        let folder = tempfile::tempdir().unwrap();
        for (file, since_ms) in [
            (include_str!("../../tests/stores/0.1.7/node.uptime"), 1_798_869_622_149),
            (include_str!("../../tests/stores/0.1.8/node.uptime"), 1_799_036_398_940),
            (include_str!("../../tests/stores/0.1.9/node.uptime"), 1_799_156_697_475),
        ] {
            fs::write(folder.path().join(FILE), file).unwrap();
            assert_eq!(UptimeFile::read(folder.path()).since, Duration::from_millis(since_ms));
        }
    }

    #[test]
    fn only_a_quick_restart_continues_the_uptime() {
        let folder = tempfile::tempdir().unwrap();
        let began = wall_clock();
        assert!(UptimeFile::read(folder.path()).since >= began, "a first start");
        fs::write(folder.path().join(crate::disk::FILE), "").unwrap();
        assert_eq!(UptimeFile::read(folder.path()).since, Duration::ZERO, "an upgrade from 0.1.6");
        fs::write(folder.path().join(FILE), "1 5000\n").unwrap();
        UptimeFile::read(folder.path()).keep().unwrap();
        assert_eq!(
            UptimeFile::read(folder.path()).since,
            Duration::from_secs(5),
            "two quick restarts"
        );
        let file = File::options().write(true).open(folder.path().join(FILE)).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH + began - 2 * GAP_MAX).unwrap();
        assert!(UptimeFile::read(folder.path()).since >= began, "a power cut");
    }
}
