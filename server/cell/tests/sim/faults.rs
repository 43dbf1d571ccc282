//! Faults. Each world has some of them, at times that its seed decides.

use std::collections::BTreeMap;

use rumormill_coord::ServerId;
use rumormill_coord::cell::request::{ClientRequest, Operation};

use super::rng::{MS, SECOND, Time};
use super::world::World;

/// Maximum number of machines that a world ever starts.
const SERVERS_MAX: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A server stops, loses what its disk had not synced, and starts again.
    Crash,
    /// All servers crash and restart.
    Blackout,
    /// A machine stands still.
    Pause,
    /// Servers are partitioned from others, perhaps in one direction only.
    Cut,
    /// The leader is partitioned from the others.
    CutLeader,
    /// Many messages are lost, late, or come twice.
    BadNetwork,
    /// Some servers wrongly believe that a server is dead.
    Rumour,
    SlowDisk,
    /// The leadership is transferred.
    Transfer,
    /// A new server joins.
    Join,
    /// A server leaves.
    Leave,
    /// A server loses its disk and rejoins with a new ID.
    Replace,
    /// An operator removes a server.
    Remove,
    /// A disk finishes no write for a while.
    HangingDisk,
    /// A disk has no room for a while.
    FullDisk,
    /// A disk fails its next sync, and loses the pages.
    FailedSync,
}

const ALL: [Fault; 16] = [
    Fault::Crash,
    Fault::Blackout,
    Fault::Pause,
    Fault::Cut,
    Fault::CutLeader,
    Fault::BadNetwork,
    Fault::Rumour,
    Fault::SlowDisk,
    Fault::Transfer,
    Fault::Join,
    Fault::Leave,
    Fault::Replace,
    Fault::Remove,
    Fault::HangingDisk,
    Fault::FullDisk,
    Fault::FailedSync,
];

pub(crate) struct Faults {
    kinds: Vec<Fault>,
    /// Mean time between faults.
    pause: Time,
    expect: usize,
    snapshot_after: usize,
    /// Servers that are to go for good. One more may only follow when the cell does without them.
    going: BTreeMap<ServerId, Departure>,
    is_over: bool,
    /// Set while the next fault is among the world's events.
    is_scheduled: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Departure {
    Gone,
    /// An operator removes it, and asks until it is done.
    Removed,
}

impl Faults {
    /// Draws what goes wrong, and starts the first servers.
    pub(crate) fn new(world: &mut World) -> Self {
        let rng = &mut world.rng;
        let kinds = ALL.into_iter().filter(|_| rng.one_in(2)).collect();
        let pause = rng.pick(&[300 * MS, SECOND, 4 * SECOND]);
        let servers = rng.pick(&[1, 3, 3, 3, 3, 4, 5, 5]);
        Self::begin(world, kinds, pause, servers)
    }

    /// Everything that goes wrong does so while the first servers look for each other.
    pub(crate) fn while_founding(world: &mut World) -> Self {
        let kinds = ALL.into_iter().take_while(|&fault| fault != Fault::Transfer).collect();
        let servers = world.rng.between(3, 5);
        Self::begin(world, kinds, 100 * MS, servers)
    }

    /// Only disks go wrong, and the leadership moves. Half of the cells begin with a single server.
    pub(crate) fn of_disks(world: &mut World) -> Self {
        let kinds = vec![
            Fault::HangingDisk,
            Fault::FullDisk,
            Fault::FailedSync,
            Fault::SlowDisk,
            Fault::Transfer,
        ];
        let pause = world.rng.pick(&[300 * MS, SECOND, 4 * SECOND]);
        let servers = world.rng.pick(&[1, 3]);
        Self::begin(world, kinds, pause, servers)
    }

    fn begin(world: &mut World, kinds: Vec<Fault>, pause: Time, servers: u64) -> Self {
        // Fewer could found two cells.
        let expect = world.rng.between(servers / 2 + 1, servers) as usize;
        let snapshot_after = world.rng.pick(&[1 << 10, 4 << 10, 32 << 10]);
        for index in 0..servers {
            let at = world.rng.pick(&[0, 200 * MS, 3 * SECOND]);
            world.add_server(format!("server-{index}").into(), expect, snapshot_after, at);
        }
        world.wake_faults(0);
        world.trace(format_args!("faults: {kinds:?}"));
        Self {
            kinds,
            pause,
            expect,
            snapshot_after,
            going: BTreeMap::new(),
            is_over: false,
            is_scheduled: true,
        }
    }

    pub(crate) fn strike(&mut self, world: &mut World) {
        if self.is_over {
            self.is_scheduled = false;
            return;
        }
        self.press_on(world);
        if !self.kinds.is_empty() {
            let fault = world.rng.pick(&self.kinds);
            self.happen(world, fault);
        }
        let pause = world.rng.between(0, 2 * self.pause);
        world.wake_faults(world.now + pause);
    }

