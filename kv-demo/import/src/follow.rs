//! The whole import: survey the keys, copy, follow changes, close the source, and verify that nothing is
//! missing.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::connection::{Args, Endpoint};
use crate::copy::{Copier, Pass};
use crate::databases::{DatabaseChoice, Databases, listed};
use crate::feed::ChangeFeed;
use crate::libraries::Libraries;
use crate::source::{self, DatabaseSize, EventSubscription, check_role, sizes};
use crate::survey::{KeyGroup, Survey};
use crate::target::Target;
use crate::write_block::WriteBlock;
use crate::{ImportError, PAUSE, REPORT_INTERVAL, now};

/// Clients may switch over when at most this many bytes of the replication stream and this many keys remain,
/// because nobody can write while they are copied.
const SWITCH_LIMITS: (u64, usize) = (64 << 10, 5_000);
/// If the source does not report changes, all keys are compared repeatedly. The pause between two passes is
/// this many times as long as a pass.
const PASS_REST: u32 = 4;
/// Maximum number of passes over all keys while nobody can write.
const LAST_PASSES_MAX: u32 = 3;

/// Parameters of an import.
#[derive(Clone, Debug, Default)]
pub struct Import {
    /// Source: a running Redis, Valkey or KeyDB.
    pub from: Endpoint,
    /// Target: a server of a cell, or a node.
    pub to: Endpoint,
    /// The only database to import. `None`: all.
    pub database: Option<DatabaseChoice>,
    /// Whether to delete the target's keys first.
    pub replaces: bool,
    /// Whether to keep the target's keys, except those with the same names.
    pub adds: bool,
    /// Whether clients may switch over although the target cannot hold all keys, parts of values, or functions.
    pub is_partial: bool,
}

/// Current wish of the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Continue to follow the source.
    Follow,
    /// Let clients switch over as soon as all keys were compared.
    Switch,
    /// Stop the import and leave the source as it is.
    Stop,
}

/// A key whose value at the target is missing or different.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingKey {
    /// Database at the source.
    pub db: u64,
    /// Name of the key.
    pub key: Bytes,
    /// Reason why the key differs.
    pub cause: String,
    /// Whether this cause was already reported before the copy began.
    pub was_listed: bool,
}

/// Result of an import at the time when clients may switch over.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Number of keys at the source and at the target.
    pub keys: (u64, u64),
    /// Time for which nobody could write.
    pub silence: Duration,
    /// Commands that open the source for writes again. `None` if it could not be closed, or was opened again
    /// because keys are missing.
    pub reopening: Option<Vec<Args>>,
    /// Keys whose values at the target are missing or different.
    pub missing: Vec<MissingKey>,
    /// Lines for the user about all else that stays behind: functions, parts of values, and other databases.
    pub omissions: Vec<String>,
}

impl Import {
    /// Copies all keys, and follows the source until the user wants to switch over. Returns `None` if the
    /// user stops the import instead. `tell` receives lines about unsupported keys and about the progress.
    pub fn run(
        &self,
        intent: impl Fn() -> Intent,
        mut tell: impl FnMut(&str),
    ) -> Result<Option<Outcome>, ImportError> {
        let mut source = source::open(&self.from, self.adds)?;
        let mut target = Target::open(&self.to)?;
        let databases = Databases::choose(self.database, &mut source, &mut target.link)?;
        let keys = count(&mut target, databases)?;
        if keys > 0 && !self.replaces && !self.adds {
            return Err(ImportError::Taken { addr: self.to.addr.clone(), keys });
        }
        // The snapshot is requested now, so that the source prepares it during the survey.
        let feed = ChangeFeed::replica(&mut source)?;
        let is_over = || intent() == Intent::Stop;
        let Some(survey) = Survey::run(&mut source, &target, databases, is_over)? else {
            return Ok(None);
        };
        self.report_unsupported(&survey, &mut tell)?;
        let keeps_own_keys = keys > 0 && (self.adds || target.is_node());
        if keys > 0 && !keeps_own_keys {
            if target.is_same_as(&mut source)? {
                return Err(ImportError::Same(self.to.addr.clone()));
            }
            for db in databases.imported() {
                databases.target_of(db).map_or(Ok(()), |to| target.clear(to))?;
            }
        }
        let mut libraries = Libraries::new(self.is_partial);
        libraries.copy(&mut source, &mut target)?.iter().for_each(|line| tell(line));
        let Survey { causes, large, .. } = survey;
        let copier = Copier::new(source, target, databases, large, keeps_own_keys);
        let mut follower = Follower {
            import: self,
            copier,
            feed: Some(feed),
            events: None,
            is_any_changed: false,
            causes,
            libraries,
            intent: &intent,
            tell: &mut tell,
        };
        let outcome = follower.run();
        if let Some(events) = follower.events.take() {
            events.end(&mut follower.copier.source);
        }
        outcome
    }

