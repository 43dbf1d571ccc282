//! `services.json` in the data folder: registrations made by requests, kept across restarts.
//!
//! The first line is a header with the number of services. A line of JSON for each service follows, and then the
//! changes: a line is appended when a service changes or is removed, so that a change costs one short write
//! however many services there are. After a second without changes the file is rewritten without superseded lines. Each
//! line has its own checksum, and a node does not start with a damaged one: it could send clients to a wrong address.
//!
//! The writer has all lines in memory, so it simply rewrites a file that somebody has deleted, replaced or overwritten. But it
//! saves nothing while the node's data folder is not at its path, because the folder that has taken its place may go again.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use kv_basics::fnv::Fnv1a;
use kv_catalog::{ExternalNode, Health};
use kv_common::storage::{self, PathWatch, WorkerThread, name_owner};
use kv_status::answers::DISK_TIMEOUT;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::file_error::FileError;

const FILE: &str = "services.json";
/// Version of the format. The lines of version 2 have only `id` and `service`.
const FORMAT: u32 = 3;
/// First version of the format: a single JSON object without checksums.
const FORMAT_WITHOUT_SUMS: u32 = 1;
/// Time without changes after which the file is rewritten.
const REWRITE_AFTER: Duration = Duration::from_secs(1);
/// Length of appended changes at which the file is rewritten at once, in bytes.
const APPENDED_LEN_MAX: usize = 4 << 20;

/// First line of the file.
#[derive(Debug, Serialize, Deserialize)]
struct Header {
    format: u32,
    /// Number of service lines that were written together with the header.
    services: usize,
}

/// Line of a service, of the node's own checks, or of an external node. With an ID alone it records a removal.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SavedEntry {
    pub(super) id: String,
    /// Definition from a request. A service from a file has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) service: Option<Value>,
    /// Definitions of the checks that were registered separately.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) checks: Vec<Value>,
    /// Names of the tokens on whose behalf checks run, by the ID of the check.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) check_tokens: BTreeMap<String, String>,
    /// Name of the service, in lower case, to which the checks, the maintenance and the reports belong. A file may give
    /// the ID to another service while the node is down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) name: Option<String>,
    /// Reason for maintenance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) maintenance: Option<String>,
    /// Reports by the ID of their check.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) reports: BTreeMap<String, TtlReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) external: Option<ExternalNode>,
}

impl SavedEntry {
    pub(super) fn removal(id: &str) -> Self {
        Self { id: id.to_owned(), ..Self::default() }
    }

    fn is_removal(&self) -> bool {
        *self == Self::removal(&self.id)
    }
}

/// Health that a service has reported for a TTL check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TtlReport {
    pub(super) health: Health,
    pub(super) output: String,
    /// Time of the report, in milliseconds since the Unix epoch.
    pub(super) at_ms: u64,
}

impl TtlReport {
    /// Time since the report. A clock that was set back counts as well, so that the report still expires.
    pub(super) const fn age(&self, now_ms: u64) -> Duration {
        Duration::from_millis(now_ms.abs_diff(self.at_ms))
    }
}

/// A file of [`FORMAT_WITHOUT_SUMS`].
#[derive(Debug, Deserialize)]
struct FileWithoutSums {
    format: u32,
    services: Vec<Value>,
}

/// Encodes an object as a line: `{"sum":"0123456789abcdef",`, then the fields of the object.
fn to_line(object: &impl Serialize) -> Option<String> {
    let text = serde_json::to_string(object).ok()?;
    let fields = text.strip_prefix('{')?;
    Some(format!("{{\"sum\":\"{:016x}\",{fields}\n", checksum(fields.as_bytes())))
}

