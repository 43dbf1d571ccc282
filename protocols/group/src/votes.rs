//! Leader election by majority vote, with leases.
//!
//! An *epoch* is like a term in Raft. Each voter has one vote per epoch, so an epoch has at most one leader.
//!
//! Leases ensure that there is also at most one leader at any moment. When voter B receives a heartbeat from leader A,
//! B *promises* not to vote for anyone else for the duration [`PROMISE`]. Once a majority has acknowledged the
//! heartbeat, A may act as leader for the shorter duration [`LEASE`], counted from when A sent the heartbeat. So A's
//! lease ends before another leader can be elected, even if clock rates are off by an eighth.
//!
//! If no majority answers A for the duration of a promise, A stops sending heartbeats. Otherwise the voters that still
//! receive them would keep renewing their promises, and could never elect another leader.
//!
//! An epoch must also exceed all earlier ones if a voter has lost its ballot. Suppose that B helps to elect A while C is
//! down. A then fails, B's disk is replaced, and C returns. Neither B nor C knows A's epoch, so counting from their
//! ballots would repeat an epoch. A candidate that knows the Unix time therefore chooses an epoch of at least that time
//! in seconds. Elections pass the time in. Multicast does not, because it offers no fencing token.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng as _, SeedableRng as _};
use rumormill::{Instant, NAME_LEN_MAX, NodeName};

use rumormill::codec::{Malformed, Reader, Write as _};

/// Interval of a leader's heartbeats.
pub const BEAT_EVERY: Duration = Duration::from_millis(150);
/// Time for which a leader may lead after sending a heartbeat that a majority answered.
pub const LEASE: Duration = Duration::from_millis(750);
/// Time for which a voter elects no other member after a heartbeat.
pub const PROMISE: Duration = Duration::from_millis(1_000);
/// Interval at which a candidate repeats its request to the voters that have not answered.
const VOTE_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of a candidate's first attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(400);
/// Maximum backoff factor. Each failed election doubles the timeouts, so that elections succeed on slow networks.
const BACKOFF_MAX: u32 = 4;
/// Maximum random delay before a voter without a leader stands for election. The delay avoids split votes.
const ELECTION_JITTER: Duration = Duration::from_millis(300);
/// Time by which a retired voter stands later than the others. It covers a promise and two failed elections.
const RETIRED_DELAY: Duration = Duration::from_secs(4);
pub(crate) const NEVER: Instant = Instant::from_micros(u64::MAX);

/// Maximum epoch. Higher epochs are rejected, so that incrementing an epoch cannot overflow.
pub(crate) const EPOCH_MAX: u64 = 1 << 62;
/// Maximum distance by which a message's epoch may exceed ours. Messages beyond that are ignored, so that a single
/// corrupt message cannot use up all epochs.
pub(crate) const AHEAD_MAX: u64 = 1 << 32;
/// Latest Unix time that may become an epoch, in seconds. It lies in the year 2096, and a later clock is ignored.
///
/// Epochs must stay below [`AHEAD_MAX`], or a new voter, whose epoch is 0, would ignore the leader for ever.
const UNIX_SECONDS_MAX: u64 = 4_000_000_000;

/// Progress of a voter, as the epoch and number of its latest change. A voter rejects candidates with less progress.
pub type Position = (u64, u64);

/// A message between voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoteMessage {
    /// Requests a vote in an epoch. A trial is Raft's pre-vote: it only asks whether the vote would be granted.
    Ask {
        /// Epoch of the vote.
        epoch: u64,
        /// Whether this is a pre-vote.
        is_trial: bool,
        /// Progress of the candidate.
        position: Position,
    },
    /// Grants a vote.
    Yes {
        /// Epoch of the vote.
        epoch: u64,
        /// Whether this answers a pre-vote, and so does not bind the voter.
        is_trial: bool,
    },
    /// The leader's heartbeat.
    Beat {
        /// Epoch of the leader.
        epoch: u64,
        /// Time of sending by the leader's clock, in microseconds.
        sent: u64,
    },
    /// Acknowledges a heartbeat, with the promise to elect no other member for a while.
    Heard {
        /// Epoch of the leader.
        epoch: u64,
        /// The field `sent` of the acknowledged heartbeat.
        sent: u64,
    },
    /// Reports that the recipient's epoch is stale.
    Newer {
        /// The newer epoch.
        epoch: u64,
    },
}

