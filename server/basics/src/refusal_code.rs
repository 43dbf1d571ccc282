//! Codes by which our programs recognise each other's HTTP errors.
//!
//! The text of an error is for people. If a program must act on one particular error, and the status does not single
//! that error out, then the response also has a code in the header [`RefusalCode::HEADER`].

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
    /// A write has not been acknowledged, but may still take effect.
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

    /// Returns whether a response with this value of the [header](Self::HEADER) has this reason.
    #[must_use]
    pub fn matches(self, header: Option<&[u8]>) -> bool {
        header == Some(self.name().as_bytes())
    }
}
