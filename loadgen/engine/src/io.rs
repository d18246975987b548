//! The choice of the I/O backend.

use core::str::FromStr;

use serde::{Deserialize, Serialize};
use shard_uring::{IoBackend, ProbeError};

use crate::limits::LOCKED_BYTES_PER_WORKER;

/// The I/O backend that workers are to use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum Io {
    /// `io_uring` if it is available, otherwise epoll.
    Auto,
    /// Always epoll.
    Epoll,
    /// `io_uring`, or the run fails.
    IoUring,
}

impl Io {
    /// The backend for a process with `threads` workers. A fallback is reported on standard error.
    #[allow(
        clippy::print_stderr,
        reason = "child processes have no other way to warn"
    )]
    pub(crate) fn select(self, threads: u16) -> Result<IoBackend, ProbeError> {
        let wanted = match self {
            Self::Auto => None,
            Self::Epoll => Some(IoBackend::Epoll),
            Self::IoUring => Some(IoBackend::IoUring),
        };
        let locked_bytes = LOCKED_BYTES_PER_WORKER * u64::from(threads);
        let (backend, fallback) = IoBackend::select(wanted, locked_bytes)?;
        if let Some(reason) = fallback {
            eprintln!("loadgen: using epoll instead of io_uring: {reason}");
        }
        Ok(backend)
    }
}

impl FromStr for Io {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "auto" => Ok(Self::Auto),
            "epoll" => Ok(Self::Epoll),
            "io_uring" => Ok(Self::IoUring),
            _ => Err("expected auto, io_uring or epoll"),
        }
    }
}
