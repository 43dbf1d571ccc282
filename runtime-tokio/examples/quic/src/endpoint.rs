//! QUIC endpoints with mutual TLS: both ends of a connection must prove that they have the cluster's private key.

use std::error::Error;
use std::sync::Arc;

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{ClientConfig, Endpoint, ServerConfig};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;

pub type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The name in the cluster's certificate.
pub const SERVER_NAME: &str = "cluster";
/// Maximum size of a member's datagrams. With QUIC's headers, they fit the 1 200 bytes that every QUIC path must carry.
pub const PACKET_SIZE_MAX: usize = 1_150;

/// A certificate with its private key. Anybody who has the key can join the cluster, under any name.
pub struct Credentials {
    pub certificate: CertificateDer<'static>,
    pub key: PrivateKeyDer<'static>,
}

impl Credentials {
    /// Creates the credentials of a new cluster. A real program would read them from files.
    pub fn generate() -> Result<Self> {
        let generated = rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()])?;
        let key = PrivatePkcs8KeyDer::from(generated.signing_key.serialize_der()).into();
        Ok(Self { certificate: generated.cert.der().clone(), key })
    }

    /// Returns a trust store that holds only this certificate.
    pub fn roots(&self) -> Result<Arc<RootCertStore>> {
        let mut roots = RootCertStore::empty();
        roots.add(self.certificate.clone())?;
        Ok(Arc::new(roots))
    }
}

/// Binds an endpoint that presents `own`, and accepts only peers with a certificate from `trusted`.
pub fn bind(own: &Credentials, trusted: Arc<RootCertStore>) -> Result<Endpoint> {
    let chain = vec![own.certificate.clone()];
    #[allow(deprecated, reason = "ring lacks post-quantum algorithms, but is the default of quinn")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    // By default, TLS authenticates only the server. Without this verifier, any client could join the cluster.
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&trusted), Arc::clone(&provider));
    let server = rustls::ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier.build()?)
        .with_single_cert(chain.clone(), own.key.clone_key())?;
    let client = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(trusted)
        .with_client_auth_cert(chain, own.key.clone_key())?;
    let server = ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(server)?));
    let mut endpoint = Endpoint::server(server, "127.0.0.1:0".parse()?)?;
    endpoint.set_default_client_config(ClientConfig::new(Arc::new(QuicClientConfig::try_from(
        client,
    )?)));
    Ok(endpoint)
}
