//! Gossip tags of chat members: group, delivery order, and progress at the end.

use rumormill::{Instant, Member, MetaError, Node};

use rumormill_group::multicast::Order;

use crate::chat::completion::Progress;

const GROUP_TAG: &str = "chat";
pub(crate) const ORDER_TAG: &str = "chat-order";
pub(crate) const END_TAG: &str = "chat-end";

/// Group and delivery order of a member.
#[derive(Clone, Debug)]
pub(crate) struct Tags {
    pub(crate) group: String,
    pub(crate) order: Order,
}

impl Tags {
    pub(crate) fn announce(
        &self,
        node: &mut Node,
        now: Instant,
        word: Option<Progress>,
    ) -> Result<(), MetaError> {
        let own = [(GROUP_TAG, self.group.clone()), (ORDER_TAG, self.order.name().to_owned())];
        let end = word.map(|word| (END_TAG, word.to_string()));
        node.set_tags(now, own.into_iter().chain(end))
    }

    fn is_in_group(&self, member: &Member<'_>) -> bool {
        member.tag(GROUP_TAG) == Some(&self.group)
    }

    /// Returns whether the other member has the same group and order, so that both receive each other's lines.
    pub(crate) fn include(&self, member: &Member<'_>) -> bool {
        self.is_in_group(member) && member.tag(ORDER_TAG) == Some(self.order.name())
    }

    /// Group of another member if the name is similar to this one's, perhaps by a typing error.
    pub(crate) fn similar_group<'a>(&self, member: &Member<'a>) -> Option<&'a str> {
        member
            .tag(GROUP_TAG)
            .filter(|group| *group != self.group && are_similar(group, &self.group))
    }

    /// Delivery order of another member in the same group, if different from this one's.
    pub(crate) fn other_order<'a>(&self, member: &Member<'a>) -> Option<&'a str> {
        let order = member.tag(ORDER_TAG).filter(|order| *order != self.order.name());
        order.filter(|_| self.is_in_group(member))
    }
}

/// Returns whether two names differ only in case, or in at most two neighbouring letters.
fn are_similar(a: &str, b: &str) -> bool {
    let letters = |text: &str| text.trim().to_lowercase().chars().collect::<Vec<_>>();
    let (a, b) = (letters(a), letters(b));
    let same = a.iter().zip(&b).take_while(|(a, b)| a == b).count();
    let (a, b) = (&a[same..], &b[same..]);
    let ending = a.iter().rev().zip(b.iter().rev()).take_while(|(a, b)| a == b).count();
    let rest = a.len().max(b.len()) - ending;
    rest == 0 || rest <= 2 && same + ending > 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_one_typing_error_are_similar() {
        for other in ["Lobby", "loby", "lobbby", "lobyb", "looby", "lobby ", "lobby1"] {
            assert!(are_similar("lobby", other), "{other}");
        }
        for other in ["log", "lobster", "hobbit", ""] {
            assert!(!are_similar("lobby", other), "{other}");
        }
        assert!(!are_similar("a", "b") && are_similar("a", "A"));
    }
}