impl VoteMessage {
    const fn epoch(&self) -> u64 {
        match *self {
            Self::Ask { epoch, .. }
            | Self::Yes { epoch, .. }
            | Self::Beat { epoch, .. }
            | Self::Heard { epoch, .. }
            | Self::Newer { epoch } => epoch,
        }
    }

    /// Writes the message.
    pub fn put(&self, out: &mut Vec<u8>) {
        out.push(match *self {
            Self::Ask { is_trial, .. } => u8::from(is_trial),
            Self::Yes { is_trial, .. } => 2 + u8::from(is_trial),
            Self::Beat { .. } => 4,
            Self::Heard { .. } => 5,
            Self::Newer { .. } => 6,
        });
        out.put_u64(self.epoch());
        match *self {
            Self::Ask { position, .. } => {
                out.put_u64(position.0);
                out.put_u64(position.1);
            }
            Self::Beat { sent, .. } | Self::Heard { sent, .. } => out.put_u64(sent),
            Self::Yes { .. } | Self::Newer { .. } => {}
        }
    }

    /// Reads a message written by [`put`](Self::put).
    ///
    /// # Errors
    ///
    /// Returns [`Malformed`] if the input is not a valid message.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (kind, epoch) = (reader.u8("word")?, reader.u64("epoch")?);
        if epoch > EPOCH_MAX {
            return Err(Malformed("epoch"));
        }
        match kind {
            0 | 1 => {
                let position = (reader.u64("position")?, reader.u64("position")?);
                Ok(Self::Ask { epoch, is_trial: kind == 1, position })
            }
            2 | 3 => Ok(Self::Yes { epoch, is_trial: kind == 3 }),
            4 => Ok(Self::Beat { epoch, sent: reader.u64("beat")? }),
            5 => Ok(Self::Heard { epoch, sent: reader.u64("beat")? }),
            6 => Ok(Self::Newer { epoch }),
            _ => Err(Malformed("word")),
        }
    }
}

/// Persistent state of a voter, needed to vote again after a restart. Store it before the voter's messages are sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ballot<K> {
    /// The newest epoch that the voter knows.
    pub epoch: u64,
    /// Vote in that epoch.
    pub vote: Option<K>,
}

impl<K> Default for Ballot<K> {
    /// The ballot of a voter that has never voted.
    fn default() -> Self {
        Self { epoch: 0, vote: None }
    }
}

/// Version of the format of stored ballots.
const BALLOT_VERSION: u8 = 1;

impl Ballot<NodeName> {
    /// The bytes to store.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut out = Vec::new();
        out.push(BALLOT_VERSION);
        out.put_u64(self.epoch);
        out.put_bool(self.vote.is_some());
        if let Some(vote) = &self.vote {
            out.put_bytes(vote.as_bytes());
        }
        out.into()
    }

    /// Reads a stored ballot.
    ///
    /// # Errors
    ///
    /// Returns [`Malformed`] if the bytes are damaged. Do not fall back to the default ballot, or the voter may vote
    /// twice.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8("ballot")? != BALLOT_VERSION {
            return Err(Malformed("ballot's version"));
        }
        let epoch = reader.u64("epoch")?;
        let vote = if reader.bool("vote")? {
            let name = NodeName::new(reader.bytes(NAME_LEN_MAX, "vote")?);
            Some(name.map_err(|_| Malformed("vote"))?)
        } else {
            None
        };
        reader.end("ballot")?;
        Ok(Self { epoch, vote })
    }
}

#[derive(Debug)]
enum Role<K> {
    /// Follower, with the leader if known.
    Follower(Option<K>),
    /// Candidate. It starts with a pre-vote (`is_trial`), so that a candidate that cannot win does not disrupt the
    /// leader.
    Candidate { is_trial: bool, granted: BTreeSet<K>, ask_at: Instant, until: Instant },
    /// Leader. `acked` has the time of the last heartbeat that each other voter has acknowledged.
    Leader { since: Instant, acked: BTreeMap<K, Instant>, beat_at: Instant },
}