    /// Reports everything that the target cannot hold, and refuses to start unless the user accepts the loss.
    fn report_unsupported(
        &self,
        survey: &Survey,
        tell: &mut impl FnMut(&str),
    ) -> Result<(), ImportError> {
        let addr = &self.to.addr;
        for (cause, group) in &survey.refused {
            tell(&format!("{addr} cannot hold {}", describe_group(cause, group)));
        }
        for (loss, group) in &survey.reduced {
            tell(&format!("{addr} can only hold a part of {}", describe_group(loss, group)));
        }
        let groups = survey.refused.values().chain(survey.reduced.values());
        let keys: u64 = groups.map(|group| group.count).sum();
        if keys > 0 && !self.is_partial {
            return Err(ImportError::Unheld { addr: addr.clone(), keys });
        }
        Ok(())
    }
}

/// `3 keys: CAUSE (a, b, c)`
fn describe_group(cause: &str, KeyGroup { count, first }: &KeyGroup) -> String {
    let name = |(db, key): &(u64, Bytes)| format!("{} in database {db}", key.escape_ascii());
    let names: Vec<String> = first.iter().map(name).collect();
    let more = if *count > first.len() as u64 { ", …" } else { "" };
    format!("{count} keys: {cause} ({}{more})", names.join(", "))
}

/// Number of keys in those databases of the target that receive keys.
fn count(target: &mut Target, databases: Databases) -> Result<u64, ImportError> {
    let targets = databases.imported().into_iter().filter_map(|db| databases.target_of(db));
    targets.map(|db| target.size(db)).sum()
}

/// Comparison of the numbers of keys at the target and at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Counts {
    Equal,
    /// Keys without expiry are missing.
    Fewer,
    Different,
}

struct Follower<'a, I, T> {
    import: &'a Import,
    copier: Copier,
    /// `None` if the source does not report changes.
    feed: Option<ChangeFeed>,
    events: Option<EventSubscription>,
    /// Whether unreported changes are possible since the last pass began.
    is_any_changed: bool,
    /// Causes reported before the copy, for keys that the target cannot hold.
    causes: BTreeSet<String>,
    libraries: Libraries,
    intent: &'a I,
    tell: &'a mut T,
}

