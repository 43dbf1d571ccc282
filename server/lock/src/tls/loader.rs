//! The one loader of certificates, for servers and for clients.
//!
//! Each new connection asks the loader for the present content, and the loader reads a file again if the file has
//! changed. If the new file cannot be used, the previous content stays in force. A certificate and its key are replaced
//! separately, so they may not match for a moment.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::SystemTime;

use rustls::client::ResolvesClientCert;
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{RootCertStore, ServerConfig, SignatureScheme};

use super::crypto_provider;
use super::files::{TlsError, TlsFiles, read_bundle, read_pair, to_roots};

/// The loaders of this process. A port keeps its loader deep inside the TLS library's configuration, so only this list
/// lets a server check all of its certificates for their expiry.
static LOADERS: Mutex<Vec<Weak<Loader>>> = Mutex::new(Vec::new());

/// The files that a loader reads.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Source {
    /// A certificate chain with its private key.
    Identity(TlsFiles),
    /// The certificates of trusted authorities.
    Authorities(PathBuf),
}

/// The content of a loader's files at one time.
#[derive(Debug)]
pub struct Content {
    /// The certificates, in the order of the file.
    pub certs: Vec<CertificateDer<'static>>,
    /// The chain with its key. `None` for authorities.
    pair: Option<Arc<CertifiedKey>>,
}

impl Content {
    /// Returns the certificates as trusted authorities.
    #[must_use]
    pub fn roots(&self) -> RootCertStore {
        to_roots(&self.certs)
    }
}

impl Source {
    /// Returns the file with the certificates.
    #[must_use]
    pub fn path(&self) -> &Path {
        match self {
            Self::Identity(TlsFiles { cert: path, .. }) | Self::Authorities(path) => path,
        }
    }

    fn read(&self) -> Result<Arc<Content>, TlsError> {
        Ok(Arc::new(match self {
            Self::Identity(files) => {
                let pair = read_pair(files)?;
                Content { certs: pair.cert.clone(), pair: Some(Arc::new(pair)) }
            }
            Self::Authorities(path) => Content { certs: read_bundle(path)?, pair: None },
        }))
    }

    /// Returns the modification times of the files. Returns `None` unless all are regular files, because reading a pipe
    /// for a second time could block.
    fn modified_at(&self) -> Option<Vec<SystemTime>> {
        let key = if let Self::Identity(files) = self { Some(&*files.key) } else { None };
        let modified_at =
            |path| fs::metadata(path).ok().filter(fs::Metadata::is_file)?.modified().ok();
        key.into_iter().chain([self.path()]).map(modified_at).collect()
    }
}

/// Certificates from files that may be replaced at any time.
#[derive(Debug)]
pub struct Loader {
    source: Source,
    state: Mutex<LoaderState>,
}

#[derive(Debug)]
struct LoaderState {
    content: Arc<Content>,
    /// Modification times of the files at the last attempt.
    modified_at: Option<Vec<SystemTime>>,
    /// Whether the last attempt has failed. Each connection then tries again, because correcting a file's owner or mode
    /// does not change its modification time.
    has_failed: bool,
}

impl Loader {
    /// Reads the files for the first time.
    ///
    /// # Errors
    ///
    /// [`TlsError`]
    pub fn new(source: Source) -> Result<Arc<Self>, TlsError> {
        let modified_at = source.modified_at();
        let state = LoaderState { content: source.read()?, modified_at, has_failed: false };
        let loader = Arc::new(Self { source, state: Mutex::new(state) });
        let mut loaders = lock(&LOADERS);
        loaders.retain(|other| other.strong_count() > 0);
        loaders.push(Arc::downgrade(&loader));
        Ok(loader)
    }

    /// Returns all loaders that this process uses.
    #[must_use]
    pub fn all() -> Vec<Arc<Self>> {
        lock(&LOADERS).iter().filter_map(Weak::upgrade).collect()
    }

    /// Returns the files of this loader.
    #[must_use]
    pub const fn source(&self) -> &Source {
        &self.source
    }

    /// Returns the present content. It is the same allocation for as long as the files do not change.
    #[must_use]
    pub fn content(&self) -> Arc<Content> {
        let mut state = lock(&self.state);
        let modified_at = self.source.modified_at();
        let is_changed = state.modified_at != modified_at;
        if modified_at.is_some() && (is_changed || state.has_failed) {
            let content = self.source.read();
            state.modified_at = modified_at;
            state.has_failed = content.is_err();
            match content {
                Ok(content) => state.content = content,
                Err(error) if is_changed => {
                    tracing::warn!(%error, "the new certificate cannot be used: the last one stays in force");
                }
                Err(_) => {}
            }
        }
        Arc::clone(&state.content)
    }
}

/// Locks a mutex whose value no panic can leave half changed.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ResolvesServerCert for Loader {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.content().pair.clone()
    }
}

impl ResolvesClientCert for Loader {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.content().pair.clone()
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl TlsFiles {
    /// Loads the files for a port. When the files change, new connections get the new certificate.
    ///
    /// # Errors
    ///
    /// [`TlsError`]
    pub fn read(self) -> Result<Arc<ServerConfig>, TlsError> {
        let builder = ServerConfig::builder_with_provider(crypto_provider());
        let builder = builder.with_safe_default_protocol_versions()?.with_no_client_auth();
        Ok(Arc::new(builder.with_cert_resolver(Loader::new(Source::Identity(self))?)))
    }
}
