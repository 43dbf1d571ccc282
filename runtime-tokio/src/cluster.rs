//! The application's handle of a member.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rumormill::{BroadcastError, Channel, Instant, MetaError, Node, Output, OwnedMember, RumorId};
use rumormill_mio::{ExtraOptions, NodeOptions, StartError};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::mpsc;
use tokio::time::Instant as Clock;

use crate::driver::Driver;
use crate::events::Events;
use crate::map::{Map, Maps};
use crate::shared::Shared;
use crate::streams;
use crate::transport::{self, InputTask, Port, Transport};
use crate::watch::{Watch, Watches, new_watch_registry};

/// This program as a member of a cluster. Every task can have a clone: all clones are handles of the same member.
///
/// Dropping the last clone stops the member without a leave message: the other members then detect a failure. Call
/// [`leave`](Self::leave) instead.
#[derive(Clone, Debug)]
pub struct Cluster {
    shared: Arc<Shared>,
    local: SocketAddr,
    maps: Maps,
    watches: Watches,
    /// Keeps the member's task running: it stops when the last clone is dropped.
    _interest: mpsc::Sender<()>,
    /// Closed when the member's task has ended.
    running: mpsc::Sender<()>,
}

impl Cluster {
    /// Starts a member in a new task and binds the port. The member is alone until it [joins](Self::join) a cluster.
    ///
    /// # Errors
    ///
    /// [`StartError`], whose message names the fix. No socket stays bound.
    ///
    /// # Panics
    ///
    /// If tokio's runtime was built without I/O or time.
    pub async fn start(options: NodeOptions) -> Result<Self, StartError> {
        Self::start_with(options, &ExtraOptions::default()).await
    }

    /// Like [`start`](Self::start), with further settings.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`start`](Self::start).
    pub async fn start_with(
        options: NodeOptions,
        extra: &ExtraOptions,
    ) -> Result<Self, StartError> {
        #[cfg(feature = "simulation")]
        if let Some(world) = crate::simulation::world::World::current() {
            return world.start_member(options).await;
        }
        let bound = options.bind_with(extra)?;
        let (local, is_addr_guessed) = (bound.local, bound.is_addr_guessed);
        let (node, udp, tcp) = bound.into_node(Instant::ZERO);
        let system = |source| StartError::System { what: "watch a socket", source };
        let socket = UdpSocket::from_std(udp).map_err(system)?;
        let tcp = TcpListener::from_std(tcp).map_err(system)?;
        let port = Port::Udp { socket, local, is_addr_guessed };
        Ok(Self::spawn(node, local, port, |shared| {
            Box::pin(async move { streams::accept(&shared, &tcp).await })
        }))
    }

    /// Starts a member that uses a custom transport in place of UDP and TCP. Binds nothing. Other members send to the
    /// address [`advertise`](NodeOptions::advertise) if set, else [`bind`](NodeOptions::bind), and the transport has to
    /// deliver that traffic.
    ///
    /// Examples: `runtime-tokio/examples/unix.rs` over Unix sockets, `runtime-tokio/examples/quic` over QUIC.
    ///
    /// # Errors
    ///
    /// [`StartError`] if `advertise` is `0.0.0.0` or `[::]`, or if the system provides no random numbers. Such an address
    /// in `bind` only causes a warning in the log, because members on a single host can reach each other there.
    pub fn with_transport(
        transport: impl Transport,
        options: NodeOptions,
    ) -> Result<Self, StartError> {
        let local = options.advertise.unwrap_or(options.bind);
        let (node, transport) = (options.into_node(Instant::ZERO)?, Arc::new(transport));
        let port = Port::new(&transport);
        Ok(Self::spawn(node, local, port, |shared| {
            Box::pin(async move { transport::receive_all(&shared, &*transport).await })
        }))
    }