/// Decodes a line. `None` if damaged.
fn from_line<T: for<'de> Deserialize<'de>>(line: &[u8]) -> Option<T> {
    let rest = line.strip_prefix(b"{\"sum\":\"")?.strip_suffix(b"\n")?;
    let (given, fields) = rest.split_at_checked(16)?;
    let fields = fields.strip_prefix(b"\",")?;
    let is_right = given == format!("{:016x}", checksum(fields)).as_bytes();
    is_right.then(|| serde_json::from_slice(line).ok()).flatten()
}

fn checksum(bytes: &[u8]) -> u64 {
    let mut hash = Fnv1a::new();
    hash.write(bytes);
    hash.finish()
}

/// Reads the entries by ID. The last line of a service is the valid one.
fn parse(text: &[u8]) -> Result<BTreeMap<String, SavedEntry>, String> {
    let mut lines = text.split_inclusive(|&byte| byte == b'\n');
    let Some(header) = lines.next().and_then(from_line::<Header>) else {
        return parse_without_sums(text);
    };
    if !(FORMAT_WITHOUT_SUMS + 1..=FORMAT).contains(&header.format) {
        return Err(format!("this version reads format {FORMAT}, not {}", header.format));
    }
    let mut services = BTreeMap::new();
    let mut count = 0;
    for line in lines {
        // The machine stopped during this write, so its client has not been told that the service is saved.
        let is_torn = !line.ends_with(b"\n") || line.contains(&0);
        if count >= header.services && is_torn {
            tracing::warn!("{FILE}: its last line is incomplete, and was left out");
            break;
        }
        count += 1;
        let damaged = || format!("line {} is damaged", count + 1);
        let entry: SavedEntry = from_line(line).ok_or_else(damaged)?;
        if entry.is_removal() {
            services.remove(&entry.id);
        } else {
            services.insert(entry.id.clone(), entry);
        }
    }
    if count < header.services {
        return Err(format!(
            "{} of {} services are missing",
            header.services - count,
            header.services
        ));
    }
    Ok(services)
}

fn parse_without_sums(text: &[u8]) -> Result<BTreeMap<String, SavedEntry>, String> {
    let FileWithoutSums { format, services } =
        serde_json::from_slice(text).map_err(|error| format!("it is damaged ({error})"))?;
    if format != FORMAT_WITHOUT_SUMS {
        return Err(format!("this version reads format {FORMAT}, not {format}"));
    }
    let entries = services.into_iter().map(|service| {
        let id = service["id"].as_str().unwrap_or_default().trim().to_owned();
        (id.clone(), SavedEntry { service: Some(service), ..SavedEntry::removal(&id) })
    });
    Ok(entries.collect())
}

/// Reads the services in a data folder. The file may be missing.
///
/// # Errors
///
/// [`FileError`] if the file is damaged or has a later format.
pub(super) fn load(data_dir: &Path) -> Result<Vec<SavedEntry>, FileError> {
    let path = data_dir.join(FILE);
    let entries = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(FileError::new(&path, name_owner(&path, error).to_string())),
        Ok(text) => parse(&text).map_err(|reason| unusable(data_dir, &reason))?,
    };
    Ok(entries.into_values().collect())
}

/// Error for a file whose content cannot be used.
pub(super) fn unusable(data_dir: &Path, reason: &dyn core::fmt::Display) -> FileError {
    let fix = "move the file away, and register its services again";
    FileError::new(&data_dir.join(FILE), format!("{reason}: {fix}"))
}

/// The file as this process has left it.
#[derive(Debug)]
struct AppendedFile {
    file: File,
    watch: PathWatch,
    /// Length of all that was written, in bytes.
    len: u64,
}

impl AppendedFile {
    /// Returns whether a restart would find a line that is appended at this end of the file.
    fn is_intact(&self) -> bool {
        !self.watch.is_missing() && self.file.metadata().is_ok_and(|it| it.len() == self.len)
    }
}

