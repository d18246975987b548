//! Sending on stream sockets, with at most one send in flight per socket.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::time::Duration;

use io_uring::types::Fd;
use io_uring::{opcode, squeue};
use nix::sys::socket::{MsgFlags, send};

use super::Driver;
use crate::limits::{
    BULK_BYTES, CALLS_PER_FLUSH_MAX, KERNEL_UNSENT_BYTES_MAX, POSTPONED_BYTES_MAX,
    POSTPONED_PER_FLUSH_MAX, UNPACED_SOCKETS_MAX,
};
use crate::output_buffer::Remaining;
use crate::slots::InFlight;
use crate::token::{Operation, Token};
use crate::{Event, OutputBuffer, SendFailure, SendPath, SocketKey, socket_option};

impl Driver {
    /// Returns the socket's output buffer, which the next [`Self::flush`] sends, or `None` for a stale
    /// key. `bytes` is a size hint: the minimum that the caller will write.
    pub fn output(&mut self, socket: SocketKey, bytes: usize) -> Option<&mut OutputBuffer> {
        let slot = self.slots.open(socket)?;
        if !slot.dirty {
            slot.dirty = true;
            self.dirty.push(socket.index);
        }
        // A burst of small writes would otherwise grow a small buffer into cold memory each time.
        let take = || {
            self.pool
                .take(bytes.max(usize::from(slot.last_send_kib) << 10))
        };
        Some(slot.queued.get_or_insert_with(take))
    }

    /// Number of bytes that are queued or in flight.
    #[must_use]
    pub fn queued_bytes(&mut self, socket: SocketKey) -> usize {
        let Some(slot) = self.slots.open(socket) else {
            return 0;
        };
        let queued = slot.queued.as_ref().map_or(0, |queued| queued.bytes());
        match &slot.in_flight {
            InFlight::Sending(output) => queued + output.bytes(),
            InFlight::Connecting(_) | InFlight::Idle => queued,
        }
    }

    /// Lets a TCP socket take as much as fits into its send buffer, which the kernel still sends after the close.
    pub fn lift_unsent_limit(&mut self, socket: SocketKey) {
        if let Some(descriptor) = self
            .slots
            .open(socket)
            .and_then(|it| it.descriptor.as_ref())
        {
            socket_option::limit_unsent(descriptor.as_fd(), None);
        }
    }

    /// Lifts that limit for a blocked socket with much output, and otherwise restores it. The caller gives a slow link little
    /// output, apart from one large message.
    pub fn adapt_unsent_limit(&mut self, socket: SocketKey) {
        if let Some(slot) = self.slots.open(socket)
            && let (InFlight::Sending(output), Some(descriptor)) =
                (&slot.in_flight, &slot.descriptor)
        {
            let outputs = slot.queued.iter().chain([output]);
            let bytes: usize = outputs.map(|it| it.bytes_without_last_slice()).sum();
            let limit = (bytes < BULK_BYTES).then_some(KERNEL_UNSENT_BYTES_MAX);
            socket_option::limit_unsent(descriptor.as_fd(), limit);
        }
    }

    /// Whether a TCP socket has unacknowledged segments, and how long no data has got through.
    pub fn tcp_progress(&mut self, socket: SocketKey) -> Option<(bool, Duration)> {
        let descriptor = self.slots.open(socket)?.descriptor.as_ref()?;
        let info = socket_option::tcp_info(descriptor.as_fd())?;
        // A dead link still has retransmissions, and a peer that does not read still acknowledges window probes.
        let idle_ms = info.tcpi_last_ack_recv.max(info.tcpi_last_data_sent);
        Some((info.tcpi_unacked > 0, Duration::from_millis(idle_ms.into())))
    }

    /// Starts a send on each socket that has queued data. A socket with a send in flight is served
    /// by the first flush after that send completes.
    pub fn flush(&mut self) {
        let mut dirty = core::mem::take(&mut self.dirty);
        let by_syscall = match self.settings.send_path {
            SendPath::Call => true,
            SendPath::Either => dirty.len() <= CALLS_PER_FLUSH_MAX,
            SendPath::Entry => false,
        };
        for index in dirty.drain(..) {
            self.flush_one(index, by_syscall);
        }
        self.dirty = dirty;
    }

    /// Like [`Self::flush`], but spreads the sends to very many sockets over several calls. Later output for a few sockets does
    /// not wait for them.
    pub fn flush_paced(&mut self) {
        if self.dirty.len() > UNPACED_SOCKETS_MAX || !self.postponed.is_empty() {
            self.pace();
        }
        self.flush();
    }

