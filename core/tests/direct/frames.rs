//! Peers that break the rules of a session. The tests write the peer's bytes themselves.

use std::collections::{BTreeMap, VecDeque};

use rumormill::wire::message::{Ack, Message, Ping, Source};
use rumormill::wire::stream::{StreamError, put_user_message};
use rumormill::wire::tags::Advert;
use rumormill::{BootEpoch, Instant, Output, Params, SeqNo, StreamId, StreamInput};

use super::*;
use crate::util::{addr, alive, blob, encoded, identity};

pub(super) fn plain() -> Config {
    still(Config { compression: false, ..Config::memberlist() })
}

/// Node 0 alone, with streams whose other end is the test.
pub(super) struct Script {
    pub(super) node: Node,
    pub(super) dialled: VecDeque<StreamId>,
    now: Instant,
    written: BTreeMap<StreamId, Vec<u8>>,
    messages: usize,
}

impl Script {
    fn new(config: Config) -> Self {
        let params = Params::try_from(config).unwrap();
        let node = Node::new(Instant::ZERO, identity(0, 1), params, [1; 32]);
        let (dialled, written) = Default::default();
        Self { node, dialled, now: Instant::ZERO, written, messages: 0 }
    }

    /// The node has queued messages for node 1, which advertises the envelope.
    pub(super) fn sending(numbers: std::ops::Range<u32>) -> Self {
        let mut script = Self::new(plain());
        let meta = Advert { capabilities: 1, epoch: BootEpoch(1), zone: 0 }.add_to(&[]).unwrap();
        let statement = alive(1, |alive| alive.meta = blob(&meta));
        script.node.handle_packet(script.now, addr(1), &statement).unwrap();
        for number in numbers {
            script.node.send_reliable(script.now, &name(1), CHANNEL, &numbered(number)).unwrap();
        }
        script.drain();
        script
    }

    fn drain(&mut self) {
        let mut buf = vec![0; 65_536];
        loop {
            match self.node.poll_output(&mut buf) {
                Output::Connect { stream, .. } => self.dialled.push_back(stream),
                Output::Write { stream, len } => {
                    self.written.entry(stream).or_default().extend(&buf[..len]);
                    self.node.handle_stream(self.now, stream, StreamInput::Written).unwrap();
                }
                Output::Event(event) => {
                    self.messages += usize::from(matches!(event.fact, EventKind::Message { .. }));
                }
                Output::Send { .. } | Output::Close { .. } => {}
                Output::Timer(_) => return,
            }
        }
    }

    pub(super) fn wait(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.now += 10 * MS;
            self.node.handle_tick(self.now);
            self.drain();
        }
    }

    pub(super) fn input(
        &mut self,
        stream: StreamId,
        input: StreamInput<'_>,
    ) -> Result<(), StreamError> {
        let result = self.node.handle_stream(self.now, stream, input);
        self.drain();
        result
    }

    /// Accepts the node's next stream, and returns it with its request.
    pub(super) fn connect(&mut self) -> (StreamId, Vec<u8>) {
        let stream = self.dialled.pop_front().unwrap();
        self.input(stream, StreamInput::Connected).unwrap();
        (stream, self.written.remove(&stream).unwrap())
    }

    /// Opens a stream and says hello. Returns the stream, and the session and the next number of the welcome.
    fn greet(&mut self, sender: &str, session: u64, first: u64) -> (StreamId, u64, u64) {
        let stream = self.node.handle_accept(self.now, addr(1)).unwrap();
        let source =
            Source { addr: blob(&head(0, session, first)), port: 0, node: blob(sender.as_bytes()) };
        let hello = encoded(&Message::Ping(Ping { seq: SeqNo(0), node: blob(b"node-0"), source }));
        self.input(stream, StreamInput::Bytes(&hello)).unwrap();
        let answer = self.written.remove(&stream).unwrap();
        let Ok(Message::Ack(ack)) = Message::decode(&answer) else { panic!("{answer:?}") };
        let number = |at: usize| u64::from_be_bytes(*ack.payload[at..].first_chunk().unwrap());
        (stream, number(6), number(14))
    }
}

fn head(flags: u8, session: u64, sequence: u64) -> Vec<u8> {
    [&[b'R', b'M', 0x1d, flags, 0, 0][..], &session.to_be_bytes(), &sequence.to_be_bytes()].concat()
}

fn framed(user: &[u8]) -> Vec<u8> {
    let mut message = Vec::new();
    put_user_message(&mut message, user).unwrap();
    [&(message.len() as u32).to_be_bytes()[..], &message].concat()
}

/// A frame with one message.
fn batch(session: u64, first: u64, payload: &[u8]) -> Vec<u8> {
    let len = (payload.len() as u32).to_be_bytes();
    framed(&[&head(2, session, first)[..], &[0, 7], &len, payload].concat())
}

#[test]
fn frames_may_arrive_in_pieces_of_any_size() {
    for piece_len in [1, 3, 50, 1_000] {
        let mut script = Script::new(plain());
        let (stream, session, _) = script.greet("eve", 0, 0);
        let frames: Vec<u8> = (0..5).flat_map(|first| batch(session, first, b"hello")).collect();
        for piece in frames.chunks(piece_len) {
            script.input(stream, StreamInput::Bytes(piece)).unwrap();
        }
        assert_eq!((script.messages, script.node.gauges().stream_bytes()), (5, 0));
    }
}

