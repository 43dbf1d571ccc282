//! State machines that run beside the node, such as those of `rumormill-group`. Every caller of a machine locks the
//! node first, including the member's driver, so that tasks cannot deadlock.

use std::collections::{BTreeSet, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};
use std::{fmt, io};

use rumormill::{Channel, Event, Instant, Member, MetaError, Node};
use rumormill_group::driver::GROUP_LEN_MAX;
use rumormill_group::{Machine, MachineDriver, Peer};

use super::Shared;
use crate::participation::ParticipationError;
use crate::sync::lock;

/// Channel for the messages of all machines. The group name in each message tells them apart.
const CHANNEL: Channel = Channel(0xfff0);
/// Maximum length in bytes of the name of an election, a group or a map.
const NAME_LEN_MAX: usize = GROUP_LEN_MAX - TAG_PREFIX.len() - 2;
/// Prefix of the tags that announce a member's participation.
const TAG_PREFIX: &str = "in:";

/// Kind of a machine. Each kind has its own names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MachineKind {
    Election,
    /// Ordered multicast. A member cannot join the same group twice: the group remembers how far the member's messages
    /// have come.
    Group,
    /// Key rotation. There is a single machine per member.
    Keys,
    Map,
}

impl MachineKind {
    /// Tag of the members that take part under this name.
    pub(crate) fn tag(self, name: &str) -> Result<String, ParticipationError> {
        if name.len() > NAME_LEN_MAX {
            return Err(ParticipationError::NameTooLong { len: name.len(), max: NAME_LEN_MAX });
        }
        let letter = match self {
            Self::Election => 'e',
            Self::Group => 'g',
            Self::Keys => 'k',
            Self::Map => 'm',
        };
        Ok(format!("{TAG_PREFIX}{letter}/{name}"))
    }
}

/// Next step of a machine after an event.
pub(crate) enum NextStep {
    Continue,
    /// Runs a blocking job first. The machine ends if the job returns `false`.
    RunJob(Box<dyn FnOnce() -> bool + Send>),
}

/// Events that the application has not read yet.
pub(crate) type UnreadQueue<T> = VecDeque<T>;

/// Handles an event of a machine, and queues what the application is to read.
pub(crate) type EventHandler<M, T> =
    Box<dyn FnMut(&mut M, Instant, <M as Machine>::Event, &mut UnreadQueue<T>) -> NextStep + Send>;

/// A running machine with its unread events.
struct RunningMachine<M: Machine, T> {
    driver: MachineDriver<M>,
    handle_event: EventHandler<M, T>,
    unread: UnreadQueue<T>,
    /// Tasks that wait for an event, or until the machine accepts more.
    waiting: Vec<Waker>,
    /// Whether a blocking job is running. The machine is not driven until then.
    is_busy: bool,
    has_ended: bool,
}

/// Interface through which the member's task drives any machine.
pub(crate) trait MachineTask: Send + Sync {
    /// Passes an event of the node to the machine. Returns `true` for a message to this machine, which is hidden from
    /// the application.
    fn on_event(&self, node: &mut Node, now: Instant, event: &Event) -> bool;
    fn turn(self: Arc<Self>, node: &mut Node, now: Instant, shared: &Arc<Shared>);
    fn wake_at(&self) -> Option<Instant>;
    fn end(&self);
}

impl<M: Machine, T> RunningMachine<M, T> {
    fn end(&mut self) {
        self.has_ended = true;
        self.wake();
    }

    fn wait(&mut self, cx: &Context<'_>) {
        // A task that waits in `select!` polls often with the same waker.
        if !self.waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
            self.waiting.push(cx.waker().clone());
        }
    }

    fn wake(&mut self) {
        self.waiting.drain(..).for_each(Waker::wake);
    }
}

impl<M: Machine + Send + 'static, T: Send + 'static> MachineTask for Mutex<RunningMachine<M, T>> {
    fn on_event(&self, _: &mut Node, now: Instant, event: &Event) -> bool {
        lock(self).driver.on_event(now, event)
    }

    fn turn(self: Arc<Self>, node: &mut Node, now: Instant, shared: &Arc<Shared>) {
        let running = &mut *lock(&self);
        while !running.has_ended
            && !running.is_busy
            && let Some(event) = running.driver.poll(node, now)
        {
            if let NextStep::RunJob(job) =
                (running.handle_event)(&mut running.driver.machine, now, event, &mut running.unread)
            {
                running.is_busy = true;
                let (running, shared) = (Arc::clone(&self), Arc::clone(shared));
                crate::environment::spawn_blocking(move || {
                    let is_ok = job();
                    {
                        let mut running = lock(&running);
                        running.is_busy = false;
                        if !is_ok {
                            running.end();
                        }
                    }
                    shared.lock().machines.has_input = true;
                    shared.called.notify_one();
                });
            }
        }
        running.wake();
    }