/// The open file, and its content.
#[derive(Debug)]
struct ServiceFile {
    path: PathBuf,
    /// Watch of the data folder. `None` where a directory cannot be opened.
    folder: Option<PathWatch>,
    /// Line of each service, by ID.
    lines: BTreeMap<String, String>,
    /// File for appending changes. `None` if a rewrite must come first, as after an error.
    file: Option<AppendedFile>,
    /// Length of the appended changes, in bytes.
    appended_len: usize,
    /// Set while the file may lack changes, because the last write or sync has failed.
    is_failing: bool,
}

impl ServiceFile {
    fn run(mut self, jobs: &Receiver<ServiceChange>) {
        // A file of an earlier version gets checksums, and a mode that hides it from other users.
        if self.path.exists() {
            let _ = self.or_warn(Self::rewrite);
        }
        loop {
            let is_due = self.appended_len > 0 || self.is_failing;
            let quiet = if is_due { REWRITE_AFTER } else { Duration::MAX };
            let first = match jobs.recv_timeout(quiet) {
                Ok(first) => first,
                Err(RecvTimeoutError::Timeout) => {
                    let _ = self.or_warn(Self::rewrite);
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => {
                    // This restores a file that has been deleted or overwritten since the last change.
                    let _ = self.or_warn(|saved| saved.append(""));
                    return;
                }
            };
            // All waiting changes share one write.
            let (mut text, mut waiting) = (String::new(), Vec::new());
            for ServiceChange { id, line, done } in [first].into_iter().chain(jobs.try_iter()) {
                text.push_str(&self.apply_change(id, line));
                waiting.push(done);
            }
            let outcome = self.or_warn(|saved| saved.append(&text));
            // The receiver is gone if the client has given up.
            for done in waiting {
                let _ = done.send(outcome.clone());
            }
        }
    }

    /// Runs a write, and logs the first failure of a series. After a failure only a rewrite can follow, because a second
    /// sync of the same file could succeed without writing what the first one has lost.
    fn or_warn(&mut self, write: impl FnOnce(&mut Self) -> io::Result<()>) -> Result<(), String> {
        let written = write(self);
        let was_failing = core::mem::replace(&mut self.is_failing, written.is_err());
        written.map_err(|error| {
            self.file = None;
            if !was_failing {
                let path = self.path.display();
                tracing::warn!(%error, "{path} cannot be written: the last changes of services are lost if this node ends before the disk takes them");
            }
            error.to_string()
        })
    }

    /// Applies a change. Returns the line to append; empty if the file already has that line.
    fn apply_change(&mut self, id: String, line: Option<String>) -> String {
        let Some(line) = line else {
            let is_known = self.lines.remove(&id).is_some();
            return is_known
                .then(|| to_line(&SavedEntry::removal(&id)))
                .flatten()
                .unwrap_or_default();
        };
        if self.lines.get(&id) == Some(&line) {
            return String::new();
        }
        self.lines.insert(id, line.clone());
        line
    }

    fn append(&mut self, text: &str) -> io::Result<()> {
        if self.file.take_if(|open| !open.is_intact()).is_some() {
            return self.rewrite();
        }
        if text.is_empty() && !self.is_failing {
            return Ok(());
        }
        let len: usize = self.appended_len + text.len();
        let Some(open) = self.file.as_mut().filter(|_| len <= APPENDED_LEN_MAX) else {
            return self.rewrite();
        };
        open.file.write_all(text.as_bytes())?;
        open.len += text.len() as u64;
        self.appended_len = len;
        open.file.sync_data()?;
        if open.is_intact() { Ok(()) } else { self.rewrite() }
    }

    /// Replaces the file with a new file of all services.
    fn rewrite(&mut self) -> io::Result<()> {
        if self.folder.as_ref().is_some_and(PathWatch::is_missing) {
            let why = "the data folder has been deleted or replaced, or a move or a mount hides it";
            return Err(io::Error::other(why));
        }
        let header = Header { format: FORMAT, services: self.lines.len() };
        let mut text = to_line(&header).unwrap_or_default();
        self.lines.values().for_each(|line| text.push_str(line));
        // Headers of checks may hold passwords.
        let file =
            storage::replace_private_file(&self.path, |file| file.write_all(text.as_bytes()))?;
        let (watch, len) = (PathWatch::open(&self.path)?, text.len() as u64);
        (self.file, self.appended_len) = (Some(AppendedFile { file, watch, len }), 0);
        Ok(())
    }
}

/// A change of a service. Without a line the service was removed.
#[derive(Debug)]
struct ServiceChange {
    id: String,
    line: Option<String>,
    done: oneshot::Sender<Result<(), String>>,
}

/// Thread that writes the file.
#[derive(Debug)]
pub(super) struct ServiceWriter(WorkerThread<ServiceChange>);

impl ServiceWriter {
    /// Starts the thread. `services` is the present content of the file.
    pub(super) fn start(data_dir: &Path, services: &[SavedEntry]) -> io::Result<Self> {
        let lines = services.iter().filter_map(|it| Some((it.id.clone(), to_line(it)?)));
        let (path, lines) = (data_dir.join(FILE), lines.collect());
        let folder = PathWatch::open(data_dir).ok();
        let file =
            ServiceFile { path, folder, lines, file: None, appended_len: 0, is_failing: false };
        WorkerThread::start(|changes| file.run(changes)).map(Self)
    }