    /// Former name of [`with_transport`](Self::with_transport).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`with_transport`](Self::with_transport).
    #[doc(hidden)]
    pub fn over(transport: impl Transport, options: NodeOptions) -> Result<Self, StartError> {
        Self::with_transport(transport, options)
    }

    /// Spawns the task that drives the node.
    pub(crate) fn spawn(
        mut node: Node,
        local: SocketAddr,
        port: Port,
        input: impl FnOnce(Arc<Shared>) -> InputTask,
    ) -> Self {
        discard_start_events(&mut node);
        let shared = Shared::new(Clock::now(), node);
        let ((interest, clusters), (running, ended)) = (mpsc::channel(1), mpsc::channel(1));
        let maps = Maps::new(&shared);
        let driver = Driver { shared: Arc::clone(&shared), port };
        tokio::spawn(driver.run(input(Arc::clone(&shared)), clusters, ended));
        Self { shared, local, maps, watches: new_watch_registry(), _interest: interest, running }
    }

    /// Live and suspect members, including this member, sorted by name. [`call`](Self::call) avoids the copy: use that
    /// to read a single property of thousands of members, or to see failed members. After [`leave`](Self::leave), the
    /// result is the last known set without this member.
    #[must_use]
    pub fn members(&self) -> Vec<OwnedMember> {
        self.shared.lock().node.members().live().by_name()
    }

    /// The [`members`](Self::members) whose tag `key` has this value.
    #[must_use]
    pub fn members_with(&self, key: &str, value: &str) -> Vec<OwnedMember> {
        self.shared.lock().node.members().live().with(key, value).by_name()
    }

    /// Values of the tag `key` among the [`members`](Self::members) that have it, such as addresses of a service.
    #[must_use]
    pub fn tag_values(&self, key: &str) -> Vec<String> {
        let members = self.members();
        members.iter().filter_map(|member| member.tag(key).map(str::to_owned)).collect()
    }

    /// Watches the members whose tag `key` has this value: yields the present set, then the whole set again whenever a
    /// member joins, leaves, fails, moves or changes its tags. A member that restarts with the same address and tags
    /// before its failure is detected causes no change. The set includes this member if it has the tag, and unlike
    /// [`events`](Self::events), a watch also reports this member's own changes of tags.
    ///
    /// ```no_run
    /// # async fn watch(cluster: rumormill_tokio::Cluster) {
    /// let mut web = cluster.watch("role", "web");
    /// while let Some(members) = web.next().await {
    ///     println!("{} members serve the web", members.len());
    /// }
    /// # }
    /// ```
    ///
    /// Call it once, before the loop. A loop that calls it in each round gets a warning in the log, and the unchanged
    /// set once a second. [`members_with`](Self::members_with) returns the present set alone.
    #[must_use]
    #[track_caller]
    pub fn watch(&self, key: impl Into<String>, value: impl Into<String>) -> Watch {
        Watch::new(Arc::clone(&self.shared), &self.watches, &key.into(), &value.into())
    }

    /// Subscribes to the events of the cluster from now on, among them the broadcasts of other members. Each
    /// subscription gets all events, unless it falls more than [`EVENTS_MAX`](crate::EVENTS_MAX) behind. A member that
    /// joins also gets [replays](Self::is_replayed) of recent broadcasts. Subscribe once, before the loop and before
    /// [`join`](Self::join):
    ///
    /// ```no_run
    /// use rumormill_tokio::rumormill::{Channel, EventKind};
    ///
    /// const GREETINGS: Channel = Channel(1);
    /// # async fn listen(cluster: rumormill_tokio::Cluster) {
    /// let mut events = cluster.events();
    /// while let Some(event) = events.next().await {
    ///     match &event.fact {
    ///         EventKind::Rumor { id, channel: GREETINGS, payload, .. } => {
    ///             println!("{:?} says {}", id.origin(), payload.escape_ascii());
    ///         }
    ///         EventKind::Joined { name, .. } => println!("{name} has joined"),
    ///         EventKind::Resync { dropped } => println!("this loop was too slow for {dropped} events"),
    ///         EventKind::RumorsMissed { origin, count, .. } => println!("{count} messages of {origin} are lost"),
    ///         _ => {}
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// `while let Some(event) = cluster.events().next().await` loses nothing either: a task that has dropped a
    /// subscription after exactly one event continues it, if it subscribes again on the same line within a second.
    ///
    /// To miss no member, subscribe first, then read [`members`](Self::members), then wait.
    /// [`Tags::of`](rumormill::Tags::of) decodes the tags in events about members. This member's own start and own
    /// changes of tags are not reported. After [`leave`](Self::leave), the last event is
    /// [`LeaveDone`](rumormill::EventKind::LeaveDone).
    #[must_use]
    #[track_caller]
    pub fn events(&self) -> Events {
        self.shared.lock().listeners.subscribe()
    }

