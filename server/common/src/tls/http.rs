//! TLS for an HTTP port, optionally with client certificates.
//!
//! A client without a certificate completes the handshake even where certificates are required, and the HTTP server
//! then refuses everything but the two probes. An orchestrator has no certificate to probe with, and a person gets an
//! error message instead of a closed connection. A certificate from an unknown authority fails the handshake.

use core::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use rumormill_lock::tls::{crypto_provider, read_authorities};
use rustls::ServerConfig;
use rustls::server::{ResolvesServerCert, WebPkiClientVerifier};

use super::{TlsError, TlsFiles};

/// TLS settings of an HTTP port. Clones share the loaded files, and only clones are equal.
#[derive(Clone)]
pub struct HttpTls {
    /// File with the authorities of client certificates. `None`: clients need no certificate.
    client_ca: Option<PathBuf>,
    loaded: Arc<Mutex<LoadedConfig>>,
}

struct LoadedConfig {
    config: Arc<ServerConfig>,
    /// Modification time of the authorities' file when it was loaded.
    loaded_at: Option<SystemTime>,
    /// Modification time of the authorities' file when it last failed to load, so that each failure is logged once.
    failed_at: Option<SystemTime>,
}

impl PartialEq for HttpTls {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.loaded, &other.loaded)
    }
}

impl Eq for HttpTls {}

impl fmt::Debug for HttpTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpTls").field("client_ca", &self.client_ca).finish_non_exhaustive()
    }
}

impl HttpTls {
    /// Loads the port's certificate. When the files change, new connections get the new certificate.
    ///
    /// # Errors
    ///
    /// [`TlsError`]
    pub fn new(files: TlsFiles) -> Result<Self, TlsError> {
        let loaded = LoadedConfig { config: files.read()?, loaded_at: None, failed_at: None };
        Ok(Self { client_ca: None, loaded: Arc::new(Mutex::new(loaded)) })
    }

    /// Requires client certificates from one of the authorities in a PEM file, which is reloaded when it changes.
    ///
    /// # Errors
    ///
    /// If the file cannot be read or has no certificate. The message names the fix.
    pub fn with_client_ca(self, path: PathBuf) -> io::Result<Self> {
        let loaded_at = modified_at(&path);
        let config = verifying_config(&path, Arc::clone(&self.config().cert_resolver))?;
        let loaded = LoadedConfig { config, loaded_at, failed_at: None };
        Ok(Self { client_ca: Some(path), loaded: Arc::new(Mutex::new(loaded)) })
    }

    /// Returns whether all requests but the probes need a client certificate.
    #[must_use]
    pub const fn requires_client_certificate(&self) -> bool {
        self.client_ca.is_some()
    }

    /// Returns the configuration for a new connection.
    pub(crate) fn config(&self) -> Arc<ServerConfig> {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(path) = &self.client_ca
            && let modified_at = modified_at(path)
            && modified_at != loaded.loaded_at
        {
            // A new configuration has a new session cache, so a client of a removed authority cannot resume a session.
            match verifying_config(path, Arc::clone(&loaded.config.cert_resolver)) {
                Ok(config) => (loaded.config, loaded.loaded_at) = (config, modified_at),
                Err(error) if loaded.failed_at != modified_at => {
                    loaded.failed_at = modified_at;
                    tracing::warn!(%error, "the new --http-tls-client-ca cannot be used: the last one stays in force");
                }
                Err(_) => {}
            }
        }
        Arc::clone(&loaded.config)
    }
}

fn modified_at(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|it| it.modified()).ok()
}

/// Builds a configuration that asks clients for a certificate, and verifies it against the authorities in a file.
fn verifying_config(
    client_ca: &Path,
    certificate: Arc<dyn ResolvesServerCert>,
) -> io::Result<Arc<ServerConfig>> {
    let roots = Arc::new(read_authorities(client_ca)?);
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, crypto_provider());
    let verifier = verifier.allow_unauthenticated().build().map_err(io::Error::other)?;
    let builder = ServerConfig::builder_with_provider(crypto_provider());
    let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    Ok(Arc::new(builder.with_client_cert_verifier(verifier).with_cert_resolver(certificate)))
}
