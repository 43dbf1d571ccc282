//! A terminal that is redrawn periodically and restored at the end.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kv_terminal::signals;
use kv_terminal::table;

/// Switches to the alternate screen without a cursor and without line wrapping.
const BEGIN: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const END: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";
/// Interval at which arrived signals are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The terminal connected to standard output.
pub(crate) struct Screen {
    keys: keys::Keys,
    is_over: Arc<AtomicBool>,
}

impl Screen {
    /// Switches to the alternate screen.
    ///
    /// # Errors
    ///
    /// If signals cannot be handled or the terminal cannot be written.
    pub(crate) fn open() -> io::Result<Self> {
        let is_over = Arc::new(AtomicBool::new(false));
        let signal = Arc::clone(&is_over);
        signals::on_stop(move |_| signal.store(true, Ordering::Relaxed))?;
        // From here on, dropping the value restores the terminal.
        let screen = Self { keys: keys::Keys::open(), is_over };
        io::stdout().write_all(BEGIN.as_bytes())?;
        Ok(screen)
    }

    /// Returns the numbers of columns and rows.
    pub(crate) fn size() -> (usize, usize) {
        (table::width(), table::height())
    }

    /// Replaces the text on the screen.
    pub(crate) fn draw(&mut self, text: &str) -> io::Result<()> {
        // Lines are overwritten, because clearing the screen first would flicker.
        let lines: Vec<&str> = text.lines().collect();
        let picture = format!("\x1b[H{}\x1b[K\x1b[J", lines.join("\x1b[K\r\n"));
        let mut out = io::stdout().lock();
        out.write_all(picture.as_bytes())?;
        out.flush()
    }

    /// Waits for `time`. Returns whether the user or a signal wants to end the program.
    pub(crate) fn wait(&mut self, time: Duration) -> io::Result<bool> {
        let mut left = time;
        while !left.is_zero() && !self.is_over.load(Ordering::Relaxed) {
            let look = left.min(CHECK_INTERVAL);
            if self.keys.wait_for_quit(look)? {
                return Ok(true);
            }
            left -= look;
        }
        Ok(self.is_over.load(Ordering::Relaxed))
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        let mut out = io::stdout().lock();
        // Errors are ignored: a closed terminal needs no restoring.
        let _ = out.write_all(END.as_bytes()).and_then(|()| out.flush());
    }
}

#[cfg(unix)]
mod keys {
    use std::io::{self, Read as _};
    use std::os::fd::AsFd as _;
    use std::time::Duration;

    use nix::errno::Errno;
    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
    use nix::sys::termios::{LocalFlags, SetArg, Termios, tcgetattr, tcsetattr};

    /// Keys that end the program: q, and Ctrl-C and Ctrl-D, which are read as plain keys.
    const QUIT_KEYS: &[u8] = b"qQ\x03\x04";

    /// Unbuffered keyboard input without echo, if standard input is a terminal.
    pub(super) struct Keys {
        before: Option<Termios>,
    }

    impl Keys {
        pub(super) fn open() -> Self {
            let before = tcgetattr(io::stdin()).ok();
            if let Some(before) = &before {
                let mut plain = before.clone();
                // Ctrl-Z would leave the shell on the alternate screen, so it is read as a plain key, too.
                plain.local_flags &= !(LocalFlags::ICANON | LocalFlags::ECHO | LocalFlags::ISIG);
                let _ = tcsetattr(io::stdin(), SetArg::TCSANOW, &plain);
            }
            Self { before }
        }

        /// Waits for `time`. Returns true if a key that ends the program was pressed.
        pub(super) fn wait_for_quit(&self, time: Duration) -> io::Result<bool> {
            if self.before.is_none() {
                std::thread::sleep(time);
                return Ok(false);
            }
            let stdin = io::stdin();
            let mut ends = [PollFd::new(stdin.as_fd(), PollFlags::POLLIN)];
            let timeout = PollTimeout::try_from(time).unwrap_or(PollTimeout::MAX);
            match poll(&mut ends, timeout) {
                Ok(0) | Err(Errno::EINTR) => Ok(false),
                Ok(_) => {
                    let mut keys = [0; 64];
                    let count = stdin.lock().read(&mut keys)?;
                    // An empty read means that the terminal was closed.
                    Ok(count == 0 || keys[..count].iter().any(|key| QUIT_KEYS.contains(key)))
                }
                Err(error) => Err(error.into()),
            }
        }
    }

    impl Drop for Keys {
        fn drop(&mut self) {
            if let Some(before) = &self.before {
                let _ = tcsetattr(io::stdin(), SetArg::TCSAFLUSH, before);
            }
        }
    }
}

/// On other systems, only Ctrl-C ends the program.
#[cfg(not(unix))]
mod keys {
    use std::io;
    use std::time::Duration;

    pub(super) struct Keys;

    impl Keys {
        pub(super) const fn open() -> Self {
            Self
        }

        pub(super) fn wait_for_quit(&self, time: Duration) -> io::Result<bool> {
            std::thread::sleep(time);
            Ok(false)
        }
    }
}
