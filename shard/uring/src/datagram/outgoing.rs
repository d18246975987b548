//! Datagrams on their way out.

use super::DatagramHeader;
use super::control::{self, ADDRESS_BYTES};

/// One send, and all that the kernel reads for it. It must not move or change while under way.
pub(crate) struct Outgoing {
    message: libc::msghdr,
    piece: libc::iovec,
    peer: [u8; ADDRESS_BYTES],
    control: Vec<u8>,
    pub(crate) bytes: Vec<u8>,
    /// Index of the socket that sends it.
    pub(crate) socket: u32,
    /// Whether the kernel is to cut it into datagrams.
    pub(crate) segmented: bool,
}

impl Outgoing {
    pub(crate) fn new() -> Self {
        Self {
            // SAFETY: integers and null pointers, for which zero is a value.
            message: unsafe { core::mem::zeroed() },
            piece: libc::iovec {
                iov_base: core::ptr::null_mut(),
                iov_len: 0,
            },
            peer: [0; ADDRESS_BYTES],
            control: Vec::new(),
            bytes: Vec::new(),
            socket: 0,
            segmented: false,
        }
    }

    /// Says where the bytes go, and how; returns what a SENDMSG entry points at.
    pub(crate) fn address(&mut self, header: &DatagramHeader) -> *const libc::msghdr {
        // One datagram is not cut, and some devices refuse to be asked.
        let whole = |segment: &u16| self.bytes.len() <= usize::from(*segment);
        let header = DatagramHeader {
            segment_bytes: header.segment_bytes.filter(|segment| !whole(segment)),
            ..*header
        };
        self.segmented = header.segment_bytes.is_some();
        control::encode(&header, &mut self.control);
        self.piece.iov_base = self.bytes.as_mut_ptr().cast();
        self.piece.iov_len = self.bytes.len();
        self.message.msg_name = self.peer.as_mut_ptr().cast();
        self.message.msg_namelen = control::encode_address(header.peer, &mut self.peer);
        self.message.msg_iov = &raw mut self.piece;
        self.message.msg_iovlen = 1;
        self.message.msg_control = self.control.as_mut_ptr().cast();
        self.message.msg_controllen = self.control.len();
        self.message()
    }

    /// The message as [`Self::address`] left it.
    pub(crate) const fn message(&self) -> *const libc::msghdr {
        &raw const self.message
    }
}
