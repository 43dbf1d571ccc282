//! Whole cells in virtual time, where everything goes wrong that can. One number decides all of it: the same seed
//! is the same world.

mod caller;
mod calm;
mod chubby_go;
mod damage;
mod faults;
mod forks;
mod health;
mod history;
mod levels;
mod lock_user;
mod old_copies;
mod operator;
mod orphans;
mod redis;
mod redis_line;
mod redis_raft;
mod redis_user;
mod rng;
mod seats;
mod server;
mod sick_disks;
mod store_user;
mod trio;
mod world;

use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};

use rumormill_coord::command::LEVEL;

use faults::Faults;
use lock_user::{LockHistory, LockUser};
use operator::Operator;
use redis_user::{RedisHistory, RedisUser};
use rng::{MS, SECOND, Time};
use store_user::{History, StoreUser, value_of};
use world::{World, WorldEvent};

/// Time within which a cell must respond after the last fault.
const MENDED_WITHIN: Time = 15 * SECOND;
/// Time for which clients continue after that.
const CALM: Time = 5 * SECOND;
/// Time within which the last sessions must expire. A restarted leader waits 90 s for a node that it has not met.
const LAST_SESSIONS_END: Time = (90 + 30) * SECOND;

/// Number of failed worlds after which the run stops.
const ENOUGH: usize = 10;

/// A world with its clients.
struct Story {
    world: World,
    faults: Faults,
    store_users: Vec<StoreUser>,
    lock_users: Vec<LockUser>,
    operator: Operator,
    redis_users: Vec<RedisUser>,
    history: History,
    book: LockHistory,
    redis_book: RedisHistory,
    is_over: bool,
}

impl Story {
    fn new(seed: u64, is_traced: bool) -> Self {
        Self::with_faults(seed, is_traced, Faults::new)
    }

    fn with_faults(seed: u64, is_traced: bool, faults: fn(&mut World) -> Faults) -> Self {
        let mut world = World::new(seed, is_traced);
        let faults = faults(&mut world);
        let store_users = (0..4).map(|client| StoreUser::new(&mut world, client)).collect();
        let lock_users = (4..7).map(|client| LockUser::new(&mut world, client)).collect();
        Self::with(world, faults, store_users, lock_users)
    }

    /// Without clients, and with a bad beginning.
    fn quiet(seed: u64, is_traced: bool) -> Self {
        let mut world = World::new(seed, is_traced);
        let faults = Faults::while_founding(&mut world);
        Self::with(world, faults, Vec::new(), Vec::new())
    }

    fn with(
        world: World,
        faults: Faults,
        store_users: Vec<StoreUser>,
        lock_users: Vec<LockUser>,
    ) -> Self {
        let operator = Operator::new(store_users.len() + lock_users.len());
        let (history, book) = (History::default(), LockHistory::default());
        Self {
            world,
            faults,
            store_users,
            lock_users,
            operator,
            redis_users: Vec::new(),
            history,
            book,
            redis_book: RedisHistory::default(),
            is_over: false,
        }
    }

    /// All clients speak Redis' language.
    fn of_redis(seed: u64, is_traced: bool) -> Self {
        let mut world = World::new(seed, is_traced);
        let faults = Faults::new(&mut world);
        if !world.rng.one_in(4) {
            // In the others the last servers are upgraded in the end.
            world.servers.values_mut().for_each(|server| server.reads = LEVEL);
        }
        let mut story = Self::with(world, faults, Vec::new(), Vec::new());
        story.redis_users = (1..6).map(|client| RedisUser::new(&mut story.world, client)).collect();
        story
    }

    /// Goes on until something is so; `false` if it does not happen in time.
    fn run(&mut self, duration: Time, is_so: impl Fn(&Self) -> bool) -> bool {
        let until = self.world.now + duration;
        while !is_so(self) {
            match self.world.next(until.min(self.world.now + 50 * MS)) {
                None if self.world.now == until => return false,
                None => {}
                Some(WorldEvent::Fault) => self.faults.strike(&mut self.world),
                Some(WorldEvent::Client(client, word)) => {
                    let (world, is_over) = (&mut self.world, self.is_over);
                    if let Some(user) = self.store_users.get_mut(client) {
                        user.hear(world, &mut self.history, word, is_over);
                    } else if let Some(user) =
                        self.lock_users.get_mut(client.wrapping_sub(self.store_users.len()))
                    {
                        user.hear(world, &mut self.book, word, is_over);
                    } else if let Some(user) =
                        client.checked_sub(1).and_then(|client| self.redis_users.get_mut(client))
                    {
                        user.hear(world, &mut self.redis_book, word, is_over);
                    } else {
                        self.operator.hear(world, word);
                    }
                }
            }
        }
        true
    }