    /// Postpones the bulk of a large flush, and serves the sockets that have waited longest.
    fn pace(&mut self) {
        for _ in 0..POSTPONED_PER_FLUSH_MAX {
            if let Some(index) = self.postponed.pop_front()
                && let Some(slot) = self.slots.at(index)
            {
                slot.postponed = false;
                self.flush_one(index, self.settings.send_path == SendPath::Call);
            }
        }
        if self.dirty.len() <= UNPACED_SOCKETS_MAX {
            return;
        }
        // The receivers of a broadcast are adjacent, so the turn's other output is at either end.
        let margin = POSTPONED_PER_FLUSH_MAX / 2;
        let bulk = margin..self.dirty.len() - margin;
        let postpone = |index: &mut u32| {
            let Some(slot) = self.slots.at(*index) else {
                return false;
            };
            let bytes = slot.queued.as_ref().map_or(0, |it| it.bytes());
            if bytes == 0 || slot.postponed && bytes > POSTPONED_BYTES_MAX {
                return false;
            }
            slot.dirty = false;
            if !core::mem::replace(&mut slot.postponed, true) {
                self.postponed.push_back(*index);
            }
            true
        };
        self.dirty.extract_if(bulk, postpone).for_each(drop);
    }

    /// Flushes one socket, so that a caller that writes in chunks can reuse the same buffer. Data
    /// that the kernel does not accept immediately follows as with [`Self::flush`].
    pub fn flush_socket(&mut self, socket: SocketKey) {
        if self.slots.open(socket).is_some() {
            let by_syscall = self.settings.send_path != SendPath::Entry;
            self.flush_one(socket.index, by_syscall);
        }
    }

    /// Sends from the caller's buffer with one system call, unless the socket has earlier output. Returns the number of bytes
    /// sent. The caller must put the rest into the [output buffer](Self::output), whose send also reports any error.
    pub fn send_now(&mut self, socket: SocketKey, bytes: &[u8]) -> usize {
        let flags = MsgFlags::MSG_NOSIGNAL | MsgFlags::MSG_DONTWAIT;
        if let Some(slot) = self.slots.open(socket)
            && self.settings.send_path != SendPath::Entry
            && slot.queued.is_none()
            && matches!(slot.in_flight, InFlight::Idle)
            && let Some(descriptor) = &slot.descriptor
            && let Ok(sent @ 1..) = send(descriptor.as_raw_fd(), bytes, flags)
        {
            self.events.push(Event::Sent {
                socket,
                tag: slot.tag,
                bytes: sent,
                left: bytes.len() - sent,
            });
            return sent;
        }
        0
    }

    fn flush_one(&mut self, index: u32, by_syscall: bool) {
        let Some(slot) = self.slots.at(index) else {
            return;
        };
        slot.dirty = false;
        if !matches!(slot.in_flight, InFlight::Idle) {
            // The completion marks the socket dirty again.
            return;
        }
        let Some(output) = slot.queued.take() else {
            return;
        };
        slot.last_send_kib =
            u8::try_from(output.needed_capacity().div_ceil(1024)).unwrap_or(u8::MAX);
        let Some(descriptor) = slot.descriptor.as_ref().filter(|_| !output.is_empty()) else {
            self.pool.recycle(output);
            return;
        };
        let key = slot.key(index);
        let mut output = output;
        if by_syscall {
            match send_nonblocking(descriptor.as_fd(), &mut output) {
                Ok(0) | Err(libc::EAGAIN | libc::EINTR | libc::ENOBUFS) => {}
                Ok(bytes) => {
                    output.advance(bytes);
                    let (tag, left) = (slot.tag, output.bytes());
                    self.events.push(Event::Sent {
                        socket: key,
                        tag,
                        bytes,
                        left,
                    });
                    if left == 0 {
                        self.pool.recycle(output);
                        return;
                    }
                }
                Err(errno) => {
                    self.pool.recycle(output);
                    let (tag, failure) = (slot.tag, SendFailure(errno));
                    self.events.push(Event::SendFailed {
                        socket: key,
                        tag,
                        failure,
                    });
                    return;
                }
            }
        }
        slot.in_flight = InFlight::Sending(output);
        self.in_flight += 1;
        self.push_send(key);
    }

    /// Queues a send for the remainder of the socket's in-flight output buffer.
    fn push_send(&mut self, key: SocketKey) {
        if self.backend.is_epoll() {
            return self.register(key);
        }
        let Some(slot) = self.slots.open(key) else {
            return;
        };
        let (InFlight::Sending(output), Some(descriptor)) = (&mut slot.in_flight, &slot.descriptor)
        else {
            unreachable!("a send needs an open socket and an in-flight output");
        };
        let entry = entry(Fd(descriptor.as_raw_fd()), output);
        let token = Token::new(Operation::Send, key.index, key.generation);
        // SAFETY: the entry references the boxed output buffer (its copied bytes, shared bytes and iovecs),
        // which the slot keeps unchanged until the entry completes. A dropped driver waits for the
        // completion or leaks the output buffer.
        unsafe { self.backend.push(&entry.user_data(token.encode())) };
    }

