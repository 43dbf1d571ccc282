//! The rules of a token, and the permissions that requests need. A request is denied unless a rule allows it.

/// The kind of name to which a prefix applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Keys of all stores. Locks and Redis' channels count as keys.
    Keys,
    /// Names of services.
    Services,
}

/// The permission that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need<'a> {
    /// Any valid token. This is for what every client must know to connect, such as the leader's address.
    Token,
    /// `metrics` or `operate`. This is for the list of members and the state of a server.
    Status,
    /// `metrics`.
    Metrics,
    /// `operate`.
    Operate,
    /// Reading this name. The permission also covers all names that begin with it, so the empty name stands for all.
    Read(Scope, &'a [u8]),
    /// Changing this name. The permission also covers all names that begin with it, so the empty name stands for all.
    Write(Scope, &'a [u8]),
    /// Reading at least one name. This is for a list, which the entrance must then filter.
    ReadSome(Scope),
    /// Changing at least one name. This is for creating a session, which has no key yet.
    WriteSome(Scope),
    /// Making the node run an HTTP or TCP check.
    NetworkChecks,
}

/// A set of prefixes, searched in logarithmic time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prefixes(
    /// Sorted, and no prefix begins with another one.
    Vec<String>,
);

impl Prefixes {
    /// Creates the set. A prefix that begins with another prefix adds nothing, and is dropped.
    #[must_use]
    pub fn new(mut prefixes: Vec<String>) -> Self {
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, kept| later.starts_with(kept.as_str()));
        Self(prefixes)
    }

    /// Returns whether `name` begins with one of the prefixes. Bytes are compared as they are, so the caller must pass
    /// the decoded name that it will use for the store.
    #[must_use]
    pub fn covers(&self, name: &[u8]) -> bool {
        self.position(name).is_some()
    }

    /// Returns the position of the prefix with which `name` begins.
    pub(super) fn position(&self, name: &[u8]) -> Option<usize> {
        // Everything that sorts between a prefix and a name with that prefix has the prefix too, and so was dropped.
        // This leaves the last prefix that does not sort after the name as the only candidate.
        let end = self.0.partition_point(|prefix| prefix.as_bytes() <= name);
        end.checked_sub(1).filter(|&last| name.starts_with(self.0[last].as_bytes()))
    }

    /// Returns the prefixes in ascending order.
    #[must_use]
    pub fn as_slice(&self) -> &[String] {
        &self.0
    }

    fn includes(&self, other: &Self) -> bool {
        other.0.iter().all(|prefix| self.covers(prefix.as_bytes()))
    }
}

/// The permissions of a token. The default grants nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// Keys that may be read, in addition to `write_keys`.
    pub read_keys: Prefixes,
    /// Keys that may be read and changed.
    pub write_keys: Prefixes,
    /// Services that may be looked up, in addition to `write_services`.
    pub read_services: Prefixes,
    /// Services that may be looked up, registered and deregistered.
    pub write_services: Prefixes,
    /// Whether the token's services must do without HTTP and TCP checks, which the node sends from its own machine.
    pub denies_network_checks: bool,
    /// Whether the token may read metrics.
    pub metrics: bool,
    /// Whether the token may change the cluster: its members, its voters and its encryption keys.
    pub operate: bool,
}

impl Rules {
    /// Returns whether the rules grant what a request needs.
    #[must_use]
    pub fn allow(&self, need: Need<'_>) -> bool {
        match need {
            Need::Token => true,
            Need::Status => self.metrics || self.operate,
            Need::Metrics => self.metrics,
            Need::Operate => self.operate,
            Need::Read(scope, name) => {
                self.writable(scope).covers(name) || self.only_readable(scope).covers(name)
            }
            Need::Write(scope, name) => self.writable(scope).covers(name),
            Need::ReadSome(scope) => {
                !self.writable(scope).0.is_empty() || !self.only_readable(scope).0.is_empty()
            }
            Need::WriteSome(scope) => !self.writable(scope).0.is_empty(),
            Need::NetworkChecks => {
                let may_register = self.operate || !self.write_services.0.is_empty();
                may_register && !self.denies_network_checks
            }
        }
    }

    /// Returns whether these rules grant everything that `other` grants.
    pub(super) fn include(&self, other: &Self) -> bool {
        let includes_scope = |scope| {
            let is_readable = |prefix: &String| self.allow(Need::Read(scope, prefix.as_bytes()));
            self.writable(scope).includes(other.writable(scope))
                && other.only_readable(scope).0.iter().all(is_readable)
        };
        includes_scope(Scope::Keys)
            && includes_scope(Scope::Services)
            && (self.metrics || !other.metrics)
            && (self.operate || !other.operate)
            && (self.allow(Need::NetworkChecks) || !other.allow(Need::NetworkChecks))
    }

    const fn writable(&self, scope: Scope) -> &Prefixes {
        match scope {
            Scope::Keys => &self.write_keys,
            Scope::Services => &self.write_services,
        }
    }

    const fn only_readable(&self, scope: Scope) -> &Prefixes {
        match scope {
            Scope::Keys => &self.read_keys,
            Scope::Services => &self.read_services,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn prefixes(list: &[&str]) -> Prefixes {
        Prefixes::new(list.iter().map(|&prefix| prefix.to_owned()).collect())
    }

    proptest! {
        #[test]
        fn the_search_agrees_with_trying_every_prefix(
            list in vec("[ab/]{0,4}", 0..8),
            name in vec(prop::sample::select(&b"\0/ab\xff"[..]), 0..6),
        ) {
            let expected = list.iter().any(|prefix| name.starts_with(prefix.as_bytes()));
            prop_assert_eq!(Prefixes::new(list).covers(&name), expected);
        }
    }

    #[test]
    fn empty_rules_grant_nothing() {
        for need in [
            Need::Status,
            Need::Metrics,
            Need::Operate,
            Need::Read(Scope::Keys, b""),
            Need::Write(Scope::Services, b"web"),
            Need::ReadSome(Scope::Services),
            Need::WriteSome(Scope::Keys),
            Need::NetworkChecks,
        ] {
            assert!(!Rules::default().allow(need), "{need:?}");
        }
    }

    #[test]
    fn writing_includes_reading_but_no_other_scope() {
        let rules = Rules {
            read_keys: prefixes(&["b/"]),
            write_keys: prefixes(&["a/"]),
            ..Rules::default()
        };
        assert!(rules.allow(Need::Read(Scope::Keys, b"a/1")));
        assert!(rules.allow(Need::Read(Scope::Keys, b"b/1")));
        assert!(!rules.allow(Need::Write(Scope::Keys, b"b/1")));
        assert!(!rules.allow(Need::Write(Scope::Keys, b"a")));
        assert!(!rules.allow(Need::Read(Scope::Services, b"a/1")));
    }

    #[test]
    fn rules_include_others_only_if_nothing_is_taken_away() {
        let reader = Rules { read_keys: prefixes(&["a/x"]), ..Rules::default() };
        let writer = Rules { write_keys: prefixes(&["a/"]), ..Rules::default() };
        let monitor = Rules { metrics: true, ..writer.clone() };
        assert!(writer.include(&reader) && monitor.include(&writer) && reader.include(&reader));
        assert!(!reader.include(&writer) && !writer.include(&monitor));
    }
}
