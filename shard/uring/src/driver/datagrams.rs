//! Datagrams: received into buffers that all sockets share, sent by entries.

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

/// The datagram sockets of a driver, and what they share.
#[derive(Default)]
pub(super) struct DatagramSockets {
    sockets: Vec<DatagramSocket>,
    /// Made for the first socket.
    buffers: Option<Buffers>,
    /// What epoll has instead; made for the first arrival.
    batch: Option<Batch>,
    #[allow(clippy::vec_box, reason = "the kernel has their addresses")]
    sends: Vec<Box<Outgoing>>,
    /// Indices of `sends` that are not under way.
    free: Vec<u32>,
    /// Arrivals that nobody has taken.
    pub(super) waiting: usize,
}

#[allow(clippy::struct_excessive_bools, reason = "they vary independently")]
struct DatagramSocket {
    descriptor: Option<OwnedFd>,
    /// Says how much room addresses and control messages get; the kernel reads it while armed.
    layout: Box<libc::msghdr>,
    armed: bool,
    /// Buffers filled for this socket, and how far.
    received: VecDeque<(u16, usize)>,
    /// The kernel, or the device behind it, does not cut datagrams.
    cuts_nothing: bool,
    counts: DatagramCounts,
    /// With epoll: datagrams were reported, and the socket has not been drained since.
    readable: bool,
    /// With epoll: indices of its queued sends, in order.
    unsent: VecDeque<u32>,
    /// With epoll: those wait for room in the send buffer.
    blocked: bool,
}

