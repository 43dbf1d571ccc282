//! A thread for writes, so that a slow disk does not stall an event loop.

use std::io;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

/// Interval of the warnings while a drop waits for the thread.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// A thread that executes jobs, such as writes to a disk.
///
/// Dropping this waits until all jobs are done, and logs a warning every five seconds until then. The wait has no limit,
/// because a slow disk cannot be told from one that hangs, and the jobs may hold acknowledged writes.
#[derive(Debug)]
pub struct WorkerThread<J> {
    jobs: Option<Sender<J>>,
    thread: Option<JoinHandle<()>>,
    /// Disconnects when the thread ends. The mutex only makes this type `Sync`.
    ended: Mutex<Receiver<()>>,
}

impl<J: Send + 'static> WorkerThread<J> {
    /// Starts the thread. `run` must return when the channel closes.
    ///
    /// # Errors
    ///
    /// If the system refuses a thread.
    pub fn start(run: impl FnOnce(&Receiver<J>) + Send + 'static) -> io::Result<Self> {
        let (jobs, received) = mpsc::channel();
        let (running, ended) = mpsc::channel();
        let thread = std::thread::Builder::new().name("disk".to_owned()).spawn(move || {
            run(&received);
            drop(running);
        })?;
        Ok(Self { jobs: Some(jobs), thread: Some(thread), ended: Mutex::new(ended) })
    }

    /// Sends a job to the thread. A thread that has ended early has reported the reason itself.
    pub fn send(&self, job: J) {
        let _ = self.jobs.as_ref().map(|jobs| jobs.send(job));
    }
}

impl<J> Drop for WorkerThread<J> {
    fn drop(&mut self) {
        self.jobs = None;
        let ended = self.ended.get_mut().unwrap_or_else(PoisonError::into_inner);
        let mut waited = Duration::ZERO;
        while ended.recv_timeout(WARNING_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            waited += WARNING_INTERVAL;
            tracing::warn!(
                "this process has waited {} s for the disk of its --data-dir, and exits when the last writes are done: if the \
                 disk hangs, repair it or kill the process, which is as safe as a crash",
                waited.as_secs()
            );
        }
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
