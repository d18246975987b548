//! Closing and detaching sockets, and dropping the driver.

use std::net::Shutdown;
use std::os::fd::{IntoRawFd, OwnedFd};
use std::time::Duration;

use io_uring::opcode;
use io_uring::types::Fd;

use super::Driver;
use crate::limits::{CLOSE_ROUNDS_MAX, SOCKETS_MAX};
use crate::ring::Wait;
use crate::slots::{InFlight, Phase, PollState, Slot};
use crate::token::{Operation, Token};
use crate::{Event, SocketKey};

/// Why a socket cannot be detached. Its state is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DetachError {
    /// A send or connect is pending.
    #[error("the socket has operations under way")]
    Busy,
    /// The key is stale.
    #[error("the socket is closed")]
    Closed,
}

impl Driver {
    /// Closes the socket immediately. Queued data is discarded, but data in the kernel's buffer is
    /// still sent.
    ///
    /// [`Event::Closed`] follows once its operations have completed. A stale key is ignored.
    pub fn close(&mut self, socket: SocketKey) {
        let Some(slot) = self.slots.open(socket) else {
            return;
        };
        let Some(descriptor) = slot.descriptor.take() else {
            return;
        };
        slot.phase = Phase::Closing;
        slot.close_pending = true;
        let operations = pending_operations(slot);
        if slot.watch == PollState::Overflow {
            self.overflow_set.count_closed();
        }
        if let Some(output) = slot.queued.take() {
            self.pool.recycle(output);
        }
        let SocketKey { index, generation } = socket;
        if self.backend.is_epoll() {
            // This also removes it from the epoll set.
            drop(descriptor);
            self.fail_operation(socket, libc::ECANCELED);
            return self.close_completed(index, generation);
        }
        // In-flight operations would keep the connection open after the close. Cancel them by
        // token, because cancelling by descriptor makes the kernel scan the polls of all sockets.
        for operation in operations.into_iter().flatten() {
            // Blocked sends are in the same table as polls. A shutdown fails one without a search.
            let has_failed = operation == Operation::Send
                && self.in_flight > self.settings.ring_polls_max
                && socket2::SockRef::from(&descriptor)
                    .shutdown(Shutdown::Both)
                    .is_ok();
            if !has_failed {
                self.cancel(Token::new(operation, index, generation));
            }
        }
        let close = opcode::Close::new(Fd(descriptor.into_raw_fd())).build();
        self.push_without_buffer(close, Token::new(Operation::Close, index, generation));
    }

    /// Like [`Self::close`], but sends a TCP reset and discards the kernel's send buffer. Costs one
    /// more system call.
    pub fn reset(&mut self, socket: SocketKey) {
        if let Some(descriptor) = self
            .slots
            .open(socket)
            .and_then(|slot| slot.descriptor.as_ref())
        {
            // Fails if the peer has disconnected, in which case no reset is needed.
            _ = socket2::SockRef::from(descriptor).set_linger(Some(Duration::ZERO));
        }
        self.close(socket);
    }

    /// Shuts down the write half, while the peer may keep sending; one system call.
    ///
    /// Call it after [`Event::Sent`] reports an empty queue, because queued data cannot be sent
    /// afterwards.
    pub fn shut_down(&mut self, socket: SocketKey) {
        if let Some(descriptor) = self
            .slots
            .open(socket)
            .and_then(|slot| slot.descriptor.as_ref())
        {
            // Fails if the peer has gone already, which the next receive reports.
            _ = socket2::SockRef::from(descriptor).shutdown(Shutdown::Write);
        }
    }