/// The state machine of one voter, which may also become the leader. `K` is the type that identifies voters.
#[derive(Debug)]
pub struct Votes<K> {
    own: K,
    /// Members that may vote; `needed` of them are a majority.
    voters: BTreeSet<K>,
    needed: usize,
    ballot: Ballot<K>,
    role: Role<K>,
    position: Position,
    /// End of this voter's promise to elect no other member.
    promised_until: Instant,
    /// Time at which this voter becomes a candidate, if no member leads.
    stand_at: Instant,
    /// Whether this voter becomes a candidate only when [`stand`](Self::stand) is called.
    is_manual: bool,
    /// Whether this voter is about to leave, and so lets the others stand first.
    is_retired: bool,
    /// Factor that multiplies the timeouts. It doubles with each failed election.
    backoff: u32,
    /// The latest reading of the wall clock, as the instant of the reading and the time since the Unix epoch.
    wall_clock: Option<(Instant, Duration)>,
    outbox: VecDeque<(K, VoteMessage)>,
    rng: ChaCha8Rng,
}

impl<K: Clone + Ord> Votes<K> {
    /// Creates a voter from its stored ballot, or from the default ballot at its first start.
    ///
    /// The voter does not vote during the first [`PROMISE`], because it may have made a promise just before a restart.
    pub fn new(now: Instant, own: K, ballot: Ballot<K>, seed: [u8; 32]) -> Self {
        let promised_until = now + PROMISE;
        let mut votes = Self {
            own,
            voters: BTreeSet::new(),
            needed: usize::MAX,
            ballot,
            role: Role::Follower(None),
            position: (0, 0),
            promised_until,
            stand_at: promised_until,
            is_manual: false,
            is_retired: false,
            backoff: 1,
            wall_clock: None,
            outbox: VecDeque::new(),
            rng: ChaCha8Rng::from_seed(seed),
        };
        votes.reset_election_timeout(now);
        votes
    }

    /// Sets the voters and the quorum. `needed` must be more than half of all voters, including unreachable ones.
    ///
    /// While `voters` has fewer than `needed` members, this voter grants no vote and acknowledges no heartbeat.
    pub fn set_voters(&mut self, voters: BTreeSet<K>, needed: usize) {
        (self.voters, self.needed) = (voters, needed);
    }

    /// From now on this voter becomes a candidate only when [`stand`](Self::stand) is called.
    pub const fn wait_to_be_told(&mut self) {
        self.is_manual = true;
        self.stand_at = NEVER;
    }

    /// Sets the progress of this voter.
    pub const fn set_position(&mut self, position: Position) {
        self.position = position;
    }

    /// Sets the Unix time at `now`, which is the lower bound of the epochs that this voter chooses as a candidate.
    pub(crate) const fn set_unix_time(&mut self, now: Instant, unix_time: Duration) {
        self.wall_clock = Some((now, unix_time));
    }

    /// Progress of this voter.
    #[must_use]
    pub const fn position(&self) -> Position {
        self.position
    }

    /// The ballot. Store it after each change.
    #[must_use]
    pub const fn ballot(&self) -> &Ballot<K> {
        &self.ballot
    }

    /// Leader and epoch, as far as this voter knows.
    #[must_use]
    pub fn leader(&self, now: Instant) -> Option<(&K, u64)> {
        match &self.role {
            Role::Follower(Some(leader)) if now < self.promised_until => {
                Some((leader, self.ballot.epoch))
            }
            Role::Leader { .. } if self.leads(now) => Some((&self.own, self.ballot.epoch)),
            _ => None,
        }
    }

    /// Returns whether this voter leads: a majority has promised to elect no other member before the lease ends.
    #[must_use]
    pub fn leads(&self, now: Instant) -> bool {
        self.lease_until().is_some_and(|until| now < until)
    }

    /// Returns whether this voter is free to vote: it is neither leader nor candidate, and its last promise has
    /// expired.
    #[must_use]
    pub fn is_free(&self, now: Instant) -> bool {
        matches!(self.role, Role::Follower(_)) && now >= self.promised_until
    }

    /// Returns the epoch in which this voter was elected, if it has the leader's role. It may not hold a lease.
    #[must_use]
    pub fn elected(&self) -> Option<u64> {
        matches!(self.role, Role::Leader { .. }).then_some(self.ballot.epoch)
    }

    fn lease_until(&self) -> Option<Instant> {
        self.majority_acked_at().map(|at| at + LEASE)
    }