impl Driver {
    /// Receives on a socket from [`crate::DatagramSettings`], and sends.
    ///
    /// # Errors
    ///
    /// The kernel's, if it has no ring of buffers. The socket is closed. Linux 6.0 has all that is needed.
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
        // SAFETY: integers and null pointers, for which zero is a value.
        let mut layout: Box<libc::msghdr> = Box::new(unsafe { core::mem::zeroed() });
        layout.msg_namelen = u32::try_from(ADDRESS_BYTES).expect("addresses are short");
        layout.msg_controllen = CONTROL_BYTES;
        self.datagrams.sockets.push(DatagramSocket {
            descriptor: Some(socket),
            layout,
            armed: false,
            received: VecDeque::new(),
            cuts_nothing: false,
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

    /// Hands over what has arrived, in order and at most `arrivals` times; returns how often.
    ///
    /// Call it after each [`Self::reap`]: datagrams make no events, and what is left keeps the driver
    /// from sleeping.
    pub fn take_datagrams(
        &mut self,
        socket: DatagramKey,
        arrivals: usize,
        mut take: impl FnMut(Datagrams<'_>),
    ) -> usize {
        if self.backend.is_epoll() {
            return self.receive_datagrams(socket, arrivals, take);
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
        while taken < arrivals
            && let Some((buffer, bytes)) = socket.received.pop_front()
        {
            match decode(buffers.filled(buffer, bytes), &socket.layout) {
                Some(datagrams) => take(datagrams),
                None => socket.counts.dropped += 1,
            }
            buffers.give_back(buffer);
            taken += 1;
        }
        *waiting -= taken;
        self.arm_datagrams();
        taken
    }

    /// Has `write` put datagrams into an empty buffer, and sends them with the next submission to where it
    /// says. `write` is told how many may go in one send, all of [`DatagramHeader::segment_bytes`] but the
    /// last; `None` from it sends nothing.
    ///
    /// Returns whether something is on its way. `write` is not called while as many sends are under way as
    /// may be: leave the data where it is and try again after the next reap. Nobody is told what becomes
    /// of a datagram; those that the kernel refuses are counted.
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
        let segments_max = if sender.cuts_nothing {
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
        let message = outgoing.address(&header);
        self.busy += 1;
        if self.backend.is_epoll() {
            sender.unsent.push_back(index);
            return true;
        }
        let entry = opcode::SendMsg::new(Fd(descriptor.as_raw_fd()), message).build();
        let token = Token::new(Operation::SendDatagrams, index, 0);
        // SAFETY: the message and all that it points at stand in a box that is neither freed nor used
        // again until the completion of this entry; a dropped driver waits for that or leaks it.
        unsafe { self.backend.push(&entry.user_data(token.encode())) };
        true
    }

    /// What went wrong with datagrams of the socket so far.
    #[must_use]
    pub fn datagram_counts(&self, socket: DatagramKey) -> DatagramCounts {
        let socket = self.datagrams.sockets.get(socket.0 as usize);
        socket.map_or_else(DatagramCounts::default, |socket| socket.counts)
    }

    /// Stops receiving and sending on the socket. What has arrived is dropped.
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
            let receive = Token::new(Operation::ReceiveDatagrams, socket.0, 0).encode();
            let cancel = opcode::AsyncCancel::new(receive).build();
            self.push_plain(cancel, Token::new(Operation::Cancel, socket.0, 0));
        }
        // Entries that name the descriptor must reach the kernel while it is open.
        _ = self.submit();
        drop(descriptor);
    }

    /// Receives again wherever that has ended.
    fn arm_datagrams(&mut self) {
        for (index, socket) in (0..).zip(&mut self.datagrams.sockets) {
            let Some(descriptor) = socket.descriptor.as_ref().filter(|_| !socket.armed) else {
                continue;
            };
            socket.armed = true;
            self.busy += 1;
            let layout: *const libc::msghdr = &raw const *socket.layout;
            let entry =
                opcode::RecvMsgMulti::new(Fd(descriptor.as_raw_fd()), layout, Buffers::GROUP);
            let token = Token::new(Operation::ReceiveDatagrams, index, 0);
            // SAFETY: the layout is boxed in the socket's entry, which stays until the driver is dropped;
            // that waits for the last completion or leaks it, with the buffers that the kernel writes.
            unsafe { self.backend.push(&entry.build().user_data(token.encode())) };
        }
    }

    pub(super) fn datagrams_received(&mut self, index: u32, completion: &Completion) {
        let socket = &mut self.datagrams.sockets[index as usize];
        if !completion.more {
            socket.armed = false;
            self.busy -= 1;
        }
        match (completion.buffer, usize::try_from(completion.result)) {
            (Some(buffer), Ok(bytes)) if socket.descriptor.is_some() => {
                socket.received.push_back((buffer, bytes));
                self.datagrams.waiting += 1;
            }
            // For a socket that was closed meanwhile, or with an error.
            (Some(buffer), _) => {
                if let Some(buffers) = &mut self.datagrams.buffers {
                    buffers.give_back(buffer);
                }
            }
            // Armed again when buffers are given back.
            (None, _) if completion.result == -libc::ENOBUFS => socket.counts.starved += 1,
            // This kernel has no such operation (Linux 5.19); trying again would go on for ever.
            (None, _) if completion.result == -libc::EINVAL => drop(socket.descriptor.take()),
            (None, _) => {}
        }
    }

    pub(super) fn datagrams_sent(&mut self, index: u32, result: i32) {
        self.busy -= 1;
        let outgoing = &mut self.datagrams.sends[index as usize];
        let socket = &mut self.datagrams.sockets[outgoing.socket as usize];
        if result < 0 {
            socket.counts.send_failures += 1;
            // What a device without checksums says when it is to cut datagrams.
            let refused = matches!(-result, libc::EIO | libc::EINVAL);
            socket.cuts_nothing |= outgoing.segmented && refused;
        }
        if outgoing.bytes.capacity() > DATAGRAM_BUFFER_KEPT_BYTES {
            // To shrink it would copy what nobody needs, and so would the next growth.
            outgoing.bytes = Vec::new();
        } else {
            outgoing.bytes.clear();
        }
        self.datagrams.free.push(index);
    }
}

/// What the kernel wrote into a buffer; `None` if it had to cut something.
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
