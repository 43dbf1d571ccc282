//! Tells the user that a datagram of another memberlist program was not forwarded.

use rumormill::{Channel, Config, Delivery, EventKind};

/// The one warning that a member gives when it first holds back a foreign datagram of an unknown format.
///
/// If such datagrams are broadcasts, the other program now misses some of them, and nothing else would show the cause.
#[derive(Debug, Default)]
pub struct ForeignDatagramWarning {
    is_given: bool,
}

impl ForeignDatagramWarning {
    /// Returns the warning, if the event is the first such datagram.
    pub fn on_event(&mut self, config: &Config, event: &EventKind) -> Option<&'static str> {
        // Our programs send no direct message on channel 0, so such a message comes from another program.
        let is_held_back = matches!(
            event,
            EventKind::Message { channel: Channel::BARE, delivery: Delivery::BestEffort, .. }
        );
        // A user who has set the flag needs no advice. Among Serf's agents, the flag would not forward this datagram either.
        let is_undecided = config.spread_bare.is_none() && !config.serf_intents;
        if self.is_given || !is_held_back || !is_undecided {
            return None;
        }
        self.is_given = true;
        Some(
            "a datagram of another memberlist program has an unknown format, and was not forwarded: if that program \
             broadcasts by gossip and sends no private datagrams, start with --forward-foreign on",
        )
    }
}

#[cfg(test)]
mod tests {
    use rumormill::Sender;

    use super::*;

    fn message(channel: Channel, delivery: Delivery) -> EventKind {
        let from = Sender::Addr("192.0.2.1:7946".parse().unwrap());
        EventKind::Message { from, channel, payload: "secret".into(), delivery }
    }

    #[test]
    fn only_the_first_foreign_datagram_names_the_flag() {
        let mut warning = ForeignDatagramWarning::default();
        let mut on = |event| warning.on_event(&Config::default(), &event);
        assert_eq!(on(message(Channel(1), Delivery::BestEffort)), None);
        assert_eq!(on(message(Channel::BARE, Delivery::Reliable)), None);
        let text = on(message(Channel::BARE, Delivery::BestEffort)).unwrap();
        assert!(text.contains("--forward-foreign on"), "{text}");
        assert_eq!(on(message(Channel::BARE, Delivery::BestEffort)), None);
    }

    #[test]
    fn neither_a_chosen_setting_nor_the_profile_of_serf_warns() {
        let event = message(Channel::BARE, Delivery::BestEffort);
        for config in [Config { spread_bare: Some(false), ..Config::default() }, Config::serf()] {
            assert_eq!(ForeignDatagramWarning::default().on_event(&config, &event), None);
        }
    }
}
