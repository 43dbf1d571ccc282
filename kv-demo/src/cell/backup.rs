//! `kv-demo cell backup` and `restore`. [`rumormill_coord::backup`] describes the file.
//!
//! A server writes the file from one snapshot, and the command only copies it.

mod destination;
mod progress;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _, Read, Write};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kv_terminal::terminal::{escape, escape_json, tell};
use kv_terminal::text_file::{self, TextError};
use rumormill_coord::backup::{ESTIMATE_HEADER, KEYS_HEADER, REDIS_KEYS_HEADER, VERSION, ending};
use rumormill_coord::command::SessionId;
use rumormill_coord::restore::{self, DataRestore, KeyContent, RestoreError, Restored};
use rumormill_lock::ClientError;
use rumormill_lock::blocking::Client;
use serde::Deserialize;
use serde_json::{Value, json};
use thiserror::Error;

pub(crate) use self::destination::{is_standard_stream, save_download};
use self::progress::Progress;
pub(crate) use self::progress::RestoreProgress;
use crate::cell::keys::KeyRestorer;
use crate::cell::operate::is_without_leader;
use crate::cell::redis_data::{self, DataRestorer, DataSnapshot};
use crate::cell::restore_turn::Turn;

/// Maximum size in bytes of a backup that is restored from a pipe or a device, which might never end.
const PIPED_LEN_MAX: u64 = 4 << 30;
/// Size in bytes of the buffer through which a backup is copied.
const BUFFER_LEN: usize = 256 << 10;

/// Reason why a backup or restore failed: one line that names the fix.
#[derive(Debug, Error)]
pub(crate) enum BackupError {
    /// The request to the cell failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The cell refused the restore.
    #[error(transparent)]
    Restore(#[from] RestoreError<ClientError>),
    /// The backup cannot be written to its file.
    #[error("{}: {}; the backup was not written", .0.display(), .1)]
    NotWritten(PathBuf, io::Error),
    /// Standard output has only a part of the backup.
    #[error("the backup on standard output is incomplete, so discard it: {0}")]
    Incomplete(io::Error),
    /// The file cannot be read.
    #[error("{}: {source}", path.display())]
    File {
        /// Path of the file.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
    /// The file is not a backup.
    #[error("{}: this is no backup of a cell, as `kv-demo cell backup` writes them: {reason}", path.display())]
    NoBackup {
        /// The file.
        path: PathBuf,
        /// The defect, with its line or key if known.
        reason: String,
    },
    /// The backup was written by a newer version of the program.
    #[error("{}: a newer program wrote this backup: restore it with that one", .0.display())]
    Newer(PathBuf),
    /// The response lacks the headers that announce a backup.
    #[error(
        "no backup was written: the server has sent no whole backup, so it probably runs an older release. Make the backup \
         with the server's own program"
    )]
    Unannounced,
    /// No server that was asked knows a leader, so none can tell whether it has the latest writes.
    #[error(
        "no backup was written: the server knows no leader, so it may lack the latest writes. Ask another server, or add \
         --stale to save what this server has"
    )]
    Leaderless,
    /// The keys are restored, but the fencing tokens were not raised.
    #[error(
        "the keys are restored, but new fencing tokens may be lower than those of the backup's cell ({why}). To raise them, \
         send `PUT /v1/redis/data?restore={index}` with write access to all keys, once all servers run this release"
    )]
    LowTokens {
        /// The highest index in the backup.
        index: u64,
        /// Why the tokens were not raised.
        why: String,
    },
    /// The termination signals cannot be handled.
    #[error("the system refused to handle signals: {0}")]
    Signals(io::Error),
    /// The output cannot be written.
    #[error("the output cannot be written: {0}")]
    Output(#[from] io::Error),
}

/// Contents of a backup.
#[derive(Debug)]
struct Backup<'a> {
    keys: BTreeMap<String, KeyContent>,
    redis: Option<DataSnapshot<'a>>,
    /// Highest modify index of a key, or 0. Only a listing of the HTTP API has indexes.
    index: u64,
}

/// File format of a backup with data of Redis' clients.
#[derive(Deserialize)]
struct BackupFile<'a> {
    keys: Vec<Entry>,
    #[serde(borrow)]
    redis: DataSnapshot<'a>,
}

