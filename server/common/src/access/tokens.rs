//! The tokens in force, and their revocation.
//!
//! Suppose a client watches `billing/` with the token A while the access file is reloaded. If A's entry is unchanged or
//! grants more than before, the watch goes on, and the client's next command already has the new rules. If the entry is
//! gone or grants less, A is revoked and the watch ends, because the watch was admitted under rules that no longer hold.
//! A client whose entry only grants less can authenticate again at once.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use tokio::sync::Notify;

use super::format::Entry;
use super::rules::{Need, Rules};
use crate::guard::Password;

/// A named token, shared by all requests and connections that have authenticated with it.
#[derive(Debug)]
pub(super) struct Token {
    pub(super) name: String,
    rules: RwLock<Arc<Rules>>,
    is_revoked: AtomicBool,
    on_revoke: Notify,
}

impl Token {
    pub(super) fn new(name: String, rules: Rules) -> Self {
        let rules = RwLock::new(Arc::new(rules));
        Self { name, rules, is_revoked: AtomicBool::new(false), on_revoke: Notify::new() }
    }

    /// Returns the current rules. A revoked token grants nothing.
    pub(super) fn rules(&self) -> Arc<Rules> {
        Arc::clone(&self.rules.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn set_rules(&self, rules: Rules) {
        *self.rules.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(rules);
    }

    pub(super) fn is_revoked(&self) -> bool {
        self.is_revoked.load(Ordering::SeqCst)
    }

    pub(super) async fn wait_until_revoked(&self) {
        // The future is created before the check, so that a revocation between the two is not missed.
        let notified = self.on_revoke.notified();
        if !self.is_revoked() {
            notified.await;
        }
    }

    fn revoke(&self) {
        self.is_revoked.store(true, Ordering::SeqCst);
        self.set_rules(Rules::default());
        self.on_revoke.notify_waiters();
    }
}

/// The tokens of a server, by their hashes.
#[derive(Debug, Default)]
pub(super) struct Tokens {
    by_hash: RwLock<BTreeMap<Password, Arc<Token>>>,
}

impl Tokens {
    /// Looks up a token. The time of the lookup can reveal only parts of hashes, which do not lead to a token.
    pub(super) fn find(&self, hash: &Password) -> Option<Arc<Token>> {
        self.by_hash.read().unwrap_or_else(PoisonError::into_inner).get(hash).cloned()
    }

    /// Returns whether a token with this name has all of these permissions.
    pub(super) fn name_has(&self, name: &str, needs: &[Need<'_>]) -> bool {
        let by_hash = self.by_hash.read().unwrap_or_else(PoisonError::into_inner);
        by_hash
            .values()
            .any(|token| token.name == name && needs.iter().all(|need| token.rules().allow(*need)))
    }

    /// Puts `entries` in force in one step, so that a token that stays valid is never missing. Returns the number of
    /// tokens that were revoked.
    pub(super) fn replace(&self, entries: Vec<Entry>) -> usize {
        let mut by_hash = self.by_hash.write().unwrap_or_else(PoisonError::into_inner);
        let mut previous = core::mem::take(&mut *by_hash);
        for Entry { name, hash, rules } in entries {
            let goes_on = |token: &&Arc<Token>| token.name == name && rules.include(&token.rules());
            let token = match previous.get(&hash).filter(goes_on).cloned() {
                Some(token) => {
                    previous.remove(&hash);
                    token.set_rules(rules);
                    token
                }
                None => Arc::new(Token::new(name, rules)),
            };
            by_hash.insert(hash, token);
        }
        previous.values().for_each(|token| token.revoke());
        previous.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{Prefixes, Scope};

    fn entry(name: &str, prefix: &str) -> Entry {
        let rules =
            Rules { write_keys: Prefixes::new(vec![prefix.to_owned()]), ..Rules::default() };
        Entry { name: name.to_owned(), hash: Password::new(name.as_bytes()), rules }
    }

    #[tokio::test]
    async fn only_tokens_that_lose_a_permission_are_revoked() {
        let names = ["same", "wider", "narrower", "gone"];
        let tokens = Tokens::default();
        tokens.replace(names.map(|name| entry(name, "a/")).into());
        let find = |name: &str| tokens.find(&Password::new(name.as_bytes()));
        let [same, wider, narrower, gone] = names.map(|name| find(name).unwrap());

        let reload = async {
            tokens.replace(vec![entry("same", "a/"), entry("wider", ""), entry("narrower", "a/b")])
        };
        let ((), revoked) = tokio::join!(gone.wait_until_revoked(), reload);

        assert_eq!(revoked, 2);
        assert!(!same.is_revoked() && !wider.is_revoked());
        assert!(wider.rules().allow(Need::Write(Scope::Keys, b"b")));
        assert!(narrower.is_revoked() && !narrower.rules().allow(Need::ReadSome(Scope::Keys)));
        assert!(find("narrower").is_some_and(|token| !token.is_revoked()));
        assert!(find("gone").is_none());
    }
}
