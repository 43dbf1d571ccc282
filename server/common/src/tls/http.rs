//! TLS for an HTTP port, optionally with client certificates.
//!
//! A client without a certificate completes the handshake even where certificates are required, and the HTTP server
//! then refuses everything but the two probes. An orchestrator has no certificate to probe with, and a person gets an
//! error message instead of a closed connection. A certificate from an unknown authority fails the handshake.

use core::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use rumormill_lock::tls::{Content, Loader, Source, crypto_provider};
use rustls::ServerConfig;
use rustls::server::{NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier};

use super::{TlsError, TlsFiles};

/// TLS settings of an HTTP port. Clones share the loaded files, and only clones are equal.
#[derive(Clone)]
pub struct HttpTls {
    /// File with the authorities of client certificates. `None`: clients need no certificate.
    client_ca: Option<Arc<Loader>>,
    loaded: Arc<Mutex<LoadedConfig>>,
}

struct LoadedConfig {
    config: Arc<ServerConfig>,
    /// The authorities with which `config` verifies clients.
    authorities: Option<Arc<Content>>,
}

impl PartialEq for HttpTls {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.loaded, &other.loaded)
    }
}

impl Eq for HttpTls {}

impl fmt::Debug for HttpTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let client_ca = self.client_ca.as_deref().map(Loader::source);
        f.debug_struct("HttpTls").field("client_ca", &client_ca).finish_non_exhaustive()
    }
}

impl HttpTls {
    /// Loads the port's certificate. When the files change, new connections get the new certificate.
    pub fn new(files: TlsFiles) -> Result<Self, TlsError> {
        let loaded = LoadedConfig { config: files.read()?, authorities: None };
        Ok(Self { client_ca: None, loaded: Arc::new(Mutex::new(loaded)) })
    }

    /// Requires client certificates from one of the authorities in a PEM file, which is reloaded when it changes.
    ///
    /// # Errors
    ///
    /// If the file cannot be read or has no certificate. The message names the fix.
    pub fn with_client_ca(self, path: PathBuf) -> io::Result<Self> {
        let loader = Loader::new(Source::Authorities(path))?;
        let authorities = loader.content();
        let config = verifying_config(&authorities, Arc::clone(&self.config().cert_resolver))?;
        let loaded = LoadedConfig { config, authorities: Some(authorities) };
        Ok(Self { client_ca: Some(loader), loaded: Arc::new(Mutex::new(loaded)) })
    }

    /// Returns whether all requests but the probes need a client certificate.
    #[must_use]
    pub const fn requires_client_certificate(&self) -> bool {
        self.client_ca.is_some()
    }

    /// Returns the configuration for a new connection.
    pub(crate) fn config(&self) -> Arc<ServerConfig> {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        // Building the configuration cannot fail, because the loader accepts only a file with a usable authority.
        if let Some(authorities) = self.client_ca.as_deref().map(Loader::content)
            && !loaded.authorities.as_ref().is_some_and(|it| Arc::ptr_eq(it, &authorities))
            && let Ok(config) =
                verifying_config(&authorities, Arc::clone(&loaded.config.cert_resolver))
        {
            *loaded = LoadedConfig { config, authorities: Some(authorities) };
        }
        Arc::clone(&loaded.config)
    }
}

/// Builds a configuration that asks clients for a certificate, and verifies it against these authorities.
fn verifying_config(
    authorities: &Content,
    certificate: Arc<dyn ResolvesServerCert>,
) -> io::Result<Arc<ServerConfig>> {
    let roots = Arc::new(authorities.roots());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, crypto_provider());
    let verifier = verifier.allow_unauthenticated().build().map_err(io::Error::other)?;
    let builder = ServerConfig::builder_with_provider(crypto_provider());
    let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    let mut config = builder.with_client_cert_verifier(verifier).with_cert_resolver(certificate);
    // A resumed session skips the verification, so a client could go on connecting after its certificate has expired.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}
