//! The member on its event loop: sends, receives and prints lines.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use kv_config::foreign::ForeignDatagramWarning;
use kv_config::greeting::SilentSeeds;
use kv_status::port_diagnosis::why_not_joined;
use kv_terminal::terminal::escape;
use rumormill::{
    Event, EventKind, Instant, LEAVE_LIMIT, MemberState, Node, SEEDS_MAX, drain_limit,
};
use rumormill_group::multicast::{self, LeaveStatus, Refused};
use rumormill_group::{MachineDriver, Peer};
use rumormill_mio::{App, Ctl, NodeKey};

use crate::chat::completion::{AwaitedMembers, Progress, StallTimer};
use crate::chat::error::ChatError;
use crate::chat::history::{ChatLine, History, MergeResult};
use crate::chat::lines::{Input, LinePrinter};
use crate::chat::link_faults::FaultyMulticast;
use crate::chat::prompt::print_notice;
use crate::chat::quorum_loss::QuorumLoss;
use crate::chat::tags::{END_TAG, ORDER_TAG, Tags};

/// Command from another thread to the event loop.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Command {
    /// Check input and output.
    CheckIo,
    /// The node is about to contact this seed.
    Joining(SocketAddr),
    /// A seed without a port stands for either of these two addresses of one host.
    EitherPort(SocketAddr, SocketAddr),
    /// Drain the lines that were sent, leave and stop. A member that is already leaving ignores this command.
    Leave,
    /// Stop at once.
    Abort,
}

/// Options of a member.
#[derive(Debug)]
pub(crate) struct MemberOptions {
    /// Minimum number of members before the first line is sent, including this one.
    pub(crate) expect: usize,
    /// Whether to stay until the input of all members has ended.
    pub(crate) stay_for_others: bool,
    /// Whether to wait for other members without a timeout, as for a user at a terminal.
    pub(crate) waits_forever: bool,
    /// Timeout without any progress, unless `waits_forever`.
    pub(crate) timeout: Duration,
}

/// The steps by which a member leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Running,
    /// The member reads no more input, and hands its last lines and its vote over to the group.
    Draining {
        since: Instant,
    },
    /// The node sends its leave message.
    Announcing,
}

/// A chat member with its history.
#[derive(Debug)]
pub(crate) struct ChatMember {
    node: NodeKey,
    seat: MachineDriver<FaultyMulticast>,
    tags: Tags,
    options: MemberOptions,
    input: Input,
    printer: LinePrinter,
    stall_timer: StallTimer<(usize, u64, usize)>,
    history: History,
    /// Whether enough members have been present to start.
    has_started: bool,
    /// Whether the user knows why nothing is sent yet.
    waits: bool,
    /// Number of lines sent.
    sent: u64,
    /// Members last reported to the user.
    present: BTreeSet<Peer>,
    awaited: AwaitedMembers,
    quorum_loss: QuorumLoss,
    silent_seeds: SilentSeeds,
    /// The two addresses of each seed without a port, until a member is known at one of them.
    port_pairs: BTreeSet<(SocketAddr, SocketAddr)>,
    foreign_warning: ForeignDatagramWarning,
    /// Progress last announced in this member's tags.
    word: Option<Progress>,
    stage: Stage,
    outcome: Result<(), ChatError>,
}

/// The application of the event loop. `None` until the node runs.
#[derive(Debug, Default)]
pub(crate) struct Chat(pub(crate) Option<ChatMember>);

impl App for Chat {
    type Command = Command;

    fn on_event(&mut self, ctl: &mut Ctl<'_>, node: NodeKey, event: Event) {
        if let Some(room) = &mut self.0 {
            room.seat.on_event(ctl.now(), &event);
            room.silent_seeds.on_event(&event.fact);
            if let Some(warning) =
                room.foreign_warning.on_event(ctl.node(node).params(), &event.fact)
            {
                print_notice(warning);
            }
            room.report_event(ctl.node(node), &event.fact);
        }
    }