/// A key of a backup, which is decoded at once so that its text is not copied a second time.
#[derive(Deserialize)]
#[serde(from = "Value")]
struct Entry {
    key: Option<String>,
    content: Result<KeyContent, &'static str>,
    index: u64,
}

impl From<Value> for Entry {
    fn from(entry: Value) -> Self {
        let key = field(&entry, "key").as_str().map(str::to_owned);
        let index = whole_number(field(&entry, "ModifyIndex")).unwrap_or_default();
        Self { key, content: parse_entry(&entry), index }
    }
}

#[derive(Deserialize)]
struct Version {
    version: u64,
}

/// Writes all keys and the data of Redis' clients to a file, or for `-` to standard output.
///
/// With `is_stale`, the answering server's own state is saved. Otherwise the backup has every acknowledged write, and
/// fails if the cell has no leader.
pub(crate) fn backup(
    client: &Client,
    path: &Path,
    is_stale: bool,
    is_json: bool,
    out: &mut impl Write,
) -> Result<(), BackupError> {
    let mut download =
        match redis_data::download(client, &format!("backup&{}", read_mode(is_stale))) {
            // The client has retried for longer than an election takes. A refusal, such as that of a wrong token, keeps its
            // own message, because `--stale` would not help.
            Err(ClientError::Unanswered(_)) if !is_stale && is_without_leader(client) => {
                return Err(BackupError::Leaderless);
            }
            download => download?,
        };
    let headers =
        [KEYS_HEADER, REDIS_KEYS_HEADER, ESTIMATE_HEADER].map(|name| download.number(name));
    let [Some(keys), Some(redis_keys), Some(len)] = headers else {
        return Err(BackupError::Unannounced);
    };
    let progress = Progress::new(len, |done, len| format!("saved {done} of about {len} MiB"));
    let ending = ending(redis_keys > 0);
    destination::save(path, &mut |file| copy(&mut download, file, ending, &progress))?;
    if is_json {
        let summary = json!({
            "file": path.to_string_lossy(), "keys": keys, "redis_keys": redis_keys, "stale": is_stale,
            "one_moment": true,
        });
        return Ok(destination::report(path, &escape_json(&summary.to_string()), out)?);
    }
    let [keys, redis_keys] = [keys, redis_keys].map(|it| usize::try_from(it).unwrap_or(usize::MAX));
    let (saved, file) = (describe_keys(keys, redis_keys), destination::describe(path));
    destination::report(path, &format!("{saved} {} in {file}", is_or_are(keys, redis_keys)), out)?;
    Ok(())
}

/// Returns the query parameter that selects the consistency of a read.
const fn read_mode(is_stale: bool) -> &'static str {
    if is_stale { "stale" } else { "consistent" }
}

/// Copies a backup that must finish with `ending`. A proxy may pass on a response that was cut off as if it were whole.
fn copy(
    from: &mut dyn Read,
    to: &mut dyn Write,
    ending: &[u8],
    progress: &Progress,
) -> io::Result<()> {
    let (mut buffer, mut tail) = (vec![0; BUFFER_LEN], Vec::<u8>::new());
    loop {
        let len = from.read(&mut buffer)?;
        if len == 0 {
            let cut_off = || io::Error::other("the server's response broke off");
            return (tail == ending).then_some(()).ok_or_else(cut_off);
        }
        progress.advance(len);
        to.write_all(&buffer[..len])?;
        tail.extend(&buffer[len.saturating_sub(ending.len())..len]);
        tail.drain(..tail.len().saturating_sub(ending.len()));
    }
}

/// Formats the numbers of keys in the cell's store and in its Redis data, such as "1 key and 3 Redis keys".
pub(crate) fn describe_keys(keys: usize, redis_keys: usize) -> String {
    let noun = |count| if count == 1 { "key" } else { "keys" };
    match redis_keys {
        0 => format!("{keys} {}", noun(keys)),
        _ => format!("{keys} {} and {redis_keys} Redis {}", noun(keys), noun(redis_keys)),
    }
}

/// Returns the verb that follows the text of [`describe_keys`].
const fn is_or_are(keys: usize, redis_keys: usize) -> &'static str {
    if keys == 1 && redis_keys == 0 { "is" } else { "are" }
}