    /// Removes the socket so that another driver can attach it, and invalidates its key.
    ///
    /// Received data stays in the socket, and the new driver reports [`Event::Readable`].
    ///
    /// # Errors
    ///
    /// [`DetachError::Busy`] while data is unsent, [`DetachError::Closed`] for a stale key.
    pub fn detach(&mut self, socket: SocketKey) -> Result<OwnedFd, DetachError> {
        let slot = self.slots.open(socket).ok_or(DetachError::Closed)?;
        if !matches!(slot.in_flight, InFlight::Idle)
            || slot
                .queued
                .as_ref()
                .is_some_and(|queued| !queued.is_empty())
        {
            return Err(DetachError::Busy);
        }
        let descriptor = slot.descriptor.take().ok_or(DetachError::Closed)?;
        let watch = slot.watch;
        if let Some(output) = slot.queued.take() {
            self.pool.recycle(output);
        }
        let SocketKey { index, generation } = socket;
        if slot.registered {
            self.backend.poller().delete(&descriptor);
        }
        if watch == PollState::Overflow {
            self.overflow_set.remove(&descriptor);
        }
        if self.backend.is_epoll() {
            self.slots.remove(index);
            return Ok(descriptor);
        }
        if watch.is_direct() {
            let poll = Token::new(Operation::Poll, index, generation);
            let remove = opcode::PollRemove::new(poll.encode()).build();
            self.push_without_buffer(remove, Token::new(Operation::Cancel, index, generation));
        }
        self.slots.remove(index);
        if watch == PollState::Queued {
            // The poll entry may still be queued. Submit it while this driver owns the descriptor.
            _ = self.submit();
        }
        Ok(descriptor)
    }

    pub(super) fn close_completed(&mut self, index: u32, generation: u32) {
        if let Some(slot) = self.slots.current(index, generation) {
            slot.close_pending = false;
            self.free_if_done(index);
        }
    }

    /// Frees a closing slot once CLOSE and any send or connect have completed.
    pub(super) fn free_if_done(&mut self, index: u32) {
        let Some(slot) = self.slots.at(index) else {
            return;
        };
        if slot.phase != Phase::Closing
            || slot.close_pending
            || !matches!(slot.in_flight, InFlight::Idle)
        {
            return;
        }
        let socket = slot.key(index);
        self.events.push(Event::Closed {
            socket,
            tag: slot.tag,
        });
        self.slots.remove(index);
    }

    /// Queues the cancellation of one operation.
    pub(super) fn cancel(&mut self, target: Token) {
        let cancel = opcode::AsyncCancel::new(target.encode()).build();
        let token = Token::new(Operation::Cancel, target.index, target.generation);
        self.push_without_buffer(cancel, token);
    }

    /// Cancels the operations of all sockets by token. With `IORING_ASYNC_CANCEL_ANY`, the kernel would restart its scan of
    /// all polls for each one, including those that are cancelled but not completed.
    fn cancel_all(&mut self) {
        for index in (0..).take(self.listeners.len()) {
            self.cancel_accepts(index);
        }
        self.cancel_datagrams();
        for index in 0..SOCKETS_MAX {
            let Some(slot) = self.slots.at(index) else {
                return;
            };
            let ([poll, transfer], generation) = (pending_operations(slot), slot.generation);
            let is_open = slot.phase == Phase::Open;
            if is_open {
                // Prevents a short write from being resubmitted.
                slot.phase = Phase::Closing;
                slot.close_pending = true;
            }
            for operation in [transfer, poll.filter(|_| is_open)].into_iter().flatten() {
                self.cancel(Token::new(operation, index, generation));
            }
        }
    }

    /// Cancels all operations, and waits for the kernel to release the memory that they reference.
    fn quiesce(&mut self) {
        self.cancel_all();
        let mut events = Vec::new();
        for round in 0..CLOSE_ROUNDS_MAX {
            // The first round submits all entries while the descriptors they name are still open.
            let wait = if round == 0 {
                Wait::No
            } else {
                Wait::UpTo(Duration::from_millis(10))
            };
            _ = self.enter(wait);
            // This also closes any socket accepted in the meantime.
            self.reap(&mut events);
            events.clear();
            if self.in_flight == 0 {
                return;
            }
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if self.backend.is_epoll() {
            // The kernel holds no memory of this driver.
            self.send_queued_datagrams();
            return;
        }
        self.quiesce();
        if self.in_flight == 0 {
            return;
        }
        // Leak the buffers: the kernel's ring outlives the driver and may still read them.
        for slot in self.slots.iter_mut() {
            core::mem::forget(core::mem::take(&mut slot.in_flight));
        }
        core::mem::forget(core::mem::take(&mut self.datagrams));
    }
}

/// A socket's poll in the ring, and its connect or send.
fn pending_operations(slot: &Slot) -> [Option<Operation>; 2] {
    [
        slot.watch.is_direct().then_some(Operation::Poll),
        match slot.in_flight {
            InFlight::Connecting(_) => Some(Operation::Connect),
            InFlight::Idle => None,
            InFlight::Sending(_) => Some(Operation::Send),
        },
    ]
}