    fn wake_at(&self) -> Option<Instant> {
        let running = lock(self);
        running.driver.wake_at().filter(|_| !running.has_ended && !running.is_busy)
    }

    fn end(&self) {
        lock(self).end();
    }
}

/// All machines of a member.
#[derive(Default)]
pub(crate) struct Machines {
    all: Vec<(String, Weak<dyn MachineTask>)>,
    /// Groups that this member has joined, including groups left since.
    left: BTreeSet<String>,
    /// Whether the node or a machine was called since the machines were last driven.
    has_input: bool,
    /// Whether the node was backlogged at the last look. Machines and their writers wait for the end of a backlog.
    was_backlogged: bool,
}

impl fmt::Debug for Machines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Machines").field("left", &self.left).finish_non_exhaustive()
    }
}

impl Machines {
    fn each(&self) -> impl Iterator<Item = Arc<dyn MachineTask>> {
        self.all.iter().filter_map(|(_, work)| work.upgrade())
    }

    /// Called after each call of the node by the application. Restores the machines' tags if the call has replaced all
    /// tags: other members must never see new tags without the tags of the machines.
    pub(crate) fn on_call(&mut self, node: &mut Node, now: Instant) {
        if !self.all.is_empty() {
            self.has_input = true;
            self.refresh_tags(node, now);
        }
    }

    /// Passes an event to the machines. Returns `true` for a message to a machine, which is hidden from the
    /// application.
    pub(crate) fn on_event(&mut self, node: &mut Node, now: Instant, event: &Event) -> bool {
        self.has_input |= !self.all.is_empty();
        // Stops at the first machine that takes it.
        self.each().any(|work| work.on_event(node, now, event))
    }

    /// Drives all machines. `false` if none had anything to do, so that the node has no new output either.
    pub(crate) fn turn(&mut self, node: &mut Node, now: Instant, shared: &Arc<Shared>) -> bool {
        let is_due = self.wake_at().is_some_and(|at| at <= now);
        let is_dropped = self.all.iter().any(|(_, work)| work.strong_count() == 0);
        let was_backlogged = core::mem::replace(&mut self.was_backlogged, node.is_backlogged());
        let is_cleared = was_backlogged && !self.was_backlogged;
        if !core::mem::take(&mut self.has_input) && !is_due && !is_dropped && !is_cleared {
            return false;
        }
        self.refresh_tags(node, now);
        self.each().for_each(|work| work.turn(node, now, shared));
        self.was_backlogged = node.is_backlogged();
        true
    }

    fn refresh_tags(&mut self, node: &mut Node, now: Instant) {
        match self.publish_tags(node, now) {
            Ok(()) | Err(MetaError::Left) => {}
            Err(error) => {
                tracing::warn!(%error, "failed to publish in which elections, groups and maps this member takes part");
            }
        }
    }

    /// Publishes a tag for each machine, unless the member's tags are up to date.
    fn publish_tags(&mut self, node: &mut Node, now: Instant) -> Result<(), MetaError> {
        self.all.retain(|(_, work)| work.strong_count() > 0);
        let local = node.local();
        let published = local.tags().iter().filter(|(key, _)| key.starts_with(TAG_PREFIX)).count();
        let is_published = |(name, _): &(String, _)| local.tag(name).is_some();
        if published == self.all.len() && self.all.iter().all(is_published) {
            return Ok(());
        }
        let others = local.tags().iter().filter(|(key, _)| !key.starts_with(TAG_PREFIX));
        let others = others.map(|(key, value)| (key.to_owned(), value.to_owned()));
        self.set_tags(node, now, &others.collect::<Vec<_>>())
    }

    /// Sets the application's tags, and adds those of the machines.
    pub(crate) fn set_tags<K: AsRef<str>, V: AsRef<str>>(
        &self,
        node: &mut Node,
        now: Instant,
        tags: &[(K, V)],
    ) -> Result<(), MetaError> {
        let tags = tags.iter().map(|(key, value)| (key.as_ref(), value.as_ref()));
        node.set_tags(now, tags.chain(self.all.iter().map(|(name, _)| (&**name, ""))))
    }

