//! `DUMP` and `RESTORE`: values as bytes, in Redis' format.
//!
//! | module | contents |
//! |---|---|
//! | `read`, `write` | the format of a value, which Redis also uses in files and for replicas |
//! | `packs` | ziplists, listpacks and intsets: small collections in one piece of memory |
//! | `lzf` | decompression of strings |
//! | `error` | errors of decoding |

mod error;
mod lzf;
mod packs;
mod read;
mod write;

use bytes::{Buf as _, BufMut as _, Bytes};
use crc::{CRC_64_REDIS, Crc};

use super::call::{Call, DataHandler, Outcome};
use super::value::Value;
use super::write::Change;
use crate::reply::{Fault, OK, Reply};
use crate::words::{SYNTAX, number, option};
pub use error::DumpError;
pub use read::{Content, Loss};
use read::{Numbering, kind};

pub(super) const HANDLERS: &[(&str, DataHandler)] =
    &[("dump", DataHandler(dump)), ("restore", DataHandler(restore))];

/// Version of the format that is written: Redis 7.0. When reading, not the version but the type of the value decides,
/// as later servers still write most types in the older form.
const VERSION: u16 = 10;
/// Length of version and checksum in bytes.
const END_LEN: usize = 10;
/// Byte before the source of each library in a dump of functions.
const LIBRARY: u8 = 245;

static CHECKSUM: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);

/// Appends the version and the checksum that `RESTORE` expects to an encoded value.
pub fn seal(out: &mut Vec<u8>) {
    out.put_u16_le(VERSION);
    let checksum = CHECKSUM.checksum(out);
    out.put_u64_le(checksum);
}

/// Decodes a dump into changes that create the value.
///
/// # Errors
///
/// The dump is damaged or of an unknown type, or the value would lose something here.
pub fn open(dump: &Bytes) -> Result<Vec<Change>, DumpError> {
    match inspect(dump)? {
        Content { loss: Some(Loss::FieldExpiry), .. } => Err(DumpError::FieldExpiry),
        Content { changes, .. } => Ok(changes),
    }
}

/// Decodes a dump, even if the value would [lose](Loss) something here.
///
/// # Errors
///
/// The dump is damaged or of an unknown type.
pub fn inspect(dump: &Bytes) -> Result<Content, DumpError> {
    let (mut rest, version) = unseal(dump)?;
    let kind = rest.try_get_u8().map_err(|_| DumpError::CutOff)?;
    read::read(Numbering::of_version(version), kind, &mut rest)
}

/// Verifies the checksum of a dump. Returns the content and the version.
fn unseal(dump: &Bytes) -> Result<(Bytes, u16), DumpError> {
    let end = dump.len().checked_sub(END_LEN).ok_or(DumpError::Checksum)?;
    let (version, checksum) = (&dump[end..end + 2], &dump[end + 2..]);
    if CHECKSUM.checksum(&dump[..end + 2]).to_le_bytes() != *checksum {
        return Err(DumpError::Checksum);
    }
    Ok((dump.slice(..end), u16::from_le_bytes([version[0], version[1]])))
}

/// Encodes the sources of libraries as the reply to `FUNCTION DUMP`.
pub fn seal_libraries(sources: impl Iterator<Item = Bytes>) -> Bytes {
    let mut out = Vec::new();
    for source in sources {
        out.push(LIBRARY);
        write::write_text(&mut out, &source);
    }
    seal(&mut out);
    out.into()
}

/// Decodes a reply to `FUNCTION DUMP` into the sources of libraries.
///
/// # Errors
///
/// The dump is damaged, or holds something else.
pub fn open_libraries(dump: &Bytes) -> Result<Vec<Bytes>, DumpError> {
    let ((mut rest, _), mut sources) = (unseal(dump)?, Vec::new());
    while let Ok(kind) = rest.try_get_u8() {
        if kind != LIBRARY {
            return Err(DumpError::Kind(kind));
        }
        sources.push(read::read_text(&mut rest)?);
    }
    Ok(sources)
}