    /// Time at which this leader sent the last heartbeat that a majority has answered.
    fn majority_acked_at(&self) -> Option<Instant> {
        let Role::Leader { acked, .. } = &self.role else { return None };
        let is_voter = self.voters.contains(&self.own);
        // The leader counts towards its own majority.
        let others = self.needed.saturating_sub(usize::from(is_voter));
        if others == 0 {
            return Some(NEVER);
        }
        let mut times: Vec<Instant> = acked
            .iter()
            .filter(|(voter, _)| self.voters.contains(*voter))
            .map(|(_, &at)| at)
            .collect();
        times.sort_unstable();
        let oldest = times.len().checked_sub(others)?;
        Some(times[oldest])
    }

    /// Returns whether no majority has answered this leader for the duration of a promise.
    ///
    /// The timeout is multiplied by the election's backoff, because a network that delayed votes will also delay
    /// acknowledgements.
    fn has_lost_majority(&self, now: Instant) -> bool {
        let Role::Leader { since, .. } = &self.role else { return false };
        let last = self.majority_acked_at().map_or(*since, |at| at.max(*since));
        now.saturating_since(last) >= PROMISE * self.backoff
    }

    // ── Time ────────────────────────────────────────────────────────────────────────────────────

    /// Time of the next call of [`on_tick`](Self::on_tick). [`leader`](Self::leader) may change then, too.
    #[must_use]
    pub fn wake_at(&self, now: Instant) -> Instant {
        match &self.role {
            Role::Follower(_) if now < self.promised_until => self.promised_until,
            Role::Follower(_) => self.stand_at,
            Role::Candidate { ask_at, until, .. } => *ask_at.min(until),
            Role::Leader { beat_at, .. } => {
                let end = self.lease_until().filter(|&until| until > now);
                end.map_or(*beat_at, |until| until.min(*beat_at))
            }
        }
    }

    /// Runs the due timers.
    pub fn on_tick(&mut self, now: Instant) {
        let has_lost_majority = self.has_lost_majority(now);
        match &mut self.role {
            Role::Follower(_) if now >= self.stand_at => self.stand(now),
            Role::Candidate { until, .. } if now >= *until => {
                self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
                self.follow(now, None);
            }
            Role::Candidate { ask_at, .. } if now >= *ask_at => {
                *ask_at = now + VOTE_RETRY_INTERVAL;
                self.request_votes();
            }
            Role::Leader { .. } if has_lost_majority => {
                #[cfg(feature = "tracing")]
                tracing::debug!(epoch = self.ballot.epoch, "steps down: no majority answers");
                self.follow(now, None);
            }
            Role::Leader { beat_at, .. } if now >= *beat_at => {
                *beat_at = now + BEAT_EVERY;
                let beat = VoteMessage::Beat { epoch: self.ballot.epoch, sent: now.as_micros() };
                self.send_to_all(beat);
            }
            _ => {}
        }
    }

    /// Becomes a candidate, unless bound by a promise or leading already.
    pub fn stand(&mut self, now: Instant) {
        if self.voters.contains(&self.own) && now >= self.promised_until && self.elected().is_none()
        {
            self.start_election(now, true);
        } else {
            self.reset_election_timeout(now);
        }
    }

    /// Gives up the leadership and its lease. This voter stands again only if the others fail to elect a leader.
    pub(crate) fn resign(&mut self, now: Instant) {
        self.follow(now + PROMISE + ATTEMPT_TIMEOUT, None);
    }

    /// Gives up a leadership or a candidacy, and lets the others stand first from now on. This voter still votes.
    pub(crate) fn retire(&mut self, now: Instant) {
        if core::mem::replace(&mut self.is_retired, true) {
            return;
        }
        match self.role {
            Role::Follower(_) => self.reset_election_timeout(now),
            Role::Candidate { .. } | Role::Leader { .. } => self.follow(now, None),
        }
    }

    /// Keeps this voter from becoming a candidate for about a round trip.
    pub(crate) fn postpone_candidacy(&mut self, now: Instant) {
        self.reset_election_timeout(now + ATTEMPT_TIMEOUT);
    }

