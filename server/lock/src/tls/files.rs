//! The PEM files of TLS servers and clients, and the errors about them.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use thiserror::Error;

use super::crypto_provider;
use crate::text_file;

/// Expected contents of the files, as named in errors.
const CERT: &str = "certificate";
const KEY: &str = "private key";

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
    #[error("{} has no {what} in PEM: name the file that begins with -----BEGIN, without indentation, or convert DER and PKCS #12 with openssl", path.display())]
    Other {
        /// Path of the file.
        path: PathBuf,
        /// Expected content.
        what: &'static str,
    },
    /// A block of PEM is malformed. The parser's own message is left out, because it can quote a private key.
    #[error("{}, line {line}: the {what} is not valid PEM: keep the line breaks as openssl writes them, with -----BEGIN and -----END on lines of their own", path.display())]
    Malformed {
        /// Path of the file.
        path: PathBuf,
        /// Expected content.
        what: &'static str,
        /// The line at which the parser gave up, counted from 1.
        line: usize,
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
    let key = parse::<PrivateKeyDer<'_>>(&files.key, KEY, &text).map_err(|error| {
        // Both formats of PEM mark encryption in a header.
        let is_encrypted = text.windows(9).any(|word| word == b"ENCRYPTED");
        if is_encrypted { TlsError::Encrypted(files.key.clone()) } else { error }
    });
    let key = key?.swap_remove(0);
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
    parse(path, CERT, &read(path, CERT)?)
}

/// Parses all blocks of one kind, of which there must be at least one.
fn parse<T: PemObject>(path: &Path, what: &'static str, text: &[u8]) -> Result<Vec<T>, TlsError> {
    let (path, mut rest) = (path.to_owned(), text);
    match T::pem_reader_iter(&mut rest).collect::<Result<Vec<_>, _>>() {
        Ok(blocks) if blocks.is_empty() => Err(TlsError::Other { path, what }),
        Ok(blocks) => Ok(blocks),
        Err(_) => {
            let parsed = &text[..text.len() - rest.len()];
            let line = parsed.split_inclusive(|byte| *byte == b'\n').count();
            Err(TlsError::Malformed { path, what, line })
        }
    }
}

fn read(path: &Path, what: &'static str) -> Result<Vec<u8>, TlsError> {
    let bytes = text_file::read(path).map_err(|source| match path.exists() {
        true => TlsError::Unreadable { path: path.to_owned(), source },
        false => TlsError::Missing { what },
    })?;
    // The files are read several times, and a pipe is empty after the first time.
    if bytes.is_empty() && !path.is_file() {
        let source =
            io::Error::other("it is not a regular file: name a file that can be read again");
        return Err(TlsError::Unreadable { path: path.to_owned(), source });
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const BLOCK: &str = "-----BEGIN CERTIFICATE-----\nAQID\nBAUG\n-----END CERTIFICATE-----\n";

    #[test]
    fn pem_files_may_have_a_byte_order_mark() {
        let path = std::env::temp_dir().join(format!("rumormill-mark-{}.pem", std::process::id()));
        let marked = format!("\u{feff}{}", BLOCK.replace('\n', "\r\n"));
        let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect();
        for bytes in [marked.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
        {
            fs::write(&path, bytes).unwrap();
            assert_eq!(*read_certificates(&path).unwrap()[0], [1, 2, 3, 4, 5, 6]);
        }
        fs::remove_file(&path).unwrap();
    }

    #[test]
    fn pem_that_has_lost_its_lines_is_refused_without_its_text() {
        let refuse = |text: &str| {
            let parsed = parse::<CertificateDer<'_>>(Path::new("a.pem"), CERT, text.as_bytes());
            parsed.unwrap_err().to_string()
        };
        for line_end in [" ", "\\n", ""] {
            let refusal = refuse(&format!("{BLOCK}{}", BLOCK.replace('\n', line_end)));
            assert!(
                refusal.starts_with("a.pem, line 5: ") && !refusal.contains("AQID"),
                "{refusal}"
            );
        }
        assert!(refuse(&format!("  {BLOCK}")).contains("without indentation"));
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
