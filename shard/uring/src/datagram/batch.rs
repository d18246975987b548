//! Buffers for receiving several datagrams with one `recvmmsg`.

use std::os::fd::{AsRawFd, BorrowedFd};

use super::Datagrams;
use super::control::{self, ADDRESS_BYTES, CONTROL_BYTES};
use crate::limits::{DATAGRAM_BATCH, DATAGRAM_BUFFER_BYTES};

/// [`Self::SIZE`] buffers, each with room for an address, control messages and the payload.
pub(crate) struct Batch {
    /// Zeroed, so that only pages that the kernel fills cost memory.
    memory: Box<[u8]>,
}

impl Batch {
    pub(crate) const SIZE: usize = DATAGRAM_BATCH;

    pub(crate) fn new() -> Self {
        Self {
            memory: vec![0; Self::SIZE * DATAGRAM_BUFFER_BYTES].into(),
        }
    }

    /// Receives up to `wanted` messages without blocking, and returns the count. `take` gets `None`
    /// for a truncated message.
    pub(crate) fn receive(
        &mut self,
        socket: BorrowedFd<'_>,
        wanted: usize,
        mut take: impl FnMut(Option<Datagrams<'_>>),
    ) -> usize {
        // SAFETY: all fields are integers or raw pointers, for which zero is valid.
        let (mut messages, mut iovecs): ([libc::mmsghdr; Self::SIZE], [libc::iovec; Self::SIZE]) =
            unsafe { core::mem::zeroed() };
        let messages = &mut messages[..wanted];
        let buffers = self
            .memory
            .as_chunks_mut::<DATAGRAM_BUFFER_BYTES>()
            .0
            .iter_mut();
        for ((message, iovec), buffer) in messages.iter_mut().zip(&mut iovecs).zip(buffers) {
            let (control, rest) = buffer.split_at_mut(CONTROL_BYTES);
            let (address, payload) = rest.split_at_mut(ADDRESS_BYTES);
            (iovec.iov_base, iovec.iov_len) = (payload.as_mut_ptr().cast(), payload.len());
            let header = &mut message.msg_hdr;
            header.msg_name = address.as_mut_ptr().cast();
            header.msg_namelen = u32::try_from(ADDRESS_BYTES).expect("addresses are short");
            header.msg_control = control.as_mut_ptr().cast();
            header.msg_controllen = CONTROL_BYTES;
            (header.msg_iov, header.msg_iovlen) = (core::ptr::from_mut(iovec), 1);
        }
        let count = u32::try_from(wanted).expect("batches are small");
        // SAFETY: `messages` has `count` elements. Each points at its own element of `iovecs` and its
        // own part of `memory`, with their true lengths; all outlive the call.
        let received = unsafe {
            libc::recvmmsg(
                socket.as_raw_fd(),
                messages.as_mut_ptr(),
                count,
                libc::MSG_DONTWAIT,
                core::ptr::null_mut(),
            )
        };
        // The error is either `EAGAIN` or a pending error of an earlier send, which this call
        // clears.
        let received = usize::try_from(received).unwrap_or(0);
        let buffers = self.memory.as_chunks::<DATAGRAM_BUFFER_BYTES>().0.iter();
        for (message, buffer) in messages[..received].iter().zip(buffers) {
            take(decode(message, buffer));
        }
        received
    }
}

fn decode<'a>(message: &libc::mmsghdr, buffer: &'a [u8]) -> Option<Datagrams<'a>> {
    let written = &message.msg_hdr;
    if written.msg_flags & (libc::MSG_TRUNC | libc::MSG_CTRUNC) != 0 {
        return None;
    }
    let (control, rest) = buffer.split_at(CONTROL_BYTES);
    let (address, payload) = rest.split_at(ADDRESS_BYTES);
    let address = address.get(..written.msg_namelen as usize)?;
    Some(Datagrams {
        header: control::decode(address, control.get(..written.msg_controllen)?)?,
        bytes: payload.get(..message.msg_len as usize)?,
    })
}