impl<I: Fn() -> Intent, T: FnMut(&str)> Follower<'_, I, T> {
    fn is_over(&self) -> bool {
        (self.intent)() == Intent::Stop
    }

    fn run(&mut self) -> Result<Option<Outcome>, ImportError> {
        while self.feed.as_ref().is_some_and(|feed| feed.has_begun() == Some(false)) {
            if self.is_over() {
                return Ok(None);
            }
            thread::sleep(PAUSE);
        }
        self.ensure_feed()?;
        let (mut pass, mut passes) = (Pass::begin(&mut self.copier, false)?, 1);
        let (mut told, mut pass_began, mut rests_until) = (now(), now(), now());
        self.is_any_changed = self.feed.is_none();
        loop {
            let is_busy = self.copy_changed()?;
            if !pass.is_over() {
                pass.step(&mut self.copier)?;
                if pass.is_over() {
                    rests_until = now() + pass_began.elapsed() * PASS_REST;
                }
            } else if self.is_any_changed && (passes == 1 || now() >= rests_until) {
                self.is_any_changed = self.feed.is_none();
                (pass, pass_began) = (Pass::begin(&mut self.copier, true)?, now());
                passes += 1;
            }
            match (self.intent)() {
                Intent::Stop => return Ok(None),
                Intent::Switch if pass.is_over() && self.is_nearly_done(passes)? => {
                    return self.switch();
                }
                _ => {}
            }
            if told.elapsed() >= REPORT_INTERVAL {
                told = now();
                self.report(&pass, passes)?;
            }
            // Changes within this time are copied as one batch.
            if pass.is_over() && (!is_busy || self.copier.waiting() == 0) {
                thread::sleep(PAUSE);
            }
        }
    }

    /// Switches to another source of changes if the current one is no longer permitted.
    fn ensure_feed(&mut self) -> Result<(), ImportError> {
        if self.feed.as_ref().is_none_or(|feed| feed.has_begun().is_some()) {
            return Ok(());
        }
        self.feed = None;
        self.is_any_changed = true;
        if self.events.is_none()
            && let Some((events, feed)) = EventSubscription::subscribe(&mut self.copier.source)?
        {
            (self.tell)("the source refuses replicas, so its keyspace events are used");
            (self.events, self.feed) = (Some(events), Some(feed));
            return Ok(());
        }
        (self.tell)(
            "the source does not report changed keys, so all keys are compared again, also while nobody can write. Setting its notify-keyspace-events to AKE makes this faster",
        );
        Ok(())
    }

    /// Copies a batch of changed keys. If none is due, newly reported changes are fetched first. Returns
    /// whether any key was copied.
    fn copy_changed(&mut self) -> Result<bool, ImportError> {
        if self.copier.copy_changed(false)? {
            return Ok(true);
        }
        self.ensure_feed()?;
        let Some(feed) = &self.feed else { return Ok(false) };
        let mut changes = feed.take();
        self.copier.add(&mut changes);
        self.is_any_changed |= changes.is_any;
        self.copier.copy_changed(false)
    }

    fn report(&mut self, pass: &Pass, passes: u32) -> Result<(), ImportError> {
        let behind = self.lag()?;
        let (done, waiting) = (pass.keys_done, self.copier.waiting());
        let (verb, end) = (
            if passes == 1 { "copied" } else { "compared" },
            if pass.is_over() { ", all" } else { "" },
        );
        let differing = self.copier.differing.len();
        (self.tell)(&format!(
            "{done} keys {verb}{end}; {waiting} changed and {behind} bytes of writes behind; {differing} differ"
        ));
        Ok(())
    }

    fn lag(&mut self) -> Result<u64, ImportError> {
        self.feed.as_ref().map_or(Ok(0), |feed| feed.lag(&mut self.copier.source))
    }

    /// Whether little is left to do. If unreported changes are possible, a second pass must have found most
    /// of them.
    fn is_nearly_done(&mut self, passes: u32) -> Result<bool, ImportError> {
        let has_passed = !self.is_any_changed || passes > 1;
        Ok(has_passed && self.copier.waiting() <= SWITCH_LIMITS.1 && self.lag()? <= SWITCH_LIMITS.0)
    }

    /// Closes the source and makes both servers equal. The source is opened again unless clients can switch
    /// over.
    fn switch(&mut self) -> Result<Option<Outcome>, ImportError> {
        // As much as possible is copied beforehand, since nobody can write from then on.
        self.copier.copy_all_changed()?;
        while self.copy_changed()? && self.copier.waiting() > 0 {}
        let since = now();
        let block = WriteBlock::start(&mut self.copier.source)?;
        let done = self.finish(block.as_ref(), since);
        let can_switch = |outcome: &Outcome| outcome.missing.is_empty() || self.import.is_partial;
        match (block, done) {
            (Some(block), Ok(Some(outcome))) if can_switch(&outcome) => {
                Ok(Some(Outcome { reopening: Some(block.lift_commands()), ..outcome }))
            }
            (block, done) => {
                if let Some(block) = block {
                    block.lift(&mut self.copier.source)?;
                }
                done
            }
        }
    }

    /// Copies the last changes and verifies that there are no more: no client writes any longer, and all keys
    /// with unreported changes were compared.
    fn finish(
        &mut self,
        block: Option<&WriteBlock>,
        since: Instant,
    ) -> Result<Option<Outcome>, ImportError> {
        let (mut passes, mut is_first) = (0, true);
        loop {
            let Some(write) = self.copy_last()? else { return Ok(None) };
            if let Some(by) = write.filter(|_| !is_first) {
                return Err(self.still_written(&by));
            }
            is_first = false;
            if !self.is_any_changed && (passes > 0 || self.compare_counts()? == Counts::Equal) {
                break;
            }
            if passes == LAST_PASSES_MAX {
                return Err(self.still_written("clients"));
            }
            let Some(copied) = self.compare_all(block)? else { return Ok(None) };
            passes += 1;
            // If the source is neither closed nor reports changes, only a pass without differences shows that
            // nothing changes any more.
            self.is_any_changed |= self.feed.is_none() && block.is_none() && copied > 0;
        }
        // Each key was present when compared, but may have been evicted since.
        if self.copier.target.evicts()? && self.compare_counts()? == Counts::Fewer {
            return Err(ImportError::Evicts(self.import.to.addr.clone()));
        }
        let omissions = self.libraries.copy(&mut self.copier.source, &mut self.copier.target)?;
        check_role(&mut self.copier.source)?;
        if let Some(block) = block
            && !block.make_permanent(&mut self.copier.source)?
        {
            return Err(self.still_written("clients"));
        }
        self.outcome(since, omissions).map(Some)
    }

    /// Copies all changes up to now. Returns the last write if a client made one. `None` if the user wants to
    /// stop.
    fn copy_last(&mut self) -> Result<Option<Option<String>>, ImportError> {
        let Self { copier, feed, intent, .. } = self;
        let is_over = || intent() == Intent::Stop;
        let mut write = None;
        if let Some(feed) = feed {
            let has_all = feed.wait_for_all(&mut copier.source, is_over)?;
            if !has_all && is_over() {
                return Ok(None);
            }
            let mut changes = feed.take();
            copier.add(&mut changes);
            self.is_any_changed |= changes.is_any || !has_all;
            write = changes.last_write;
        }
        if let Some(events) = &mut self.events {
            self.is_any_changed |= events.has_unreported_changes(&mut copier.source)?;
        }
        copier.copy_all_changed()?;
        Ok(Some(write))
    }

    /// Compares all keys. Returns how many had to be copied. `None` if the user wants to stop.
    fn compare_all(&mut self, block: Option<&WriteBlock>) -> Result<Option<usize>, ImportError> {
        self.is_any_changed = false;
        let mut pass = Pass::begin(&mut self.copier, true)?;
        while !pass.is_over() {
            pass.step(&mut self.copier)?;
            if let Some(block) = block {
                block.extend(&mut self.copier.source)?;
            }
            if self.is_over() {
                return Ok(None);
            }
        }
        Ok(Some(pass.copied))
    }

    /// Compares the numbers of keys. Keys with an expiry are not counted exactly, since they may expire a
    /// little earlier on one side. This finds keys that a full target evicted without notice.
    fn compare_counts(&mut self) -> Result<Counts, ImportError> {
        let keeps_own_keys = self.copier.keeps_own_keys();
        let Copier { source, target, databases, differing, .. } = &mut self.copier;
        let (theirs, ours) = (sizes(source)?, sizes(&mut target.link)?);
        let mut total = (0, 0);
        for db in databases.imported() {
            let of = |sizes: &[DatabaseSize], db| sizes.iter().copied().find(|size| size.db == db);
            let theirs = of(&theirs, db).unwrap_or_default();
            let to = databases.target_of(db).unwrap_or(db);
            let ours = of(&ours, to).unwrap_or_default();
            let missing = differing.keys().filter(|(other, _)| *other == db).count() as u64;
            let (least, most) =
                (theirs.persistent().saturating_sub(missing), theirs.persistent() + missing);
            // A node does not report which keys expire.
            let most = if target.is_node() { theirs.keys + missing } else { most };
            if ours.persistent() < least {
                return Ok(Counts::Fewer);
            }
            if ours.persistent() > most && !keeps_own_keys {
                return Ok(Counts::Different);
            }
            total = (total.0 + theirs.keys, total.1 + ours.keys + missing);
        }
        let is_equal = total.0 <= total.1 || !target.evicts()?;
        Ok(if is_equal { Counts::Equal } else { Counts::Different })
    }

    fn still_written(&self, by: &str) -> ImportError {
        let addr = self.import.from.addr.clone();
        ImportError::StillWritten { addr, by: by.to_owned() }
    }

    fn outcome(
        &mut self,
        since: Instant,
        mut omissions: Vec<String>,
    ) -> Result<Outcome, ImportError> {
        let databases = self.copier.databases;
        let used = sizes(&mut self.copier.source)?;
        let left_out = databases.left_out(&used);
        if self.import.database.is_none() && !left_out.is_empty() {
            let to = self.import.to.addr.clone();
            let count = databases.imported().len() as u64;
            return Err(ImportError::Databases { to, databases: listed(&left_out), count });
        }
        if !left_out.is_empty() {
            omissions.push(format!("these databases are not imported: {}", listed(&left_out)));
        }
        // The survey has not seen the values that were written after it.
        let mut reduced = BTreeMap::<&str, KeyGroup>::new();
        for ((db, key), loss) in &self.copier.reduced {
            if self.import.is_partial {
                reduced.entry(loss).or_default().add(*db, key);
            } else {
                self.copier
                    .differing
                    .entry((*db, key.clone()))
                    .or_insert_with(|| (*loss).to_owned());
            }
        }
        for (loss, group) in &reduced {
            let addr = &self.import.to.addr;
            omissions.push(format!("{addr} holds only a part of {}", describe_group(loss, group)));
        }
        let taken = used.iter().filter(|size| databases.target_of(size.db).is_some());
        let keys = (taken.map(|size| size.keys).sum(), count(&mut self.copier.target, databases)?);
        let missing = std::mem::take(&mut self.copier.differing).into_iter();
        let missing = missing.map(|((db, key), cause)| {
            let was_listed = self.causes.contains(&cause);
            MissingKey { db, key, cause, was_listed }
        });
        let missing = missing.collect();
        Ok(Outcome { keys, silence: since.elapsed(), reopening: None, missing, omissions })
    }
}
