//! UDP sockets, which receive into shared buffers and send with SENDMSG entries.

mod epoll;

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use io_uring::opcode;
use io_uring::types::{Fd, RecvMsgOut};
use nix::sys::epoll::EpollFlags;

use super::Driver;
use crate::backend::Backend;
use crate::datagram::batch::Batch;
use crate::datagram::buffers::Buffers;
use crate::datagram::control::{self, ADDRESS_BYTES, CONTROL_BYTES};
use crate::datagram::outgoing::Outgoing;
use crate::limits::{DATAGRAM_BUFFER_KEPT_BYTES, DATAGRAM_SEGMENTS_MAX, DATAGRAM_SENDS_MAX};
use crate::ring::Completion;
use crate::token::{Operation, Token};
use crate::{DatagramCounts, DatagramHeader, DatagramKey, Datagrams};

/// The UDP sockets of a driver and their shared buffers.
#[derive(Default)]
pub(super) struct DatagramSockets {
    sockets: Vec<DatagramSocket>,
    /// Receive buffers for `io_uring`, allocated with the first socket.
    buffers: Option<Buffers>,
    /// Receive buffers for epoll, allocated on the first receive.
    batch: Option<Batch>,
    #[allow(clippy::vec_box, reason = "the kernel has their addresses")]
    sends: Vec<Box<Outgoing>>,
    /// Indices of unused entries of `sends`.
    free: Vec<u32>,
    /// Completed receives that the caller has not taken yet.
    pub(super) waiting: usize,
    /// Where the next round of arming begins. The first sockets can take all buffers, so they take turns.
    next_to_arm: usize,
}

#[allow(clippy::struct_excessive_bools, reason = "they vary independently")]
struct DatagramSocket {
    descriptor: Option<OwnedFd>,
    /// Sizes of the address and control areas. The kernel reads this while the receive is armed.
    layout: Box<libc::msghdr>,
    armed: bool,
    /// Buffer ID and length of each completed receive.
    received: VecDeque<(u16, usize)>,
    /// The kernel or the network device rejected segmentation offload.
    gso_disabled: bool,
    counts: DatagramCounts,
    /// With epoll: datagrams were reported, and the socket has not been drained since.
    readable: bool,
    /// With epoll: indices of its queued sends, in order.
    unsent: VecDeque<u32>,
    /// With epoll: the socket's send buffer is full.
    blocked: bool,
}

impl Driver {
    /// Attaches a socket opened by [`crate::DatagramSettings`] and starts receiving.
    ///
    /// # Errors
    ///
    /// Fails and closes the socket if the kernel lacks provided buffer rings. Linux 6.0 is
    /// sufficient.
    ///
    /// # Panics
    ///
    /// At the 2^32nd socket.
    pub fn attach_datagrams(&mut self, socket: OwnedFd) -> io::Result<DatagramKey> {
        let index =
            u32::try_from(self.datagrams.sockets.len()).expect("sockets are numbered by u32");
        match &self.backend {
            Backend::Epoll(poller) => {
                let token = Token::new(Operation::ReceiveDatagrams, index, 0);
                poller.add(&socket, EpollFlags::EPOLLIN, token)?;
            }
            Backend::Ring(ring) if self.datagrams.buffers.is_none() => {
                let buffers = Buffers::new();
                ring.register_buffers(&buffers)?;
                self.datagrams.buffers = Some(buffers);
            }
            Backend::Ring(_) => {}
        }
        // SAFETY: all fields are integers or raw pointers, for which zero is valid.
        let mut layout: Box<libc::msghdr> = Box::new(unsafe { core::mem::zeroed() });
        layout.msg_namelen = u32::try_from(ADDRESS_BYTES).expect("addresses are short");
        layout.msg_controllen = CONTROL_BYTES;
        self.datagrams.sockets.push(DatagramSocket {
            descriptor: Some(socket),
            layout,
            armed: false,
            received: VecDeque::new(),
            gso_disabled: false,
            counts: DatagramCounts::default(),
            readable: false,
            unsent: VecDeque::new(),
            blocked: false,
        });
        if !self.backend.is_epoll() {
            self.arm_datagrams();
        }
        Ok(DatagramKey(index))
    }