    pub(super) fn send_completed(&mut self, index: u32, generation: u32, result: i32) {
        let Some(slot) = self.slots.current(index, generation) else {
            return;
        };
        let InFlight::Sending(mut output) = core::mem::take(&mut slot.in_flight) else {
            unreachable!("a completed send has an in-flight output");
        };
        let (key, tag) = (slot.key(index), slot.tag);
        let taken = match usize::try_from(result) {
            Ok(bytes) => bytes,
            Err(_) if result == -libc::EINTR || result == -libc::EAGAIN => 0,
            Err(_) => return self.send_failed(key, tag, output, -result),
        };
        output.advance(taken);
        if self.slots.open(key).is_none() {
            // The socket is closing, so discard the remainder.
            self.finish_send(index, output);
            return;
        }
        let slot = self.slots.open(key).expect("the socket is open");
        let left = output.bytes() + slot.queued.as_ref().map_or(0, |queued| queued.bytes());
        self.events.push(Event::Sent {
            socket: key,
            tag,
            bytes: taken,
            left,
        });
        if !output.is_empty() {
            slot.in_flight = InFlight::Sending(output);
            self.push_send(key);
            return;
        }
        if left > 0 && !slot.dirty {
            slot.dirty = true;
            self.dirty.push(index);
        }
        self.finish_send(index, output);
    }

    fn send_failed(&mut self, key: SocketKey, tag: u64, output: Box<OutputBuffer>, errno: i32) {
        if let Some(slot) = self.slots.open(key) {
            // Data queued after the failed send cannot be sent either.
            if let Some(queued) = slot.queued.take() {
                self.pool.recycle(queued);
            }
            self.events.push(Event::SendFailed {
                socket: key,
                tag,
                failure: SendFailure(errno),
            });
        }
        self.finish_send(key.index, output);
    }

    fn finish_send(&mut self, index: u32, output: Box<OutputBuffer>) {
        self.in_flight -= 1;
        self.pool.recycle(output);
        self.free_if_done(index);
    }
}

fn entry(descriptor: Fd, output: &mut OutputBuffer) -> squeue::Entry {
    match output.remaining() {
        Remaining::Contiguous(bytes, length) => {
            // More than 4 GiB in one buffer follows in the next send.
            let length = u32::try_from(length).unwrap_or(u32::MAX);
            opcode::Send::new(descriptor, bytes, length)
                .flags(libc::MSG_NOSIGNAL)
                .build()
        }
        Remaining::Vectored(header) => {
            let flags = libc::MSG_NOSIGNAL.cast_unsigned();
            opcode::SendMsg::new(descriptor, header)
                .flags(flags)
                .build()
        }
    }
}

/// Sends with one non-blocking system call. Returns the byte count or the errno.
pub(super) fn send_nonblocking(
    descriptor: BorrowedFd<'_>,
    output: &mut OutputBuffer,
) -> Result<usize, i32> {
    let flags = libc::MSG_NOSIGNAL | libc::MSG_DONTWAIT;
    let descriptor = descriptor.as_raw_fd();
    let result = match output.remaining() {
        Remaining::Contiguous(bytes, length) => {
            // SAFETY: `bytes` and `length` describe the output buffer, borrowed through the call.
            unsafe { libc::send(descriptor, bytes.cast(), length, flags) }
        }
        Remaining::Vectored(header) => {
            // SAFETY: `header` and its iovecs belong to the output buffer, which is borrowed for the call.
            unsafe { libc::sendmsg(descriptor, header, flags) }
        }
    };
    usize::try_from(result).map_err(|_| {
        std::io::Error::last_os_error()
            .raw_os_error()
            .unwrap_or(libc::EIO)
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use crate::{Driver, DriverSettings, IoBackend};

    #[test]
    fn a_burst_of_small_writes_reuses_the_buffer_of_the_last_burst() {
        let (backend, _) = IoBackend::select(None, 512 << 10).expect("epoll is the fallback");
        let settings = DriverSettings {
            backend,
            ..DriverSettings::default()
        };
        let mut driver = Driver::new(settings).unwrap();
        let (near, _far) = UnixStream::pair().unwrap();
        let socket = driver.attach_unwatched(near.into(), 0).unwrap();
        for _ in 0..20 {
            driver.output(socket, 4000).unwrap().push(&[0; 4000]);
        }
        driver.flush_socket(socket);
        assert_eq!(driver.queued_bytes(socket), 0);
        assert!(driver.output(socket, 4000).unwrap().capacity() >= 80_000);
    }
}