    fn tell(&mut self) {
        let longest = self.world.rng.pick(&[10 * SECOND, 20 * SECOND, 60 * SECOND]);
        let storm = self.world.rng.between(5 * SECOND, longest);
        self.run(storm, |_| false);
        self.end();
    }

    /// Operators restore backups all the time, and lose all servers but one.
    fn tell_of_operators(&mut self) {
        let storm = self.world.rng.between(5 * SECOND, 20 * SECOND);
        self.restore_backups(storm);
        if self.lose_all_but_one() && self.world.rng.one_in(2) {
            self.let_the_lost_come_back();
        }
        self.restore_backups(storm);
        self.end();
    }

    /// Nothing goes wrong any more, and everything must have been right.
    fn end(&mut self) {
        self.faults.end(&mut self.world);
        let is_mended = self.run(MENDED_WITHIN, |story| story.world.is_formed());
        assert!(is_mended, "the cell does not recover: {}", self.world.describe());
        self.run(CALM, |_| false);
        self.is_over = true;
        let are_idle = |story: &Self| {
            let lock_users_are_idle = story.lock_users.iter().all(LockUser::is_idle);
            lock_users_are_idle
                && story.store_users.iter().all(StoreUser::is_idle)
                && story.redis_users.iter().all(RedisUser::is_idle)
        };
        assert!(self.run(LAST_SESSIONS_END, are_idle), "clients wait for answers");
        let is_quiet = |story: &Self| story.world.is_quiet();
        assert!(self.run(LAST_SESSIONS_END, is_quiet), "sessions or locks stay for ever");
        let state = self.world.last_state().unwrap();
        self.history.read_all(self.world.now, |key| state.get(key).as_ref().and_then(value_of));
        self.history.check();
        self.book.check();
        if let Some(data) = self.world.last_data() {
            self.redis_book.check(self.world.now, &data);
        }
    }
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap())
}

/// The seeds from `COORD_SEED` on: so many for each of `COORD_SEEDS`, which are 100 with `RUMORMILL_WHOLE=1` and 2
/// otherwise. One alone is told in full.
fn seeds(for_each: u64) -> (RangeInclusive<u64>, bool) {
    let (first, count) = (number("COORD_SEED"), number("COORD_SEEDS"));
    let default = if crate::is_whole() { 100 } else { 2 };
    let is_traced = first.is_some() && count.is_none();
    let first = first.unwrap_or(1);
    let count = if is_traced { 1 } else { for_each * count.unwrap_or(default) };
    (first..=first + count - 1, is_traced)
}

/// Here an old invitation comes together with the first words of the log, as in one of 36 000 worlds.
const OLD_INVITATION: u64 = 36_473;

#[test]
fn servers_found_one_cell_whatever_goes_wrong() {
    let (seeds, is_traced) = seeds(50);
    for seed in seeds.chain((!is_traced).then_some(OLD_INVITATION)) {
        println!("COORD_SEED={seed}");
        let mut story = Story::quiet(seed, is_traced);
        story.run(6 * SECOND, |_| false);
        story.faults.end(&mut story.world);
        let is_founded = story.run(MENDED_WITHIN, |story| story.world.is_formed());
        assert!(is_founded, "there is no cell: {}", story.world.describe());
    }
}

#[test]
fn promises_are_kept_under_all_faults() {
    tell_all("promises_are_kept", Story::new, Story::tell);
}

#[test]
fn redis_keeps_its_word_under_all_faults() {
    tell_all("redis_keeps_its_word", Story::of_redis, Story::tell);
}

#[test]
fn promises_hold_when_operators_restore_and_recover() {
    tell_all("operators_restore", Story::new, Story::tell_of_operators);
}

fn tell_all(test: &str, new: fn(u64, bool) -> Story, tell: fn(&mut Story)) {
    let (seeds, is_traced) = seeds(1);
    let (mut steps, mut holds, mut failed) = (0, 0, Vec::new());
    for seed in seeds.clone() {
        let told = catch_unwind(AssertUnwindSafe(|| {
            let mut story = new(seed, is_traced);
            tell(&mut story);
            let (steps, holds) = story.redis_book.len();
            (story.history.len() + steps, story.book.len() + holds)
        }));
        if let Ok((more_steps, more_holds)) = told {
            steps += more_steps;
            holds += more_holds;
        } else {
            println!(
                "seed {seed} failed. To see it: COORD_SEED={seed} cargo test -p rumormill-coord {test} -- --nocapture"
            );
            failed.push(seed);
            if failed.len() == ENOUGH {
                break;
            }
        }
    }
    println!(
        "{} worlds, {steps} steps of clients, {holds} locks held; failed: {failed:?}",
        seeds.count()
    );
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
}
