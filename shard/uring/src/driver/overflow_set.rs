//! The overflow set: an epoll instance for the sockets beyond those that the ring polls itself.
//!
//! To cancel a poll in the ring, the kernel searches one of at most 256 hash buckets, and nothing else ends a multishot poll,
//! not even `shutdown(2)`. The ring watches the whole set with one poll.

use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use io_uring::opcode;
use io_uring::types::Fd;
use nix::sys::epoll::EpollFlags;

use super::Driver;
use super::epoll::READ;
use crate::SocketKey;
use crate::backend::Backend;
use crate::poller::Poller;
use crate::ring::Wait;
use crate::slots::PollState;
use crate::token::{Operation, Token};

pub(super) struct OverflowSet {
    /// `None` with the epoll backend, or if the kernel has refused it.
    poller: Option<Poller>,
    sockets: usize,
    /// Whether the ring polls the set. It does so for one completion.
    is_armed: bool,
}

impl OverflowSet {
    pub(super) fn new(backend: &Backend) -> Self {
        Self {
            poller: (!backend.is_epoll()).then(Poller::new).and_then(Result::ok),
            sockets: 0,
            is_armed: false,
        }
    }

    pub(super) fn remove(&mut self, descriptor: &OwnedFd) {
        if let Some(poller) = &self.poller {
            poller.delete(descriptor);
        }
        self.count_closed();
    }

    /// Accounts for a member that is closed, which removes it in the kernel.
    pub(super) const fn count_closed(&mut self) {
        self.sockets -= 1;
    }
}

impl Driver {
    /// Adds an unwatched socket to the set if the ring has all its polls. Returns false otherwise, or if the kernel refuses,
    /// for example at `fs.epoll.max_user_watches`.
    pub(super) fn add_to_overflow_set(&mut self, key: SocketKey) -> bool {
        let token = Token::new(Operation::Poll, key.index, key.generation);
        if self.slots.len() - self.overflow_set.sockets > self.settings.ring_polls_max
            && let Some(poller) = &self.overflow_set.poller
            && let Some(slot) = self.slots.open(key)
            && slot.watch == PollState::No
            && let Some(descriptor) = &slot.descriptor
            && poller
                .add(descriptor, READ | EpollFlags::EPOLLET, token)
                .is_ok()
        {
            slot.watch = PollState::Overflow;
            self.overflow_set.sockets += 1;
            self.arm_overflow_set();
            return true;
        }
        false
    }

    /// Handles the ring's report that the set is readable; one system call.
    pub(super) fn overflow_set_ready(&mut self) {
        self.overflow_set.is_armed = false;
        if let Some(poller) = &mut self.overflow_set.poller {
            // After a failure the set is still readable, so the next poll tries again.
            _ = poller.wait(Wait::No);
        }
        while let Some((token, flags)) = self.overflow_set.poller.as_mut().and_then(Poller::take) {
            self.stream_readable(token.index, token.generation, flags);
        }
        self.arm_overflow_set();
    }

    /// Polls the set once. That is level-triggered, which is needed because a wait may leave ready sockets.
    fn arm_overflow_set(&mut self) {
        if let Some(set) = &self.overflow_set.poller
            && !self.overflow_set.is_armed
        {
            let events = u32::from(libc::POLLIN.cast_unsigned());
            let entry = opcode::PollAdd::new(Fd(set.as_fd().as_raw_fd()), events).build();
            self.push_without_buffer(entry, Token::new(Operation::PollOverflowSet, 0, 0));
            self.overflow_set.is_armed = true;
        }
    }
}
