//! The access file on disk, reloaded on request and when its text changes.
//!
//! Many editors and scripts empty a file before they write it anew. A reader that took the file at that moment would
//! revoke every token. So a changed text takes effect only when two reads in a row have returned it.

use core::time::Duration;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};

use thiserror::Error;

use super::format::{self, FormatError};
use super::tokens::Tokens;

/// Time between two reads. A change takes effect after at most twice this time.
const POLL_INTERVAL: Duration = Duration::from_millis(400);

/// Function that reads a file as text, or says why it cannot, in words that follow the file's name.
pub type ReadText = fn(&Path) -> Result<String, String>;

/// Reason why an access file cannot be used.
#[derive(Debug, Error)]
pub enum AccessFileError {
    /// The file cannot be read.
    #[error("the access file {} {}", .0.display(), .1)]
    Unreadable(PathBuf, String),
    /// The file has a mistake.
    #[error("the access file {}, {}", .0.display(), .1)]
    Invalid(PathBuf, FormatError),
    /// The thread that watches the file cannot be started.
    #[error("the system refused to watch the access file: {0}")]
    System(#[from] io::Error),
}

/// An access file whose tokens follow the file's changes.
#[derive(Debug)]
pub struct AccessFile {
    tokens: Arc<Tokens>,
    is_failing: Arc<AtomicBool>,
    /// Dropping the sender ends the thread that watches the file.
    reload_requests: SyncSender<()>,
}

impl AccessFile {
    /// Loads the file, and starts a thread that watches it.
    pub fn open(path: &Path, read: ReadText) -> Result<Self, AccessFileError> {
        let watcher = Watcher::new(path, read(path))?;
        let (tokens, is_failing) = (Arc::clone(&watcher.tokens), Arc::clone(&watcher.is_failing));
        let (reload_requests, requests) = sync_channel(1);
        let thread = std::thread::Builder::new().name("access".to_owned());
        thread.spawn(move || watcher.run(read, &requests))?;
        Ok(Self { tokens, is_failing, reload_requests })
    }

    pub(super) fn tokens(&self) -> &Tokens {
        &self.tokens
    }

    /// Returns whether the latest reload has failed, so that the tokens in force are not those of the file.
    pub(super) fn is_failing(&self) -> bool {
        self.is_failing.load(Ordering::Relaxed)
    }

    pub(super) fn request_reload(&self) {
        // A full channel means that a reload is already due.
        let _ = self.reload_requests.try_send(());
    }
}

/// The result of reading the file once.
type Reading = Result<String, String>;

struct Watcher {
    path: PathBuf,
    tokens: Arc<Tokens>,
    is_failing: Arc<AtomicBool>,
    latest: Reading,
    /// Whether the latest reading has been put in force, or its mistake has been logged.
    is_handled: bool,
}

impl Watcher {
    fn new(path: &Path, reading: Reading) -> Result<Self, AccessFileError> {
        let watcher = Self {
            path: path.to_owned(),
            tokens: Arc::default(),
            is_failing: Arc::default(),
            latest: reading,
            is_handled: true,
        };
        watcher.apply()?;
        Ok(watcher)
    }

    fn run(mut self, read: ReadText, requests: &Receiver<()>) {
        loop {
            let is_requested = match requests.recv_timeout(POLL_INTERVAL) {
                Ok(()) => true,
                Err(RecvTimeoutError::Timeout) => false,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            self.on_reading(read(&self.path), is_requested);
        }
    }

    /// Handles a reading. An operator who asks for a reload has finished writing, so that reading counts at once.
    fn on_reading(&mut self, reading: Reading, is_requested: bool) {
        let is_stable = reading == self.latest;
        self.is_handled &= is_stable;
        self.latest = reading;
        if is_requested || is_stable && !self.is_handled {
            self.is_handled = true;
            let applied = self.apply();
            self.is_failing.store(applied.is_err(), Ordering::Relaxed);
            match applied {
                Ok((tokens, revoked)) => {
                    tracing::info!(tokens, revoked, "reloaded the access file");
                }
                Err(error) => tracing::error!("the previous tokens stay in force: {error}"),
            }
        }
    }

    /// Puts the latest reading in force. Returns the number of its tokens, and the number of revoked tokens.
    fn apply(&self) -> Result<(usize, usize), AccessFileError> {
        let text = self.latest.as_ref();
        let text =
            text.map_err(|why| AccessFileError::Unreadable(self.path.clone(), why.clone()))?;
        let entries = format::parse(text);
        let entries =
            entries.map_err(|error| AccessFileError::Invalid(self.path.clone(), error))?;
        Ok((entries.len(), self.tokens.replace(entries)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{NewToken, Rules};
    use crate::guard::Password;

    /// Returns a watcher of a file with one token, and that token.
    fn watcher() -> (Watcher, NewToken) {
        let token = NewToken::new("a", &Rules::default(), [1; 32]).unwrap();
        (Watcher::new(Path::new("access.toml"), Ok(token.entry.clone())).unwrap(), token)
    }

    fn admits(watcher: &Watcher, token: &NewToken) -> bool {
        watcher.tokens.find(&Password::new(token.secret.as_bytes())).is_some()
    }

    #[test]
    fn a_file_that_is_empty_while_it_is_rewritten_revokes_nothing() {
        let (mut watcher, token) = watcher();
        for text in ["", &token.entry, &token.entry, ""] {
            watcher.on_reading(Ok(text.to_owned()), false);
            assert!(admits(&watcher, &token));
        }
        watcher.on_reading(Ok(String::new()), false);
        assert!(!admits(&watcher, &token), "the file has stayed empty");
    }

    #[test]
    fn a_wrong_or_missing_file_keeps_the_previous_tokens_until_it_is_mended() {
        let (mut watcher, token) = watcher();
        for reading in [Ok("[[token".to_owned()), Err("cannot be read".to_owned())] {
            watcher.on_reading(reading, true);
            assert!(admits(&watcher, &token));
        }
        watcher.on_reading(Ok(String::new()), true);
        assert!(!admits(&watcher, &token), "a requested reload takes effect at once");
    }
}
