//! The file descriptor through which another event loop waits for a runtime.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};

use super::Runtime;
use crate::app::App;

/// The descriptor becomes readable when a socket is ready, a [`Handle`](crate::Handle) has sent a request, or a lookup of
/// a seed has finished. Do not read from the descriptor, but call [`Runtime::turn`].
///
/// The descriptor stays the same while nodes come and go. It does not report timers, so wait no longer than
/// [`Runtime::timeout`].
impl<A: App> AsFd for Runtime<A> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.nodes.common.poller.poll.registry().as_fd()
    }
}

impl<A: App> AsRawFd for Runtime<A> {
    fn as_raw_fd(&self) -> RawFd {
        self.as_fd().as_raw_fd()
    }
}
