//! Simulation of one epidemic in cycles.
//!
//! Demers et al. 1987 leave some details open. Their figures imply the following:
//!
//! - A cycle is synchronous and judged by the state at its *beginning*. A contact was useful if the other side was
//!   ignorant then, even if another site sent the rumour in the same cycle. A new infective site sends from the next
//!   cycle on.
//! - Push: each infective site contacts one other site. Pull and push-pull: *every* site does, because an ignorant one
//!   cannot know whether there is a rumour to ask for.
//! - Each cycle counts at most once in [`Epidemic::cools`]: as useful, which resets the counter, if any recipient was
//!   ignorant, and otherwise as useless. With push there is one contact per cycle. With pull several sites may ask the
//!   same one, and counting each of them would double the published residue (k = 1).
//! - Traffic includes every copy, whether useful or not.
//!
//! The [`Partner`] rule is not part of the published tables. It excludes recipients: a site that sends on its own
//! initiative draws from the remaining ones, and ignores requests of excluded ones. An omitted copy gives no feedback,
//! and therefore does not change the interest. An ignorant site may ask any other, as it has no rumour with a history.

use rumormill::{Epidemic, Exchange};
use rumormill_sim::Chance;

use super::{Partner, Policy};

/// Result of one epidemic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct EpidemicResult {
    /// Number of sites that never received the rumour.
    pub(super) missed: u32,
    /// Number of copies sent.
    pub(super) sent: u64,
    /// Sum over all sites of the cycle in which they received the rumour. The origin does not count.
    pub(super) arrivals: u64,
    /// Last cycle in which a site received the rumour.
    pub(super) last: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SiteState {
    Ignorant,
    /// Has the rumour and spreads it. Contains the counter for losing interest.
    Infective(u8),
    Removed,
}

/// Usefulness of the copies that a site sent in one cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CycleOutcome {
    None,
    Useless,
    Useful,
}

struct World {
    sites: Vec<SiteState>,
    outcomes: Vec<CycleOutcome>,
    infective: Vec<u32>,
    partner: Partner,
    /// Excluded recipients of each site, ascending. An empty list excludes only the site itself.
    excluded: Vec<Vec<u32>>,
    /// Useful copies of the current cycle. A recipient may occur several times.
    transfers: Vec<Transfer>,
}

#[derive(Clone, Copy, Debug)]
struct Transfer {
    sender: u32,
    recipient: u32,
}

/// Spreads a rumour from one of `sites` until no site is infective.
pub(super) fn spread(policy: Policy, sites: u32, rng: &mut Chance) -> EpidemicResult {
    let Policy { epidemic, partner } = policy;
    let mut world = World::new(sites, partner);
    let mut result =
        EpidemicResult { missed: sites.saturating_sub(1), ..EpidemicResult::default() };
    let mut cycle = 0;
    while !world.infective.is_empty() {
        cycle += 1;
        result.sent += world.contacts(epidemic.exchange, rng);
        world.lose_interest(epidemic, rng);
        let reached = world.infect();
        if reached > 0 {
            result.missed -= reached;
            result.arrivals += u64::from(reached) * u64::from(cycle);
            result.last = cycle;
        }
    }
    result
}

impl World {
    fn new(sites: u32, partner: Partner) -> Self {
        let count = sites as usize;
        let mut sites = vec![SiteState::Ignorant; count];
        sites[0] = SiteState::Infective(0);
        let mut excluded = vec![Vec::new(); count];
        if partner != Partner::Any {
            excluded[0].push(0);
        }
        let outcomes = vec![CycleOutcome::None; count];
        Self { sites, outcomes, infective: vec![0], partner, excluded, transfers: Vec::new() }
    }

    /// Simulates all contacts of a cycle. Returns the number of copies sent.
    fn contacts(&mut self, exchange: Exchange, rng: &mut Chance) -> u64 {
        let mut sent = 0;
        if exchange == Exchange::Push {
            for index in 0..self.infective.len() {
                let site = self.infective[index];
                if let Some(other) = self.random_other(self.excluded(&site), rng) {
                    sent += self.send_copy(site, other);
                }
            }
            return sent;
        }
        for site in 0..u32::try_from(self.sites.len()).unwrap_or(u32::MAX) {
            // A site may ask any other for the rumour.
            let excluded = match exchange {
                Exchange::PushPull => self.excluded(&site),
                Exchange::Push | Exchange::Pull => std::slice::from_ref(&site),
            };
            let Some(other) = self.random_other(excluded, rng) else { continue };
            sent += self.send_copy(other, site);
            if exchange == Exchange::PushPull {
                sent += self.send_copy(site, other);
            }
        }
        sent
    }

    /// Excluded recipients of a site, including itself, ascending.
    fn excluded<'a>(&'a self, site: &'a u32) -> &'a [u32] {
        let excluded = &self.excluded[*site as usize];
        if excluded.is_empty() { std::slice::from_ref(site) } else { excluded }
    }