fn read_text(path: &Path) -> Result<String, BackupError> {
    let len_max = path.metadata().map_or(0, |file| file.len()).max(PIPED_LEN_MAX);
    let text = if path.as_os_str() == "-" { read_input() } else { text_file::read(path, len_max) };
    text.map_err(|bad| {
        let source = match bad {
            TextError::Unreadable(source) => source,
            bad => io::Error::other(bad),
        };
        BackupError::File { path: path.to_owned(), source }
    })
}

fn read_input() -> Result<String, TextError> {
    if io::stdin().is_terminal() {
        let advice = "standard input is a terminal: redirect it, or specify a file";
        return Err(io::Error::other(advice).into());
    }
    text_file::read_standard_input(PIPED_LEN_MAX)
}

/// Parses a backup written by this program or by Consul.
fn read<'a>(path: &Path, text: &'a str) -> Result<Backup<'a>, BackupError> {
    let no_backup = |reason: String| BackupError::NoBackup { path: path.to_owned(), reason };
    let no_json = |error: serde_json::Error| no_backup(error.to_string());
    let (entries, redis) = if text.trim_start().starts_with('{') {
        let Version { version } = serde_json::from_str(text).map_err(no_json)?;
        if version > VERSION {
            return Err(BackupError::Newer(path.to_owned()));
        }
        let whole: BackupFile<'_> = serde_json::from_str(text).map_err(no_json)?;
        (whole.keys, Some(whole.redis))
    } else {
        (serde_json::from_str(text).map_err(no_json)?, None)
    };
    let index = entries.iter().map(|entry| entry.index).max().unwrap_or_default();
    let keys = (1..).zip(entries).map(|(number, Entry { key, content, .. })| {
        let key = key.ok_or_else(|| format!("entry {number} has no key"))?;
        let content = content.map_err(|reason| format!("{key:?} {reason}"))?;
        Ok((key, content))
    });
    let entries: Vec<(String, KeyContent)> =
        keys.collect::<Result<_, String>>().map_err(no_backup)?;
    let mut keys = BTreeMap::new();
    for (key, content) in entries {
        // Exports of overlapping prefixes may have been joined.
        if keys.get(&key).is_some_and(|other| *other != content) {
            return Err(no_backup(format!("{key:?} stands here twice, with two values: keep one")));
        }
        keys.insert(key, content);
    }
    Ok(Backup { keys, redis, index })
}

/// Returns a field of an entry. Consul's export has names in lower case, its HTTP API capitalizes them.
fn field<'a>(entry: &'a Value, name: &str) -> &'a Value {
    let fields = entry.as_object().into_iter().flatten();
    let mut found = fields.filter(|(other, _)| other.eq_ignore_ascii_case(name));
    found.next().map_or(&Value::Null, |(_, value)| value)
}

fn parse_entry(entry: &Value) -> Result<KeyContent, &'static str> {
    let owner = match field(entry, "ephemeral") {
        Value::Null => None,
        session => {
            let session = session.as_str().and_then(|id| id.parse::<SessionId>().ok());
            Some(session.ok_or("goes with something that is no session")?)
        }
    };
    let names = || entry.as_object().into_iter().flatten().map(|(name, _)| name.to_lowercase());
    let is_unknown = |name: String| !["key", "flags", "ephemeral"].contains(&name.as_str());
    if !names().any(|name| name == "value") && names().any(is_unknown) {
        return Err("has no field `value`, but others: give its value that name");
    }
    let value = match field(entry, "value") {
        Value::Null => Some(Vec::new()),
        value => value.as_str().and_then(|value| BASE64_STANDARD.decode(value).ok()),
    };
    let value = value.ok_or("has a value that is not in Base64")?.into();
    let flags = whole_number(field(entry, "flags")).ok_or("has flags that are no whole number")?;
    Ok(KeyContent { value, flags, owner })
}

