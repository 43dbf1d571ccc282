//! TLS settings of a client. The commands of `kv-demo`, and nodes that forward to a cell, use them too.

mod failure;
mod files;
mod loader;

use core::fmt;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

pub use self::failure::explain_failure;
pub use self::files::{TlsError, TlsFiles, read_authorities};
use self::loader::lock;
pub use self::loader::{Content, Loader, Source};

/// TLS settings of a [`Client`](crate::Client). By default the client trusts the authorities of the system, and has no
/// certificate of its own. The server's certificate is always verified.
///
/// ```no_run
/// use rumormill_lock::{Client, Tls};
///
/// let tls = Tls::default()
///     .with_ca_file("/etc/backup/ca.pem")?
///     .with_client_certificate("/etc/backup/client.pem", "/etc/backup/client.key")?
///     .with_server_name("cell.example.org")?;
/// let client = Client::new(["https://10.0.0.1:8500", "https://10.0.0.2:8500"])
///     .with_tls(tls)
///     .with_token_file("/etc/backup/token")?;
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Default)]
pub struct Tls {
    /// The CA file. `None`: the authorities of the system.
    authorities: Option<Arc<Loader>>,
    certificate: Option<Arc<Loader>>,
    server_name: Option<ServerName<'static>>,
    /// Built for the first connection, because loading the authorities of the system takes time and memory.
    config: Arc<Mutex<Option<BuiltConfig>>>,
}

/// A configuration, and the content of the CA file from which it was built.
struct BuiltConfig {
    config: Arc<ClientConfig>,
    authorities: Option<Arc<Content>>,
}

// The trait objects of rustls lack these traits. No panic can leave the settings half changed.
impl std::panic::UnwindSafe for Tls {}
impl std::panic::RefUnwindSafe for Tls {}

/// Settings are equal if they name the same files and the same server.
impl PartialEq for Tls {
    fn eq(&self, other: &Self) -> bool {
        self.files() == other.files() && self.server_name == other.server_name
    }
}

impl Eq for Tls {}

/// Shows the names of the files, and not their content.
impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tls").field(&self.files()).field(&self.server_name).finish()
    }
}

impl Tls {
    /// Trusts only the authorities in this PEM file, instead of those of the system. When the file changes, new
    /// connections trust the new authorities.
    ///
    /// # Errors
    ///
    /// If the file cannot be read or has no certificate. The message names the fix.
    pub fn with_ca_file(self, path: impl AsRef<Path>) -> io::Result<Self> {
        let authorities = Loader::new(Source::Authorities(path.as_ref().to_owned()))?;
        Ok(Self { authorities: Some(authorities), config: Arc::default(), ..self })
    }

    /// Presents the certificate chain and private key in these PEM files to servers that ask for a certificate. When
    /// the files change, new connections use the new certificate. If the new files cannot be used, the client goes on
    /// presenting the previous certificate, and reports no error until a server refuses that certificate.
    ///
    /// # Errors
    ///
    /// If a file cannot be read, or if the key is not that of the certificate. The message names the fix.
    pub fn with_client_certificate(
        self,
        cert: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> io::Result<Self> {
        let files = TlsFiles { cert: cert.as_ref().into(), key: key.as_ref().into() };
        let certificate = Loader::new(Source::Identity(files))?;
        Ok(Self { certificate: Some(certificate), config: Arc::default(), ..self })
    }

    /// Expects this name in the certificates of all servers, instead of the host in each server's address.
    ///
    /// # Errors
    ///
    /// If the text is neither a host name nor an IP address.
    pub fn with_server_name(self, name: &str) -> io::Result<Self> {
        Ok(Self { server_name: Some(parse_name(name)?), ..self })
    }

    /// Completes a handshake with `host`. [`explain_failure`] explains the errors.
    pub async fn connect(&self, host: &str, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        TlsConnector::from(self.config()?).connect(self.expected_name(host)?, stream).await
    }

    /// Like [`connect`](Self::connect), for a blocking stream.
    pub fn connect_blocking<S: Read + Write>(
        &self,
        host: &str,
        mut stream: S,
    ) -> io::Result<StreamOwned<ClientConnection, S>> {
        let connection = ClientConnection::new(self.config()?, self.expected_name(host)?);
        let mut connection = connection.map_err(io::Error::other)?;
        connection.complete_io(&mut stream)?;
        Ok(StreamOwned::new(connection, stream))
    }

    fn files(&self) -> [Option<&Source>; 2] {
        [&self.authorities, &self.certificate].map(|loader| loader.as_deref().map(Loader::source))
    }

    fn expected_name(&self, host: &str) -> io::Result<ServerName<'static>> {
        self.server_name.clone().map_or_else(|| parse_name(host), Ok)
    }

    fn config(&self) -> io::Result<Arc<ClientConfig>> {
        let authorities = self.authorities.as_deref().map(Loader::content);
        let is_current = |built: &&BuiltConfig| {
            built.authorities.as_ref().map(Arc::as_ptr) == authorities.as_ref().map(Arc::as_ptr)
        };
        let mut built = lock(&self.config);
        if let Some(built) = built.as_ref().filter(is_current) {
            return Ok(Arc::clone(&built.config));
        }
        // A new configuration has a new session cache, so no session with a server of a removed authority is resumed.
        let config = self.build_config(authorities.as_deref()).map_err(io::Error::other)?;
        *built = Some(BuiltConfig { config: Arc::clone(&config), authorities });
        Ok(config)
    }

    fn build_config(
        &self,
        authorities: Option<&Content>,
    ) -> Result<Arc<ClientConfig>, rustls::Error> {
        let builder = ClientConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(authorities.map_or_else(system_authorities, Content::roots));
        Ok(Arc::new(match self.certificate.clone() {
            Some(certificate) => builder.with_client_cert_resolver(certificate),
            None => builder.with_no_client_auth(),
        }))
    }
}

/// Returns the cryptography of all TLS connections.
#[must_use]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    #[expect(
        deprecated,
        reason = "it lacks post-quantum algorithms; aws-lc has them, and ten times as much C"
    )]
    let provider = ring::default_provider();
    Arc::new(provider)
}

/// Loads the authorities that the system trusts.
#[must_use]
pub fn system_authorities() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}

/// Parses a host name or an IP address, which may be in brackets.
fn parse_name(host: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(|_| {
        let why = format!(
            "no certificate can have the name {host:?}: give a host name or an IP address, without a port"
        );
        io::Error::new(io::ErrorKind::InvalidInput, why)
    })
}
