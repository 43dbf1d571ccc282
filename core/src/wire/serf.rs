//! Serf's join and leave *intents*, which travel as memberlist user messages.
//!
//! A Serf agent that receives only memberlist's leave message shows the member as failed. To be shown as left, a member
//! must also send a leave intent. The agent then shows the member as leaving until it receives a newer join intent.
//!
//! Serf orders intents by a cluster-wide Lamport clock, `LTime`. Its events and queries have separate clocks.

use super::msgpack::{put_map, put_raw, put_u64, read_bytes, read_map, read_struct, read_u64};
use super::{DecodeError, Full, Reader, Sink};

/// First byte of a user message: a leave intent.
const LEAVE: u8 = 0;
/// First byte of a user message: a join intent.
const JOIN: u8 = 1;
/// First byte of the state in a push/pull.
const PUSH_PULL: u8 = 2;
/// First byte of a user message: an event of Serf's users.
const EVENT: u8 = 3;
/// First byte of a user message: a query.
pub(super) const QUERY: u8 = 4;

/// The highest Lamport time that is accepted. It leaves headroom, so that incrementing the clock cannot overflow.
///
/// A clock that ticks a million times per second would take 290 000 years to reach this value.
pub const LTIME_MAX: u64 = u64::MAX >> 1;

/// The Lamport times in one of Serf's messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Times {
    /// The sender's Lamport clock.
    pub clock: u64,
    /// The time of the requested member's last change of status, or 0 if the message has no such time. A join intent
    /// for that member takes effect only if it has a later time.
    pub status: u64,
}

/// Reads the Lamport times from an intent or from Serf's state in a push/pull. Returns `None` for other messages.
///
/// `node` is the name of the member whose status time is requested.
///
/// # Errors
///
/// [`DecodeError`] if the message is malformed, or has a time above [`LTIME_MAX`].
pub fn read_times(bytes: &[u8], node: &[u8]) -> Result<Option<Times>, DecodeError> {
    let Some((&kind @ (LEAVE | JOIN | PUSH_PULL), body)) = bytes.split_first() else {
        return Ok(None);
    };
    let names = ["LTime", if kind == PUSH_PULL { "StatusLTimes" } else { "Node" }];
    let (mut times, mut is_about_it) = (Times::default(), false);
    read_struct(&mut Reader::new(body), &names, |index, reader| {
        match (index, kind) {
            (0, _) => times.clock = read_time(reader)?,
            (_, PUSH_PULL) => read_map(reader, names[1], |name, reader| {
                let time = read_time(reader)?;
                if name == node {
                    times.status = time;
                }
                Ok(())
            })?,
            _ => is_about_it = *read_bytes(reader, names[1])? == *node,
        }
        Ok(())
    })?;
    if kind == LEAVE && is_about_it {
        times.status = times.clock;
    }
    Ok(Some(times))
}

fn read_time(reader: &mut Reader<'_>) -> Result<u64, DecodeError> {
    const WHAT: &str = "LTime";
    let time = read_u64(reader, WHAT)?;
    if time > LTIME_MAX { Err(DecodeError::OutOfRange { what: WHAT }) } else { Ok(time) }
}

/// Like [`read_times`], but returns only the sender's clock.
///
/// # Errors
///
/// Those of [`read_times`].
pub fn read_ltime(bytes: &[u8]) -> Result<Option<u64>, DecodeError> {
    Ok(read_times(bytes, &[])?.map(|times| times.clock))
}

/// Returns whether a Serf message is meant for this member only. Intents, events and queries are for all members.
#[must_use]
pub fn is_private(bytes: &[u8]) -> bool {
    !matches!(bytes, [LEAVE | JOIN | EVENT | QUERY, ..])
}

/// Writes a leave intent for `node`, without memberlist's type byte.
///
/// # Errors
///
/// [`Full`].
pub fn put_leave_intent<S: Sink + ?Sized>(
    sink: &mut S,
    ltime: u64,
    node: &[u8],
) -> Result<(), Full> {
    put_intent(sink, LEAVE, ltime, node)
}

/// Writes a join intent for `node`, without memberlist's type byte.
///
/// # Errors
///
/// [`Full`].
pub fn put_join_intent<S: Sink + ?Sized>(
    sink: &mut S,
    ltime: u64,
    node: &[u8],
) -> Result<(), Full> {
    put_intent(sink, JOIN, ltime, node)
}