    /// Returns the replicated [`Map`] with this name, which all members share that do the same. The first call waits
    /// until the map has the values of the present members; so does a later [`join`](Self::join). Both give up, with a
    /// warning in the log, on members that do not answer for 10 s. A member that has no map at all may not answer.
    /// The first wait for it ends after one second, and later calls do not wait for it.
    ///
    /// ```
    /// use rumormill_tokio::{Cluster, NodeOptions};
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let ada = Cluster::start(NodeOptions::quick("ada", "127.0.0.1:0")?).await?;
    /// ada.map("flags").await?.set("dark-mode", "on")?;
    ///
    /// let bob = Cluster::start(NodeOptions::quick("bob", "127.0.0.1:0")?).await?;
    /// let flags = bob.map("flags").await?;
    /// bob.join(&[ada.local_addr()]).await?;
    /// assert!(flags.get("dark-mode").is_some_and(|value| value == "on"));
    /// # Ok(()) }
    /// ```
    ///
    /// The member keeps the map for as long as it runs, and each call with the name returns the same map. The number of
    /// maps has no limit, but each one exchanges two small datagrams a second when idle.
    ///
    /// Members of release 0.1.3 find a map only by a tag, so the member publishes such tags where its own tags leave
    /// room, first for the maps that those members have. It logs a warning if one of those does not fit.
    ///
    /// # Errors
    ///
    /// If the name is longer than 59 bytes, or the member has left: see
    /// [`ParticipationError`](crate::ParticipationError).
    pub async fn map(&self, name: &str) -> io::Result<Map> {
        Ok(Map::new(Arc::clone(&self.shared), self.maps.open(name, None).await?))
    }

    /// Like [`map`](Self::map), for a copy that starts from a [`Map::snapshot`] of this member or another one.
    ///
    /// ```no_run
    /// # async fn run(cluster: rumormill_tokio::Cluster) -> Result<(), Box<dyn std::error::Error>> {
    /// let flags = match std::fs::read("flags.snapshot") {
    ///     Ok(snapshot) => cluster.restore_map("flags", &snapshot).await?,
    ///     Err(error) if error.kind() == std::io::ErrorKind::NotFound => cluster.map("flags").await?,
    ///     Err(error) => return Err(error.into()),
    /// };
    /// cluster.join_hosts(["seeds.example:7946"]).await?;
    /// // Serve, and at the end:
    /// cluster.leave().await;
    /// std::fs::write("flags.new", flags.snapshot())?;
    /// std::fs::rename("flags.new", "flags.snapshot")?;
    /// # Ok(()) }
    /// ```
    ///
    /// The member is then in the position of one that was cut off since the snapshot. Its entries keep their versions, so
    /// they overwrite no later write. They keep their expiry, too. Owned entries show only while their owner still runs.
    ///
    /// No snapshot is too old. Members forget a removed key after a minute or more, but they remember for good which
    /// writes they have had. So they never accept such a write again, and the restored copy drops it as soon as it meets
    /// one of them: before this call or `join` returns. Until then the copy shows the state of the snapshot.
    ///
    /// A removed key returns in only two cases:
    ///
    /// - No member remembers the removal, because all that knew of it have ended without a later snapshot.
    /// - No member but this one has had the removed write, and the key was removed more than a minute ago. That is so if
    ///   the write never left its writer, or if the cluster has started empty since the snapshot.
    ///
    /// # Errors
    ///
    /// [`InvalidData`](io::ErrorKind::InvalidData) if the snapshot is damaged, of another map or of a later format.
    /// [`AlreadyExists`](io::ErrorKind::AlreadyExists) if the member has already opened the map. Otherwise the same as
    /// [`map`](Self::map).
    pub async fn restore_map(&self, name: &str, snapshot: &[u8]) -> io::Result<Map> {
        Ok(Map::new(Arc::clone(&self.shared), self.maps.open(name, Some(snapshot)).await?))
    }

