//! The kernel interface that a driver uses: `io_uring`, or epoll where that is not available.

use core::fmt;

use io_uring::squeue;

use crate::poller::Poller;
use crate::ring::Ring;
use crate::{DriverSettings, ProbeError, probe, raise_memory_lock};

/// The kernel interface of a [`crate::Driver`]. Both report the same events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IoBackend {
    /// Readiness notification, and one system call per operation. Makes no `io_uring` call.
    Epoll,
    /// All operations of a turn in one system call.
    IoUring,
}

impl IoBackend {
    /// Checks that the `wanted` backend works here. Without one it selects `io_uring` if that works
    /// and `locked_bytes` of memory can be locked, and otherwise epoll, returned with the reason.
    ///
    /// # Errors
    ///
    /// Why `io_uring` does not work, only if it is `wanted`.
    pub fn select(
        wanted: Option<Self>,
        locked_bytes: u64,
    ) -> Result<(Self, Option<ProbeError>), ProbeError> {
        if wanted == Some(Self::Epoll) {
            return Ok((Self::Epoll, None));
        }
        match probe().and_then(|()| raise_memory_lock(locked_bytes)) {
            Ok(()) => Ok((Self::IoUring, None)),
            Err(reason) if wanted.is_none() => Ok((Self::Epoll, Some(reason))),
            Err(error) => Err(error),
        }
    }

    /// The name in configuration files and status pages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Epoll => "epoll",
            Self::IoUring => "io_uring",
        }
    }
}

impl fmt::Display for IoBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An open instance of an [`IoBackend`].
#[allow(clippy::large_enum_variant, reason = "there is one per thread")]
pub(crate) enum Backend {
    Epoll(Poller),
    Ring(Ring),
}

impl Backend {
    pub(crate) fn new(settings: &DriverSettings) -> Result<Self, ProbeError> {
        match settings.backend {
            IoBackend::Epoll => Poller::new().map(Self::Epoll).map_err(ProbeError::Epoll),
            IoBackend::IoUring => Ring::new(settings)
                .map(Self::Ring)
                .map_err(ProbeError::from_setup),
        }
    }

    pub(crate) const fn is_epoll(&self) -> bool {
        matches!(self, Self::Epoll(_))
    }

    pub(crate) fn poller(&mut self) -> &mut Poller {
        match self {
            Self::Epoll(poller) => poller,
            Self::Ring(_) => unreachable!("only the epoll backend registers descriptors"),
        }
    }

    /// Queues an entry in the ring.
    ///
    /// # Safety
    ///
    /// As [`Ring::push`].
    pub(crate) unsafe fn push(&mut self, entry: &squeue::Entry) {
        match self {
            Self::Epoll(_) => unreachable!("only the io_uring backend makes entries"),
            // SAFETY: the caller upholds the same contract.
            Self::Ring(ring) => unsafe { ring.push(entry) },
        }
    }
}
