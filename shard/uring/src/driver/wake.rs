//! Wake-ups between threads.

use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::Arc;

use io_uring::opcode;
use io_uring::squeue::Flags;
use io_uring::types::Fd;
use nix::sys::epoll::EpollFlags;
use nix::sys::eventfd::{EfdFlags, EventFd};

use super::Driver;
use crate::backend::Backend;
use crate::ring::Wait;
use crate::token::{Operation, Token};
use crate::{Event, ProbeError, WakePath, Waker};

/// Identifies another driver that this one can wake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PeerId(u32);

/// Makes the waker of a driver. With epoll it is registered; a ring still has to arm it.
pub(super) fn waker(backend: &Backend) -> Result<Waker, ProbeError> {
    let make = || -> io::Result<Waker> {
        let flags = EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK;
        let descriptor = Arc::new(EventFd::from_value_and_flags(0, flags)?);
        let ring = match backend {
            Backend::Epoll(poller) => {
                // Each write triggers an edge, so the eventfd never needs to be read.
                let flags = EpollFlags::EPOLLIN | EpollFlags::EPOLLET;
                let token = Token::new(Operation::WokenByDescriptor, 0, 0);
                poller.add(descriptor.as_fd(), flags, token)?;
                None
            }
            Backend::Ring(ring) => Some(Arc::new(ring.as_fd().try_clone_to_owned()?)),
        };
        Ok(Waker { descriptor, ring })
    };
    make().map_err(match backend {
        Backend::Epoll(_) => ProbeError::Epoll,
        Backend::Ring(_) => ProbeError::Refused,
    })
}

impl Driver {
    /// Returns a handle with which other threads can wake this driver.
    #[must_use]
    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }

    /// Registers another driver for [`Self::wake_peer`].
    ///
    /// # Panics
    ///
    /// At the 2^32nd peer.
    pub fn add_peer(&mut self, waker: Waker) -> PeerId {
        let number = u32::try_from(self.peers.len()).expect("peers are numbered by u32");
        self.peers.push(waker);
        PeerId(number)
    }

    /// Wakes the peer, immediately or with the next submission, depending on the [`WakePath`].
    pub fn wake_peer(&mut self, peer: PeerId) {
        let Some(waker) = self.peers.get(peer.0 as usize) else {
            return;
        };
        match (self.settings.wake_path, &waker.ring) {
            (WakePath::RingMessage, Some(ring)) if !self.backend.is_epoll() => {
                let woken = Token::new(Operation::WokenByRing, 0, 0).encode();
                let entry = opcode::MsgRingData::new(Fd(ring.as_raw_fd()), 0, woken, None);
                // A completion would wake this driver, which may be about to sleep.
                let entry = entry.build().flags(Flags::SKIP_SUCCESS);
                self.push_without_buffer(entry, Token::new(Operation::WakePeer, peer.0, 0));
            }
            (WakePath::EventDescriptor | WakePath::RingMessage, _) => waker.wake(),
        }
    }

    /// Submits queued wake-ups now, for a caller that has long work to do before its next submission.
    pub fn submit_wakes(&mut self) {
        if let Backend::Ring(ring) = &mut self.backend {
            // A broken ring fails the next submission too, which reports it.
            _ = ring.enter(Wait::No);
        }
    }

    pub(super) fn arm_waker(&mut self) {
        // Each write completes the multishot poll again, so the eventfd never needs to be read.
        let descriptor = Fd(self.waker.descriptor.as_fd().as_raw_fd());
        let events = u32::from(libc::POLLIN.cast_unsigned());
        let entry = opcode::PollAdd::new(descriptor, events).multi(true).build();
        self.push_without_buffer(entry, Token::new(Operation::WokenByDescriptor, 0, 0));
    }

    pub(super) fn woken(&mut self) {
        // Coalesce consecutive wake-ups.
        if !matches!(self.events.last(), Some(Event::Woken)) {
            self.events.push(Event::Woken);
        }
    }

    pub(super) fn wake_completed(&mut self, peer: u32, result: i32) {
        if result < 0
            && let Some(waker) = self.peers.get(peer as usize)
        {
            // The peer's completion queue is full, or ring messages are unsupported. Fall back to
            // the eventfd.
            waker.wake();
        }
    }
}