    fn on_command(&mut self, ctl: &mut Ctl<'_>, command: Command) {
        match (command, &mut self.0) {
            (Command::Leave, Some(room)) if room.stage == Stage::Running => room.drain(ctl),
            (Command::Abort, _) => ctl.stop(),
            (Command::Joining(seed), Some(room)) => room.silent_seeds.on_join(ctl.now(), seed),
            // A host name may resolve to ever new addresses.
            (Command::EitherPort(one, other), Some(room)) if room.port_pairs.len() < SEEDS_MAX => {
                room.port_pairs.insert((one, other));
            }
            // `on_turn` checks input and output anyway, and continues a leave.
            (
                Command::CheckIo | Command::Leave | Command::Joining(_) | Command::EitherPort(..),
                _,
            ) => {}
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        if let Some(room) = &mut self.0 {
            room.turn(ctl);
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        let room = self.0.as_ref()?;
        let times = [
            room.seat.wake_at(),
            room.stall_timer.expires_at(),
            room.quorum_loss.report_at(),
            room.drain_deadline(),
        ];
        times.into_iter().flatten().chain(room.silent_seeds.wake_at()).min()
    }
}

/// Formats a name for the terminal.
fn display_name(name: &[u8]) -> String {
    escape(&String::from_utf8_lossy(name)).into_owned()
}

impl ChatMember {
    pub(crate) fn new(
        node: NodeKey,
        seat: MachineDriver<FaultyMulticast>,
        tags: Tags,
        options: MemberOptions,
        (input, printer): (Input, LinePrinter),
    ) -> Self {
        Self {
            node,
            seat,
            tags,
            input,
            printer,
            stall_timer: StallTimer::new(options.timeout),
            options,
            history: History::default(),
            has_started: false,
            waits: false,
            sent: 0,
            present: BTreeSet::new(),
            awaited: AwaitedMembers::default(),
            quorum_loss: QuorumLoss::default(),
            silent_seeds: SilentSeeds::default(),
            port_pairs: BTreeSet::new(),
            foreign_warning: ForeignDatagramWarning::default(),
            word: None,
            stage: Stage::Running,
            outcome: Ok(()),
        }
    }

    /// Returns whether the member has stopped before the group had taken over its last lines and its vote.
    pub(crate) fn is_drain_aborted(&self) -> bool {
        self.stage != Stage::Announcing
    }

    /// Waits until all lines are printed, and returns the result of the chat.
    pub(crate) fn close(self) -> Result<(), ChatError> {
        self.printer.finish().map_err(ChatError::Output)?;
        self.outcome
    }

    fn turn(&mut self, ctl: &mut Ctl<'_>) {
        if self.stage == Stage::Running {
            self.send_lines(ctl.now());
        }
        self.forget_spare_ports(ctl);
        self.poll_group(ctl);
        self.report_members(ctl.node(self.node));
        let is_alone = ctl.node(self.node).live_members() == 1;
        self.silent_seeds.take_warnings(ctl.now(), is_alone).iter().for_each(print_notice);
        if self.quorum_loss.is_report_due(ctl.now()) {
            print_notice(
                "no majority of the members is reachable: lines wait in a queue until it is",
            );
        }
        if self.stage != Stage::Running {
            self.announce_if_drained(ctl);
        } else if let Some(error) = self.input.take_failure() {
            self.outcome = Err(ChatError::Input(error));
            self.drain(ctl);
        } else if matches!(self.outcome, Err(ChatError::MajorityLost))
            || !self.printer.is_writable()
            || self.is_over(ctl)
        {
            self.drain(ctl);
        }
    }

    /// Forgets one port of a seed once a member is known at the other. The silent port would block a new total order for ever.
    fn forget_spare_ports(&mut self, ctl: &mut Ctl<'_>) {
        let has_member = |addr| ctl.node(self.node).members_at(addr).next().is_some();
        let settled =
            self.port_pairs.extract_if(.., |&(one, other)| has_member(one) || has_member(other));
        let spare: Vec<_> =
            settled.flat_map(<[_; 2]>::from).filter(|&it| !has_member(it)).collect();
        if !spare.is_empty() {
            ctl.call(self.node, |node, _| node.forget_seeds(&spare));
        }
    }

    fn poll_group(&mut self, ctl: &mut Ctl<'_>) {
        while let Some(event) = ctl.call(self.node, |node, now| self.seat.poll(node, now)) {
            self.on_group(ctl, event);
        }
        if let Some(wait) = self.seat.machine.member.take_founding_wait() {
            print_notice(format!(
                "{}. If that seed or member is gone for good, start this chat again, without such a seed in --join. \
                 If the seed runs, give --join its exact IP address and port",
                escape(&wait.to_string())
            ));
        }
    }

    fn drain(&mut self, ctl: &mut Ctl<'_>) {
        self.stage = Stage::Draining { since: ctl.now() };
        self.stall_timer.reset();
        self.seat.machine.member.leave(ctl.now());
        self.poll_group(ctl);
        self.announce_if_drained(ctl);
    }

    fn drain_deadline(&self) -> Option<Instant> {
        let Stage::Draining { since } = self.stage else { return None };
        // After `--timeout`, the user has waited long enough, and without a majority no wait helps. A working group takes over the
        // vote within a second.
        let is_stuck =
            matches!(self.outcome, Err(ChatError::Undelivered { .. } | ChatError::MajorityLost));
        Some(since + if is_stuck { Duration::from_secs(1) } else { drain_limit(LEAVE_LIMIT) })
    }

    fn announce_if_drained(&mut self, ctl: &mut Ctl<'_>) {
        let Stage::Draining { since } = self.stage else { return };
        match self.seat.machine.member.leave_status() {
            Some(LeaveStatus::Done) => {}
            Some(LeaveStatus::Draining) if Some(ctl.now()) < self.drain_deadline() => return,
            _ => print_notice(
                "leaving although the group has not taken over this member's last lines or its vote",
            ),
        }
        self.stage = Stage::Announcing;
        ctl.call(self.node, |node, now| {
            node.leave_within(now, LEAVE_LIMIT.saturating_sub(now.saturating_since(since)));
        });
        ctl.leave_and_stop();
    }

    // ── Lines ───────────────────────────────────────────────────────────────────────────────────

    /// Sends pending lines as far as flow control permits.
    fn send_lines(&mut self, now: Instant) {
        self.has_started |=
            self.seat.members().len() >= self.options.expect || !self.history.is_empty();
        // This member itself appears a moment after the start.
        let (there, expect) = (self.seat.members().len(), self.options.expect);
        if !self.has_started && !self.waits && there > 0 && self.input.peek().is_some() {
            self.waits = true;
            print_notice(format!("lines wait until {expect} members have joined; so far {there}"));
        }
        while let Some(line) = self.input.peek().filter(|_| self.has_started) {
            let sent = self.seat.machine.multicast(now, ChatLine::message(self.sent + 1, line));
            if sent == Err(Refused::MajorityLost) {
                self.outcome = Err(ChatError::MajorityLost);
            }
            if sent.is_err() {
                break;
            }
            self.input.take();
            self.sent += 1;
        }
    }

    fn on_group(&mut self, ctl: &Ctl<'_>, event: multicast::Event) {
        match event {
            multicast::Event::Message { from, message } => match ChatLine::read(from, &message) {
                Ok(line) => {
                    if self.history.add(line.clone()) {
                        self.print(&line);
                    }
                }
                Err(error) => print_notice(format!("ignored an invalid message: {error}")),
            },
            multicast::Event::StateWanted(ticket) => {
                let history = self.history.encode();
                // The other member repeats the request if it receives no state.
                let _ = self.seat.machine.member.give_state(ctl.now(), &ticket, history);
            }
            multicast::Event::State { from, state } => match self.history.merge(&state) {
                Ok(MergeResult { lines, missing }) => {
                    if missing > 0 {
                        print_notice(format!(
                            "{missing} earlier lines are missing: no member keeps them any more"
                        ));
                        // A member with --stay should receive all lines, and has missed some.
                        if self.options.stay_for_others {
                            self.outcome = Err(ChatError::Missed { missing });
                        }
                    }
                    lines.iter().for_each(|line| self.print(line));
                }
                Err(error) => {
                    let name = display_name(from.name.as_bytes());
                    print_notice(format!("ignored the history of {name}: {error}"));
                }
            },
            multicast::Event::Serves(true) => {
                if self.quorum_loss.end() {
                    print_notice("a majority of the members is reachable again");
                }
            }
            multicast::Event::Serves(false) => self.quorum_loss.begin(ctl.now()),
            multicast::Event::OtherOrder(peer) => {
                // Members that run this program were reported when they joined.
                let member = ctl.node(self.node).member(peer.name.as_bytes());
                if member.is_some_and(|member| member.tag(ORDER_TAG).is_none()) {
                    self.report_other_order(peer.name.as_bytes(), "another one");
                }
            }
        }
    }

    fn print(&self, ChatLine { from, text, .. }: &ChatLine) {
        let text = String::from_utf8_lossy(text);
        self.printer.print(format!("{}: {}", display_name(from.name.as_bytes()), escape(&text)));
    }

    // ── To the person at the terminal ───────────────────────────────────────────────────────────

    fn report_other_order(&self, name: &[u8], order: &str) {
        let (name, own) = (display_name(name), self.tags.order.name());
        print_notice(format!(
            "{name} is in this group with --order {order} and not {own}: you do not receive each other's lines"
        ));
    }

    fn report_members(&mut self, node: &Node) {
        let members = self.seat.members();
        if *members == self.present {
            return;
        }
        let own = self.seat.own();
        for gone in self.present.difference(members) {
            print_notice(format!("{} is gone", display_name(gone.name.as_bytes())));
            let member = node.member(gone.name.as_bytes());
            if let Some(member) = member.filter(|member| member.state == MemberState::Dead) {
                let progress = member.tag(END_TAG).and_then(Progress::parse);
                self.awaited.on_failed(&gone.name, progress, self.history.complete_until(gone));
            }
        }
        for new in members.difference(&self.present).filter(|new| *new != own) {
            print_notice(format!("{} has joined", display_name(new.name.as_bytes())));
            self.awaited.on_returned(&new.name);
        }
        self.present.clone_from(members);
        self.history.forget(members);
    }

    fn report_event(&self, node: &Node, fact: &EventKind) {
        match fact {
            EventKind::Joined { name, .. } => {
                let member = node.member(name.as_bytes());
                let order = member.and_then(|member| self.tags.other_order(&member));
                if let Some(order) = order {
                    self.report_other_order(name.as_bytes(), order);
                }
                if let Some(group) = member.and_then(|member| self.tags.similar_group(&member)) {
                    let (name, own) = (display_name(name.as_bytes()), escape(&self.tags.group));
                    print_notice(format!(
                        "{name} is in the group `{}`, and this is `{own}`: you do not receive each other's lines",
                        escape(group)
                    ));
                }
            }
            EventKind::SeedFailed { seed, attempts: 1, reason, .. } => {
                let reason = why_not_joined(reason);
                print_notice(format!("{seed} does not answer ({reason}); retrying"));
            }
            EventKind::StrangerRefused { from, reason } => print_notice(format!(
                "{from} was refused: {reason}. Give both the same --label and --encrypt-key-file"
            )),
            EventKind::Conflict { name, existing, other } if *name == self.seat.own().name => {
                let name = display_name(name.as_bytes());
                print_notice(format!(
                    "{existing} and {other} are both called {name}: start one with another --name"
                ));
            }
            _ => {}
        }
    }

    // ── The end ─────────────────────────────────────────────────────────────────────────────────

    /// Returns whether the member may leave, because everything is done or the timeout has expired.
    fn is_over(&mut self, ctl: &mut Ctl<'_>) -> bool {
        let heard = self.history.complete_until(self.seat.own());
        let has_lines = self.input.peek().is_some();
        let member = &self.seat.machine.member;
        let is_sent = self.input.has_ended() && heard == self.sent && member.is_settled();
        if is_sent && !self.options.stay_for_others {
            return true;
        }
        let wants_others = has_lines || self.options.stay_for_others && self.input.has_ended();
        let waits_for_others = !self.has_started && !self.options.waits_forever && wants_others;
        if !waits_for_others && (is_sent && self.awaited.is_empty() || !self.input.has_ended()) {
            self.stall_timer.reset();
            return is_sent && self.has_started && self.have_all_finished(ctl);
        }
        let progress = (self.seat.members().len(), heard, member.room());
        let is_over = self.stall_timer.has_expired(ctl.now(), progress);
        if is_over {
            let (there, expect) = (self.seat.members().len(), self.options.expect);
            self.outcome = Err(if self.has_started {
                ChatError::Undelivered { timeout: self.options.timeout }
            } else {
                ChatError::TooFewMembers { there, expect }
            });
        }
        is_over
    }

    /// Announces this member's progress. Returns whether all members have received everything.
    fn have_all_finished(&mut self, ctl: &mut Ctl<'_>) -> bool {
        let node = ctl.node(self.node);
        let others = self.seat.members().iter().filter(|member| *member != self.seat.own());
        let words = others.map(|peer| {
            let member = node.member(peer.name.as_bytes())?;
            let word = Progress::parse(member.tag(END_TAG)?)?;
            (self.history.complete_until(peer) >= word.lines).then_some(word)
        });
        let words: Option<Vec<Progress>> = words.collect();
        let word = Progress { lines: self.sent, has_all: words.is_some() };
        if self.word != Some(word) {
            self.word = Some(word);
            if let Err(error) =
                ctl.call(self.node, |node, now| self.tags.announce(node, now, Some(word)))
            {
                self.outcome = Err(error.into());
                return true;
            }
        }
        words.is_some_and(|words| words.iter().all(|word| word.has_all))
    }
}
