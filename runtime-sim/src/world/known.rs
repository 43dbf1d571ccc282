//! Starts large simulated clusters cheaply, by letting their nodes share one member table in memory.

use rumormill::{Identity, Instant, Node, Params, Roster};

use super::World;
use crate::chance::{Chance, Part};
use crate::process::{App, ProcessId, Spawn};
use crate::world::Watch;

impl<A: App, W: Watch> World<A, W> {
    /// Starts processes whose nodes already know each other. See [`Node::among`].
    ///
    /// No join messages are sent, and the applications receive no membership events for these members. The nodes share
    /// one member table until their views differ, so thousands of nodes fit in memory.
    ///
    /// # Panics
    ///
    /// If an address is taken, or two processes have the same name.
    pub fn spawn_known(
        &mut self,
        processes: impl IntoIterator<Item = (Spawn, A)>,
    ) -> Vec<ProcessId> {
        self.spawn_with_roster(processes, Node::among)
    }

    /// Starts processes whose nodes do not know each other yet. See [`Node::sharing`].
    ///
    /// To save memory, the nodes share the records of the members that they discover later.
    ///
    /// # Panics
    ///
    /// If an address is taken, or two processes have the same name.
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
        // Send the first outputs only after all processes have started, so that every receiver is running.
        ids.iter().for_each(|&id| self.drain(id));
        ids
    }
}
