//! Named tokens with rules, and the audit log. Every entrance of a node or a cell uses this module.
//!
//! An entrance, such as the HTTP port or the Redis port, does four things for a request:
//!
//! 1. It turns the client's secret into a [`Caller`] with [`Access::authenticate`].
//! 2. It states what the request needs with [`Caller::require`], before it looks at any data. Otherwise the kind of
//!    error could reveal whether a key exists. Lists are filtered with [`Caller::may`] instead.
//! 3. It reports each change with [`Caller::record_change`].
//! 4. It ends a request or a connection that is still open when the token [is revoked](Caller::unless_revoked).
//!
//! | module | content |
//! |---|---|
//! | `rules` | the rules of a token, and the permissions that requests need |
//! | `format` | the text of the access file |
//! | `tokens` | the tokens in force, and their revocation |
//! | `reload` | the access file on disk, reloaded when it changes |
//! | `caller` | a client that has been admitted |
//! | `redis` | the caller of a Redis connection |
//! | `audit` | the audit log |

mod audit;
mod caller;
mod format;
mod redis;
mod reload;
mod rules;
mod tokens;

use core::net::SocketAddr;
use std::sync::Arc;

pub use self::audit::{AuditFormat, AuditLog};
pub use self::caller::{Caller, Denied};
pub use self::format::{FormatError, NewToken};
pub use self::redis::RedisCaller;
pub use self::reload::{AccessFile, AccessFileError, ReadText};
pub use self::rules::{Need, Prefixes, Rules, Scope};
use crate::guard::Password;
use crate::metrics::Metrics;

/// Name of the single token or password, which allows everything. Redis calls its only user so.
pub(crate) const DEFAULT_NAME: &str = "default";

/// The named tokens and the audit log of a server. The default has neither, and clones share both.
#[derive(Clone, Debug, Default)]
pub struct Access {
    file: Option<Arc<AccessFile>>,
    audit: Option<Arc<AuditLog>>,
}

/// Two values are equal if they share their file and their log. Released settings that hold a value can be compared.
impl PartialEq for Access {
    fn eq(&self, other: &Self) -> bool {
        self.file.as_ref().map(Arc::as_ptr) == other.file.as_ref().map(Arc::as_ptr)
            && self.audit.as_ref().map(Arc::as_ptr) == other.audit.as_ref().map(Arc::as_ptr)
    }
}

impl Eq for Access {}

impl Access {
    /// Combines an access file and an audit log.
    #[must_use]
    pub fn new(file: Option<AccessFile>, audit: Option<AuditLog>) -> Self {
        Self { file: file.map(Arc::new), audit: audit.map(Arc::new) }
    }

    /// Returns whether the server has an access file. Every client must then authenticate, even on loopback, because
    /// a client could otherwise escape its rules by leaving out its token.
    #[must_use]
    pub const fn has_rules(&self) -> bool {
        self.file.is_some()
    }

    /// Identifies a client by its `secret`, which is either the entrance's single `password` or a named token. Returns
    /// `None` for any other secret; the entrance must then call [`record_refusal`](Self::record_refusal).
    #[must_use]
    pub fn authenticate(
        &self,
        password: Option<&Password>,
        secret: &[u8],
        addr: Option<SocketAddr>,
    ) -> Option<Caller> {
        let hash = Password::new(secret);
        if password == Some(&hash) {
            return Some(Caller::with_password(addr, self.audit.clone()));
        }
        let token = self.file.as_ref()?.tokens().find(&hash)?;
        Some(Caller::with_token(token, addr, self.audit.clone()))
    }

    /// Admits a client at an entrance that requires no secret from it. Such a client may do everything.
    #[must_use]
    pub fn admit_anonymous(&self, addr: Option<SocketAddr>) -> Caller {
        Caller::anonymous(addr, self.audit.clone())
    }

    /// Returns whether one token with this name still has all of these permissions. This is for work that outlasts its
    /// request, and that must go on when a team replaces its token by another one with the same name.
    #[must_use]
    pub fn name_has(&self, name: &str, needs: &[Need<'_>]) -> bool {
        self.file.as_ref().is_none_or(|file| file.tokens().name_has(name, needs))
    }

    /// Writes to the audit log that a client without a valid secret was refused.
    pub fn record_refusal(&self, addr: Option<SocketAddr>, operation: &str, key: Option<&[u8]>) {
        self.admit_anonymous(addr).record_refusal(operation, key);
    }

    /// Adds the metrics of access control. Without the one about the access file, a revocation that has failed would go unnoticed.
    pub fn add_metrics(&self, metrics: &mut Metrics) {
        let is_failing = self.file.as_ref().is_some_and(|file| file.is_failing());
        let help =
            "1 while the access file cannot be loaded, and the previous tokens stay in force.";
        metrics.add("access_file_failing", help, is_failing.into());
        audit::add_metrics(metrics);
    }

    /// Returns whether the audit log goes to standard output, to which the server must then write nothing else.
    #[must_use]
    pub fn uses_stdout(&self) -> bool {
        self.audit.as_ref().is_some_and(|audit| audit.is_stdout)
    }

    /// Reloads the access file and reopens the audit log, as `SIGHUP` asks. Both happen in the background.
    pub fn reload(&self) {
        self.file.iter().for_each(|file| file.request_reload());
        self.audit.iter().for_each(|audit| audit.request_reopen());
    }

    /// Waits briefly until the audit log is written. Call this before the process exits, or the last lines are lost.
    pub fn flush(&self) {
        self.audit.iter().for_each(|audit| audit.flush());
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{RefUnwindSafe, UnwindSafe};

    use super::*;

    #[test]
    fn released_types_that_hold_the_access_keep_their_auto_traits() {
        const fn assert_auto_traits<T: Send + Sync + UnwindSafe + RefUnwindSafe>() {}
        assert_auto_traits::<Access>();
        assert_auto_traits::<Caller>();
    }
}