    /// Ends the promise to a leader that has resigned. Returns `false` if this voter does not follow that leader.
    pub(crate) fn on_resignation(&mut self, now: Instant, from: &K, epoch: u64) -> bool {
        let follows = self.leader(now) == Some((from, epoch));
        if follows {
            self.promised_until = now;
        }
        follows
    }

    /// Sends a heartbeat at once, and gives the voters as much time to answer as after an election.
    pub(crate) fn restart_heartbeats(&mut self, now: Instant) {
        if let Role::Leader { since, beat_at, .. } = &mut self.role {
            *since = now;
            *beat_at = now;
        }
    }

    /// Keeps this voter from voting and from standing until [`end_abstention`](Self::end_abstention) is called. The caller
    /// must withhold heartbeats meanwhile.
    pub(crate) const fn abstain(&mut self) {
        self.promised_until = NEVER;
        self.stand_at = NEVER;
    }

    /// Lets this voter take part again, with its vote in the current epoch spent.
    pub(crate) fn end_abstention(&mut self, now: Instant) {
        self.ballot.vote = Some(self.own.clone());
        // As after any start, a promise of the previous boot may still hold.
        self.promised_until = now + PROMISE;
        self.reset_election_timeout(now);
    }

    /// Number of votes that form a majority.
    pub(crate) const fn needed(&self) -> usize {
        self.needed
    }

    /// Returns the Unix time in seconds, unless that time is unknown or implausible.
    fn unix_seconds(&self, now: Instant) -> Option<u64> {
        let (read_at, unix_time) = self.wall_clock?;
        let seconds = unix_time.saturating_add(now.saturating_since(read_at)).as_secs();
        (seconds <= UNIX_SECONDS_MAX).then_some(seconds)
    }

    fn start_election(&mut self, now: Instant, is_trial: bool) {
        if !is_trial {
            // The epoch jumps to the time only after a majority has granted the pre-vote. If a voter raised its epoch
            // at its start, it would reject the leader's heartbeats as stale, and so depose the leader by joining.
            let epoch = (self.ballot.epoch + 1).max(self.unix_seconds(now).unwrap_or(0));
            self.ballot = Ballot { epoch, vote: Some(self.own.clone()) };
        }
        #[cfg(feature = "tracing")]
        tracing::debug!(epoch = self.ballot.epoch, is_trial, "stands for election: nobody leads");
        let granted = BTreeSet::from([self.own.clone()]);
        let until = now + ATTEMPT_TIMEOUT * self.backoff;
        self.role = Role::Candidate { is_trial, granted, ask_at: now, until };
        self.on_tick(now);
        self.count_votes(now);
    }

    /// Requests the votes that have not been granted yet.
    fn request_votes(&mut self) {
        let Role::Candidate { is_trial, granted, .. } = &self.role else { return };
        let epoch = self.ballot.epoch + u64::from(*is_trial);
        let message = VoteMessage::Ask { epoch, is_trial: *is_trial, position: self.position };
        self.outbox.extend(self.voters.difference(granted).map(|voter| (voter.clone(), message)));
    }

    /// Wins the pre-vote or the election, if the votes suffice.
    fn count_votes(&mut self, now: Instant) {
        let Role::Candidate { is_trial, granted, .. } = &self.role else { return };
        if granted.intersection(&self.voters).count() < self.needed {
            return;
        }
        if *is_trial {
            self.start_election(now, false);
        } else {
            #[cfg(feature = "tracing")]
            tracing::debug!(
                epoch = self.ballot.epoch,
                votes = granted.len(),
                "elected by a majority"
            );
            self.role = Role::Leader { since: now, acked: BTreeMap::new(), beat_at: now };
            self.on_tick(now);
        }
    }

    fn follow(&mut self, now: Instant, leader: Option<K>) {
        self.role = Role::Follower(leader);
        self.reset_election_timeout(now);
    }

    /// Resets the randomized election timeout.
    fn reset_election_timeout(&mut self, now: Instant) {
        let spread = ELECTION_JITTER * self.backoff;
        let spread = u64::try_from(spread.as_micros()).unwrap_or(u64::MAX);
        let pause = Duration::from_micros(self.rng.next_u64() % spread);
        let delay = if self.is_retired { RETIRED_DELAY } else { Duration::ZERO };
        let stand_at = self.promised_until.max(now) + pause + delay;
        self.stand_at = if self.is_manual { NEVER } else { stand_at };
    }

