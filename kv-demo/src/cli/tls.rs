//! Flags for TLS at the HTTP port of a server, and between a node and its cell.

use std::path::PathBuf;

use clap::Args;
use kv_common::tls::{HttpTls, TlsFiles};
use rumormill_lock::Tls;

use super::secret_error::UnusableSecret;

#[derive(Clone, Debug, Args)]
pub(crate) struct HttpTlsArgs {
    /// File with the certificate chain of the HTTP port, in PEM. Only TLS connections (https://) are then accepted. A
    /// renewed file is loaded at once
    #[arg(long, value_name = "FILE", requires = "http_tls_key")]
    http_tls_cert: Option<PathBuf>,
    /// With --http-tls-cert: file with the private key
    #[arg(long, value_name = "FILE", requires = "http_tls_cert")]
    http_tls_key: Option<PathBuf>,
    /// With --http-tls-cert: require a client certificate from one of the authorities in this file, for all requests but
    /// /healthz and /readyz. A certificate does not replace a token
    #[arg(long, value_name = "FILE", requires = "http_tls_cert")]
    http_tls_client_ca: Option<PathBuf>,
}

impl HttpTlsArgs {
    fn files(&self) -> Option<TlsFiles> {
        Some(TlsFiles { cert: self.http_tls_cert.clone()?, key: self.http_tls_key.clone()? })
    }

    /// Loads the files. Returns `None` if the port has no TLS.
    pub(crate) fn open(&self) -> Result<Option<HttpTls>, UnusableSecret> {
        let Some(files) = self.files() else { return Ok(None) };
        let tls = HttpTls::new(files).map_err(|error| blame(CERTIFICATE_FLAGS, &error))?;
        let Some(path) = self.http_tls_client_ca.clone() else { return Ok(Some(tls)) };
        tls.with_client_ca(path).map(Some).map_err(|error| blame("--http-tls-client-ca", &error))
    }
}

const CERTIFICATE_FLAGS: &str = "--http-tls-cert and --http-tls-key";

fn blame(flags: &str, error: &dyn std::error::Error) -> UnusableSecret {
    UnusableSecret(format!("{flags}: {error}"))
}

#[derive(Clone, Debug, Args)]
pub(crate) struct CellTlsArgs {
    /// File with the authorities that issue the certificates of the cell's servers, in PEM [default: those of the system]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Name to expect in the certificates of the cell's servers [default: the host in --cell, or the IP address of a
    /// server that gossip has found]
    #[arg(long, value_name = "NAME")]
    tls_server_name: Option<String>,
}

impl CellTlsArgs {
    /// Loads the files. The certificate of the node's `own` port is its client certificate.
    pub(crate) fn open(&self, own: &HttpTlsArgs) -> Result<Tls, UnusableSecret> {
        let mut tls = Tls::default();
        if let Some(path) = &self.ca_file {
            tls = tls.with_ca_file(path).map_err(|error| blame("--ca-file", &error))?;
        }
        if let Some(name) = &self.tls_server_name {
            tls = tls.with_server_name(name).map_err(|error| blame("--tls-server-name", &error))?;
        }
        let Some(TlsFiles { cert, key }) = own.files() else { return Ok(tls) };
        tls.with_client_certificate(cert, key).map_err(|error| blame(CERTIFICATE_FLAGS, &error))
    }
}
