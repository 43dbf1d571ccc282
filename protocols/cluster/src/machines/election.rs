//! Runs an election of `rumormill-group` beside the node.

use rumormill::{Instant, Member, Node};
use rumormill_group::MachineDriver;
use rumormill_group::election::{Basis, Election, Event, Leadership, Terms};

use crate::channels::MACHINES;
use crate::event::{Outcomes, ProtocolEvent, Record};
use crate::figures::Figures;
use crate::id::SaveTicket;
use crate::time::Time;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Activity {
    Running,
    /// The application stores the vote. The election gets no turn until then.
    Saving,
    /// The vote could not be stored. A member that forgets its vote could vote twice, and help to elect a second leader.
    Failed,
}

pub(crate) struct RunningElection {
    pub(super) driver: MachineDriver<Election>,
    activity: Activity,
    /// Number of leaders that this member has seen.
    changes: u64,
}

impl RunningElection {
    pub(crate) fn new(node: &Node, time: Time, tag: &str, terms: Terms) -> Self {
        let key = tag.to_owned();
        let belongs = Box::new(move |member: &Member<'_>| member.tag(&key).is_some());
        let driver = MachineDriver::new(node, MACHINES, tag, belongs, |own| {
            let mut election = Election::new(time.now, own, terms);
            election.set_unix_time(time.now, time.wall);
            election
        });
        Self { driver, activity: Activity::Running, changes: 0 }
    }

    /// Returns the election, unless this member has dropped out of it.
    pub(crate) fn machine(&self) -> Option<&Election> {
        (self.activity != Activity::Failed).then_some(&self.driver.machine)
    }

    pub(super) fn turn(
        &mut self,
        node: &mut Node,
        time: Time,
        (id, name): (u64, &str),
        outcomes: &mut Outcomes,
    ) {
        // The wall clock may have been corrected since the election began, for example soon after the machine's boot.
        self.driver.machine.set_unix_time(time.now, time.wall);
        while self.activity == Activity::Running
            && let Some(event) = self.driver.poll(node, time.now)
        {
            match event {
                Event::Changed(leadership) => {
                    self.changes += u64::from(leadership.is_some());
                    report_leader(outcomes, name, leadership);
                }
                Event::Save(bytes) => {
                    self.activity = Activity::Saving;
                    let record = Record::Ballot { election: name.to_owned(), bytes };
                    outcomes.push_back(ProtocolEvent::Save { ticket: SaveTicket(id), record });
                }
            }
        }
    }

    pub(super) fn on_saved(&mut self, name: &str, is_saved: bool, outcomes: &mut Outcomes) {
        self.activity = if is_saved { Activity::Running } else { Activity::Failed };
        if !is_saved {
            report_leader(outcomes, name, None);
        }
    }

    pub(super) fn wake_at(&self) -> Option<Instant> {
        self.driver.wake_at().filter(|_| self.activity == Activity::Running)
    }

    pub(super) fn add_figures(&self, name: &str, now: Instant, figures: &mut Figures) {
        let Some(election) = self.machine() else { return };
        let (label, leadership) = (("election", name), election.leadership(now));
        let (leads, has_leader) = (election.leads(now).into(), leadership.is_some().into());
        figures.gauge("election_leads", "1 while this member leads.", label, leads);
        let help = "1 while this member knows a leader.";
        figures.gauge("election_has_leader", help, label, has_leader);
        let help = "Leaders that this member has seen.";
        figures.counter("election_leader_changes", help, label, self.changes);
        if let Some(Leadership { basis: Basis::Quorum { epoch }, .. }) = leadership {
            let help = "Epoch of the leader: its fencing token.";
            figures.gauge("election_epoch", help, label, *epoch);
        }
    }
}

fn report_leader(outcomes: &mut Outcomes, name: &str, leadership: Option<Leadership>) {
    // A slow reader needs only the current leader, and peers must not be able to make the queue grow.
    outcomes.retain(|it| !matches!(it, ProtocolEvent::Leader { election, .. } if election == name));
    outcomes.push_back(ProtocolEvent::Leader { election: name.to_owned(), leadership });
}