    fn happen(&mut self, world: &mut World, fault: Fault) {
        let running = world.running();
        let Some(&any) = running.first() else { return };
        let one = world.rng.pick(&running);
        let until = world.now + world.rng.between(100 * MS, 6 * SECOND);
        let leader = world.leader().unwrap_or(any);
        world.trace(format_args!("{fault:?} {one:?} until {} ms", until / MS));
        match fault {
            Fault::Crash => {
                world.stop(one);
                let soon = world.now + 100 * MS;
                let at = world.rng.pick(&[soon, until]);
                world.start_at(one, at);
            }
            Fault::Blackout => {
                for server in running {
                    world.stop(server);
                    let at = world.now + world.rng.between(0, SECOND);
                    world.start_at(server, at);
                }
            }
            Fault::Pause => {
                let server = world.rng.pick(&[one, leader]);
                let server = world.servers.get_mut(&server).unwrap();
                server.stands_until = server.stands_until.max(until);
            }
            Fault::Cut => {
                let side: Vec<_> = running.iter().map(|_| world.rng.one_in(2)).collect();
                let directions = world.rng.pick(&[1, 2, 2]);
                let sides = || running.iter().zip(&side);
                for (&from, _) in sides().filter(|(_, side)| **side) {
                    for (&to, _) in sides().filter(|(_, side)| !**side) {
                        world.network.cut.insert((from, to), until);
                        if directions == 2 {
                            world.network.cut.insert((to, from), until);
                        }
                    }
                }
            }
            Fault::CutLeader => {
                for &other in running.iter().filter(|&&other| other != leader) {
                    world.network.cut.insert((leader, other), until);
                    world.network.cut.insert((other, leader), until);
                }
            }
            Fault::BadNetwork => {
                let network = &mut world.network;
                network.lost = world.rng.pick(&[0, 10, 100, 300]);
                network.doubled = world.rng.pick(&[0, 10, 200]);
                network.delay = world.rng.pick(&[MS, 10 * MS, 60 * MS]);
                network.long_delay = world.rng.pick(&[20 * MS, 500 * MS, 5 * SECOND]);
                network.late = world.rng.pick(&[20, 200]);
            }
            Fault::Rumour => {
                let until = world.rng.pick(&[until, world.now + 15 * SECOND]);
                for &other in &running {
                    if other != one && world.rng.one_in(2) {
                        world.network.rumours.insert((other, one), until);
                    }
                }
            }
            Fault::SlowDisk => world.servers.get_mut(&one).unwrap().disk_is_slow_until = until,
            Fault::HangingDisk | Fault::FullDisk | Fault::FailedSync => {
                strike_disk(world, fault, [one, leader]);
            }
            Fault::Transfer => self.operate(world, Operation::Transfer(None)),
            Fault::Join => self.join(world),
            Fault::Leave | Fault::Replace | Fault::Remove => self.part_with(world, fault, one),
        }
    }

    pub(crate) fn join(&self, world: &mut World) {
        let servers = world.servers.len();
        if servers < SERVERS_MAX {
            // Those who are too many to found one cell only join one.
            let expect = if servers + 1 < 2 * self.expect { self.expect } else { 0 };
            let name = format!("server-{servers}").into();
            world.add_server(name, expect, self.snapshot_after, world.now);
        }
    }

    /// A server goes for good, if the others can do without it.
    fn part_with(&mut self, world: &mut World, fault: Fault, server: ServerId) {
        let Some(voters) = world.voters().filter(|_| world.is_settled()) else { return };
        let is_last_one_gone = voters.iter().all(|id| !self.going.contains_key(id));
        if !is_last_one_gone || voters.len() < 3 || !voters.contains(&server) {
            return;
        }
        if fault == Fault::Remove {
            self.going.insert(server, Departure::Removed);
            return self.press_on(world);
        }
        self.going.insert(server, Departure::Gone);
        world.stop(server);
        let machine = world.servers.get_mut(&server).unwrap();
        machine.has_left = fault == Fault::Leave;
        machine.is_gone = true;
        self.join(world);
    }

    fn press_on(&self, world: &mut World) {
        for (&server, _) in self.going.iter().filter(|(_, going)| **going == Departure::Removed) {
            if world.voters().is_none_or(|voters| voters.contains(&server)) {
                self.operate(world, Operation::Remove(server));
            }
        }
    }

    /// An operator asks some server, and does not wait for the answer.
    fn operate(&self, world: &mut World, operation: Operation) {
        let running = world.running();
        if running.is_empty() {
            return;
        }
        let server = world.rng.pick(&running);
        world.ask((usize::MAX, 0), server, ClientRequest::Operate(operation), Vec::new());
    }

    /// All servers but one are gone, and others come.
    pub(crate) fn lose_all_but_one(&mut self, world: &mut World) {
        // They must not bootstrap a cell of their own.
        self.expect = 0;
        for name in ["newcomer-1", "newcomer-2"] {
            world.add_server(name.into(), 0, self.snapshot_after, world.now);
        }
    }

    /// No server comes any more.
    pub(crate) fn end_joining(&mut self) {
        self.kinds.retain(|kind| !matches!(kind, Fault::Join | Fault::Leave | Fault::Replace));
    }

    /// Faults happen again after [`end`](Self::end).
    pub(crate) fn resume(&mut self, world: &mut World) {
        self.is_over = false;
        if !core::mem::replace(&mut self.is_scheduled, true) {
            world.wake_faults(world.now);
        }
    }

    /// Nothing goes wrong any more, and what did is mended.
    pub(crate) fn end(&mut self, world: &mut World) {
        world.trace(format_args!("all faults end"));
        self.is_over = true;
        world.heal();
    }
}

/// Makes the disk of one of these servers sick.
fn strike_disk(world: &mut World, fault: Fault, servers: [ServerId; 2]) {
    let server = world.rng.pick(&servers);
    let until = world.now + world.rng.between(100 * MS, 10 * SECOND);
    match fault {
        Fault::HangingDisk => world.hang_disk(server, until),
        Fault::FullDisk => world.fill_disk(server, until),
        _ => world.servers.get_mut(&server).unwrap().fails_next_sync = true,
    }
}