    /// Begins to save an entry.
    pub(super) fn save(&self, entry: &SavedEntry) -> PendingSave {
        let (done, is_done) = oneshot::channel();
        let line = if entry.is_removal() { None } else { to_line(entry) };
        self.0.send(ServiceChange { id: entry.id.clone(), line, done });
        PendingSave(Some(is_done))
    }
}

/// A change on its way to the disk. `None`: there is nothing to wait for.
#[derive(Debug, Default)]
#[must_use]
pub(super) struct PendingSave(Option<oneshot::Receiver<Result<(), String>>>);

impl PendingSave {
    /// Returns when the change is on disk, or with the disk's error, or when the disk hangs.
    pub(super) async fn wait(self) -> Result<(), String> {
        let Some(saved) = self.0 else { return Ok(()) };
        let saved = timeout(DISK_TIMEOUT, saved).await.map_err(|_| "it hangs".to_owned())?;
        saved.unwrap_or_else(|_| Err("the node is shutting down".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tempfile::TempDir;

    use super::super::registration::Registration;
    use super::*;

    /// A data folder of one test.
    struct Folder(TempDir);

    impl Folder {
        fn new() -> Self {
            Self(TempDir::new().unwrap())
        }

        fn write(&self, text: impl AsRef<[u8]>) {
            fs::write(self.0.path().join(FILE), text).unwrap();
        }

        fn text(&self) -> String {
            fs::read_to_string(self.0.path().join(FILE)).unwrap()
        }

        fn names(&self) -> Vec<String> {
            load(self.0.path()).unwrap().into_iter().map(|service| service.id).collect()
        }
    }

    fn service(name: &str) -> SavedEntry {
        SavedEntry {
            service: Some(json!({"name": name, "port": 8080})),
            ..SavedEntry::removal(name)
        }
    }

    #[test]
    fn a_change_is_not_acknowledged_until_the_disk_takes_it() {
        let folder = Folder::new();
        let obstacle = folder.0.path().join("services.json.new");
        fs::create_dir(&obstacle).unwrap();
        let writer = ServiceWriter::start(folder.0.path(), &[]).unwrap();
        let register = || writer.save(&service("web")).0.unwrap().blocking_recv().unwrap();
        assert!(register().is_err());
        assert!(
            register().is_err(),
            "a repeated request changes nothing, but is not on disk either"
        );
        fs::remove_dir(obstacle).unwrap();
        assert_eq!(register(), Ok(()));
        assert_eq!(folder.names(), ["web"]);
    }

    #[test]
    #[cfg(unix)]
    fn a_file_that_somebody_has_changed_is_rewritten_before_the_acknowledgement() {
        let changes: [fn(&Path); 3] = [
            |path| fs::remove_file(path).unwrap(),
            |path| fs::write(path, "").unwrap(),
            |path| fs::rename(path, path.with_extension("old")).unwrap(),
        ];
        for change in changes {
            let folder = Folder::new();
            let writer = ServiceWriter::start(folder.0.path(), &[]).unwrap();
            let register = |name| writer.save(&service(name)).0.unwrap().blocking_recv().unwrap();
            register("db").unwrap();
            change(&folder.0.path().join(FILE));
            register("web").unwrap();
            assert_eq!(folder.names(), ["db", "web"]);
        }
    }

    #[test]
    #[cfg(unix)]
    fn a_deleted_file_is_rewritten_when_the_node_stops() {
        let folder = Folder::new();
        let writer = ServiceWriter::start(folder.0.path(), &[]).unwrap();
        writer.save(&service("db")).0.unwrap().blocking_recv().unwrap().unwrap();
        fs::remove_file(folder.0.path().join(FILE)).unwrap();
        drop(writer);
        assert_eq!(folder.names(), ["db"]);
    }

    #[test]
    #[cfg(unix)]
    fn no_change_is_acknowledged_while_the_folder_is_away() {
        let root = TempDir::new().unwrap();
        let [folder, moved] = ["data", "moved"].map(|name| root.path().join(name));
        fs::create_dir(&folder).unwrap();
        let writer = ServiceWriter::start(&folder, &[]).unwrap();
        let register = |name| writer.save(&service(name)).0.unwrap().blocking_recv().unwrap();
        register("db").unwrap();
        fs::rename(&folder, &moved).unwrap();
        fs::create_dir(&folder).unwrap();
        register("web").unwrap_err();
        fs::rename(&moved, &folder).unwrap();
        register("web").unwrap();
        assert_eq!(load(&folder).unwrap().len(), 2);
    }

    /// Saves changes fast enough that the file is not rewritten in between.
    fn save(folder: &Folder, changes: &[(&str, bool)]) {
        let writer =
            ServiceWriter::start(folder.0.path(), &load(folder.0.path()).unwrap()).unwrap();
        for (name, is_there) in changes {
            let entry = if *is_there { service(name) } else { SavedEntry::removal(name) };
            writer.save(&entry).0.unwrap().blocking_recv().unwrap().unwrap();
        }
    }

    #[test]
    fn services_outlive_the_writer() {
        let folder = Folder::new();
        assert_eq!(load(folder.0.path()).unwrap(), []);
        save(&folder, &[("gone", false)]);
        assert!(!folder.0.path().join(FILE).exists(), "there was nothing to save");
        save(&folder, &[("web", true), ("db", true), ("web", true), ("db", false), ("api", true)]);
        assert_eq!(folder.names(), ["api", "web"]);
        assert_eq!(load(folder.0.path()).unwrap()[1], service("web"));
        save(&folder, &[("api", false)]);
        assert_eq!(folder.names(), ["web"]);
    }

    #[test]
    fn the_file_of_each_release_can_be_read() {
        let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stores");
        let paths = fs::read_dir(recorded).unwrap().map(|entry| entry.unwrap().path());
        for released in paths.filter(|path| path.is_dir()) {
            let folder = Folder::new();
            folder.write(fs::read_to_string(released.join("services.json")).unwrap());
            let web = Registration::from_saved(load(folder.0.path()).unwrap().remove(0)).unwrap();
            let service = web.definition().unwrap().service();
            assert_eq!((&*service.id, service.port), ("web", 8080), "{released:?}");
        }
    }

    #[test]
    fn files_of_all_versions_can_be_read() {
        let folder = Folder::new();
        folder.write(
            r#"{"format": 1, "services": [{
            "id": "web-1", "name": "web", "tags": ["v2"], "port": 80, "address": "0.0.0.0", "meta": {"Owner": "me"},
            "weights": {"passing": 1, "warning": 1}, "check": null,
            "checks": [
                {"id": "", "args": ["true"]},
                {"id": "", "ttl": "30s", "status": "passing", "header": {}, "serviceid": "", "failuresbeforecritical": 2}
            ]
        }]}"#,
        );
        let first = load(folder.0.path()).unwrap();
        let web = Registration::from_saved(first[0].clone()).unwrap();
        let (service, checks) = (web.definition().unwrap().service(), web.checks());
        assert_eq!(
            (first.len(), &*service.id, service.address.as_deref()),
            (1, "web-1", Some("0.0.0.0"))
        );
        assert_eq!(
            (checks.len(), &*checks[0].id),
            (1, "service:web-1:2"),
            "the command is left out"
        );
        save(&folder, &[]);
        assert!(folder.text().starts_with("{\"sum\":"), "it has checksums now");
        assert_eq!(load(folder.0.path()).unwrap(), first);
        let with_line = |format, line: Value| {
            folder.write(
                to_line(&Header { format, services: 1 }).unwrap() + &to_line(&line).unwrap(),
            );
            load(folder.0.path()).unwrap().remove(0)
        };
        assert_eq!(
            with_line(2, json!({"id": "web", "service": {"name": "web", "port": 8080}})),
            self::service("web")
        );
        let third = json!({
            "id": "", "checks": [{"id": "disk", "ttl": "1m"}], "maintenance": "new disk",
            "reports": {"disk": {"health": "warning", "output": "90 %", "at_ms": 7}},
        });
        let node = Registration::from_saved(with_line(3, third)).unwrap();
        assert_eq!((&*node.checks()[0].id, node.reports["disk"].health), ("disk", Health::Warning));
        assert_eq!(node.maintenance.as_deref(), Some("new disk"));
        let external =
            json!({"id": "\nrds", "external": {"name": "rds", "address": "db.example.org"}});
        assert_eq!(with_line(3, external).external.unwrap().address, "db.example.org");
        let later = to_line(&Header { format: FORMAT + 1, services: 0 }).unwrap();
        for text in [r#"{"format": 9, "services": []}"#, &later] {
            folder.write(text);
            let why = load(folder.0.path()).unwrap_err().to_string();
            assert!(why.contains("reads format 3") && why.contains("move the file away"), "{why}");
        }
    }

