//! The folder of `--services`, whose files define services.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use kv_catalog::record::NODE_CHECKS_ID;
use kv_terminal::text_file;

use super::announce::check_definition_limits;
use super::definition::Definition;
use super::definition_file::{DefinitionFile, SeparateCheck};
use super::document::{Format, Item, ItemData};
use super::file_error::FileError;

/// Maximum length of a file, in bytes.
const FILE_LEN_MAX: u64 = 16 << 20;
/// Interval between two scans of the folder.
pub(super) const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// Number of scans in a row that must find the same file before a change takes effect. Editors and copies over a
/// network write a file in parts, or remove it first, and half a file may be valid: `port = 80` of 8080.
const SCANS_TO_SETTLE: u8 = 3;
/// Extensions of files that are read.
const EXTENSIONS: [&str; 3] = ["json", "hcl", "toml"];

/// Metadata by which a changed file is recognised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileStamp {
    modified: Option<SystemTime>,
    len: u64,
    /// Inode, and time of its last change in seconds and nanoseconds. In reproducible images all files have the same
    /// modification time.
    inode: [i64; 3],
}

impl FileStamp {
    fn of(about: &fs::Metadata) -> Self {
        #[cfg(unix)]
        let inode = {
            use std::os::unix::fs::MetadataExt as _;
            [about.ino().cast_signed(), about.ctime(), about.ctime_nsec()]
        };
        #[cfg(not(unix))]
        let inode = [0; 3];
        Self { modified: about.modified().ok(), len: about.len(), inode }
    }
}

/// Definitions by service ID, each with its file. The checks of the node itself are at [`NODE_CHECKS_ID`].
type DefinedServices = BTreeMap<String, (PathBuf, Definition)>;

/// A folder with definitions, and its state at the last scan.
#[derive(Debug, Default)]
pub(super) struct DefinitionFolder {
    path: PathBuf,
    may_run_commands: bool,
    /// Stamps of the files at the last read.
    files: BTreeMap<PathBuf, FileStamp>,
    /// Files changed since the last read: the latest stamp, and the number of consecutive scans with that stamp.
    /// `None`: the file is gone.
    unsettled: BTreeMap<PathBuf, (Option<FileStamp>, u8)>,
    /// Errors of the folder and of changed files, whose last valid definitions are still used.
    read_errors: BTreeMap<PathBuf, String>,
    /// Files with other extensions, about which the log already has a warning.
    ignored: BTreeSet<PathBuf>,
    /// Last valid content of each file.
    contents: BTreeMap<PathBuf, DefinitionFile>,
    /// Definitions of all files together.
    merged: MergedFiles,
    /// Services whose definition the agent has yet to take. `None`: no file defines the service any more.
    changes: BTreeMap<String, Option<(PathBuf, Definition)>>,
}

/// Definitions of all files of a folder.
#[derive(Debug, Default)]
struct MergedFiles {
    services: DefinedServices,
    /// A line for each service or check that is left out.
    left_out: Vec<String>,
    /// Lines about settings and definitions that have no effect.
    unused: Vec<String>,
}

impl MergedFiles {
    /// If several files define a service, the last one is used. Separate checks may be in any file.
    fn new(contents: &BTreeMap<PathBuf, DefinitionFile>) -> Self {
        let mut merged = Self::default();
        for (path, file) in contents {
            let in_file = |line: &String| format!("{}: {line}", path.display());
            merged.left_out.extend(file.left_out.iter().map(in_file));
            merged.unused.extend(file.unused.iter().map(in_file));
            for service in &file.services {
                let id = &service.id;
                if let Some((other, _)) =
                    merged.services.insert(id.clone(), (path.clone(), service.clone()))
                {
                    merged.unused.push(in_file(&format!(
                        "its service {id:?} replaces that of {}",
                        other.display()
                    )));
                }
            }
        }
        let mut unchecked = Vec::new();
        for (path, file) in contents {
            for SeparateCheck { service, definition } in &file.checks {
                if service == NODE_CHECKS_ID {
                    merged
                        .services
                        .entry(service.clone())
                        .or_insert_with(|| (path.clone(), Definition::default()));
                }
                match (merged.services.get_mut(service), definition) {
                    (Some((_, service)), Some(check)) => service.checks.push(check.clone()),
                    (None, Some(check)) => merged.left_out.push(format!(
                        "{}: the check {:?} is left out: no file defines its service {service:?}",
                        path.display(),
                        check.id
                    )),
                    (_, None) => unchecked.push(service),
                }
            }
        }
        merged.services.retain(|id, _| id == NODE_CHECKS_ID || !unchecked.contains(&id));
        merged
    }

