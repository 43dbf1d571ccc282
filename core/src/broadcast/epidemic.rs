//! Parameters of rumour mongering, as defined by Demers et al. 1987 §1.4.
//!
//! In rumour mongering, a node that has a new rumour keeps *contacting* other members about it, until a stopping rule
//! makes the node *lose interest*. A contact is *unnecessary* if the other member already had the rumour.
//!
//! The library applies these parameters to the digests that repair lost broadcasts. The study in `kv-demo` applies them
//! to whole simulated epidemics.

/// Parameters of rumour mongering.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct Epidemic {
    /// Direction of an exchange.
    pub exchange: Exchange,
    /// Whether only unnecessary contacts count (*feedback*), or all contacts (*blind*).
    pub feedback: bool,
    /// Condition that ends the interest in a rumour.
    pub stop: Stop,
}

/// Direction in which a contact spreads rumours.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
pub enum Exchange {
    /// The initiator of the contact sends its rumours.
    ///
    /// With this choice, the digests of [`Config::repair`](crate::Config::repair) get no answer, and thus no feedback.
    /// The node then loses interest when the payload expires from its cache.
    Push,
    /// The initiator of the contact asks for rumours.
    Pull,
    /// Both sides exchange rumours.
    PushPull,
}

/// Condition that ends the interest in a rumour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
pub enum Stop {
    /// Stop at the k-th counted contact, 1 to 255. With feedback, a useful contact resets the count.
    Counter(u8),
    /// Stop with probability 1/k at each counted contact; k is 1 to 255.
    Coin(u8),
}

impl Epidemic {
    /// Push-pull with feedback and a counter of three.
    pub const DEFAULT: Self =
        Self { exchange: Exchange::PushPull, feedback: true, stop: Stop::Counter(3) };

    /// Counts a contact, and returns `true` if the node loses interest in the rumour.
    ///
    /// `contacts` is the rumour's counter, which this method updates. `useful` is true if the other member lacked the
    /// rumour. `one_in(k)` must return `true` with probability 1/k.
    pub fn cools(&self, contacts: &mut u8, useful: bool, one_in: impl FnOnce(u8) -> bool) -> bool {
        if self.feedback && useful {
            *contacts = 0;
            return false;
        }
        *contacts = contacts.saturating_add(1);
        match self.stop {
            Stop::Counter(k) => *contacts >= k,
            Stop::Coin(k) => one_in(k),
        }
    }
}

impl Default for Epidemic {
    fn default() -> Self {
        Self::DEFAULT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cooled_after(epidemic: Epidemic, contacts: &[bool], heads_at: usize) -> Option<usize> {
        let mut count = 0;
        contacts
            .iter()
            .enumerate()
            .position(|(nth, &useful)| epidemic.cools(&mut count, useful, |_| nth == heads_at))
    }

    #[test]
    fn feedback_counts_contacts_in_vain_and_begins_anew_after_a_useful_one() {
        let epidemic = Epidemic { stop: Stop::Counter(2), ..Epidemic::DEFAULT };
        assert_eq!(cooled_after(epidemic, &[false, true, false, false], 9), Some(3));
        assert_eq!(cooled_after(epidemic, &[true, true, true], 9), None);
    }

    #[test]
    fn blind_counts_every_contact() {
        let epidemic = Epidemic { feedback: false, stop: Stop::Counter(2), ..Epidemic::DEFAULT };
        assert_eq!(cooled_after(epidemic, &[true, true, false], 9), Some(1));
    }

    #[test]
    fn a_coin_is_tossed_for_contacts_that_count() {
        let coin = Epidemic { stop: Stop::Coin(4), ..Epidemic::DEFAULT };
        assert_eq!(cooled_after(coin, &[false, false, false], 2), Some(2));
        assert_eq!(cooled_after(coin, &[false, true, false], 1), None, "useful: no toss");
        let blind = Epidemic { feedback: false, ..coin };
        assert_eq!(cooled_after(blind, &[false, true, false], 1), Some(1));
    }
}
