//! Writes the file that holds a backup of a cell.
//!
//! Without Redis data, the file is a JSON list of keys, as `consul kv export` writes it. An ephemeral key has the
//! additional field `ephemeral` with the ID of its session, which Consul ignores. With Redis data, the file is a JSON
//! object with the fields `version`, `keys` and `redis`.

use std::io::{self, Write};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rumormill_redis::data::Dataset;

use crate::restore::KeyContent;

/// Format version of backups with Redis data.
pub const VERSION: u64 = 2;

/// Header of a response with a backup: the number of keys.
pub const KEYS_HEADER: &str = "rumormill-keys";
/// Header of a response with a backup: the number of Redis keys and libraries of functions.
pub const REDIS_KEYS_HEADER: &str = "rumormill-redis-keys";
/// Header of a response with a backup: an estimate of its length in bytes.
pub const ESTIMATE_HEADER: &str = "rumormill-estimated-length";

/// Approximate size in bytes of the Redis writes in one line.
const LINE_LEN: usize = 64 << 10;

/// A function that writes the Redis data of a backup, as a JSON object.
pub type RedisWriter<'a> = &'a dyn Fn(&mut dyn Write) -> io::Result<()>;

/// Returns the last bytes of a complete file. They occur nowhere else in the file.
#[must_use]
pub const fn ending(has_redis: bool) -> &'static [u8] {
    if has_redis { b"]}}\n" } else { b"]\n" }
}

/// Writes a backup, one key at a time.
///
/// # Errors
///
/// The errors of `out`.
pub fn write_file(
    out: &mut dyn Write,
    keys: &mut dyn Iterator<Item = (String, KeyContent)>,
    redis: Option<RedisWriter<'_>>,
) -> io::Result<()> {
    if redis.is_some() {
        write!(out, "{{\"version\":{VERSION},\"keys\":")?;
    }
    let mut separator = '[';
    for (key, KeyContent { value, flags, owner }) in keys {
        write!(out, "{separator}\n  {{\n")?;
        separator = ',';
        if let Some(owner) = owner {
            writeln!(out, "    \"ephemeral\": \"{owner}\",")?;
        }
        let (key, value) = (serde_json::to_string(&key)?, BASE64_STANDARD.encode(value));
        write!(
            out,
            "    \"flags\": {flags},\n    \"key\": {key},\n    \"value\": \"{value}\"\n  }}"
        )?;
    }
    out.write_all(if separator == '[' { b"[]" } else { b"\n]" })?;
    if let Some(write_redis) = redis {
        out.write_all(b",\n\"redis\":")?;
        write_redis(out)?;
        out.write_all(b"}")?;
    }
    out.write_all(b"\n")
}

/// Writes Redis data as a JSON object. Each line is a string with whole writes in base64.
///
/// `now_ms` is the cell's time, by which keys expire, and `wall_ms` is the wall-clock time at the same moment.
pub(crate) fn write_redis(
    out: &mut dyn Write,
    dataset: &Dataset,
    now_ms: u64,
    wall_ms: u64,
) -> io::Result<()> {
    write!(out, "{{\"now_ms\":{now_ms},\"wall_ms\":{wall_ms},\"writes\":[")?;
    let mut line = Vec::new();
    for write in dataset.to_backup() {
        if line.len() >= LINE_LEN {
            write!(out, "\n\"{}\",", BASE64_STANDARD.encode(&line))?;
            line.clear();
        }
        write.encode(&mut line);
    }
    write!(out, "\n\"{}\"]}}", BASE64_STANDARD.encode(&line))
}