fn put_intent<S: Sink + ?Sized>(
    sink: &mut S,
    kind: u8,
    ltime: u64,
    node: &[u8],
) -> Result<(), Full> {
    sink.put(&[kind])?;
    put_map(sink, 2)?;
    put_raw(sink, b"LTime")?;
    put_u64(sink, ltime)?;
    put_raw(sink, b"Node")?;
    put_raw(sink, node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    fn intent(ltime: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        put_leave_intent(&mut bytes, ltime, b"node-a").unwrap();
        bytes
    }

    #[test]
    fn a_leave_intent_has_these_bytes() {
        assert_eq!(intent(7), b"\x00\x82\xa5LTime\x07\xa4Node\xa6node-a");
        assert_eq!(intent(200)[7..10], *b"e\xcc\xc8");
        assert_eq!(intent(1 << 32)[8..17], *b"\xcf\0\0\0\x01\0\0\0\0");
    }

    #[test]
    fn a_join_intent_has_these_bytes() {
        let mut bytes = Vec::new();
        put_join_intent(&mut bytes, 7, b"node-a").unwrap();
        assert_eq!(bytes, b"\x01\x82\xa5LTime\x07\xa4Node\xa6node-a");
    }

    #[test]
    fn a_join_must_lie_above_what_leaves_and_states_say_of_the_member() {
        let status = |bytes: &[u8], node: &[u8]| read_times(bytes, node).unwrap().unwrap().status;
        assert_eq!(status(&intent(7), b"node-a"), 7);
        assert_eq!(status(&intent(7), b"node-b"), 0);
        // An intent as a Serf agent sends it, with an extra field and another order of keys.
        assert_eq!(status(b"\x00\x83\xa4Node\xa1a\xa5LTime\x09\xa5Prune\xc2", b"a"), 9);
        assert_eq!(status(b"\x01\x82\xa5LTime\x07\xa4Node\xa1a", b"a"), 0, "a join asks for none");
        let state = b"\x02\x86\xaaEventLTime\x01\xa6Events\x93\xc0\xc0\xc0\xa5LTime\x09\
            \xabLeftMembers\x91\xa1b\xaaQueryLTime\x01\xacStatusLTimes\x82\xa6node-a\x08\xa1b\x03";
        assert_eq!([&b"node-a"[..], b"b", b"c"].map(|node| status(state, node)), [8, 3, 0]);
        for len in 1..state.len() {
            assert!(read_times(&state[..len], b"b").is_err(), "{len} bytes");
        }
    }

    #[test]
    fn times_are_found_in_intents_and_states_and_nowhere_else() {
        for ltime in [0, 127, 128, 65_536, u64::from(u32::MAX), 1 << 32, LTIME_MAX] {
            assert_eq!(read_ltime(&intent(ltime)), Ok(Some(ltime)));
        }
        let join = b"\x01\x83\xa5LTime\x05\xa4Node\xa1b\xa5Prune\xc2";
        assert_eq!(read_ltime(join), Ok(Some(5)));
        // The state that a Serf agent sends in a push/pull.
        let state = b"\x02\x86\xaaEventLTime\x63\xa6Events\x91\xc0\xa5LTime\x09\xabLeftMembers\xc0\
            \xaaQueryLTime\x62\xacStatusLTimes\x81\xa1b\x08";
        assert_eq!(read_ltime(state), Ok(Some(9)));
        let event = b"\x03\x81\xa5LTime\x63";
        for bytes in [&b""[..], event, b"hello"] {
            assert_eq!(read_ltime(bytes), Ok(None));
        }
    }

    #[test]
    fn what_serf_spreads_is_for_all() {
        let for_all = (0..=u8::MAX).filter(|&kind| !is_private(&[kind, 0x80]));
        assert_eq!(for_all.collect::<Vec<_>>(), [0, 1, 3, 4]);
        assert!(is_private(b""));
    }

    #[test]
    fn nonsense_and_times_that_nothing_could_follow_are_refused() {
        assert!(read_ltime(&intent(LTIME_MAX + 1)).is_err());
        let sound = intent(9);
        for len in 1..sound.len() {
            assert!(read_ltime(&sound[..len]).is_err(), "{len} bytes");
        }
        for bytes in [&b"\x00hello"[..], b"\x02\x81\xa5LTime\xff", b"\x01\xdf\xff\xff\xff\xff"] {
            assert!(read_ltime(bytes).is_err());
        }
    }
}
