//! The operating system's terminal, signals, disk and random bytes, which all drivers use.

use std::fs::{self, File};
use std::io::{self, BufRead as _, ErrorKind, Write as _};
use std::{path::PathBuf, thread};

use tempfile::NamedTempFile;

use crate::program::{Host, Result};

pub(crate) struct System {
    pub(crate) folder: PathBuf,
}

impl System {
    fn replace_file(&self, file: &str, bytes: &[u8]) -> io::Result<()> {
        fs::create_dir_all(&self.folder)?;
        // On Unix, only its owner can read such a file, which keeps the keys secret.
        let mut new = NamedTempFile::new_in(&self.folder)?;
        new.write_all(bytes)?;
        new.as_file().sync_all()?;
        new.persist(self.folder.join(file))?;
        // Windows cannot open a directory.
        if cfg!(unix) { File::open(&self.folder)?.sync_all() } else { Ok(()) }
    }

    fn explain(&self, file: &str, error: &io::Error) -> String {
        let path = self.folder.join(file);
        format!("{}: {error}. Set DATA_DIR to a directory that you can write", path.display())
    }
}

impl Host for System {
    fn print(&mut self, line: String) {
        // Ctrl-C also ends the reader of a pipe, and the member must still finish its leave.
        _ = writeln!(io::stdout(), "{line}");
    }

    fn draw_random<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(rumormill_net::entropy()?)
    }

    fn load(&self, file: &str) -> Result<Option<Vec<u8>>> {
        match fs::read(self.folder.join(file)) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.explain(file, &error).into()),
        }
    }

    // This blocks the member's loop. If your disk can stall for a second, store on another thread and call `saved` later.
    fn store(&mut self, file: &str, bytes: &[u8]) -> Result {
        self.replace_file(file, bytes).map_err(|error| self.explain(file, &error).into())
    }
}

/// Passes each typed line to `send`, on other threads. The end of the input, Ctrl-C and SIGTERM become the line `leave`.
pub(crate) fn forward_lines(send: impl Fn(String) + Clone + Send + 'static) -> Result {
    let on_signal = send.clone();
    // The crate `ctrlc` catches SIGTERM only with its feature `termination`.
    ctrlc::set_handler(move || on_signal("leave".into()))?;
    thread::spawn(move || {
        for line in io::stdin().lock().split(b'\n').map_while(io::Result::ok) {
            send(String::from_utf8_lossy(&line).into_owned());
        }
        send("leave".into());
    });
    Ok(())
}