    /// Metrics in the text format of Prometheus, to be served as `text/plain; version=0.0.4`: those of
    /// [`Node::figures`], those of each [election](Self::elect), and the following ones with the label `map`.
    ///
    /// | `rumormill_map_…` | meaning |
    /// |---|---|
    /// | `keys` | keys that readers see |
    /// | `tombstones` | removed, expired and hidden keys that still take memory |
    /// | `bytes` | memory of this copy. Writes are refused beyond [`MAP_BYTES_MAX`](crate::MAP_BYTES_MAX) |
    /// | `members` | live members that have the map, this one included |
    /// | `overfull` | 1 while the copy [cannot converge](Map::is_overfull). Alert on this one |
    /// | `writes_total` | writes of this member |
    /// | `writes_refused_total` | writes that failed because the map was full |
    /// | `messages_malformed_total` | messages that were dropped as invalid |
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = rumormill_tokio::Cluster::start(rumormill_tokio::NodeOptions::quick("ada", "127.0.0.1:0")?).await?;
    /// cluster.map("flags").await?.set("dark-mode", "on")?;
    /// assert!(cluster.figures().contains("rumormill_map_keys{map=\"flags\"} 1\n"));
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn figures(&self) -> String {
        let state = self.shared.lock();
        format!("{}{}", state.node.figures(), state.machines.figures(self.shared.now()))
    }

    /// Replaces all tags that this member shows to the cluster. The limit is 512 bytes in total, including a tag for
    /// each election and group; see [`Node::set_tags`]. The last of several tags with the same key counts. Keys that
    /// begin with `in:` are reserved.
    ///
    /// This member's own [`members_with`](Self::members_with) reflects the new tags at once. Other members learn of them
    /// by gossip, so they may act on the old tags for a moment.
    ///
    /// # Errors
    ///
    /// [`MetaError`]; the tags stay as they were.
    pub fn set_tags<K: AsRef<str>, V: AsRef<str>>(
        &self,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), MetaError> {
        // Collected before the call: the caller's iterator must not run while the node is locked.
        let tags: Vec<_> = tags.into_iter().collect();
        self.shared.call(|state, now| state.machines.set_tags(&mut state.node, now, &tags))
    }