    // ── Messages ────────────────────────────────────────────────────────────────────────────────

    /// Takes the next message to another voter. Store the [`ballot`](Self::ballot) first.
    pub fn next_word(&mut self) -> Option<(K, VoteMessage)> {
        self.outbox.pop_front()
    }

    fn send_to_all(&mut self, message: VoteMessage) {
        let others = self.voters.iter().filter(|voter| **voter != self.own);
        self.outbox.extend(others.map(|voter| (voter.clone(), message)));
    }

    /// Handles a message of another voter.
    pub fn on_word(&mut self, now: Instant, from: &K, message: VoteMessage) {
        if message.epoch().saturating_sub(self.ballot.epoch) > AHEAD_MAX {
            return;
        }
        match message {
            VoteMessage::Ask { epoch, is_trial, position } => {
                self.on_vote_request(now, from, epoch, is_trial, position);
            }
            VoteMessage::Yes { epoch, is_trial: answered } => {
                let asked = self.ballot.epoch + u64::from(answered);
                if let Role::Candidate { is_trial, granted, .. } = &mut self.role
                    && (*is_trial, asked) == (answered, epoch)
                    && self.voters.contains(from)
                {
                    granted.insert(from.clone());
                    self.count_votes(now);
                }
            }
            VoteMessage::Beat { epoch, .. } if epoch < self.ballot.epoch => {
                self.outbox
                    .push_back((from.clone(), VoteMessage::Newer { epoch: self.ballot.epoch }));
            }
            VoteMessage::Beat { epoch, sent } => {
                self.adopt_epoch(now, epoch);
                self.promised_until = now + PROMISE;
                self.backoff = 1;
                self.follow(now, Some(from.clone()));
                // An acknowledgement renews our vote. The leader may have got that vote before we noticed the partition.
                if !self.is_in_minority() {
                    self.outbox.push_back((from.clone(), VoteMessage::Heard { epoch, sent }));
                }
            }
            VoteMessage::Heard { epoch, sent } => {
                let sent = Instant::from_micros(sent).min(now);
                if epoch == self.ballot.epoch
                    && let Role::Leader { acked, .. } = &mut self.role
                    && self.voters.contains(from)
                {
                    let last = acked.entry(from.clone()).or_insert(sent);
                    *last = sent.max(*last);
                }
            }
            VoteMessage::Newer { epoch } => self.adopt_epoch(now, epoch),
        }
    }

    fn on_vote_request(
        &mut self,
        now: Instant,
        from: &K,
        epoch: u64,
        is_trial: bool,
        position: Position,
    ) {
        let is_bound = now < self.promised_until || self.leads(now);
        if epoch < self.ballot.epoch || (epoch == self.ballot.epoch && is_trial) {
            self.outbox.push_back((from.clone(), VoteMessage::Newer { epoch: self.ballot.epoch }));
            return;
        }
        if is_bound || position < self.position || !self.voters.contains(from) {
            return;
        }
        if self.is_in_minority() {
            return;
        }
        if !is_trial {
            self.adopt_epoch(now, epoch);
            if self.ballot.vote.as_ref().is_some_and(|vote| vote != from) {
                return;
            }
            self.ballot.vote = Some(from.clone());
            // Delay our own candidacy, so that the candidate has time to win and to send its first heartbeat.
            self.follow(now + ATTEMPT_TIMEOUT * self.backoff, None);
        }
        self.outbox.push_back((from.clone(), VoteMessage::Yes { epoch, is_trial }));
    }

    /// Returns whether the known voters are no majority by our own count, so that the others may have a leader behind a partition.
    ///
    /// We cannot leave that check to the candidate. A new member learns nothing about the dead, so its quorum may be too small.
    fn is_in_minority(&self) -> bool {
        self.voters.len() < self.needed
    }

    /// Adopts a later epoch, and so ends the leadership of the previous epoch.
    fn adopt_epoch(&mut self, now: Instant, epoch: u64) {
        if epoch > self.ballot.epoch {
            #[cfg(feature = "tracing")]
            if self.elected().is_some() {
                tracing::debug!(epoch, "steps down: another epoch has begun");
            }
            self.ballot = Ballot { epoch, vote: None };
            self.follow(now, None);
        }
    }
}

#[cfg(test)]
mod tests;