    /// Draws a random site except the excluded ones, which must be ascending. `None` if there is no other.
    fn random_other(&self, excluded: &[u32], rng: &mut Chance) -> Option<u32> {
        let free = self.sites.len() - excluded.len();
        let nth = (free > 0).then(|| rng.below(free as u64))?;
        let nth = u32::try_from(nth).unwrap_or(u32::MAX);
        Some(excluded.iter().fold(nth, |other, &excluded| other + u32::from(other >= excluded)))
    }

    /// Excludes a recipient of a site from now on.
    fn exclude(&mut self, site: u32, other: u32) {
        let excluded = &mut self.excluded[site as usize];
        if let Err(at) = excluded.binary_search(&other) {
            excluded.insert(at, other);
        }
    }

    /// Sends a copy, if the sender is infective and the recipient not excluded. Returns the number of copies.
    fn send_copy(&mut self, sender: u32, recipient: u32) -> u64 {
        let is_excluded = self.excluded[sender as usize].binary_search(&recipient).is_ok();
        if is_excluded || !matches!(self.sites[sender as usize], SiteState::Infective(_)) {
            return 0;
        }
        if self.partner == Partner::Unsent {
            self.exclude(sender, recipient);
        }
        let is_useful = self.sites[recipient as usize] == SiteState::Ignorant;
        if is_useful {
            self.transfers.push(Transfer { sender, recipient });
        }
        let outcome = &mut self.outcomes[sender as usize];
        *outcome =
            (*outcome).max(if is_useful { CycleOutcome::Useful } else { CycleOutcome::Useless });
        1
    }

    fn lose_interest(&mut self, epidemic: Epidemic, rng: &mut Chance) {
        let Self { sites, outcomes, infective, excluded, .. } = self;
        let count = sites.len();
        infective.retain(|&site| {
            let excluded = &mut excluded[site as usize];
            let outcome = std::mem::replace(&mut outcomes[site as usize], CycleOutcome::None);
            let SiteState::Infective(contacts) = &mut sites[site as usize] else { return false };
            let one_in = |k: u8| rng.below(k.into()) == 0;
            let cools = outcome != CycleOutcome::None
                && epidemic.cools(contacts, outcome == CycleOutcome::Useful, one_in);
            let ends = cools || excluded.len() == count;
            if ends {
                sites[site as usize] = SiteState::Removed;
                *excluded = Vec::new();
            }
            !ends
        });
    }