    fn warnings(&self) -> impl Iterator<Item = &String> {
        self.left_out.iter().chain(&self.unused)
    }
}

impl DefinitionFolder {
    /// Reads the folder. Fails if any file is invalid, so that the node does not start.
    pub(super) fn open(path: &Path, may_run_commands: bool) -> Result<Self, FileError> {
        let mut folder = Self { path: path.to_owned(), may_run_commands, ..Self::default() };
        folder.files = folder.list()?;
        let read = folder.files.keys().map(|file| Ok((file.clone(), folder.read(file)?)));
        folder.contents = read.collect::<Result<_, FileError>>()?;
        folder.merge(&BTreeSet::new());
        // Separate checks may take a service beyond a limit that it keeps in its own file.
        for (file, service) in folder.merged.services.values() {
            check_definition_limits(service).map_err(|reason| FileError::new(file, reason))?;
        }
        Ok(folder)
    }

    /// Takes the definitions that have changed since the last call, by service ID.
    pub(super) fn take_changes(&mut self) -> BTreeMap<String, Option<(PathBuf, Definition)>> {
        core::mem::take(&mut self.changes)
    }

    /// Lines about invalid files, and about services and checks that are left out.
    pub(super) fn errors(&self) -> Vec<String> {
        self.read_errors.values().chain(&self.merged.left_out).cloned().collect()
    }