/// Converts a dump to a form that Redis 7.0 can read, too. `content` is the result of [`inspect`].
#[must_use]
pub fn to_common_form(dump: &Bytes, content: &Content) -> Bytes {
    let end = dump.len().saturating_sub(END_LEN);
    let mut out = Vec::with_capacity(dump.len());
    if dump.first().is_some_and(|kind| *kind <= kind::STREAM_2) {
        out.extend_from_slice(&dump[..end]);
    } else {
        write::write(&Value::from_changes(&content.changes), &mut out);
    }
    seal(&mut out);
    out.into()
}

/// Returns whether two lists of changes create equal values.
#[must_use]
pub fn make_same(a: &[Change], b: &[Change]) -> bool {
    // Most collections are compared as sorted lists, without creating the values: a dump has each element once, in any
    // order.
    let have_same_items = || Some(items(a)? == items(b)?);
    a == b
        || have_same_items() == Some(true)
        || Value::from_changes(a).has_same_content(&Value::from_changes(b))
}

/// Elements of a hash or a set, sorted.
fn items(changes: &[Change]) -> Option<Vec<(&Bytes, Option<&Bytes>)>> {
    let mut items = Vec::new();
    for change in changes {
        match change {
            Change::Fields(fields) => {
                items.extend(fields.iter().map(|(name, value)| (name, Some(value))));
            }
            Change::Members(members) => items.extend(members.iter().map(|member| (member, None))),
            _ => return None,
        }
    }
    items.sort_unstable();
    Some(items)
}

/// Returns whether two dumps hold equal values, perhaps in different forms. Data that would be [lost](Loss) here is not
/// compared.
///
/// # Errors
///
/// One of the dumps is damaged or of an unknown type.
pub fn are_equal(a: &Bytes, b: &Bytes) -> Result<bool, DumpError> {
    Ok(a == b || make_same(&inspect(a)?.changes, &inspect(b)?.changes))
}

fn dump(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let Some(value) = call.value(&words[1]) else { return Ok(Reply::Nothing) };
    let mut out = Vec::new();
    write::write(value, &mut out);
    seal(&mut out);
    Ok(Reply::Bytes(out.into()))
}

/// Parses the options of `RESTORE`. Returns whether the value replaces an existing key, and whether the expiry time is
/// absolute.
fn options(mut words: &[Bytes]) -> Result<(bool, bool), Fault> {
    let (mut replaces, mut is_absolute, mut access_option) = (false, false, None);
    while let [word, rest @ ..] = words {
        let name = option(word);
        words = match (name.as_str(), rest) {
            ("REPLACE", _) => {
                replaces = true;
                rest
            }
            ("ABSTTL", _) => {
                is_absolute = true;
                rest
            }
            // Datasets store no access times, so these options are checked but have no effect.
            ("IDLETIME" | "FREQ", [value, rest @ ..])
                if access_option.as_ref().unwrap_or(&name) == &name =>
            {
                let value = number(value)?;
                if name == "FREQ" && !(0..=255).contains(&value) {
                    return Err("Invalid FREQ value, must be >= 0 and <= 255".into());
                } else if value < 0 {
                    return Err("Invalid IDLETIME value, must be >= 0".into());
                }
                access_option = Some(name);
                rest
            }
            _ => return Err(SYNTAX.into()),
        };
    }
    Ok((replaces, is_absolute))
}