    /// Broadcasts a message to all other members, whose applications receive it as
    /// [`EventKind::Rumor`](rumormill::EventKind::Rumor) from [`events`](Self::events).
    ///
    /// Waits while the cluster has yet to take this member's earlier messages, so a loop sends as fast as the network
    /// allows. Tasks take turns in the order of their calls. Cancel safe, as in `select!`: a cancelled call has sent
    /// nothing. Call [`leave`](Self::leave) before the program ends, or the last messages may be lost.
    ///
    /// `Ok` means that the message is on its way; having no other member is no error. With [`NodeOptions::quick`]:
    ///
    /// | member | receives the message |
    /// |---|---|
    /// | is present | once, although packets are lost |
    /// | is cut off | if it is back within about 20 s. Otherwise it gets [`EventKind::RumorsMissed`](rumormill::EventKind::RumorsMissed), provided that it had an earlier broadcast of this member |
    /// | joins or restarts within about 20 s | as a replay, **even if it had the message before its restart**: see [`is_replayed`](Self::is_replayed) |
    /// | joins more than 30 s later | never |
    /// | is this member | never, not even after a restart |
    ///
    /// With [`NodeOptions::lan`], gossip may pass a present member over, especially in a burst, and no loss is repaired
    /// or reported. [The core's documentation](rumormill#who-receives-a-broadcast) has the details. Use a
    /// [`map`](Self::map) for information that new and returning members need.
    ///
    /// # Errors
    ///
    /// [`BroadcastError`]; the message was not sent. The error is [`Left`](BroadcastError::Left) if the member leaves or
    /// stops during the wait.
    pub async fn broadcast(
        &self,
        channel: Channel,
        payload: &[u8],
    ) -> Result<RumorId, BroadcastError> {
        self.shared.broadcast(channel, payload).await
    }

    /// Leaves the cluster: waits until another member has all values of this member's [maps](Self::map), then until its
    /// answers to [requests](Self::serve) have arrived, and then until the leave message has been sent several times.
    /// Each step takes 5 s at most. The member has then ended for all clones, and the port is free.
    ///
    /// Nobody acknowledges the leave message, so members behind a partition see a failure instead, and writes that have
    /// reached no other member are lost. Messages broadcast just before are sent with the leave message, as far as there
    /// is space.
    ///
    /// Any task can leave through a clone, such as a task that waits for Ctrl-C. All subscriptions and watches then
    /// end. A cancelled call may leave the member running with maps that refuse writes: call it again.
    pub async fn leave(&self) {
        self.maps.hand_off().await;
        self.shared.flush_answers().await;
        self.call(Node::leave);
        self.ended().await;
    }

    /// Waits for the end of the member. Unlike a clone of the `Cluster`, the future does not keep the member running.
    pub(crate) fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        let running = self.running.clone();
        async move { running.closed().await }
    }

    /// Runs a closure on the member's [`Node`], which offers the whole protocol. Another task carries out the resulting
    /// output at once. The closure blocks the member, so keep it short.
    ///
    /// Elections, groups and key rotation need tags, so they do not go together with a meta of another form from
    /// [`Node::set_meta`]. While one of them runs, such a meta is discarded with an error in the log.
    /// Maps leave such a meta alone.
    ///
    /// # Panics
    ///
    /// If the closure calls a method of this `Cluster` or of a clone, which would never return.
    pub fn call<R>(&self, call: impl FnOnce(&mut Node, Instant) -> R) -> R {
        self.shared.call(|state, now| call(&mut state.node, now))
    }

    /// Former name of [`call`](Self::call).
    #[doc(hidden)]
    pub fn act<R>(&self, call: impl FnOnce(&mut Node, Instant) -> R) -> R {
        self.call(call)
    }

    /// Current time on the member's clock, which also stamps events.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.shared.now()
    }

    pub(crate) const fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    pub(crate) const fn maps(&self) -> &Maps {
        &self.maps
    }

    /// Number of datagrams that this member has dropped so that those for healthy members keep flowing. They were for
    /// hosts that do not answer ARP, or found the socket buffer or the custom transport full.
    #[must_use]
    pub fn datagrams_shed(&self) -> u64 {
        self.shared.datagrams_shed.load(Ordering::Relaxed)
    }

    /// Address to which the member's sockets are bound.
    #[must_use]
    pub const fn local_addr(&self) -> SocketAddr {
        self.local
    }
}

/// Discards the events of the node's own start. Nobody can have subscribed yet, and an early subscriber would see such
/// events only by chance.
fn discard_start_events(node: &mut Node) {
    let mut buf = vec![0; node.params().packet_size_max()];
    while let Output::Event(_) = node.poll_output(&mut buf) {}
}