    fn list(&mut self) -> Result<BTreeMap<PathBuf, FileStamp>, FileError> {
        let folder = self.path.clone();
        let wrong = |error: io::Error| {
            FileError::new(&folder, format!("the folder cannot be read ({error}): see --services"))
        };
        let mut files = BTreeMap::new();
        for entry in fs::read_dir(&folder).map_err(wrong)? {
            let path = entry.map_err(wrong)?.path();
            let is_ours = |it: &OsStr| EXTENSIONS.iter().any(|ours| it.eq_ignore_ascii_case(ours));
            // Editors create temporary files whose names begin with a dot.
            let is_hidden =
                path.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"."));
            if is_hidden {
                continue;
            }
            if path.extension().is_some_and(is_ours) {
                if let Ok(about) = fs::metadata(&path) {
                    files.insert(path, FileStamp::of(&about));
                }
            } else if self.ignored.insert(path.clone()) {
                tracing::warn!(
                    "{} is not read: services are defined in *.json, *.hcl and *.toml",
                    path.display()
                );
            }
        }
        Ok(files)
    }

    /// Reads the files that have changed and settled.
    pub(super) fn scan(&mut self) {
        if let Some(files) = self.list_or_warn() {
            let settled = self.take_settled(&files);
            self.read_files(settled);
        }
    }

    /// Reads all files now, changed or not.
    pub(super) fn reload(&mut self) {
        if let Some(files) = self.list_or_warn() {
            let all: BTreeSet<_> = self.files.keys().chain(files.keys()).cloned().collect();
            self.read_files(
                all.into_iter().map(|file| (file.clone(), files.get(&file).copied())).collect(),
            );
        }
    }

    fn list_or_warn(&mut self) -> Option<BTreeMap<PathBuf, FileStamp>> {
        let known_error = self.read_errors.remove(&self.path);
        let error = match self.list() {
            Ok(files) => return Some(files),
            Err(error) => error.to_string(),
        };
        if known_error.is_none() {
            tracing::warn!("{error}");
        }
        self.read_errors.insert(self.path.clone(), error);
        None
    }

    /// Reads files, or without a stamp forgets them. If a file is invalid, its last valid definitions stay in use.
    fn read_files(&mut self, files: Vec<(PathBuf, Option<FileStamp>)>) {
        if files.is_empty() {
            return;
        }
        let mut renewed = BTreeSet::new();
        for (file, stamp) in files {
            self.read_errors.remove(&file);
            let Some(stamp) = stamp else {
                self.files.remove(&file);
                self.contents.remove(&file);
                continue;
            };
            match self.read(&file) {
                Ok(content) => {
                    self.contents.insert(file.clone(), content);
                    renewed.insert(file.clone());
                }
                Err(error) => {
                    let error = if self.contents.contains_key(&file) {
                        format!("{error}; its previous definitions stay in use")
                    } else {
                        error.to_string()
                    };
                    tracing::warn!("{error}");
                    self.read_errors.insert(file.clone(), error);
                }
            }
            self.files.insert(file, stamp);
        }
        self.merge(&renewed);
    }

    /// Merges the files, and notes the changes. Services of `renewed` files count as changed, since a request may have
    /// replaced or removed them.
    fn merge(&mut self, renewed: &BTreeSet<PathBuf>) {
        let before = core::mem::replace(&mut self.merged, MergedFiles::new(&self.contents));
        let known: BTreeSet<_> = before.warnings().collect();
        for warning in self.merged.warnings().filter(|it| !known.contains(it)) {
            tracing::warn!("{warning}");
        }
        for id in before.services.keys().chain(self.merged.services.keys()) {
            let now = self.merged.services.get(id);
            if now != before.services.get(id) || now.is_some_and(|(file, _)| renewed.contains(file))
            {
                self.changes.insert(id.clone(), now.cloned());
            }
        }
    }

    /// Returns the changed files that enough scans in a row have found unchanged.
    fn take_settled(
        &mut self,
        files: &BTreeMap<PathBuf, FileStamp>,
    ) -> Vec<(PathBuf, Option<FileStamp>)> {
        let all: BTreeSet<&PathBuf> = self.files.keys().chain(files.keys()).collect();
        let changed = all.into_iter().filter(|file| self.files.get(*file) != files.get(*file));
        let unsettled = changed.map(|file| {
            let found = files.get(file).copied();
            let before = self.unsettled.get(file).filter(|(stamp, _)| *stamp == found);
            (file.clone(), (found, before.map_or(1, |(_, scans)| scans + 1)))
        });
        let (settled, unsettled) =
            unsettled.partition::<BTreeMap<_, _>, _>(|(_, (_, scans))| *scans >= SCANS_TO_SETTLE);
        self.unsettled = unsettled;
        settled.into_iter().map(|(file, (found, _))| (file, found)).collect()
    }

    fn read(&self, file: &Path) -> Result<DefinitionFile, FileError> {
        let wrong = |reason: String| FileError::new(file, reason);
        let text = text_file::read(file, FILE_LEN_MAX).map_err(|error| wrong(error.to_string()))?;
        let is_toml = file.extension().is_some_and(|it| it.eq_ignore_ascii_case("toml"));
        let format = if is_toml { Format::Toml } else { Format::Braces };
        let document = Item::parse(&text, format).map_err(wrong)?;
        // A file with only comments has been switched off. One without any text may be in the middle of being written.
        if matches!(&document.data, ItemData::Object(fields) if fields.is_empty())
            && !text.trim().is_empty()
        {
            return Ok(DefinitionFile::default());
        }
        DefinitionFile::read(document, self.may_run_commands).map_err(wrong)
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    /// A folder of one test.
    struct TempFolder(TempDir);

    impl TempFolder {
        fn new() -> Self {
            Self(TempDir::new().unwrap())
        }

        fn write_web(&self, file: &str, port: u16) {
            fs::write(
                self.0.path().join(file),
                format!(r#"{{"service": {{"name": "web", "port": {port}}}}}"#),
            )
            .unwrap();
        }
    }

    /// Ports of the services that have changed; `None` for one that is gone.
    fn changes(folder: &mut DefinitionFolder) -> Vec<Option<u16>> {
        folder
            .take_changes()
            .into_values()
            .map(|it| it.map(|(_, web)| web.service().port))
            .collect()
    }

    fn settle(folder: &mut DefinitionFolder) -> Vec<Option<u16>> {
        (0..SCANS_TO_SETTLE).for_each(|_| folder.scan());
        changes(folder)
    }

    #[test]
    fn a_file_with_only_comments_defines_nothing() {
        let files = TempFolder::new();
        files.write_web("a.hcl", 1);
        let mut folder = DefinitionFolder::open(files.0.path(), false).unwrap();
        assert_eq!(changes(&mut folder), [Some(1)]);
        fs::write(files.0.path().join("a.hcl"), "").unwrap();
        assert_eq!(settle(&mut folder), []);
        fs::write(files.0.path().join("a.hcl"), "# service { name = \"web\" }\n").unwrap();
        assert_eq!(settle(&mut folder), [None]);
    }

    #[test]
    fn a_service_in_two_files_is_removed_with_the_last_one() {
        let files = TempFolder::new();
        files.write_web("a.json", 1);
        files.write_web("b.json", 22);
        let mut folder = DefinitionFolder::open(files.0.path(), false).unwrap();
        assert_eq!(changes(&mut folder), [Some(22)]);
        assert!(folder.merged.unused[0].contains("b.json: its service \"web\" replaces that of"));
        fs::remove_file(files.0.path().join("b.json")).unwrap();
        assert_eq!(settle(&mut folder), [Some(1)]);
        assert_eq!(settle(&mut folder), [], "nothing has changed");
        fs::remove_file(files.0.path().join("a.json")).unwrap();
        assert_eq!(settle(&mut folder), [None]);
    }

    #[test]
    fn half_written_files_are_ignored() {
        let files = TempFolder::new();
        let file = files.0.path().join("web.toml");
        let text = "[service]\nname = \"web\"\nport = 8080\n";
        fs::write(&file, text).unwrap();
        let mut folder = DefinitionFolder::open(files.0.path(), false).unwrap();
        assert_eq!(changes(&mut folder), [Some(8080)]);
        // The file is rewritten in parts, each of which lasts for two scans.
        for len in [0, text.len() - 3, text.len()] {
            fs::write(&file, &text[..len]).unwrap();
            (1..SCANS_TO_SETTLE).for_each(|_| folder.scan());
            assert_eq!(changes(&mut folder), [], "{len} bytes");
        }
        fs::write(&file, "[service]\nname = \"web\"\nprot = 1\n").unwrap();
        assert_eq!(settle(&mut folder), [], "the last valid definitions stay");
        assert!(folder.errors()[0].contains("line 3: unknown field `prot`"));
        fs::write(&file, text.replace("8080", "9090")).unwrap();
        assert_eq!((settle(&mut folder), folder.errors().len()), (vec![Some(9090)], 0));
    }

    #[test]
    fn a_service_beyond_a_limit_makes_its_file_invalid() {
        use serde_json::json;

        let files = TempFolder::new();
        let file = files.0.path().join("web.json");
        let open_error = || DefinitionFolder::open(files.0.path(), false).unwrap_err().to_string();
        let tags: Vec<_> = (0..65).map(|it| it.to_string()).collect();
        let meta: BTreeMap<_, _> = (0..40).map(|it| (it.to_string(), "x".repeat(500))).collect();
        let check = |it| json!({"name": format!("c{it}"), "service_id": "web", "ttl": "1m"});
        for service in [
            json!({"id": "new", "name": "web", "tags": tags}),
            json!({"name": "we\nb"}),
            json!({"name": "web", "meta": meta}),
            json!({"name": "web", "checks": vec![json!({"ttl": "1m"}); 33]}),
        ] {
            files.write_web("web.json", 1);
            let mut folder = DefinitionFolder::open(files.0.path(), false).unwrap();
            assert_eq!(changes(&mut folder), [Some(1)]);
            fs::write(&file, json!({ "service": service }).to_string()).unwrap();
            assert_eq!(settle(&mut folder), [], "the last valid definition stays");
            assert!(folder.errors()[0].contains("web.json: line 1: "), "{:?}", folder.errors());
            assert!(open_error().contains("web.json: line 1: "), "{}", open_error());
        }
        files.write_web("web.json", 1);
        let checks: Vec<_> = (0..33).map(check).collect();
        fs::write(files.0.path().join("checks.json"), json!({ "checks": checks }).to_string())
            .unwrap();
        assert!(open_error().contains("web.json: "), "{}", open_error());
    }

    #[test]
    fn a_reload_does_not_wait_and_renews_unchanged_files() {
        let files = TempFolder::new();
        let mut folder = DefinitionFolder::open(files.0.path(), false).unwrap();
        files.write_web("a.json", 1);
        for _ in 0..2 {
            folder.reload();
            assert_eq!(changes(&mut folder), [Some(1)]);
        }
        assert_eq!(settle(&mut folder), []);
    }
}
