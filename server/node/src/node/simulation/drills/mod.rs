//! Short stories that lead straight to a situation which the free rounds of `story` rarely reach.
//!
//! A *drill* fixes only the settings and the steps that its situation needs, and the seed draws the rest. All checks
//! apply as usual. A drill knows what has happened, so it can also demand a particular outcome.

mod address_book;
mod gate;
mod leave;
mod start;
mod vote;

use rumormill_sim::{Bandwidth, Ratio};

use super::checks::Verdict;
use super::cluster::Seeds;
use super::fleet::{Fleet, HALF, SECOND};
use super::story::Story;

/// Number of drills that each seed runs.
const DRILLS_PER_SEED: usize = 3;

const DRILLS: [Story; 29] = [
    Fleet::silence_newcomer,
    Fleet::leave_beside_faulty_disk,
    Fleet::boot_before_network,
    Fleet::start_beside_dead_nodes,
    Fleet::leave_before_heir_returns,
    Fleet::restore_one_voter,
    Fleet::hide_holder,
    Fleet::leave_through_fault,
    Fleet::run_clone_without_original,
    Fleet::leave_with_faulty_disk,
    Fleet::shrink_while_down,
    Fleet::turn_election_on,
    Fleet::leave_without_heir,
    Fleet::restart_beside_server,
    Fleet::leave_beside_successor,
    Fleet::restore_all_voters,
    Fleet::leave_beside_newcomer,
    Fleet::load_over_slow_link,
    Fleet::start_without_seed,
    Fleet::wipe_first_node,
    Fleet::lose_source,
    Fleet::start_newcomers_together,
    Fleet::start_chain_of_newcomers,
    Fleet::start_refused_newcomers,
    Fleet::start_twin,
    Fleet::start_with_wrong_clock,
    Fleet::join_half_loaded_node,
    Fleet::resume_load_without_source,
    Fleet::start_beside_suspect,
];

/// The kinds of seeds through which a node finds even a peer that is not ready.
const WORKING_SEEDS: &[Seeds] = &[Seeds::Addresses, Seeds::Server, Seeds::RunningNodes];
const ANY_SEEDS: &[Seeds] =
    &[Seeds::Addresses, Seeds::Server, Seeds::RunningNodes, Seeds::ReadyNodes, Seeds::Once];

/// Returns the drills of a seed. The drills take turns, so that a few consecutive seeds run all of them.
pub(super) fn select(seed: u64) -> impl Iterator<Item = Story> {
    let turn = usize::try_from(seed % DRILLS.len() as u64).unwrap();
    DRILLS.into_iter().cycle().skip(turn * DRILLS_PER_SEED).take(DRILLS_PER_SEED)
}

impl Fleet {
    /// Narrows the plan to one of the given sizes and kinds of seeds, without an election.
    fn narrow_plan(&mut self, sizes: &[usize], seeds: &[Seeds], disks: Ratio) {
        let plan = &mut self.cluster.plan;
        (plan.size, plan.seeds) = (*self.chance.pick(sizes), *self.chance.pick(seeds));
        (plan.election, plan.disks) = (None, disks);
        plan.has_server = plan.seeds == Seeds::Server || self.chance.happens(Ratio::percent(20));
    }

    /// Founds the cluster, and gives all nodes some keys.
    fn found_with_keys(&mut self) -> Verdict {
        self.found_cluster()?;
        self.write_everywhere();
        self.recover()
    }

    /// Lets between `least` and `most` seconds pass.
    fn wait_between(&mut self, least: u32, most: u32) -> Verdict {
        let delay = self.chance.between(least * SECOND, most * SECOND);
        self.pass(delay)
    }

    /// Kills some nodes, or lets them leave together.
    fn stop(&mut self, indexes: &[usize]) -> Verdict {
        if self.chance.happens(HALF) {
            return self.leave(indexes, false);
        }
        for &index in indexes {
            self.kill(index);
        }
        Ok(())
    }

    /// Makes the link to a running node so slow that a large value needs several seconds.
    fn slow_down_link(&mut self, index: usize) {
        self.note(format_args!("the link of machine {index} is slow"));
        let bandwidth = Bandwidth { bytes_per_second: 20_000, queue_bytes_max: 4_000 };
        self.world.set_downlink(self.run(index).id, Some(bandwidth));
    }

    fn expect_ready(&mut self, index: usize) -> Verdict {
        self.expect_within(60 * SECOND, |fleet| fleet.check_ready(index))
    }
}
