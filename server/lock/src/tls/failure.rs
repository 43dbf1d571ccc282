//! Messages for failures of TLS that no retry can repair.

use core::error::Error;
use std::io;

use rustls::{AlertDescription as Alert, CertificateError, InvalidMessage};

/// Explains why a connection has failed, and names the fix. Returns `None` unless TLS is the cause, so that `Some` means
/// that a retry at the same server is pointless, and that the server has not processed the request.
///
/// Call this for errors of requests too. In TLS 1.3, a client learns only at its first read that the server has refused
/// its certificate.
#[must_use]
pub fn explain_failure(error: &(dyn Error + 'static)) -> Option<String> {
    let mut cause = error;
    loop {
        if let Some(error) = cause.downcast_ref::<rustls::Error>() {
            return explain(error);
        }
        cause = match cause.downcast_ref::<io::Error>() {
            // The `source` of an I/O error skips the error that it wraps.
            Some(error) => error.get_ref()?,
            None => cause.source()?,
        };
    }
}

fn explain(error: &rustls::Error) -> Option<String> {
    let why = match error {
        rustls::Error::InvalidCertificate(error) => return Some(explain_certificate(error)),
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "this port does not speak TLS: write http:// in place of https://, or start the server with --http-tls-cert"
        }
        rustls::Error::AlertReceived(Alert::CertificateRequired) => {
            "the server requires a client certificate: name one with --client-cert and --client-key"
        }
        rustls::Error::AlertReceived(Alert::CertificateExpired) => {
            "the server refuses the client certificate, which has expired or is not valid yet: renew it, or correct the clock"
        }
        rustls::Error::AlertReceived(
            Alert::UnknownCA
            | Alert::BadCertificate
            | Alert::CertificateUnknown
            | Alert::UnsupportedCertificate
            | Alert::DecryptError,
        ) => {
            "the server refuses the client certificate: use one that an authority in the server's --http-tls-client-ca \
             has issued, and that allows clientAuth"
        }
        rustls::Error::PeerIncompatible(_)
        | rustls::Error::AlertReceived(Alert::ProtocolVersion | Alert::HandshakeFailure) => {
            "the TLS handshake has failed: the server must offer TLS 1.2 or 1.3, and may require a client certificate"
        }
        _ => return None,
    };
    Some(why.to_owned())
}

fn explain_certificate(error: &CertificateError) -> String {
    let why = match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is from an unknown authority: name that authority's certificate as CA file, with --ca-file"
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            &format!(
                "is for another name ({error}): connect by a name in its subjectAltName, or give that name with \
                 --tls-server-name"
            )
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "has expired: renew it, or correct the clock of this machine"
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet: correct the clock of this machine, or of the one that issued it"
        }
        // The library passes this error of its verifier on without a type that could be matched.
        CertificateError::Other(other) if format!("{other:?}").contains("CaUsedAsEndEntity") => {
            "is that of an authority: give the server one with basicConstraints=CA:FALSE"
        }
        _ => &format!(
            "cannot be used ({error}): check it with `openssl x509 -text -in FILE`; it must allow serverAuth"
        ),
    };
    format!("the server's certificate {why}")
}