/// Parses a number in the forms that other programs write after reading a backup: 42, 42.0 or "42".
fn whole_number(value: &Value) -> Option<u64> {
    /// Above this value, a float cannot represent every integer.
    const FLOAT_MAX: f64 = 9_007_199_254_740_992.0;
    match value {
        Value::Null => Some(0),
        Value::String(digits) => digits.parse().ok(),
        value => value.as_u64().or_else(|| {
            let number = value.as_f64()?;
            let is_exact = number.fract() == 0.0 && (0.0..FLOAT_MAX).contains(&number);
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked")]
            is_exact.then_some(number as u64)
        }),
    }
}

/// Raises the cell's fencing tokens, or warns and returns false if the cell refuses. A cell with a server of an older release can
/// still be restored, and so can a part of the keys with a token for that part.
fn raise_tokens(client: &Client, index: u64) -> Result<bool, BackupError> {
    let why = match redis_data::raise_tokens(client, index) {
        Ok(()) => return Ok(true),
        // An older server takes the request for a part of a backup, and complains about its body.
        Err(ClientError::Refused { status: 400, .. }) => {
            "the server runs an older release".to_owned()
        }
        Err(ClientError::Refused { why, .. }) => why,
        Err(error) => return Err(BackupError::LowTokens { index, why: error.to_string() }),
    };
    let why = escape(&why).into_owned();
    tell(format_args!("kv-demo: {}", BackupError::LowTokens { index, why }));
    Ok(false)
}

