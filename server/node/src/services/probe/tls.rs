//! TLS for checks. Certificates are verified against the authorities that the system trusts.

use std::sync::{Arc, LazyLock};

use rumormill_lock::tls::{crypto_provider, system_authorities};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

/// Settings of all connections that verify, and of all that do not. Each is built at its first use.
static VERIFYING: LazyLock<Result<Arc<ClientConfig>, Error>> =
    LazyLock::new(|| client_config(false));
static NOT_VERIFYING: LazyLock<Result<Arc<ClientConfig>, Error>> =
    LazyLock::new(|| client_config(true));

/// TLS settings of a check.
#[derive(Clone, Debug, Default)]
pub(in crate::services) struct TlsOptions {
    /// Name that is sent to the server, and expected in its certificate. `None`: the host of the check.
    pub(in crate::services) server_name: Option<String>,
    /// Whether any certificate is accepted.
    pub(in crate::services) skips_verify: bool,
}

impl TlsOptions {
    /// Completes a handshake with `host`. Errors are one line.
    pub(super) async fn connect(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> Result<TlsStream<TcpStream>, String> {
        let name = self.server_name.as_deref().unwrap_or(host);
        let name =
            ServerName::try_from(name.to_owned()).map_err(|error| format!("{name}: {error}"))?;
        let config = if self.skips_verify { &*NOT_VERIFYING } else { &*VERIFYING };
        let connector = TlsConnector::from(config.clone().map_err(|error| error.to_string())?);
        connector.connect(name, stream).await.map_err(|error| {
            match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(Error::InvalidCertificate(_)) => format!(
                    "{error}: name its authority in the node's SSL_CERT_FILE, or set `tls_server_name` or `tls_skip_verify`"
                ),
                _ => format!("TLS: {error}"),
            }
        })
    }
}

fn client_config(skips_verify: bool) -> Result<Arc<ClientConfig>, Error> {
    let provider = crypto_provider();
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()?;
    let builder = if skips_verify {
        builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyCertificate(provider)))
    } else {
        builder.with_root_certificates(system_authorities())
    };
    Ok(Arc::new(builder.with_no_client_auth()))
}

/// Verifier for `tls_skip_verify`. It does not check signatures either: by an unknown key they prove nothing, and
/// self-signed certificates often have a version that the library cannot parse.
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
