//! Drills in which voters start from copies of their disks, so that their votes may be outdated.

use rumormill_group::election::Algorithm;
use rumormill_sim::Ratio;

use super::super::checks::{Verdict, require};
use super::super::cluster::Seeds;
use super::super::coverage::Rule;
use super::super::fleet::{Fleet, HALF, SECOND, SOMETIMES};
use super::WORKING_SEEDS;
use crate::node::unready::Unready;

impl Fleet {
    fn draw_election(&mut self) {
        let algorithm = self.chance.pick(&[Algorithm::Votes, Algorithm::ZooKeeper]).clone();
        self.cluster.plan.election = Some(algorithm);
    }

    fn restart(&mut self, index: usize) -> Verdict {
        self.leave(&[index], false)?;
        self.start(index);
        Ok(())
    }

    /// Restores one voter while another is down. Only the right `--moved-store` may make the restored voter ready.
    pub(super) fn restore_one_voter(&mut self) -> Verdict {
        self.narrow_plan(&[3], WORKING_SEEDS, Ratio::ONE);
        self.draw_election();
        self.found_cluster()?;
        self.leave(&[0, 1], false)?;
        self.copy_disk(0);
        let disk = self.cluster.machines[0].disk.clone().unwrap();
        if self.chance.happens(SOMETIMES) {
            self.note("the copy is older than the first vote");
            disk.erase_vote();
        } else if disk.has_vote() && self.chance.happens(HALF) {
            self.note("the next run has no --election");
            let election = self.cluster.plan.election.take();
            self.start(0);
            self.expect_ready(0)?;
            self.leave(&[0], false)?;
            self.cluster.plan.election = election;
        }
        self.start(0);
        self.expect_doubt(0)?;
        if self.chance.happens(HALF) {
            self.cluster.machines[0].moved_store = Some("another copy".to_owned());
            self.reached.insert(Rule::WrongMovedStore);
        }
        self.restart(0)?;
        let copy_id = self.expect_doubt(0)?;
        // The flag is needed for one start only.
        for flag in [Some(copy_id), None] {
            self.cluster.machines[0].moved_store = flag;
            self.restart(0)?;
            self.expect_ready(0)?;
        }
        self.reached.insert(Rule::MovedStore);
        self.recover()
    }

    /// Waits until a node says that it doubts its vote, and returns the id of its copy.
    fn expect_doubt(&mut self, index: usize) -> Result<String, String> {
        loop {
            self.pass(SECOND)?;
            require!(
                !self.run(index).was_ready && self.age(index) < 60 * SECOND,
                "the restored machine {index} does not report its doubtful vote"
            );
            if let Some(Unready::DoubtfulVote(doubt)) = self.snapshot(index).unwrap().unready() {
                return Ok(doubt.copy_id);
            }
        }
    }

    /// Restores all voters under a supervisor that starts each one when the previous one is ready.
    pub(super) fn restore_all_voters(&mut self) -> Verdict {
        self.narrow_plan(&[2, 3], &[Seeds::Server, Seeds::RunningNodes], Ratio::ONE);
        self.draw_election();
        self.found_with_keys()?;
        self.leave(&self.running(), false)?;
        for index in self.cluster.remaining() {
            self.copy_disk(index);
            self.start(index);
            self.expect_ready(index)?;
        }
        self.recover()
    }

    /// Turns elections on by a rolling restart, after the folder of one node has been moved.
    pub(super) fn turn_election_on(&mut self) -> Verdict {
        self.narrow_plan(&[3], WORKING_SEEDS, Ratio::ONE);
        self.found_cluster()?;
        self.leave(&[1], false)?;
        self.copy_disk(1);
        self.recover()?;
        self.draw_election();
        for index in self.running() {
            self.restart(index)?;
            self.expect_ready(index)?;
        }
        self.reached.insert(Rule::NewVoter);
        self.recover()
    }
}
