//! The file `vote`, which holds the node's last vote in an election.
//!
//! The vote has a file of its own, so that it survives when an operator replaces or deletes the store to restore a
//! backup. The file may be restored too, along with the whole directory. So the file records its own creation time, which
//! a copy does not share.
//!
//! ```text
//! file := checksum u64 | version u8 | length u8 | creation time | ballot
//! ```

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use bytes::Bytes;
use rumormill_host::storage;
use rumormill_host::watermark::checksum;

use super::{creation_time, format_creation_time};

pub(super) const VOTE_FILE: &str = "vote";
const VERSION: u8 = 1;
/// Takes the place of the creation time in a file whose ballot may be outdated. No real creation time equals this text.
const OUTDATED: &str = "outdated";

/// The vote that a node finds at its start.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct StoredVote {
    /// The encoded ballot; empty if none is known.
    pub(super) ballot: Bytes,
    /// Whether the node may have voted again after this ballot.
    pub(super) may_be_outdated: bool,
}

impl StoredVote {
    /// Reads the file. Without a file, the vote is `in_store`, because releases up to 0.1.5 kept the vote in the store.
    pub(super) fn open(path: &Path, in_store: Self) -> io::Result<Self> {
        match fs::read(path) {
            Ok(bytes) => {
                let damaged = Self { ballot: Bytes::new(), may_be_outdated: true };
                Ok(Self::decode(&bytes, &creation_time(path)).unwrap_or(damaged))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // The file is written now, because the store may be replaced before the next vote, and because the next
                // start no longer sees that the store was a copy. A full disk must not keep the node from starting.
                if in_store != Self::default()
                    && let Err(error) = in_store.write(path)
                {
                    tracing::warn!(%error, "{}: the file cannot be written", path.display());
                }
                Ok(in_store)
            }
            Err(error) => Err(error),
        }
    }

    /// Replaces the file atomically, and syncs it.
    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        let write = |file: &mut File| {
            let created = format_creation_time(file.metadata());
            let created = if self.may_be_outdated { OUTDATED } else { &created };
            let len = u8::try_from(created.len()).map_err(io::Error::other)?;
            let payload = [&[VERSION, len][..], created.as_bytes(), &self.ballot[..]].concat();
            file.write_all(&[&checksum(&payload).to_be_bytes()[..], &payload[..]].concat())
        };
        storage::replace_private_file(path, write).map(drop)
    }

    /// Decodes a file that has the creation time `created`. Returns `None` if the file is damaged.
    fn decode(bytes: &[u8], created: &str) -> Option<Self> {
        let (expected, payload) = bytes.split_first_chunk()?;
        let (&[version, len], rest) = payload.split_first_chunk()?;
        let (recorded, ballot) = rest.split_at_checked(usize::from(len))?;
        (checksum(payload) == u64::from_be_bytes(*expected) && version == VERSION).then(|| Self {
            ballot: Bytes::copy_from_slice(ballot),
            may_be_outdated: recorded != created.as_bytes(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_1: &[u8] = b"\xef\xa7\x2b\x72\xdb\xbb\x52\x56\x01\x03123a vote";

    #[test]
    fn a_file_of_version_1_opens_and_its_copy_may_be_outdated() {
        for (created, may_be_outdated) in [("123", false), ("124", true), ("", true)] {
            let expected = StoredVote { ballot: "a vote".into(), may_be_outdated };
            assert_eq!(StoredVote::decode(VERSION_1, created), Some(expected));
        }
    }

    #[test]
    fn a_changed_or_truncated_file_is_damaged() {
        for index in 0..VERSION_1.len() {
            let mut changed = VERSION_1.to_vec();
            changed[index] ^= 1;
            assert_eq!(StoredVote::decode(&changed, "123"), None);
            assert_eq!(StoredVote::decode(&VERSION_1[..index], "123"), None);
        }
    }
}