fn restore(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (key, (replaces, is_absolute)) = (&words[1], options(&words[4..])?);
    if !replaces && call.entry(key).is_some() {
        return Err(Fault::new("BUSYKEY", "Target key name already exists."));
    }
    let ttl = u64::try_from(number(&words[2])?).map_err(|_| "Invalid TTL value, must be >= 0")?;
    let changes = open(&words[3]).map_err(|no| match no {
        DumpError::Checksum => "DUMP payload version or checksum are wrong",
        DumpError::FieldExpiry => "fields of this hash expire, which is not known here",
        _ => "Bad data format",
    })?;
    let now = call.now();
    let expires_at = if is_absolute {
        ttl.saturating_add_signed(now.wall_ahead_ms.saturating_neg())
    } else {
        ttl.saturating_add(now.ms)
    };
    if ttl > 0 && expires_at <= now.ms {
        call.delete(key);
        return Ok(OK);
    }
    call.recreate(key, changes);
    if ttl > 0 {
        call.set_expiry(key, Some(expires_at));
    }
    Ok(OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replies of these servers to `DUMP`.
    const REDIS_8_HASH: &[u8] = b"\x19\x4a\xa4\x33\xa1\xa2\x01\x00\x00\x1e\x1e\x00\x00\x00\x06\x00\x81f\x02\x81v\x02\xf4\
        \x4a\xa4\x33\xa1\xa2\x01\x00\x00\x09\x81g\x02\x07\x01\x00\x01\xff\x0d\x00\xb5\x51\xac\x5d\x0b\x24\xda\x75";
    const VALKEY_9_HASH: &[u8] = b"\x16\x02\x01f\x01v\x56\xad\x33\xa1\xa2\x01\x00\x00\x01g\xc0\x07\xff\xff\xff\xff\xff\xff\xff\
        \xff\x50\x00\xd2\x2c\xc0\xf0\xbf\x05\x0c\x73";
    const REDIS_8_STREAM: &[u8] = b"\x1a\x01\x10\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01\x31\x31\x00\x00\
        \x00\x0f\x00\x02\x01\x00\x01\x01\x01\x81a\x02\x00\x01\x02\x01\x00\x01\x00\x01\x81b\x02\x04\x01\x02\x01\xf4\x29\x62\x24\xa1\
        \xa2\x01\x00\x00\x09\xdf\xff\x02\x81b\x02\x04\x01\xff\x02\x81\x00\x00\x01\xa2\xa1\x24\x62\x2a\x00\x01\x01\x00\x00\x02\x00\x40\
        \x64\x40\x64\x01\x01p\x01\x01i\x81\x00\x00\x01\xa2\xa1\x24\x62\x2a\x00\x01\x00\x0d\x00\x9a\xd8\x3b\xa2\x31\x53\x54\x5b";

    #[test]
    fn hashes_with_expiring_fields_are_decoded_but_not_restored() {
        let fields: [(Bytes, Bytes); 2] =
            [("f", "v"), ("g", "7")].map(|(name, value)| (name.into(), value.into()));
        for dump in [REDIS_8_HASH, VALKEY_9_HASH].map(Bytes::from_static) {
            let content = inspect(&dump).unwrap();
            assert_eq!(content.changes, [Change::Fields(fields.to_vec())]);
            assert_eq!(content.loss, Some(Loss::FieldExpiry));
            assert_eq!(open(&dump), Err(DumpError::FieldExpiry));
            let common = to_common_form(&dump, &content);
            assert_eq!(open(&common).unwrap(), content.changes);
        }
    }

    #[test]
    fn streams_of_later_versions_are_restored() {
        let dump = Bytes::from_static(REDIS_8_STREAM);
        let content = inspect(&dump).unwrap();
        assert_eq!(content.loss, Some(Loss::ProducerIds));
        let common = to_common_form(&dump, &content);
        assert_eq!((common[0], are_equal(&common, &dump)), (kind::STREAM_2, Ok(true)));
        let Value::Stream(stream) = Value::from_changes(&open(&dump).unwrap()) else {
            panic!("a stream")
        };
        assert_eq!(stream.entries.len(), 2);
    }

    /// Redis and Valkey use the same numbers for different types.
    #[test]
    fn the_version_tells_types_of_redis_and_valkey_apart() {
        let with_version = |version: u16| {
            let mut dump = VALKEY_9_HASH[..VALKEY_9_HASH.len() - END_LEN].to_vec();
            dump.put_u16_le(version);
            let checksum = CHECKSUM.checksum(&dump);
            dump.put_u64_le(checksum);
            inspect(&dump.into()).map(|content| content.loss)
        };
        assert_eq!(with_version(80), Ok(Some(Loss::FieldExpiry)));
        assert_eq!(with_version(13), Err(DumpError::Kind(22)));
    }
}
