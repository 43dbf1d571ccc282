//! Detection of replays: recent broadcasts that a member receives although they were sent before it joined.

use rumormill::RumorId;

use crate::Cluster;

impl Cluster {
    /// Returns whether a received broadcast is a replay, which means that it was sent before this member joined.
    ///
    /// If this member has restarted, its previous process may already have handled the same broadcast. So skip replays
    /// of commands that must not run twice.
    ///
    /// ```no_run
    /// use rumormill_tokio::rumormill::EventKind;
    /// # async fn work(cluster: rumormill_tokio::Cluster) {
    /// let mut events = cluster.events();
    /// while let Some(event) = events.next().await {
    ///     if let EventKind::Rumor { id, payload, .. } = event.kind()
    ///         && !cluster.is_replayed(id)
    ///     {
    ///         println!("running {}", payload.escape_ascii());
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// The result `true` is always correct. The result may wrongly be `false` for a broadcast that was sent just before
    /// the join, or by Go's memberlist. See [`Node::is_replayed`](rumormill::Node::is_replayed) for details.
    #[must_use]
    pub fn is_replayed(&self, id: &RumorId) -> bool {
        self.shared().lock().node.is_replayed(id)
    }
}
