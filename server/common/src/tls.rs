//! TLS for ports: a certificate with its key, reloaded when the files change.

mod http;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use rumormill_lock::pem::{restore_lines, to_ascii};
use rumormill_lock::tls::crypto_provider;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
pub use rustls::{ServerConfig, ServerConnection};
use thiserror::Error;

pub use self::http::HttpTls;

/// First byte of a TLS connection: the record type of the handshake.
const HANDSHAKE: u8 = 22;

/// Expected contents of the files, as named in errors.
const CERT: &str = "certificate";
const KEY: &str = "private key";

/// Error for clients that connect without TLS.
pub const TLS_REQUIRED: &str =
    "this port takes TLS alone: write rediss:// in place of redis://, or give redis-cli --tls";

/// Returns whether the first byte of a connection begins a TLS handshake.
#[must_use]
pub const fn is_tls_handshake(first: u8) -> bool {
    first == HANDSHAKE
}

/// PEM files with the certificate chain and the private key of a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// File with the certificate chain.
    pub cert: PathBuf,
    /// File with the private key.
    pub key: PathBuf,
}

/// Reason why the files cannot be used, in a line that names the fix.
#[derive(Debug, Error)]
pub enum TlsError {
    /// A file does not exist.
    ///
    /// The error omits the path on purpose. Some users pass the private key's text instead of its path, and the error
    /// would then leak the key into the service manager's log.
    #[error("there is no such file for the {what}: name the file that has it, and not its text")]
    Missing {
        /// Expected content.
        what: &'static str,
    },
    /// A file cannot be read.
    #[error("{} cannot be read ({source})", path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// I/O error of the system.
        source: io::Error,
    },
    /// A file has other content.
    #[error("{} has no {what} in PEM: name the file that begins with -----BEGIN, or convert DER and PKCS #12 with openssl", path.display())]
    Other {
        /// Path of the file.
        path: PathBuf,
        /// Expected content.
        what: &'static str,
    },
    /// The private key is encrypted.
    #[error(
        "the key in {} has a passphrase, which cannot be entered here: write it without one, by `openssl pkey -in FILE -out NEW`",
        .0.display()
    )]
    Encrypted(PathBuf),
    /// The key does not belong to the certificate, or the TLS library cannot use one of them.
    #[error("{} ({source})", explain_refusal(files, source))]
    Unfit {
        /// Both files.
        files: TlsFiles,
        /// Error of the TLS library.
        source: rustls::Error,
    },
    /// The TLS library refuses its own defaults. This never happens.
    #[error(transparent)]
    Settings(#[from] rustls::Error),
}

/// Says why the TLS library has refused a certificate with its key, and names the fix.
fn explain_refusal(files: &TlsFiles, error: &rustls::Error) -> String {
    let (cert, key) = (files.cert.display(), files.key.display());
    match error {
        rustls::Error::InconsistentKeys(_) => format!(
            "the key in {key} is not that of the certificate in {cert}: name two files that were made together, and in a \
             chain put the server's own certificate first"
        ),
        // The library passes this error of its parser on without a type that could be matched.
        rustls::Error::InvalidCertificate(why)
            if format!("{why:?}").contains("UnsupportedCertVersion") =>
        {
            format!(
                "the certificate in {cert} is not of X.509 version 3: issue it again with an extension, such as subjectAltName"
            )
        }
        rustls::Error::InvalidCertificate(_) => {
            format!(
                "the certificate in {cert} is damaged or cannot be used: check it with `openssl x509 -text -in FILE`"
            )
        }
        _ => format!(
            "the key in {key} is damaged or of an unsupported kind: use RSA with 2048 to 4096 bits, ECDSA with P-256 or \
             P-384, or Ed25519"
        ),
    }
}

impl TlsFiles {
    /// Loads the files. When the files change, new connections get the new certificate.
    ///
    /// # Errors
    ///
    /// [`TlsError`]
    pub fn read(self) -> Result<Arc<ServerConfig>, TlsError> {
        let provider = crypto_provider();
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
        let builder = builder.with_safe_default_protocol_versions()?.with_no_client_auth();
        let modified_at = self.modified_at();
        let pair = Arc::new(self.load_pair(&provider)?);
        let loaded = LoadedCertificate { pair, modified_at, has_failed: false };
        let reloader = CertificateReloader { files: self, provider, loaded: Mutex::new(loaded) };
        Ok(Arc::new(builder.with_cert_resolver(Arc::new(reloader))))
    }