    #[test]
    fn damaged_files_are_refused_and_incomplete_writes_dropped() {
        let folder = Folder::new();
        save(&folder, &[("web", true)]);
        save(&folder, &[("db", true)]);
        let whole = folder.text().into_bytes();
        assert_eq!(whole.split(|&byte| byte == b'\n').count(), 4, "db was appended");
        let end = whole.len() - folder.text().lines().last().unwrap().len() - 1;
        for offset in 0..whole.len() - 1 {
            let mut damaged = whole.clone();
            damaged[offset] ^= 1;
            folder.write(&damaged);
            assert!(load(folder.0.path()).is_err(), "byte {offset}");
        }
        for len in 0..whole.len() {
            folder.write(&whole[..len]);
            let read = load(folder.0.path()).map(|services| services.len()).ok();
            assert_eq!(read, (len >= end).then_some(1), "{len} bytes");
        }
        let zeros = [&whole[..end], &[0; 100]].concat();
        folder.write(&zeros);
        assert_eq!(folder.names(), ["web"]);
    }

    #[cfg(unix)]
    #[test]
    fn other_users_cannot_read_the_file() {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = Folder::new();
        folder.write(r#"{"format": 1, "services": []}"#);
        let path = folder.0.path().join(FILE);
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        for file in [path.clone(), path.with_extension("json.new")] {
            fs::write(&file, r#"{"format": 1, "services": []}"#).unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
        }
        save(&folder, &[]);
        assert_eq!(mode(), 0o600, "before anything changes");
        save(&folder, &[("web", true)]);
        assert_eq!(mode(), 0o600);
    }
}
