//! Closes the connections of revoked tokens. Their commands are refused at once, but an idle client sends none.

use std::time::Duration;

use rumormill::Instant;
use rumormill_mio::Ctl;

use super::Clients;

/// Interval at which the event loop looks for revoked tokens. The thread that reloads the access file cannot wake it.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl Clients {
    /// Returns the time of the next check, if any client can have a token.
    pub(super) fn revocation_check_at(&self) -> Option<Instant> {
        let may_have_tokens = self.shared.access.has_rules() && !self.clients.is_empty();
        may_have_tokens.then_some(self.check_revocations_at)
    }

    pub(super) fn remove_revoked(&mut self, ctl: &mut Ctl<'_>) {
        if self.revocation_check_at().is_none_or(|at| ctl.now() < at) {
            return;
        }
        self.check_revocations_at = ctl.now() + POLL_INTERVAL;
        let revoked = self.clients.values().filter(|client| client.session.caller.is_revoked());
        let revoked: Vec<_> = revoked.map(|client| client.token).collect();
        for token in revoked {
            self.remove(ctl, token);
        }
    }
}