#[test]
fn a_bad_frame_ends_its_stream_and_delivers_nothing() {
    let bad_frames: [fn(u64) -> Vec<u8>; 9] = [
        |session| batch(session, 0, b"a duplicate"),
        |session| batch(session, 2, b"after a gap"),
        |session| batch(session ^ 1, 1, b"recorded in another session"),
        |session| framed(&head(2, session, 1)),
        |session| {
            framed(&[&head(2, session, 1)[..], b"\0\x07\0\0\0\0\0\x07\xff\xff\xff\xff"].concat())
        },
        |session| framed(&head(3, session, 1)),
        |_| vec![0; 4],
        |_| vec![0xff; 4],
        |_| vec![0, 0, 0, 1, 8],
    ];
    for (index, bad_frame) in bad_frames.into_iter().enumerate() {
        let mut script = Script::new(plain());
        let (stream, session, _) = script.greet("eve", 0, 0);
        script.input(stream, StreamInput::Bytes(&batch(session, 0, b"good"))).unwrap();
        assert!(script.input(stream, StreamInput::Bytes(&bad_frame(session))).is_err(), "{index}");
        let node = &script.node;
        assert_eq!(
            (script.messages, node.gauges().streams_open(), node.stats().streams_failed),
            (1, 0, 1)
        );
        assert_eq!(script.greet("eve", session, 0).2, 1, "the session can be resumed");
    }
}

#[test]
fn a_session_belongs_to_its_sender_and_its_numbers_cannot_overflow() {
    let mut script = Script::new(plain());
    let (_, session, _) = script.greet("ada", 0, 0);
    assert_ne!(script.greet("eve", session, 0).1, session);
    let (stream, resumed, next) = script.greet("ada", session, u64::MAX);
    assert_eq!((resumed, next, script.node.gauges().streams_open()), (session, u64::MAX, 2));
    assert!(script.input(stream, StreamInput::Bytes(&batch(session, next, b""))).is_err());
}

#[test]
fn a_sender_that_ignores_the_window_is_cut_off() {
    let mut script = Script::new(plain());
    script.node.set_messages_paused(true);
    let (stream, session, _) = script.greet("eve", 0, 0);
    let mut write =
        |first| script.input(stream, StreamInput::Bytes(&batch(session, first, &[0; 1 << 16])));
    let refusal = (0..100).find_map(|first| write(first).err().map(|error| (first, error)));
    assert_eq!(refusal, Some((32, StreamError::BuffersFull { max: 2 << 20 })));
}

#[test]
fn sessions_are_limited_and_their_streams_time_out() {
    let mut script = Script::new(Config { streams_max: 2, ..plain() });
    let mut sessions = Vec::new();
    for _ in 0..17 {
        let (stream, session, _) = script.greet("eve", 0, 0);
        script.input(stream, StreamInput::Closed).unwrap();
        script.wait(10 * MS);
        sessions.push(session);
    }
    assert_eq!(script.greet("eve", sessions[1], 0).1, sessions[1]);
    let (stream, session, _) = script.greet("eve", sessions[0], 0);
    assert_ne!(session, sessions[0], "the oldest of 17 sessions is forgotten");
    for byte in &batch(session, 0, b"too slow")[..9] {
        script.input(stream, StreamInput::Bytes(&[*byte])).unwrap();
        script.wait(SECOND);
    }
    script.wait(SECOND);
    assert_eq!((script.node.gauges().streams_open(), script.node.gauges().stream_bytes()), (0, 0));
}

#[test]
fn a_slow_frame_on_an_idle_stream_has_the_whole_timeout() {
    let mut script = Script::new(plain());
    let (stream, session, _) = script.greet("ada", 0, 0);
    let frame = batch(session, 0, b"slow");
    for piece in [&frame[..10], &frame[10..]] {
        script.wait(TIMEOUT - SECOND);
        script.input(stream, StreamInput::Bytes(piece)).unwrap();
    }
    assert_eq!(script.messages, 1);
}

#[test]
fn an_acknowledgement_counts_only_for_written_messages_of_its_session() {
    for (session, next, acknowledged) in [(5, 2, 2), (5, 3, 0), (5, u64::MAX, 0), (6, 2, 0)] {
        let mut script = Script::sending(0..2);
        let (stream, _) = script.connect();
        let payload = blob(&[&head(1, 5, 0)[..], b"\0\x01\0\0\0"].concat());
        let welcome = encoded(&Message::Ack(Ack { seq: SeqNo(0), payload }));
        script.input(stream, StreamInput::Bytes(&welcome)).unwrap();
        let result = script.input(stream, StreamInput::Bytes(&framed(&head(3, session, next))));
        assert_eq!(result.is_ok(), acknowledged > 0);
        assert_eq!(script.node.stats().messages_acknowledged, acknowledged);
    }
}

#[test]
fn repeated_acknowledgements_extend_the_timeout_but_not_forever() {
    let mut script = Script::sending(0..1);
    let (stream, _) = script.connect();
    let payload = blob(&[&head(1, 5, 0)[..], b"\0\x01\0\0\0"].concat());
    let welcome = encoded(&Message::Ack(Ack { seq: SeqNo(0), payload }));
    script.input(stream, StreamInput::Bytes(&welcome)).unwrap();
    let failed_after = (1..60).find(|_| {
        script.wait(SECOND);
        script.input(stream, StreamInput::Bytes(&framed(&head(3, 5, 0)))).is_err()
    });
    // A full batch justifies 15 reports of progress, and then the timeout of 10 s runs.
    assert_eq!((failed_after, script.node.stats().messages_failed), (Some(25), 1));
}
