//! Parsers for values of flags that both the servers' commands and the experiments take.

use core::fmt::Display;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use rumormill_group::election::Algorithm;

use crate::Mode;

/// List of values in one argument, separated by commas and optional blanks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed<T>(pub Vec<T>);

impl<T> Listed<T> {
    /// Parses each item with `read`, and fails with the message for the first invalid item.
    pub fn read<E: Display>(
        text: &str,
        read: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Self, String> {
        let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
        let items = items.map(|item| read(item).map_err(|error| error.to_string()));
        items.collect::<Result<_, _>>().map(Self)
    }
}

/// Concatenates the values of several lists.
pub fn unlisted<T: Clone>(lists: &[Listed<T>]) -> Vec<T> {
    lists.iter().flat_map(|list| &list.0).cloned().collect()
}

/// Parses a list of modes; `all` stands for all modes.
pub fn modes(text: &str) -> Result<Listed<Mode>, String> {
    if text.trim().eq_ignore_ascii_case("all") {
        return Ok(Listed(Mode::ALL.to_vec()));
    }
    Listed::read(text, str::parse)
}

/// Returns a parser for names of algorithms, with a help text for each.
pub fn algorithm() -> impl TypedValueParser<Value = Algorithm> {
    let names = Algorithm::ALL
        .map(|algorithm| PossibleValue::new(algorithm.name()).help(about(&algorithm)));
    PossibleValuesParser::new(names)
        .try_map(|name| Algorithm::named(&name).ok_or("there is no such algorithm"))
}

const fn about(algorithm: &Algorithm) -> &'static str {
    match algorithm {
        Algorithm::Highest => "The member with the highest name leads. Costs no message",
        Algorithm::Rendezvous { .. } => {
            "Each key has a leader of its own, which all members compute. Costs no message"
        }
        Algorithm::Bully => {
            "A member that misses the leader asks all with higher names, and becomes the leader if none answers"
        }
        Algorithm::Ring => {
            "A message collects names along a ring, and the highest becomes the leader"
        }
        Algorithm::Votes => "A majority agrees: each has one vote per epoch, as in Raft",
        Algorithm::ZooKeeper => {
            "A majority agrees, by ZooKeeper's algorithm: all first choose the same candidate"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_listed_by_name_or_all_at_once() {
        assert_eq!(modes("all"), Ok(Listed(Mode::ALL.to_vec())));
        assert_eq!(modes("Matching, classic"), Ok(Listed(vec![Mode::Matching, Mode::Classic])));
    }
}
