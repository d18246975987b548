//! Datagrams with the epoll backend: received ones stay in the socket buffer until the caller takes them, and
//! queued ones are sent at the next submission.

use std::os::fd::{AsFd, AsRawFd};

use nix::errno::Errno;
use nix::sys::epoll::EpollFlags;

use super::{DatagramSockets, Driver};
use crate::datagram::batch::Batch;
use crate::token::{Operation, Token};
use crate::{DatagramKey, Datagrams};

impl Driver {
    pub(in crate::driver) fn datagrams_ready(&mut self, index: u32, flags: EpollFlags) {
        let socket = &mut self.datagrams.sockets[index as usize];
        socket.readable |= flags.intersects(EpollFlags::EPOLLIN | EpollFlags::EPOLLERR);
        if flags.contains(EpollFlags::EPOLLOUT) {
            self.set_blocked(index, false);
        }
    }

    /// [`Self::take_datagrams`] by `recvmmsg`.
    pub(super) fn receive_datagrams(
        &mut self,
        key: DatagramKey,
        receives_max: usize,
        mut take: impl FnMut(Datagrams<'_>),
    ) -> usize {
        let DatagramSockets { sockets, batch, .. } = &mut self.datagrams;
        let Some(socket) = sockets.get_mut(key.0 as usize) else {
            return 0;
        };
        let Some(descriptor) = &socket.descriptor else {
            return 0;
        };
        let mut taken = 0;
        while socket.readable && taken < receives_max {
            let batch = batch.get_or_insert_with(Batch::new);
            let wanted = (receives_max - taken).min(Batch::SIZE);
            let received = batch.receive(descriptor.as_fd(), wanted, |datagrams| match datagrams {
                Some(datagrams) => take(datagrams),
                None => socket.counts.dropped += 1,
            });
            socket.readable = received == wanted;
            taken += received;
        }
        taken
    }

    /// Sends queued datagrams until the socket buffers are full. Returns whether any send
    /// completed.
    pub(in crate::driver) fn send_queued_datagrams(&mut self) -> bool {
        // With epoll, only queued sends occupy a buffer.
        let before = self.datagrams.free.len();
        if before == self.datagrams.sends.len() {
            return false;
        }
        for index in (0..).take(self.datagrams.sockets.len()) {
            while let Some((send, result)) = self.send_next(index) {
                self.datagrams_sent(send, result);
            }
        }
        self.datagrams.free.len() > before
    }

    /// Makes the socket's next send; returns its index, and 0 or the negated error number.
    fn send_next(&mut self, index: u32) -> Option<(u32, i32)> {
        let socket = &mut self.datagrams.sockets[index as usize];
        let descriptor = socket.descriptor.as_ref().filter(|_| !socket.blocked)?;
        let send = *socket.unsent.front()?;
        let message = self.datagrams.sends[send as usize].message();
        // SAFETY: the message points into its own box, which is unchanged since it was queued.
        let bytes = unsafe { libc::sendmsg(descriptor.as_raw_fd(), message, libc::MSG_DONTWAIT) };
        let result = match Errno::result(bytes) {
            Ok(_) => 0,
            Err(Errno::EAGAIN) => {
                self.set_blocked(index, true);
                return None;
            }
            Err(errno) => -(errno as i32),
        };
        socket.unsent.pop_front();
        Some((send, result))
    }

    /// Enables or disables polling for writability.
    fn set_blocked(&mut self, index: u32, blocked: bool) {
        let socket = &mut self.datagrams.sockets[index as usize];
        let Some(descriptor) = &socket.descriptor else {
            return;
        };
        let mut flags = EpollFlags::EPOLLIN;
        flags.set(EpollFlags::EPOLLOUT, blocked);
        let token = Token::new(Operation::ReceiveDatagrams, index, 0);
        // If this fails, the next submission tries the send again.
        let changed = self.backend.poller().modify(descriptor, flags, token);
        socket.blocked = blocked && changed.is_ok();
    }

    /// [`Self::close_datagrams`] for epoll. Sends that still wait for room are counted as failed.
    pub(super) fn unregister_datagrams(&mut self, key: DatagramKey) {
        self.send_queued_datagrams();
        let Some(socket) = self.datagrams.sockets.get_mut(key.0 as usize) else {
            return;
        };
        if let Some(descriptor) = socket.descriptor.take() {
            self.backend.poller().delete(descriptor);
        }
        for send in core::mem::take(&mut socket.unsent) {
            self.datagrams_sent(send, -libc::ECANCELED);
        }
    }
}
