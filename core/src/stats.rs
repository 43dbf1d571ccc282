//! Counters of a node. Everything dropped has a counter here.

use core::time::Duration;

/// Plain counters since the node's start, and a few levels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Datagrams handed in.
    pub packets_received: u64,
    /// Bytes of UDP payload received.
    pub bytes_received: u64,
    /// Datagrams handed out.
    pub packets_sent: u64,
    /// Bytes of UDP payload sent.
    pub bytes_sent: u64,
    /// Datagrams refused as a whole.
    pub packets_refused: u64,
    /// Refused datagrams with another cluster's label.
    pub label_mismatches: u64,
    /// Datagrams and streams that no installed key opens: another cluster's, or a key that was not
    /// installed everywhere before it was used.
    pub undecryptable: u64,
    /// Messages inside datagrams that could not be decoded or are not allowed there.
    pub messages_malformed: u64,
    /// Parts that a compound announced and did not hold.
    pub parts_cut_off: u64,
    /// Statements about members that are invalid, or whose versions do not fit ours.
    pub claims_refused: u64,
    /// Statements about members with an implausibly high incarnation; they are ignored, and the member itself is asked.
    pub implausible_incarnations: u64,
    /// New members refused because of a full table, or of 16 members at the same address.
    pub members_refused: u64,
    /// Newcomers refused by the application, and repetitions of their statements.
    pub joins_refused: u64,
    /// Merges that the application refused.
    pub merges_refused: u64,
    /// Questions about newcomers and merges that the application did not answer in time.
    pub asks_expired: u64,
    /// Newcomers and merges dropped because too many questions were open.
    pub asks_dropped: u64,
    /// Takeovers of a name that were delayed because its owner could still refute the leave message.
    pub takeovers_held: u64,
    /// Alive statements from or about addresses outside
    /// [`Config::allowed_networks`](crate::Config::allowed_networks).
    pub outsiders_refused: u64,
    /// Statements that two nodes share a name.
    pub conflicts: u64,

    /// Probes begun.
    pub probes: u64,
    /// Probes that nobody answered.
    pub probes_failed: u64,
    /// Probes that a member answered over a stream only: datagrams to or from it are lost.
    pub probes_by_stream_only: u64,
    /// Times that datagrams or streams began or ceased to get through to a member.
    pub reach_changes: u64,
    /// Acks and nacks that answer nothing outstanding.
    pub acks_unmatched: u64,
    /// Coordinates in acks that are malformed or out of range, or that arrived after more than 10 s.
    pub coordinates_refused: u64,
    /// Number of restarts of this node's coordinate, after coordinates of other members led it too far out.
    pub coordinate_resets: u64,
    /// Pings for another name; they get no answer.
    pub pings_for_others: u64,
    /// Pings and requests to probe that were not answered because their datagram had reached its limit of answers.
    pub questions_ignored: u64,
    /// Accepted requests for an indirect probe.
    pub relays: u64,
    /// Requests to probe that were refused: not about a known member, or too many at once.
    pub relays_refused: u64,
    /// Times that this node refuted.
    pub refutations: u64,
    /// Refutations that were repeated for a member that had not received them.
    pub refutations_repeated: u64,
    /// Suspicions that ran out here.
    pub suspicions_expired: u64,
    /// Expired suspicions with fewer accusers than expected: this node may be at fault.
    pub suspicions_expired_lonely: u64,

    /// Rumours started here.
    pub rumors_started: u64,
    /// Rumours received for the first time.
    pub rumors_received: u64,
    /// Copies of rumours that were known already.
    pub rumor_duplicates: u64,
    /// Received rumours whose age showed that they were started before this node joined; see
    /// [`Node::is_replayed`](crate::Node::is_replayed).
    pub rumors_replayed: u64,
    /// Rumours of an earlier boot of this node that came back, and were not reported to the application. They count as
    /// duplicates, too.
    pub own_rumors_ignored: u64,
    /// Signs that an earlier boot had this node's boot epoch; see
    /// [`EventKind::BootEpochReused`](crate::EventKind::BootEpochReused).
    pub boot_epoch_reuses: u64,
    /// Copies sent by the gossip tick.
    pub rumor_copies_tick: u64,
    /// Copies forwarded at once.
    pub rumor_copies_forwarded: u64,
    /// Copies that rode on probes, acks and the like.
    pub rumor_copies_piggybacked: u64,
    /// Copies sent on request along a link, streams included.
    pub rumor_copies_grafted: u64,
    /// Copies sent on request of members without a link, and to plain members whose proxies had died.
    pub rumor_copies_pulled: u64,
    /// Datagrams with control messages of the overlay.
    pub control_sent: u64,
    /// Bytes of UDP payload in these datagrams.
    pub control_bytes_sent: u64,
    /// Control messages from non-members, or that this node's mode does not use.
    pub controls_refused: u64,
    /// Control messages dropped because their queue was full. Repair makes up for them.
    pub controls_dropped: u64,
    /// Ids, requests and control messages of the overlay that were dropped because a member had used up its share of a
    /// common limit. Repair makes up for that.
    pub shares_spent: u64,
    /// Links that began to carry payloads, or ids only, in some tree.
    pub eager_flips: u64,
    /// Payloads asked for along a link because only the id had come.
    pub grafts_sent: u64,
    /// Members asked to send no more payloads of a tree: they brought a duplicate, or another link is faster.
    pub prunes_sent: u64,
    /// Links taken into a tree because they were faster.
    pub swaps: u64,
    /// Neighbours informed in time that a large payload is not needed.
    pub payloads_declined: u64,
    /// Payloads requested from members other than neighbours.
    pub pulls_sent: u64,
    /// Requests for payloads that are no longer cached, that found the queue of requests full, or that waited for 2 s.
    pub pulls_unanswered: u64,
    /// Rumours known by id that nobody sent. Digests may name them again.
    pub rumors_given_up: u64,
    /// Links with near members that began or ended.
    pub links_changed: u64,
    /// Links that did not answer and carry ids only since.
    pub links_silenced: u64,
    /// Rumours not passed on: no room in the queue, too large for our datagrams, or no recipient
    /// that understands them.
    pub rumors_dropped: u64,
    /// Rumours not sent to the end because a newer rumour on the same topic replaced them, or the application withdrew
    /// them.
    pub rumors_replaced: u64,
    /// Broadcasts of other members that this node knows of and has given up; see
    /// [`EventKind::RumorsMissed`](crate::EventKind::RumorsMissed).
    pub rumors_missed: u64,
    /// Pieces of broadcasts sent on the relay route, retransmissions included.
    pub pieces_sent: u64,
    /// Pieces of broadcasts received on the relay route, duplicates included.
    pub pieces_received: u64,
    /// Pieces sent again to the same member, because no ack came in time.
    pub pieces_retransmitted: u64,
    /// Pieces that this node did not pass on, because no recipient answered or its memory was full. Another relay or
    /// repair takes over.
    pub pieces_abandoned: u64,
    /// Answers to Serf's queries, including copies and relayed answers.
    pub query_answers_sent: u64,
    /// Answers to Serf's queries that were not sent: no live member has the address, they were invalid, or the rate
    /// limit was reached.
    pub query_answers_dropped: u64,
    /// Membership updates dropped for lack of room.
    pub updates_dropped: u64,
    /// Membership updates that were not gossiped to the end, because exchanges of differences spread so many faster.
    pub updates_shed: u64,
    /// User messages whose envelope is unknown or malformed.
    pub envelopes_refused: u64,

    /// Datagrams not sent because even their first message does not fit: names or a label too long for
    /// `packet_size_max`.
    pub packets_unfit: u64,
    /// Datagrams that were not sent because too many were pending.
    pub outbox_overflows: u64,
    /// Events dropped because nobody polled them.
    pub events_dropped: u64,
    /// Addresses to join that were refused because the maximum number of seeds is pending.
    pub seeds_refused: u64,
    /// Streams opened and accepted.
    pub streams: u64,
    /// Streams refused because too many were open.
    pub streams_refused: u64,
    /// Streams ended and messages refused because the buffers of all streams were full.
    pub stream_buffers_full: u64,
    /// Streams that failed, timed out or carried invalid data.
    pub streams_failed: u64,
    /// Reliable direct messages that this node accepted. Each is later counted as acknowledged or as failed.
    pub messages_sent: u64,
    /// Reliable direct messages that the recipient acknowledged.
    pub messages_acknowledged: u64,
    /// Reliable direct messages that failed; see [`EventKind::MessageFailed`](crate::EventKind::MessageFailed).
    pub messages_failed: u64,
    /// Push/pulls that this node began and completed.
    pub push_pulls_completed: u64,
    /// Attempts to reconnect to a peer that was believed dead, or to a seed that is not a member.
    pub heals_tried: u64,
    /// Successful attempts to reconnect.
    pub heals_answered: u64,
    /// Push/pulls that this node answered.
    pub push_pulls_served: u64,
    /// Exchanges in which this node asked only for the difference between member tables, and got the answer.
    pub differences_pulled: u64,
    /// Requests for such a difference that this node answered.
    pub differences_served: u64,
    /// Halves of push/pulls that went out without the application's state because it is longer than
    /// peers accept.
    pub channel_states_unsent: u64,
    /// Push/pulls refused because protocol versions do not fit together.
    pub push_pulls_incompatible: u64,

    /// Calls with a `now` before that of an earlier call.
    pub clock_regressions: u64,
    /// Pauses of the process for longer than `probe_timeout`: its host or its runtime is overloaded.
    pub pauses: u64,
    /// Delay of the runtime at the last deadline that passed.
    pub lag: Duration,
    /// The longest such delay.
    pub lag_max: Duration,
}