    /// Registers a machine under a tag, which no other machine may have.
    pub(crate) fn begin(
        &mut self,
        node: &mut Node,
        now: Instant,
        (kind, tag): (MachineKind, String),
        work: Weak<dyn MachineTask>,
    ) -> io::Result<()> {
        if self.all.iter().any(|(other, work)| *other == tag && work.strong_count() > 0) {
            return Err(ParticipationError::AlreadyTakesPart.into());
        }
        if self.left.contains(&tag) {
            return Err(ParticipationError::LeftGroup.into());
        }
        self.all.push((tag.clone(), work));
        if let Err(error) = self.publish_tags(node, now) {
            self.all.pop();
            return Err(io::Error::other(error));
        }
        if kind == MachineKind::Group {
            self.left.insert(tag);
        }
        self.has_input = true;
        Ok(())
    }

    pub(crate) fn wake_at(&self) -> Option<Instant> {
        self.each().filter_map(|work| work.wake_at()).min()
    }

    pub(crate) fn end(&mut self) {
        self.each().for_each(|work| work.end());
    }
}

/// The application's handle of a machine. Dropping it ends the participation.
pub(crate) struct MachineHandle<M: Machine, T> {
    shared: Arc<Shared>,
    running: Arc<Mutex<RunningMachine<M, T>>>,
}

impl<M: Machine + Send + 'static, T: Send + 'static> MachineHandle<M, T> {
    /// Starts a machine that takes part under this name.
    pub(crate) fn begin(
        shared: Arc<Shared>,
        (kind, name): (MachineKind, &str),
        make: impl FnOnce(Instant, Peer) -> M,
        handle_event: EventHandler<M, T>,
    ) -> io::Result<Self> {
        let name = kind.tag(name)?;
        let running = shared.call(|state, now| {
            let make = |own| make(now, own);
            let tag = name.clone();
            let belongs = Box::new(move |member: &Member<'_>| member.tag(&tag).is_some());
            let driver = MachineDriver::new(&state.node, CHANNEL, &name, belongs, make);
            let has_ended = state.listeners.has_ended();
            let (unread, waiting) = (UnreadQueue::new(), Vec::new());
            let running =
                RunningMachine { driver, handle_event, unread, waiting, is_busy: false, has_ended };
            let running = Arc::new(Mutex::new(running));
            let work: Arc<dyn MachineTask> = Arc::<Mutex<RunningMachine<M, T>>>::clone(&running);
            state.machines.begin(&mut state.node, now, (kind, name), Arc::downgrade(&work))?;
            Ok::<_, io::Error>(running)
        })?;
        Ok(Self { shared, running })
    }

    /// Runs a closure on the machine, again after each of the machine's turns until it returns `Some`. A closure that
    /// returns `None` must not have changed the machine. Returns `None` if the machine has ended.
    pub(crate) async fn retry<R>(
        &self,
        mut call: impl FnMut(&mut M, Instant) -> Option<R>,
    ) -> Option<R> {
        self.retry_with_node(|machine, _, now| call(machine, now)).await
    }

    /// Like [`retry`](Self::retry), for a closure that also reads the node. The machine has a turn when a backlog of the
    /// node has cleared.
    pub(crate) async fn retry_with_node<R>(
        &self,
        mut call: impl FnMut(&mut M, &Node, Instant) -> Option<R>,
    ) -> Option<R> {
        poll_fn(|cx| {
            let mut state = self.shared.lock();
            let mut running = lock(&self.running);
            if running.has_ended {
                return Poll::Ready(None);
            }
            let done = call(&mut running.driver.machine, &state.node, self.shared.now());
            if done.is_none() {
                state.machines.was_backlogged |= state.node.is_backlogged();
                running.wait(cx);
                return Poll::Pending;
            }
            state.machines.has_input = true;
            self.shared.called.notify_one();
            Poll::Ready(done)
        })
        .await
    }

    /// Runs a read-only closure on the machine. `None` if the machine has ended.
    pub(crate) fn read<R>(&self, read: impl FnOnce(&M, Instant) -> R) -> Option<R> {
        let _node = self.shared.lock();
        let running = lock(&self.running);
        (!running.has_ended).then(|| read(&running.driver.machine, self.shared.now()))
    }

    /// Waits for the next event for the application; `None` if there will be none.
    pub(crate) async fn next(&self) -> Option<T> {
        poll_fn(|cx| {
            let mut running = lock(&self.running);
            let next = running.unread.pop_front();
            if next.is_some() || running.has_ended {
                return Poll::Ready(next);
            }
            running.wait(cx);
            Poll::Pending
        })
        .await
    }
}
