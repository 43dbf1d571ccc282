//! Responses that are too long for memory, such as the backup of a cell.

use core::time::Duration;
use std::io;

use http_body_util::BodyExt as _;
use hyper::Response;
use hyper::body::{Buf as _, Bytes, Incoming};
use tokio::time::timeout;

use crate::ClientError;
use crate::blocking::{Client, wait};
use crate::client::REQUEST_TIMEOUT;
use crate::http::Streamed;

/// Timeout for the next bytes of a download. The download as a whole may take any time.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// A response that is read as it arrives. Reading fails if the response is cut off.
#[derive(Debug)]
pub struct Download {
    response: Response<Incoming>,
    /// Bytes that have arrived and are not yet read.
    unread: Bytes,
}

impl Client {
    /// Like [`get_path`](Self::get_path), but returns as soon as the response begins.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub fn download(&self, path: &str) -> Result<Download, ClientError> {
        let mut request = self.0.request("GET", path, "")?;
        request.extensions_mut().insert(Streamed);
        let reply = wait(self.0.send(request, REQUEST_TIMEOUT))?.expect()?;
        Ok(Download { response: *reply.stream.ok_or(ClientError::NoCell)?, unread: Bytes::new() })
    }
}

impl Download {
    /// Returns the number in a header of the response.
    #[must_use]
    pub fn number(&self, header: &str) -> Option<u64> {
        self.response.headers().get(header)?.to_str().ok()?.parse().ok()
    }
}

impl io::Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() {
            let next =
                async { Ok(timeout(SILENCE_TIMEOUT, self.response.body_mut().frame()).await) };
            match wait(next).map_err(io::Error::other)? {
                Ok(Some(Ok(frame))) => self.unread = frame.into_data().unwrap_or_default(),
                Ok(None) => return Ok(0),
                Ok(Some(Err(_))) => {
                    return Err(io::Error::other("the server's response broke off"));
                }
                Err(_) => return Err(io::Error::other("the server has sent nothing for a minute")),
            }
        }
        let len = self.unread.len().min(buffer.len());
        self.unread.copy_to_slice(&mut buffer[..len]);
        Ok(len)
    }
}
