//! Processes that share one table of members.

use rumormill::{Identity, Instant, Node, Params, Roster};

use super::World;
use crate::chance::{Chance, Part};
use crate::process::{App, ProcessId, Spawn};
use crate::world::Watch;

impl<A: App, W: Watch> World<A, W> {
    /// Starts processes now that know each other already. No messages are sent for it, and the applications get no
    /// events of members. See [`Node::among`].
    ///
    /// Nodes share one table until their knowledge differs, so that thousands of nodes fit where each would need a
    /// table of its own after joining one by one.
    ///
    /// # Panics
    ///
    /// If an address is taken, or two have the same name.
    pub fn spawn_known(
        &mut self,
        processes: impl IntoIterator<Item = (Spawn, A)>,
    ) -> Vec<ProcessId> {
        self.spawn_with_roster(processes, Node::among)
    }

    /// Starts processes now that know nobody yet, but store the members that they come to know only once. See
    /// [`Node::sharing`].
    ///
    /// # Panics
    ///
    /// If an address is taken, or two have the same name.
    pub fn spawn_sharing(
        &mut self,
        processes: impl IntoIterator<Item = (Spawn, A)>,
    ) -> Vec<ProcessId> {
        self.spawn_with_roster(processes, Node::sharing)
    }

    fn spawn_with_roster(
        &mut self,
        processes: impl IntoIterator<Item = (Spawn, A)>,
        create: fn(Instant, Identity, Params, [u8; 32], &Roster) -> Node,
    ) -> Vec<ProcessId> {
        let mut born = Vec::new();
        for (spawn, app) in processes {
            let (id, params) = self.register(spawn);
            born.push((id, self.begin_boot(id), params, app));
        }
        let seed = Chance::child(self.seed, Part::Roster).node_seed();
        let members = born.iter().map(|(_, identity, params, _)| (identity, params));
        let roster = Roster::new(self.now, seed, members);
        let mut ids = Vec::with_capacity(born.len());
        for (id, identity, params, app) in born {
            let (now, seed) = (self.local_now(id), self.node_seed(id));
            self.run(id, create(now, identity, params, seed, &roster), app);
            ids.push(id);
        }
        // Only now, so that a process that sends at once finds all processes there.
        ids.iter().for_each(|&id| self.drain(id));
        ids
    }
}
