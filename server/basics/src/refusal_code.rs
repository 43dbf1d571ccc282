//! Codes by which our programs recognise each other's HTTP errors.
//!
//! The text of an error is for people. If a program must act on one particular error, and the status does not single
//! that error out, then the response also has a code in the header [`RefusalCode::HEADER`].
//!
//! Releases up to 0.1.4 neither send nor read codes. So we recognise their errors by phrases, which a command needs
//! to back up such a server, or to say that the server is too old. Our own texts keep those phrases, because programs
//! that were built with those releases still read them.

/// Reason for an HTTP error, in a form for programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RefusalCode {
    /// A node has no such route.
    NoNodeRoute,
    /// A cell's server has no such route.
    NoCellRoute,
    /// A node cannot forward the request, because its cluster has no cell.
    NoCell,
    /// A node is not ready, because none of its seeds has answered.
    NoSeedReached,
    /// A node has not loaded its store or its catalog yet, and has not executed the request.
    Loading,
    /// A cell's server does not know the request's token.
    UnknownToken,
    /// The port accepts only TLS.
    TlsRequired,
    /// The port requires a client certificate.
    CertificateRequired,
    /// A cell's server cannot serve the request, but another server might.
    ServerUnable,
    /// A cell's server has not learned whether the cell has applied the request.
    OutcomeUnknown,
    /// A cell has not applied this copy of a request, and no longer knows the reply to an earlier copy.
    TicketUsedUp,
}

impl RefusalCode {
    /// Name of the response header that has the code.
    pub const HEADER: &'static str = "rumormill-refusal";

    /// Returns the value of the header. A released value must never change.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoNodeRoute => "no-node-route",
            Self::NoCellRoute => "no-cell-route",
            Self::NoCell => "no-cell",
            Self::NoSeedReached => "no-seed-reached",
            Self::Loading => "loading",
            Self::UnknownToken => "unknown-token",
            Self::TlsRequired => "tls-required",
            Self::CertificateRequired => "certificate-required",
            Self::ServerUnable => "server-unable",
            Self::OutcomeUnknown => "outcome-unknown",
            Self::TicketUsedUp => "ticket-used-up",
        }
    }

    /// Returns whether an error response has this reason. The response's `text` counts only if there is no `header`.
    #[must_use]
    pub fn matches(self, header: Option<&[u8]>, text: &str) -> bool {
        match header {
            Some(code) => code == self.name().as_bytes(),
            None => self.released_phrases().iter().any(|phrase| text.contains(phrase)),
        }
    }

    /// Returns the phrases of which releases up to 0.1.4 have one in the text of this error.
    const fn released_phrases(self) -> &'static [&'static str] {
        match self {
            Self::NoNodeRoute => &["this node does not answer that"],
            Self::NoCellRoute => &["is not a route"],
            Self::NoCell => &["the cluster has no cell"],
            Self::NoSeedReached => &["the node has not reached anybody yet"],
            Self::UnknownToken => &["by its address", "token of this server"],
            Self::TlsRequired => &["requires TLS"],
            Self::CertificateRequired => &["requires a client certificate"],
            // Nobody acts on these reasons without their codes.
            Self::Loading | Self::ServerUnable | Self::OutcomeUnknown | Self::TicketUsedUp => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_counts_only_without_a_code() {
        let released = "the cluster has no cell: start one";
        assert!(RefusalCode::NoCell.matches(Some(b"no-cell"), "any other words"));
        assert!(!RefusalCode::NoCell.matches(Some(b"a-future-code"), released));
        assert!(RefusalCode::NoCell.matches(None, released));
        assert!(!RefusalCode::NoCell.matches(None, "any other words"));
    }
}
