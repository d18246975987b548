//! The batch set: an epoll instance of sockets that the backend watches as one descriptor.
//!
//! While the set is held, its sockets do not wake the thread, and the caller collects their readiness when it chooses.
//!
//! The set also bounds the polls in the ring. To cancel one, the kernel searches one of at most 256 hash buckets, and nothing
//! else ends a multishot poll, not even `shutdown(2)`.

use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use io_uring::opcode;
use io_uring::types::Fd;
use nix::sys::epoll::EpollFlags;

use super::Driver;
use super::epoll::READ;
use crate::SocketKey;
use crate::backend::Backend;
use crate::limits::EPOLL_EVENTS_MAX;
use crate::poller::Poller;
use crate::ring::Wait;
use crate::slots::PollState;
use crate::token::{Operation, Token};

pub(super) struct BatchSet {
    /// `None` if the kernel has refused it.
    poller: Option<Poller>,
    sockets: usize,
    is_held: bool,
    /// Whether the backend watches the set. A ring does so for one completion.
    is_armed: bool,
}

impl BatchSet {
    pub(super) fn new(backend: &Backend) -> Self {
        let is_usable = |set: &Poller| match backend {
            Backend::Epoll(poller) => poller.add(set, EpollFlags::empty(), token()).is_ok(),
            Backend::Ring(_) => true,
        };
        Self {
            poller: Poller::new().ok().filter(is_usable),
            sockets: 0,
            is_held: false,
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
    /// Like [`Self::watch`], but through the batch set, unless the kernel refuses that.
    pub fn watch_batched(&mut self, socket: SocketKey) {
        if self
            .slots
            .open(socket)
            .is_some_and(|slot| slot.watch == PollState::No)
            && !self.add_to_batch_set(socket)
        {
            self.watch_directly(socket);
        }
    }

    /// Moves a directly watched socket into the batch set.
    pub fn join_batch_set(&mut self, socket: SocketKey) {
        let Some(slot) = self
            .slots
            .open(socket)
            .filter(|slot| matches!(slot.watch, PollState::Queued | PollState::Submitted))
        else {
            return;
        };
        if self.backend.is_epoll() {
            self.add_to_batch_set(socket);
        } else {
            slot.watch = PollState::Cancelled;
            self.cancel(Token::new(Operation::Poll, socket.index, socket.generation));
        }
    }

    /// Takes the socket out of the batch set, unless the ring has all
    /// [its polls](crate::DriverSettings::ring_polls_max).
    pub fn leave_batch_set(&mut self, socket: SocketKey) {
        let has_room =
            self.backend.is_epoll() || self.direct_sockets() < self.settings.ring_polls_max;
        if let Some(slot) = self.slots.open(socket)
            && has_room
            && slot.watch == PollState::Batched
            && let Some(descriptor) = &slot.descriptor
        {
            self.batch_set.remove(descriptor);
            slot.watch = PollState::No;
            self.watch_directly(socket);
        }
    }

    /// Holds or releases the batch set. A held set wakes the thread at most once more, and then reports its sockets only after
    /// [`Self::poll_batch_set`].
    #[inline]
    pub fn hold_batch_set(&mut self, is_held: bool) {
        if core::mem::replace(&mut self.batch_set.is_held, is_held) != is_held {
            self.arm_batch_set();
        }
    }

    /// Collects the readiness of the batch set for the next [`Self::reap`] or [`Self::take_events`]; one system call. Returns
    /// whether that was all of it.
    #[inline(never)]
    pub fn poll_batch_set(&mut self) -> bool {
        if let Some(poller) = &mut self.batch_set.poller {
            // After a failure the set is still readable, so the next poll tries again.
            _ = poller.wait(Wait::No);
        }
        let mut count = 0;
        while let Some((token, flags)) = self.batch_set.poller.as_mut().and_then(Poller::take) {
            self.stream_readable(token.index, token.generation, flags);
            count += 1;
        }
        count < EPOLL_EVENTS_MAX
    }

    /// The number of sockets outside the set.
    pub(super) fn direct_sockets(&self) -> usize {
        self.slots.len() - self.batch_set.sockets
    }

    /// Adds a socket that has no poll in the ring. Returns false if the kernel refuses, for example at
    /// `fs.epoll.max_user_watches`.
    pub(super) fn add_to_batch_set(&mut self, key: SocketKey) -> bool {
        self.arm_batch_set();
        let token = Token::new(Operation::Poll, key.index, key.generation);
        if let Some(poller) = &self.batch_set.poller
            && let Some(slot) = self.slots.open(key)
            && let Some(descriptor) = &slot.descriptor
            && poller
                .add(descriptor, READ | EpollFlags::EPOLLET, token)
                .is_ok()
        {
            slot.watch = PollState::Batched;
            self.batch_set.sockets += 1;
            if slot.registered {
                self.register(key);
            }
            return true;
        }
        false
    }

    /// Handles the backend's report that the set is readable.
    pub(super) fn batch_set_ready(&mut self) {
        self.batch_set.is_armed &= self.backend.is_epoll();
        self.poll_batch_set();
        self.arm_batch_set();
    }

    /// Makes the backend watch the set unless it is held. Both ways are level-triggered, since a poll may leave ready sockets.
    fn arm_batch_set(&mut self) {
        let is_wanted = !self.batch_set.is_held;
        let Some(set) = self
            .batch_set
            .poller
            .as_ref()
            .filter(|_| self.batch_set.is_armed != is_wanted)
        else {
            return;
        };
        if let Backend::Epoll(poller) = &self.backend {
            let mut flags = EpollFlags::empty();
            flags.set(EpollFlags::EPOLLIN, is_wanted);
            poller
                .modify(set, flags, token())
                .expect("changing a registration needs no resources");
            self.batch_set.is_armed = is_wanted;
        } else if is_wanted {
            let events = u32::from(libc::POLLIN.cast_unsigned());
            let entry = opcode::PollAdd::new(Fd(set.as_fd().as_raw_fd()), events).build();
            self.push_without_buffer(entry, token());
            self.batch_set.is_armed = true;
        }
    }
}

fn token() -> Token {
    Token::new(Operation::PollBatchSet, 0, 0)
}
