//! Simple replica for experiments: one message for each write, and no repair except by push/pulls, because the messages
//! are the subject of the measurement. Pure; the current time is a parameter.

use bytes::Bytes;
use kv_config::{Mode, core_mode};
use kv_store::hlc::{Clock, FarFuture};
use kv_store::plain::{
    CodecError, Entry, InvalidEntry, StateReader, TooLarge, Version, decode_write, encode_state,
    encode_write,
};
use kv_store::{Limits, Now, Origin, Store};
use kv_thesis::CHANNEL;
use kv_thesis::message::{self, Snowflake, ThesisError};
use rumormill::Channel;
use thiserror::Error;

/// A prepared write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// Channel of the message.
    pub channel: Channel,
    /// Encoded message.
    pub payload: Bytes,
    key: Bytes,
    entry: Entry,
}

/// Reason to reject a local write. Nothing changed.
#[derive(Debug, Error)]
pub enum WriteError {
    /// Key or value violate the limits of every store.
    #[error(transparent)]
    Invalid(#[from] InvalidEntry),
    /// The store is full or rejects the entry.
    #[error(transparent)]
    Store(#[from] kv_store::WriteError),
    /// The modes of the thesis support text only.
    #[error(transparent)]
    Thesis(#[from] ThesisError),
    /// The message does not fit a datagram.
    #[error("key and value make {len} bytes, at most {max} fit a datagram: shorten the value")]
    TooLarge {
        /// Length of the message, in bytes.
        len: usize,
        /// Maximum length, in bytes.
        max: usize,
    },
    /// The node is leaving the cluster.
    #[error("the node is leaving the cluster and takes no more writes")]
    Leaving,
}

/// Reason to reject a peer's message. Nothing changed.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The channel belongs to another application.
    #[error("the store has no channel {}: another application sends on it", .0.0)]
    UnknownChannel(Channel),
    /// The message cannot be decoded.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// The message does not follow the format of the thesis.
    #[error(transparent)]
    Thesis(#[from] ThesisError),
    /// The timestamp lies too far in the future.
    #[error(transparent)]
    FarFuture(#[from] FarFuture),
    /// The store is full or rejects the entry.
    #[error(transparent)]
    Store(#[from] kv_store::WriteError),
}

/// A store with its clocks. The mode determines the format of its messages.
#[derive(Debug)]
pub struct Replica {
    mode: Mode,
    origin: Bytes,
    store: Store,
    clock: Clock,
    snowflake: Snowflake,
    is_changed: bool,
}

impl Replica {
    /// Creates an empty replica for the node `name`.
    #[must_use]
    pub fn new(mode: Mode, name: &[u8]) -> Self {
        // Writes of experiments are not numbered.
        let own = Origin { name: name.into(), generation: 0 };
        Self {
            mode,
            origin: Bytes::copy_from_slice(name),
            store: Store::new(own, Limits::default(), [0; 16]),
            clock: Clock::default(),
            snowflake: Snowflake::new(message::machine_of(name)),
            is_changed: false,
        }
    }

    /// Stored data.
    #[must_use]
    pub const fn store(&self) -> &Store {
        &self.store
    }

    /// Returns whether anything changed since the last call.
    pub const fn take_changed(&mut self) -> bool {
        core::mem::replace(&mut self.is_changed, false)
    }

    /// Prepares a write, or a delete if `value` is `None`. Nothing changes until [`commit`](Self::commit).
    ///
    /// # Errors
    ///
    /// [`WriteError`] if the entry is invalid, or longer than `len_max`, the limit of a datagram.
    pub fn prepare(
        &mut self,
        wall_ms: u64,
        key: &[u8],
        value: Option<Bytes>,
        len_max: usize,
    ) -> Result<Write, WriteError> {
        let write = if core_mode(self.mode).has_channels() {
            self.prepare_own(wall_ms, key, value)?
        } else {
            self.prepare_thesis(wall_ms, key, value.as_deref())?
        };
        let len = write.payload.len();
        if len > len_max {
            return Err(WriteError::TooLarge { len, max: len_max });
        }
        Ok(write)
    }

    fn prepare_own(
        &mut self,
        wall_ms: u64,
        key: &[u8],
        value: Option<Bytes>,
    ) -> Result<Write, WriteError> {
        let version = Version { at: self.clock.tick(wall_ms), origin: self.origin.clone() };
        let entry = Entry { version, value };
        entry.validate(key)?;
        let (payload, key) = (encode_write(key, &entry), Bytes::copy_from_slice(key));
        Ok(Write { channel: CHANNEL, payload, key, entry })
    }

    fn prepare_thesis(
        &mut self,
        wall_ms: u64,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Write, WriteError> {
        let last = self.clock.last();
        let (payload, entry) = self.snowflake.write(wall_ms, last, key, value)?;
        entry.validate(key)?;
        Ok(Write { channel: Channel::BARE, payload, key: Bytes::copy_from_slice(key), entry })
    }

    /// Stores a prepared write.
    ///
    /// # Errors
    ///
    /// [`WriteError::Store`] if the store is full.
    pub fn commit(&mut self, wall_ms: u64, write: Write) -> Result<Version, WriteError> {
        let version = write.entry.version.clone();
        // The later of two writes in the same millisecond of the thesis' clock must win.
        let _ = self.clock.observe(version.at, version.at.ms());
        self.take(wall_ms, &write.key, write.entry)?;
        Ok(version)
    }

    /// Applies a peer's message.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the message is rejected.
    pub fn receive(
        &mut self,
        wall_ms: u64,
        channel: Channel,
        payload: &[u8],
    ) -> Result<(), ReadError> {
        match channel {
            CHANNEL => {
                let (key, entry) = decode_write(payload)?;
                self.apply(wall_ms, &key, entry)
            }
            Channel::BARE => {
                let mut writes = message::read(payload, wall_ms)?;
                writes.try_for_each(|(key, entry)| self.apply(wall_ms, &key, entry))
            }
            unknown => Err(ReadError::UnknownChannel(unknown)),
        }
    }

    /// Merges a peer's whole state. Returns the number of rejected entries.
    ///
    /// # Errors
    ///
    /// [`CodecError`] if the state is malformed. Entries before the error have been merged, which is harmless because
    /// they are independent.
    pub(crate) fn merge_state(&mut self, wall_ms: u64, state: &[u8]) -> Result<u64, CodecError> {
        let mut refused = 0;
        for item in StateReader::new(state)? {
            let (key, entry) = item?;
            refused += u64::from(self.apply(wall_ms, &key, entry).is_err());
        }
        Ok(refused)
    }

    fn apply(&mut self, wall_ms: u64, key: &[u8], entry: Entry) -> Result<(), ReadError> {
        self.clock.observe(entry.version.at, wall_ms)?;
        Ok(self.take(wall_ms, key, entry)?)
    }

    fn take(&mut self, wall_ms: u64, key: &[u8], entry: Entry) -> Result<(), kv_store::WriteError> {
        let before = self.store.plain(key);
        self.store.take_plain(Now { wall_ms, steady_ms: 0 }, key, entry)?;
        self.is_changed |= self.store.plain(key) != before;
        Ok(())
    }

    /// Encodes the whole state for push/pulls. Empty if there are no entries.
    ///
    /// # Errors
    ///
    /// [`TooLarge`] if the state exceeds the limit of a push/pull.
    pub fn state(&self) -> Result<Bytes, TooLarge> {
        if self.store.plain_entries().next().is_none() {
            return Ok(Bytes::new());
        }
        encode_state(&self.store)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_700_000_000_000;

    fn write(replica: &mut Replica, key: &str, value: Option<&str>) -> Write {
        let value = value.map(|value| Bytes::copy_from_slice(value.as_bytes()));
        let write = replica.prepare(NOW, key.as_bytes(), value, 1_400).unwrap();
        replica.commit(NOW, write.clone()).unwrap();
        write
    }

    fn get(replica: &Replica, key: &str) -> Option<String> {
        let value = replica.store().get(key.as_bytes())?;
        Some(String::from_utf8(value.to_vec()).unwrap())
    }

    #[test]
    fn a_write_reaches_another_replica_in_every_mode_and_a_delete_stays() {
        for mode in Mode::ALL {
            let (mut a, mut b) = (Replica::new(mode, b"a"), Replica::new(mode, b"b"));
            let add = write(&mut a, "k", Some("v"));
            b.receive(NOW, add.channel, &add.payload).unwrap();
            assert_eq!(get(&b, "k").as_deref(), Some("v"), "{mode}");
            let delete = write(&mut b, "k", None);
            a.receive(NOW, delete.channel, &delete.payload).unwrap();
            a.receive(NOW, add.channel, &add.payload).unwrap();
            assert_eq!((get(&a, "k"), get(&b, "k")), (None, None), "{mode}");
            assert_eq!(a.store().digest(), b.store().digest(), "{mode}");
        }
    }

    #[test]
    fn a_later_write_wins_even_when_its_wall_clock_lags() {
        for mode in Mode::ALL {
            let (mut a, mut b) = (Replica::new(mode, b"a"), Replica::new(mode, b"b"));
            let first = write(&mut a, "k", Some("first"));
            b.receive(NOW, first.channel, &first.payload).unwrap();
            let lagging = NOW - 400;
            let second = b.prepare(lagging, b"k", Some(Bytes::from("second")), 1_400).unwrap();
            b.commit(lagging, second.clone()).unwrap();
            a.receive(NOW, second.channel, &second.payload).unwrap();
            assert_eq!(get(&a, "k").as_deref(), Some("second"), "{mode}");
            assert_eq!(get(&b, "k").as_deref(), Some("second"), "{mode}");
        }
    }

    #[test]
    fn two_writes_of_one_millisecond_keep_their_order() {
        for mode in Mode::ALL {
            let mut a = Replica::new(mode, b"a");
            for value in ["1", "2", "3"] {
                write(&mut a, "k", Some(value));
                assert_eq!(get(&a, "k").as_deref(), Some(value), "{mode}");
            }
        }
    }

    #[test]
    fn a_state_brings_a_newcomer_up_to_date_tombstones_included() {
        let (mut a, mut b) = (Replica::new(Mode::Classic, b"a"), Replica::new(Mode::Classic, b"b"));
        assert!(a.state().unwrap().is_empty());
        write(&mut a, "stays", Some("v"));
        write(&mut a, "goes", Some("v"));
        write(&mut a, "goes", None);
        assert_eq!(b.merge_state(NOW, &a.state().unwrap()).unwrap(), 0);
        assert_eq!(a.store().digest(), b.store().digest());
        assert!(b.take_changed() && !b.take_changed());
    }

    #[test]
    fn a_state_may_consist_of_a_tombstone() {
        let mut a = Replica::new(Mode::Classic, b"a");
        write(&mut a, "k", None);
        assert!(!a.state().unwrap().is_empty());
    }

    #[test]
    fn a_write_from_the_far_future_is_refused_and_the_key_stays_writable() {
        let (mut ahead, mut b) =
            (Replica::new(Mode::Classic, b"ahead"), Replica::new(Mode::Classic, b"b"));
        let ten_years = 10 * 365 * 86_400_000;
        let poison = ahead.prepare(NOW + ten_years, b"k", Some(Bytes::from("x")), 1_400).unwrap();
        assert!(matches!(
            b.receive(NOW, poison.channel, &poison.payload),
            Err(ReadError::FarFuture(_))
        ));
        write(&mut b, "k", Some("mine"));
        assert_eq!(get(&b, "k").as_deref(), Some("mine"));
    }

    #[test]
    fn writes_that_cannot_be_broadcast_are_not_stored() {
        let mut a = Replica::new(Mode::Classic, b"a");
        let long = Some(Bytes::from(vec![b'v'; 2_000]));
        assert!(matches!(a.prepare(NOW, b"k", long, 1_400), Err(WriteError::TooLarge { .. })));
        assert!(matches!(a.prepare(NOW, b"", None, 1_400), Err(WriteError::Invalid(_))));
        let mut thesis = Replica::new(Mode::ThesisClassic, b"a");
        let binary = Some(Bytes::from_static(b"\xff"));
        assert!(matches!(thesis.prepare(NOW, b"k", binary, 1_400), Err(WriteError::Thesis(_))));
        assert_eq!(a.store().len() + thesis.store().len(), 0);
    }

    #[test]
    fn a_message_of_another_application_is_not_applied() {
        let mut thesis = Replica::new(Mode::ThesisClassic, b"a");
        let add = write(&mut thesis, "k", Some("v"));
        let mut b = Replica::new(Mode::Classic, b"b");
        let refused = b.receive(NOW, Channel(2), &add.payload);
        assert!(matches!(refused, Err(ReadError::UnknownChannel(Channel(2)))));
        assert_eq!(get(&b, "k"), None);
    }

    #[test]
    fn invalid_messages_are_rejected_and_change_nothing() {
        let mut a = Replica::new(Mode::Classic, b"a");
        assert!(a.receive(NOW, CHANNEL, b"garbage").is_err());
        assert!(a.receive(NOW, Channel::BARE, b"garbage").is_err());
        assert!(a.merge_state(NOW, b"{\"k\":\"v\"}").is_err());
        assert!(!a.take_changed());
    }
}
