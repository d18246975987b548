//! The overflow set: an epoll instance for the sockets that the ring does not poll itself.
//!
//! To cancel a poll, the kernel searches one of at most 256 hash buckets, and nothing else ends a multishot poll, not even
//! `shutdown(2)`. So the ring polls a bounded number of sockets, and this set as one more descriptor.

use std::os::fd::AsRawFd;

use io_uring::opcode;
use io_uring::types::Fd;
use nix::sys::epoll::EpollFlags;

use super::Driver;
use super::epoll::READ;
use crate::SocketKey;
use crate::poller::Poller;
use crate::ring::Wait;
use crate::token::{Operation, Token};

impl Driver {
    /// Adds a socket to the set. Returns false if the kernel refuses, for example at `fs.epoll.max_user_watches`.
    pub(super) fn add_to_overflow(&mut self, key: SocketKey) -> bool {
        if self.overflow.is_none() {
            self.overflow = Poller::new().ok();
            self.arm_overflow();
        }
        let (Some(poller), Some(slot)) = (&self.overflow, self.slots.open(key)) else {
            return false;
        };
        let token = Token::new(Operation::Poll, key.index, key.generation);
        let add = |descriptor| {
            poller
                .add(descriptor, READ | EpollFlags::EPOLLET, token)
                .is_ok()
        };
        slot.registered = slot.descriptor.as_ref().is_some_and(add);
        slot.registered
    }

    /// Reports one batch of ready sockets.
    #[inline(never)]
    pub(super) fn overflow_ready(&mut self) {
        if let Some(poller) = &mut self.overflow {
            // After a failure the set is still readable, so the next turn tries again.
            _ = poller.wait(Wait::No);
        }
        while let Some((token, flags)) = self.overflow.as_mut().and_then(Poller::take) {
            self.stream_readable(token.index, token.generation, flags);
        }
        self.arm_overflow();
    }

    /// Polls the set once. Unlike a multishot poll, this completes at once if the last batch has left ready sockets.
    fn arm_overflow(&mut self) {
        if let Some(poller) = &self.overflow {
            let events = u32::from(libc::POLLIN.cast_unsigned());
            let entry = opcode::PollAdd::new(Fd(poller.as_raw_fd()), events).build();
            self.push_without_buffer(entry, Token::new(Operation::PollOverflow, 0, 0));
        }
    }
}
