//! Replayed broadcasts, for applications.

use rumormill::RumorId;

use crate::Cluster;

impl Cluster {
    /// Returns whether a received broadcast is a replay: it was started before this member joined. After a restart, the
    /// earlier process may have received the same broadcast, so skip a replay if its command must not run twice.
    ///
    /// ```no_run
    /// use rumormill_tokio::rumormill::EventKind;
    /// # async fn work(cluster: rumormill_tokio::Cluster) {
    /// let mut events = cluster.events();
    /// while let Some(event) = events.next().await {
    ///     if let EventKind::Rumor { id, payload, .. } = &event.fact
    ///         && !cluster.is_replayed(id)
    ///     {
    ///         println!("running {}", payload.escape_ascii());
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// `true` is certain. A broadcast from just before the join, or from a member of memberlist, may get `false`:
    /// [`Node::is_replayed`](rumormill::Node::is_replayed) has the limits.
    #[must_use]
    pub fn is_replayed(&self, id: &RumorId) -> bool {
        self.shared().lock().node.is_replayed(id)
    }
}
