//! The files of a TLS client: authorities, and a certificate with its key.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use rustls::client::ResolvesClientCert;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{RootCertStore, SignatureScheme};

use super::crypto_provider;
use crate::pem::{restore_lines, to_ascii};

/// Reads a PEM file with the certificates of authorities.
///
/// # Errors
///
/// If the file cannot be read or has no usable certificate. The message names the fix.
pub fn read_authorities(path: &Path) -> io::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(read_certificates(path)?);
    if roots.is_empty() {
        return Err(invalid(path, "is damaged: check it with `openssl x509 -text -in FILE`"));
    }
    Ok(roots)
}

fn read_certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let text = read_pem(path, "certificate")?;
    let certs = CertificateDer::pem_slice_iter(&text).collect::<Result<Vec<_>, _>>();
    certs.ok().filter(|certs| !certs.is_empty()).ok_or_else(|| {
        invalid(path, "has no certificate in PEM: name a file with -----BEGIN CERTIFICATE-----")
    })
}

fn read_pem(path: &Path, what: &str) -> io::Result<Vec<u8>> {
    let bytes = fs::read(path).map_err(|error| {
        // The name of a missing file is not shown, because some users pass the key itself instead.
        let why = match path.exists() {
            true => format!("{} cannot be read ({error})", path.display()),
            false => format!(
                "there is no such file for the {what}: name the file that has it, and not its text"
            ),
        };
        io::Error::new(error.kind(), why)
    })?;
    Ok(restore_lines(&to_ascii(bytes)))
}

fn invalid(path: &Path, why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("{} {why}", path.display()))
}

type ModificationTimes = [Option<SystemTime>; 2];

/// A client's certificate with its key, reloaded when the files change.
#[derive(Debug)]
pub(super) struct ClientCertificate {
    /// The files of the certificate chain and of the key.
    pub(super) files: [PathBuf; 2],
    loaded: Mutex<(ModificationTimes, Arc<CertifiedKey>)>,
}

impl ClientCertificate {
    pub(super) fn load(files: [PathBuf; 2]) -> io::Result<Self> {
        let loaded = Mutex::new((modified_at(&files), read_pair(&files)?));
        Ok(Self { files, loaded })
    }
}

fn modified_at(files: &[PathBuf; 2]) -> ModificationTimes {
    files.each_ref().map(|path| fs::metadata(path).and_then(|it| it.modified()).ok())
}

fn read_pair([cert, key]: &[PathBuf; 2]) -> io::Result<Arc<CertifiedKey>> {
    let certs = read_certificates(cert)?;
    let private_key = PrivateKeyDer::from_pem_slice(&read_pem(key, "private key")?).map_err(|_| {
        invalid(key, "has no private key in PEM without a passphrase: write one with `openssl pkey -in FILE -out NEW`")
    })?;
    let pair = CertifiedKey::from_der(certs, private_key, &crypto_provider());
    pair.map(Arc::new).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => invalid(
            key,
            "is not the key of the certificate: name two files that were made together",
        ),
        rustls::Error::InvalidCertificate(_) => invalid(
            cert,
            "is damaged or not of X.509 version 3: issue it again with an extension, such as extendedKeyUsage=clientAuth",
        ),
        _ => invalid(
            key,
            "is damaged or of an unsupported kind: use RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519",
        ),
    })
}

impl ResolvesClientCert for ClientCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let modified_at = modified_at(&self.files);
        // The files are replaced separately, so they may not match for a moment. The next connection tries again.
        if loaded.0 != modified_at
            && self.files.iter().all(|path| path.is_file())
            && let Ok(pair) = read_pair(&self.files)
        {
            *loaded = (modified_at, pair);
        }
        Some(Arc::clone(&loaded.1))
    }

    fn has_certs(&self) -> bool {
        true
    }
}
