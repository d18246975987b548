//! State of one UDP send.

use super::DatagramHeader;
use super::control::{self, ADDRESS_BYTES};

/// Owns all memory that the kernel reads for a send. It must not move or change while in flight.
pub(crate) struct Outgoing {
    message: libc::msghdr,
    iovec: libc::iovec,
    peer: [u8; ADDRESS_BYTES],
    control: Vec<u8>,
    pub(crate) bytes: Vec<u8>,
    /// Index of the socket that sends it.
    pub(crate) socket: u32,
    /// Whether the send uses segmentation offload (GSO).
    pub(crate) segmented: bool,
}

impl Outgoing {
    pub(crate) fn new() -> Self {
        Self {
            // SAFETY: all fields are integers or raw pointers, for which zero is valid.
            message: unsafe { core::mem::zeroed() },
            iovec: libc::iovec {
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

    /// Fills in the `msghdr` for `header` and returns it, for a SENDMSG entry.
    pub(crate) fn prepare(&mut self, header: &DatagramHeader) -> *const libc::msghdr {
        // A single datagram needs no GSO, which some devices reject.
        let is_single = |segment: &u16| self.bytes.len() <= usize::from(*segment);
        let header = DatagramHeader {
            segment_bytes: header.segment_bytes.filter(|segment| !is_single(segment)),
            ..*header
        };
        self.segmented = header.segment_bytes.is_some();
        control::encode(&header, &mut self.control);
        self.iovec.iov_base = self.bytes.as_mut_ptr().cast();
        self.iovec.iov_len = self.bytes.len();
        self.message.msg_name = self.peer.as_mut_ptr().cast();
        self.message.msg_namelen = control::encode_address(header.peer, &mut self.peer);
        self.message.msg_iov = &raw mut self.iovec;
        self.message.msg_iovlen = 1;
        self.message.msg_control = self.control.as_mut_ptr().cast();
        self.message.msg_controllen = self.control.len();
        self.message()
    }

    /// The `msghdr` built by [`Self::prepare`].
    pub(crate) const fn message(&self) -> *const libc::msghdr {
        &raw const self.message
    }
}