    /// Passes up to `receives_max` completed receives to `take`, in order, and returns the count.
    ///
    /// Call it after each [`Self::reap`]: datagrams raise no events, and the driver does not sleep
    /// while any are pending.
    pub fn take_datagrams(
        &mut self,
        socket: DatagramKey,
        receives_max: usize,
        mut take: impl FnMut(Datagrams<'_>),
    ) -> usize {
        if self.backend.is_epoll() {
            return self.receive_datagrams(socket, receives_max, take);
        }
        let DatagramSockets {
            sockets,
            buffers,
            waiting,
            ..
        } = &mut self.datagrams;
        let (Some(socket), Some(buffers)) = (sockets.get_mut(socket.0 as usize), buffers) else {
            return 0;
        };
        let mut taken = 0;
        while taken < receives_max
            && let Some((buffer, bytes)) = socket.received.pop_front()
        {
            match decode(buffers.filled(buffer, bytes), &socket.layout) {
                Some(datagrams) => take(datagrams),
                None => socket.counts.dropped += 1,
            }
            buffers.recycle(buffer);
            taken += 1;
        }
        *waiting -= taken;
        self.arm_datagrams();
        taken
    }

    /// Queues the datagrams that `write` produces for the next submission.
    ///
    /// `write` gets the maximum number of segments and an empty buffer, and returns the header, or
    /// `None` to send nothing. Every segment but the last must have
    /// [`DatagramHeader::segment_bytes`].
    ///
    /// Returns whether a send was queued. At the limit of in-flight sends `write` is not called:
    /// keep the data and retry after the next reap. Sends raise no events, and failures are only
    /// counted.
    pub fn send_datagrams(
        &mut self,
        socket: DatagramKey,
        write: impl FnOnce(usize, &mut Vec<u8>) -> Option<DatagramHeader>,
    ) -> bool {
        let DatagramSockets {
            sockets,
            sends,
            free,
            ..
        } = &mut self.datagrams;
        if free.is_empty()
            && let Ok(index) = u32::try_from(sends.len())
            && index < DATAGRAM_SENDS_MAX
        {
            free.push(index);
            sends.push(Box::new(Outgoing::new()));
        }
        let sender = sockets.get_mut(socket.0 as usize);
        let (Some(sender), Some(index)) = (sender, free.last().copied()) else {
            return false;
        };
        let Some(descriptor) = &sender.descriptor else {
            return false;
        };
        let segments_max = if sender.gso_disabled {
            1
        } else {
            DATAGRAM_SEGMENTS_MAX
        };
        let outgoing = &mut sends[index as usize];
        let Some(header) = write(segments_max, &mut outgoing.bytes) else {
            outgoing.bytes.clear();
            return false;
        };
        free.pop();
        outgoing.socket = socket.0;
        let message = outgoing.prepare(&header);
        self.in_flight += 1;
        if self.backend.is_epoll() {
            sender.unsent.push_back(index);
            return true;
        }
        let entry = opcode::SendMsg::new(Fd(descriptor.as_raw_fd()), message).build();
        let token = Token::new(Operation::SendDatagrams, index, 0);
        // SAFETY: a box owns the message and everything it references, and is neither freed nor
        // reused until this entry completes. A dropped driver waits for the completion or leaks the
        // box.
        unsafe { self.backend.push(&entry.user_data(token.encode())) };
        true
    }

    /// Returns the socket's error counters.
    #[must_use]
    pub fn datagram_counts(&self, socket: DatagramKey) -> DatagramCounts {
        let socket = self.datagrams.sockets.get(socket.0 as usize);
        socket.map_or_else(DatagramCounts::default, |socket| socket.counts)
    }

    /// Closes a UDP socket and discards its received datagrams.
    pub fn close_datagrams(&mut self, socket: DatagramKey) {
        if self.backend.is_epoll() {
            return self.unregister_datagrams(socket);
        }
        self.take_datagrams(socket, usize::MAX, |_| {});
        let Some(closed) = self.datagrams.sockets.get_mut(socket.0 as usize) else {
            return;
        };
        let descriptor = closed.descriptor.take();
        if closed.armed {
            self.cancel(Token::new(Operation::ReceiveDatagrams, socket.0, 0));
        }
        // Entries that name the descriptor must reach the kernel while it is open.
        _ = self.submit();
        drop(descriptor);
    }

    /// Cancels all receives and sends. The kernel ignores the tokens that are not in flight.
    pub(super) fn cancel_datagrams(&mut self) {
        for index in (0..).take(self.datagrams.sockets.len()) {
            self.cancel(Token::new(Operation::ReceiveDatagrams, index, 0));
        }
        for index in (0..).take(self.datagrams.sends.len()) {
            self.cancel(Token::new(Operation::SendDatagrams, index, 0));
        }
    }

    /// Starts a multishot receive on each open socket that has none.
    fn arm_datagrams(&mut self) {
        let (start, mut first) = (self.datagrams.next_to_arm, None);
        for place in (start..self.datagrams.sockets.len()).chain(0..start) {
            let socket = &mut self.datagrams.sockets[place];
            let Some(descriptor) = socket.descriptor.as_ref().filter(|_| !socket.armed) else {
                continue;
            };
            self.datagrams.next_to_arm = *first.get_or_insert(place) + 1;
            let index = u32::try_from(place).expect("sockets are numbered by u32");
            socket.armed = true;
            self.in_flight += 1;
            let layout: *const libc::msghdr = &raw const *socket.layout;
            let entry =
                opcode::RecvMsgMulti::new(Fd(descriptor.as_raw_fd()), layout, Buffers::GROUP);
            let token = Token::new(Operation::ReceiveDatagrams, index, 0);
            // SAFETY: `layout` is boxed and lives as long as the driver. A dropped driver waits for
            // the last completion, or leaks `layout` along with the receive buffers.
            unsafe { self.backend.push(&entry.build().user_data(token.encode())) };
        }
    }

    pub(super) fn datagrams_received(&mut self, index: u32, completion: &Completion) {
        let socket = &mut self.datagrams.sockets[index as usize];
        if !completion.more {
            socket.armed = false;
            self.in_flight -= 1;
        }
        match (completion.buffer, usize::try_from(completion.result)) {
            (Some(buffer), Ok(bytes)) if socket.descriptor.is_some() => {
                socket.received.push_back((buffer, bytes));
                self.datagrams.waiting += 1;
            }
            // The socket is closed, or the receive failed.
            (Some(buffer), _) => {
                if let Some(buffers) = &mut self.datagrams.buffers {
                    buffers.recycle(buffer);
                }
            }
            // The receive is rearmed when buffers are recycled.
            (None, _) if completion.result == -libc::ENOBUFS => socket.counts.starved += 1,
            // The kernel lacks multishot RECVMSG (Linux 5.19), so rearming would loop forever.
            (None, _) if completion.result == -libc::EINVAL => drop(socket.descriptor.take()),
            (None, _) => {}
        }
    }

    pub(super) fn datagrams_sent(&mut self, index: u32, result: i32) {
        self.in_flight -= 1;
        let outgoing = &mut self.datagrams.sends[index as usize];
        let socket = &mut self.datagrams.sockets[outgoing.socket as usize];
        if result < 0 {
            socket.counts.send_failures += 1;
            // A device without checksum offload rejects GSO with these errors.
            let refused = matches!(-result, libc::EIO | libc::EINVAL);
            socket.gso_disabled |= outgoing.segmented && refused;
        }
        if outgoing.bytes.capacity() > DATAGRAM_BUFFER_KEPT_BYTES {
            // Shrinking would copy stale data, and so would the next growth.
            outgoing.bytes = Vec::new();
        } else {
            outgoing.bytes.clear();
        }
        self.datagrams.free.push(index);
    }
}

/// Parses a multishot RECVMSG buffer; `None` if it was truncated.
fn decode<'a>(buffer: &'a [u8], layout: &libc::msghdr) -> Option<Datagrams<'a>> {
    let parts = RecvMsgOut::parse(buffer, layout).ok()?;
    if parts.is_payload_truncated() || parts.is_control_data_truncated() {
        return None;
    }
    // Borrowed from the buffer, not from `parts`.
    let bytes = &buffer[buffer.len() - parts.payload_data().len()..];
    let header = control::decode(parts.name_data(), parts.control_data())?;
    Some(Datagrams { header, bytes })
}