    /// Makes all recipients infective. Returns the number of new ones.
    fn infect(&mut self) -> u32 {
        let mut reached = 0;
        for Transfer { sender, recipient: site } in std::mem::take(&mut self.transfers) {
            if self.sites[site as usize] == SiteState::Ignorant {
                self.sites[site as usize] = SiteState::Infective(0);
                self.infective.push(site);
                reached += 1;
                if self.partner != Partner::Any {
                    self.exclude(site, site);
                    self.exclude(site, sender);
                }
            }
        }
        reached
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rumormill::Stop;
    use rumormill_sim::Part;

    const COUNTER: Epidemic =
        Epidemic { exchange: Exchange::Push, feedback: true, stop: Stop::Counter(1) };

    fn rng() -> Chance {
        Chance::child(1, Part::Workload)
    }

    /// Result of an epidemic among two sites.
    fn result(epidemic: Epidemic, partner: Partner) -> EpidemicResult {
        spread(Policy { epidemic, partner }, 2, &mut rng())
    }

    fn cycle(world: &mut World, epidemic: Epidemic) -> u32 {
        world.lose_interest(epidemic, &mut rng());
        world.infect()
    }

    #[test]
    fn an_epidemic_among_two_sites_ends_as_computed_by_hand() {
        // Cycle 1 is useful. In cycle 2 both send in vain.
        let told = EpidemicResult { missed: 0, sent: 3, arrivals: 1, last: 1 };
        assert_eq!(result(COUNTER, Partner::Any), told);
        // Pull: in cycle 2 both answer requests in vain.
        let pull = Epidemic { exchange: Exchange::Pull, ..COUNTER };
        assert_eq!(result(pull, Partner::Any), told);
        // Blind: the origin loses interest after its only contact.
        let blind = Epidemic { feedback: false, ..COUNTER };
        assert_eq!(result(blind, Partner::Any), EpidemicResult { sent: 2, ..told });
        // Push-pull: each of the two contacts carries a useful copy.
        let both = Epidemic { exchange: Exchange::PushPull, ..COUNTER };
        assert_eq!(result(both, Partner::Any), EpidemicResult { sent: 6, ..told });
    }

    #[test]
    fn several_copies_to_an_ignorant_site_in_one_cycle_are_all_useful() {
        let mut world = World::new(4, Partner::Any);
        world.sites[1] = SiteState::Infective(0);
        world.infective.push(1);
        assert_eq!(world.send_copy(0, 2) + world.send_copy(1, 2), 2);
        assert_eq!(cycle(&mut world, COUNTER), 1, "one site is reached");
        assert_eq!(world.infective, [0, 1, 2], "and nobody was in vain");
    }

    #[test]
    fn a_new_infective_site_sends_from_the_next_cycle_on() {
        let mut world = World::new(3, Partner::Any);
        world.send_copy(0, 1);
        assert_eq!(world.send_copy(1, 2), 0, "not yet");
        cycle(&mut world, COUNTER);
        assert_eq!(world.send_copy(1, 2), 1);
    }

    #[test]
    fn one_ignorant_recipient_makes_the_cycle_useful() {
        let mut world = World::new(4, Partner::Any);
        let two = Epidemic { stop: Stop::Counter(2), ..COUNTER };
        world.sites[1] = SiteState::Removed;
        world.sites[2] = SiteState::Removed;
        world.send_copy(0, 1);
        world.send_copy(0, 2);
        cycle(&mut world, two);
        assert_eq!(world.sites[0], SiteState::Infective(1), "two in vain in a cycle count once");
        world.send_copy(0, 3);
        world.send_copy(0, 1);
        cycle(&mut world, two);
        assert_eq!(world.sites[0], SiteState::Infective(0), "set back");
        cycle(&mut world, Epidemic { feedback: false, ..COUNTER });
        assert_eq!(
            world.sites[0],
            SiteState::Infective(0),
            "a cycle without contact counts nothing"
        );
    }

    #[test]
    fn a_site_contacts_any_site_except_itself() {
        let (world, mut rng) = (World::new(5, Partner::Any), rng());
        for site in 0..5 {
            let mut others: Vec<u32> =
                (0..200).filter_map(|_| world.random_other(&[site], &mut rng)).collect();
            others.sort_unstable();
            others.dedup();
            assert_eq!(others, (0..5).filter(|&other| other != site).collect::<Vec<_>>());
        }
    }

    #[test]
    fn excluded_sites_are_never_drawn_and_all_others_are_possible() {
        let (world, mut rng) = (World::new(6, Partner::Any), rng());
        for (excluded, free) in [(&[0, 2, 3][..], &[1, 4, 5][..]), (&[4, 5], &[0, 1, 2, 3])] {
            let mut others: Vec<u32> =
                (0..200).filter_map(|_| world.random_other(excluded, &mut rng)).collect();
            others.sort_unstable();
            others.dedup();
            assert_eq!(others, free);
        }
        assert_eq!(world.random_other(&[0, 1, 2, 3, 4, 5], &mut rng), None);
    }

    #[test]
    fn no_copy_goes_back_and_a_site_without_recipients_loses_interest() {
        let once = EpidemicResult { missed: 0, sent: 1, arrivals: 1, last: 1 };
        // The second site has no possible recipient. The first one sends a useless copy.
        assert_eq!(result(COUNTER, Partner::NotBack), EpidemicResult { sent: 2, ..once });
        // No site receives a second copy, so the epidemic ends even if k is never reached.
        let stubborn = Epidemic { stop: Stop::Counter(255), ..COUNTER };
        for exchange in [Exchange::Push, Exchange::Pull, Exchange::PushPull] {
            let told = result(Epidemic { exchange, ..stubborn }, Partner::Unsent);
            assert_eq!(told, once, "{exchange:?}");
        }
    }

    #[test]
    fn only_the_first_of_several_senders_is_excluded() {
        let mut world = World::new(4, Partner::NotBack);
        world.send_copy(0, 1);
        cycle(&mut world, COUNTER);
        assert_eq!(world.send_copy(1, 0), 0, "not back");
        assert_eq!((world.send_copy(1, 2), world.send_copy(0, 2)), (1, 1));
        cycle(&mut world, COUNTER);
        assert_eq!((world.send_copy(2, 1), world.send_copy(2, 0)), (0, 1), "to the second it does");
        assert_eq!(world.send_copy(0, 1), 1, "and again to whom it told before");
    }

    #[test]
    fn omitted_copies_do_not_change_the_interest() {
        let mut world = World::new(4, Partner::Unsent);
        world.send_copy(0, 1);
        cycle(&mut world, COUNTER);
        assert_eq!(world.send_copy(0, 1), 0, "asked once more, it says nothing");
        cycle(&mut world, COUNTER);
        assert_eq!(world.sites[0], SiteState::Infective(0), "and is none the wiser");
    }

    #[test]
    fn unsent_excludes_earlier_recipients_and_senders() {
        for exchange in [Exchange::Push, Exchange::Pull, Exchange::PushPull] {
            let epidemic = Epidemic { exchange, feedback: false, stop: Stop::Counter(9) };
            let (mut world, mut rng) = (World::new(12, Partner::Unsent), rng());
            let (mut sent, mut cycles) = (0, 0);
            let mut transfers = std::collections::BTreeSet::new();
            while !world.infective.is_empty() {
                let before = world.excluded.clone();
                let copies = world.contacts(exchange, &mut rng);
                sent += copies;
                for (sender, (excluded, before)) in world.excluded.iter().zip(&before).enumerate() {
                    let new = excluded.iter().filter(|other| !before.contains(other));
                    transfers.extend(new.map(|&recipient| (sender, recipient)));
                }
                world.lose_interest(epidemic, &mut rng);
                world.infect();
                cycles += 1;
            }
            assert!(cycles > 2 && sent > 11);
            assert_eq!(transfers.len() as u64, sent, "{exchange:?}: each copy goes another way");
        }
    }
}