/// Restores all keys of a backup, or none, and likewise the data of Redis' clients. Backups contain neither
/// sessions nor locks.
pub(crate) fn restore(
    client: &Client,
    path: &Path,
    overwrite: bool,
    is_json: bool,
    out: &mut impl Write,
) -> Result<(), BackupError> {
    let mut progress = RestoreProgress::start().map_err(BackupError::Signals)?;
    let text = read_text(path)?;
    let Backup { keys, redis, index } = read(path, &text)?;
    let keys_len: usize = keys.iter().map(|(key, content)| key.len() + content.value.len()).sum();
    progress.set_expected(keys_len + redis.as_ref().map_or(0, DataSnapshot::writes_len));
    let turn = Turn::take(client).map_err(RestoreError::Unseen)?;
    let mut cell = DataRestorer { client, progress: &progress, turn: &turn };
    let plan = match redis {
        Some(redis) => {
            let later_ms = redis.behind_ms().wrapping_sub(cell.behind_ms()?);
            let data = redis.read(later_ms).ok_or_else(|| BackupError::NoBackup {
                path: path.to_owned(),
                reason: "the data of Redis' clients are damaged".to_owned(),
            })?;
            Some(DataRestore::new(&mut cell, data, overwrite)?)
        }
        None => None,
    };
    drop(text);
    let redis_keys = plan.as_ref().map_or(Ok(0), |plan| plan.restore(&mut cell))?;
    let restored = restore::restore(
        &mut KeyRestorer { client, progress: &progress, turn: &turn },
        &keys,
        overwrite,
    );
    if let (Err(error), Some(plan)) = (&restored, &plan)
        && !matches!(error, RestoreError::Silent(_))
    {
        plan.undo(&mut cell)?;
    }
    let Restored { keys, held, ended, free } = restored?;
    turn.finish();
    progress.finish();
    // The tokens come last, because they never become small again, and a refused restore must change nothing.
    let tokens_raised = raise_tokens(client, index)?;
    if is_json {
        let summary = json!({
            "keys": keys, "redis_keys": redis_keys, "held": held, "ended": ended, "free": free, "tokens_raised": tokens_raised,
        });
        return Ok(writeln!(out, "{}", escape_json(&summary.to_string()))?);
    }
    writeln!(out, "{} {} restored", describe_keys(keys, redis_keys), is_or_are(keys, redis_keys))?;
    for key in held {
        writeln!(out, "{} is left as it is: a session holds it", escape(&key))?;
    }
    for key in ended {
        writeln!(out, "{} is left out: it went with its session", escape(&key))?;
    }
    for key in free {
        writeln!(out, "{} is a lock that nobody holds: it may name a former holder", escape(&key))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use rumormill_coord::backup::{RedisWriter, write_file};

    use super::*;

    #[test]
    fn backups_of_all_versions_open() {
        let path = Path::new("backup.json");
        let first = read(path, include_str!("../../tests/backups/1.json")).unwrap();
        let second = read(path, include_str!("../../tests/backups/2.json")).unwrap();
        assert_eq!((first.keys.len(), &first.keys), (2, &second.keys));
        assert_eq!((&first.keys["color"].value[..], first.keys["color"].flags), (&b"green"[..], 7));
        assert!(first.keys["alive"].owner.is_some() && first.redis.is_none());
        let redis = second.redis.unwrap();
        assert_eq!((redis.count(), redis.behind_ms()), (Some(2), 3_000));
        // In the year 2100.
        assert_eq!(redis.read(5).unwrap().next_end(0), Some(4_102_444_800_005));
    }

    #[test]
    fn backups_are_written_as_all_releases_write_them_and_no_part_passes_for_the_whole() {
        let files = [
            include_str!("../../tests/backups/1.json"),
            include_str!("../../tests/backups/2.json"),
        ];
        for file in files.into_iter().chain(["[]\n"]) {
            let keys = read(Path::new("backup.json"), file).unwrap().keys;
            let redis =
                file.split_once("\"redis\":").and_then(|(_, rest)| rest.strip_suffix("}\n"));
            let write_redis = |out: &mut dyn Write| out.write_all(redis.unwrap().as_bytes());
            let writer = redis.and(Some::<RedisWriter<'_>>(&write_redis));
            let mut written = Vec::<u8>::new();
            write_file(&mut written, &mut keys.into_iter(), writer).unwrap();
            assert_eq!(str::from_utf8(&written).unwrap(), file);
            let progress = Progress::new(0, |_, _| String::new());
            for len in 0..=written.len() {
                let (first, last) = written[..len].split_at(len.saturating_sub(1));
                let copied = copy(
                    &mut first.chain(last),
                    &mut io::sink(),
                    ending(redis.is_some()),
                    &progress,
                );
                assert_eq!(copied.is_ok(), len == written.len(), "{len}");
            }
        }
    }

    #[test]
    fn files_that_are_not_backups_are_refused() {
        let path = Path::new("backup.json");
        let second = include_str!("../../tests/backups/2.json");
        let newer = read(path, &second.replace("\"version\":2", "\"version\":3")).unwrap_err();
        assert!(newer.to_string().contains("a newer program"), "{newer}");
        for odd in ["", "{}", "[1]", "{\"version\":2}", &second[..second.len() / 2]] {
            assert!(matches!(read(path, odd), Err(BackupError::NoBackup { .. })), "{odd}");
        }
        for (odd, words) in [
            ("[\n{\"key\": \"a\", \"value\": \"\"},\n]", "line 3"),
            (r#"[{"key": "a", "flags": 1.8446744073709552e19, "value": ""}]"#, r#""a" has flags"#),
            (r#"[{"key": "a", "flags": -1, "value": ""}]"#, r#""a" has flags"#),
            (r#"[{"key": "a", "value": "text"}, {"value": ""}]"#, "entry 2 has no key"),
            (r#"[{"key": "a", "value": "?"}]"#, "not in Base64"),
            (r#"[{"key": "a", "val": "eA=="}]"#, "has no field `value`"),
            (r#"[{"key": "a", "value": "eA=="}, {"key": "a", "value": ""}]"#, "twice"),
        ] {
            let why = read(path, odd).unwrap_err().to_string();
            assert!(why.contains(words), "{why}");
        }
    }

    #[test]
    fn backups_are_read_as_other_programs_write_them() {
        let path = Path::new("backup.json");
        let keys = |text| read(path, text).unwrap().keys.into_iter().collect::<Vec<_>>();
        let content = |flags| KeyContent { value: "x".into(), flags, owner: None };
        let by_program = r#"[{"key": "a", "flags": 42.0, "value": "eA=="}, {"key": "b", "flags": "42", "value": "eA=="}]"#;
        assert_eq!(
            keys(by_program),
            [("a".to_owned(), content(42)), ("b".to_owned(), content(42))]
        );
        let by_http = r#"[{"LockIndex": 0, "Key": "a", "Flags": 7, "Value": "eA==", "CreateIndex": 1, "ModifyIndex": 1}]"#;
        assert_eq!(keys(by_http), [("a".to_owned(), content(7))]);
    }
}
