//! The PEM files of TLS servers and clients, and the errors about them.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use thiserror::Error;

use super::crypto_provider;
use crate::pem::{restore_lines, to_ascii};

/// Expected contents of the files, as named in errors.
const CERT: &str = "certificate";
const KEY: &str = "private key";

/// PEM files with the certificate chain and the private key of a port or a client.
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
             chain put its own certificate first"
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

impl From<TlsError> for io::Error {
    fn from(error: TlsError) -> Self {
        let kind = match &error {
            TlsError::Missing { .. } => ErrorKind::NotFound,
            TlsError::Unreadable { source, .. } => source.kind(),
            _ => ErrorKind::InvalidData,
        };
        Self::new(kind, error)
    }
}

/// Reads a certificate chain with its private key.
pub(super) fn read_pair(files: &TlsFiles) -> Result<CertifiedKey, TlsError> {
    let certs = read_certificates(&files.cert)?;
    let text = read(&files.key, KEY)?;
    let key = PrivateKeyDer::from_pem_slice(&text).map_err(|_| {
        // Both formats of PEM mark encryption in a header.
        let is_encrypted = text.windows(9).any(|word| word == b"ENCRYPTED");
        let path = files.key.clone();
        if is_encrypted { TlsError::Encrypted(path) } else { TlsError::Other { path, what: KEY } }
    })?;
    let pair = CertifiedKey::from_der(certs, key, &crypto_provider());
    pair.map_err(|source| TlsError::Unfit { files: files.clone(), source })
}

/// Reads the certificates of authorities, of which at least one must be usable.
pub(super) fn read_bundle(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certs = read_certificates(path)?;
    if to_roots(&certs).is_empty() {
        return Err(TlsError::Other { path: path.to_owned(), what: "undamaged certificate" });
    }
    Ok(certs)
}

pub(super) fn to_roots(certs: &[CertificateDer<'static>]) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certs.iter().cloned());
    roots
}

/// Reads a PEM file with the certificates of authorities.
///
/// # Errors
///
/// If the file cannot be read or has no usable certificate. The message names the fix.
pub fn read_authorities(path: &Path) -> io::Result<RootCertStore> {
    Ok(to_roots(&read_bundle(path)?))
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certs = CertificateDer::pem_slice_iter(&read(path, CERT)?).collect::<Result<Vec<_>, _>>();
    let certs = certs.ok().filter(|certs| !certs.is_empty());
    certs.ok_or_else(|| TlsError::Other { path: path.to_owned(), what: CERT })
}

fn read(path: &Path, what: &'static str) -> Result<Vec<u8>, TlsError> {
    let bytes = fs::read(path).map_err(|source| match path.exists() {
        true => TlsError::Unreadable { path: path.to_owned(), source },
        false => TlsError::Missing { what },
    })?;
    // The files are read several times, and a pipe is empty after the first time.
    if bytes.is_empty() && !path.is_file() {
        let source =
            io::Error::other("it is not a regular file: name a file that can be read again");
        return Err(TlsError::Unreadable { path: path.to_owned(), source });
    }
    Ok(restore_lines(&to_ascii(bytes)))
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