    fn load_pair(&self, provider: &CryptoProvider) -> Result<CertifiedKey, TlsError> {
        let not_pem = |path: &Path, what| TlsError::Other { path: path.to_owned(), what };
        let certs =
            CertificateDer::pem_slice_iter(&read(&self.cert, CERT)?).collect::<Result<Vec<_>, _>>();
        let certs = certs.ok().filter(|certs| !certs.is_empty());
        let certs = certs.ok_or_else(|| not_pem(&self.cert, CERT))?;
        let text = read(&self.key, KEY)?;
        let key = PrivateKeyDer::from_pem_slice(&text).map_err(|_| {
            // Both formats of PEM mark encryption in a header.
            let is_encrypted = text.windows(9).any(|word| word == b"ENCRYPTED");
            if is_encrypted {
                TlsError::Encrypted(self.key.clone())
            } else {
                not_pem(&self.key, KEY)
            }
        })?;
        let pair = CertifiedKey::from_der(certs, key, provider);
        pair.map_err(|source| TlsError::Unfit { files: self.clone(), source })
    }

    /// Modification times of the files.
    fn modified_at(&self) -> [Option<SystemTime>; 2] {
        [&self.cert, &self.key].map(|path| fs::metadata(path).and_then(|it| it.modified()).ok())
    }
}

fn read(path: &Path, what: &'static str) -> Result<Vec<u8>, TlsError> {
    let bytes = fs::read(path).map_err(|source| match path.exists() {
        true => TlsError::Unreadable { path: path.to_owned(), source },
        false => TlsError::Missing { what },
    })?;
    Ok(restore_lines(&to_ascii(bytes)))
}

/// The certificate that clients get, and the outcome of the last attempt to load the files.
#[derive(Debug)]
struct LoadedCertificate {
    pair: Arc<CertifiedKey>,
    /// Modification times of the files at the last attempt.
    modified_at: [Option<SystemTime>; 2],
    /// Whether the last attempt has failed. Each connection then tries again, because correcting a file's owner or mode
    /// does not change its modification time.
    has_failed: bool,
}

/// Provides each new connection with the current certificate, reloading changed files.
#[derive(Debug)]
struct CertificateReloader {
    files: TlsFiles,
    provider: Arc<CryptoProvider>,
    loaded: Mutex<LoadedCertificate>,
}

impl ResolvesServerCert for CertificateReloader {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let modified_at = self.files.modified_at();
        let is_changed = loaded.modified_at != modified_at;
        if is_changed || loaded.has_failed {
            let pair = self.files.load_pair(&self.provider);
            (loaded.modified_at, loaded.has_failed) = (modified_at, pair.is_err());
            match pair {
                Ok(pair) => loaded.pair = Arc::new(pair),
                // The files are replaced separately, so they may not match for a moment.
                Err(error) if is_changed => {
                    tracing::warn!(%error, "the new certificate cannot be used: clients still get the last one");
                }
                Err(_) => {}
            }
        }
        Some(Arc::clone(&loaded.pair))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pem_files_may_be_utf16_or_have_a_byte_order_mark() {
        let text = "-----BEGIN";
        let utf16 = |unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
            "\u{feff}-----BEGIN".encode_utf16().flat_map(unit).collect()
        };
        for bytes in [
            text.into(),
            format!("\u{feff}{text}").into_bytes(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(to_ascii(bytes), text.as_bytes());
        }
    }

    #[test]
    fn pem_files_may_have_lost_their_lines() {
        let block = "-----BEGIN CERTIFICATE-----\nAQID\nBAUG\n-----END CERTIFICATE-----\n";
        let chain = format!("Bag Attributes\n  friendlyName: a\n{block}{block}");
        for line_end in ["\n", "\n    ", " ", "\\n", "\\r\\n", ""] {
            let text = restore_lines(chain.replace('\n', line_end).as_bytes());
            let certs = CertificateDer::pem_slice_iter(&text).map(|cert| cert.unwrap().to_vec());
            assert_eq!(certs.collect::<Vec<_>>(), [[1, 2, 3, 4, 5, 6]; 2], "{line_end:?}");
        }
    }

    #[test]
    fn an_encrypted_key_has_an_error_of_its_own() {
        let path = std::env::temp_dir().join(format!("rumormill-key-{}.pem", std::process::id()));
        let pem = |name: &str| format!("-----BEGIN {name}-----\nAAAA\n-----END {name}-----\n");
        fs::write(&path, pem("CERTIFICATE") + &pem("ENCRYPTED PRIVATE KEY")).unwrap();
        let refused = TlsFiles { cert: path.clone(), key: path.clone() }.read().unwrap_err();
        fs::remove_file(&path).unwrap();
        assert!(refused.to_string().contains("has a passphrase"), "{refused}");
    }

    #[test]
    fn a_key_passed_instead_of_a_path_is_not_shown() {
        let body = "MIGHAgEAMBMGByqGSM49AgEG/CCqGSM49AwEHBG0wawIBAQQg".repeat(40);
        let text = format!("-----BEGIN PRIVATE KEY-----\n{body}\n-----END PRIVATE KEY-----");
        for key in [&text, &body, &body[..60]] {
            let refused = read(Path::new(key), KEY).unwrap_err().to_string();
            assert!(refused.contains(KEY) && !refused.contains("MIGH"), "{refused}");
        }
    }
}
