//! The provided buffer ring from which `io_uring` receives datagrams.

use core::alloc::Layout;
use core::ptr::NonNull;
use core::sync::atomic::{AtomicU16, Ordering};
use std::alloc::{alloc_zeroed, dealloc, handle_alloc_error};

use io_uring::types::BufRingEntry;

use crate::limits::{DATAGRAM_BUFFER_BYTES, DATAGRAM_BUFFERS};

/// A ring of free buffers, from which the kernel selects one per receive.
///
/// The driver owns a buffer from the completion that reports it until [`Self::recycle`]. At all
/// other times the kernel owns it.
pub(crate) struct Buffers {
    ring: Pages,
    memory: Pages,
    tail: u16,
}

/// Zeroed, page-aligned memory. Untouched pages are not resident.
struct Pages {
    start: NonNull<u8>,
    layout: Layout,
}

impl Pages {
    fn new(bytes: usize, page_bytes: usize) -> Self {
        let layout = Layout::from_size_align(bytes, page_bytes)
            .expect("the size is at most a few megabytes");
        assert!(layout.size() > 0, "the allocation is not empty");
        // SAFETY: the size is not zero.
        let start = NonNull::new(unsafe { alloc_zeroed(layout) });
        let start = start.unwrap_or_else(|| handle_alloc_error(layout));
        Self { start, layout }
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        // SAFETY: allocated by `new` with this layout, and freed once.
        unsafe { dealloc(self.start.as_ptr(), self.layout) };
    }
}

impl Buffers {
    /// Buffer group ID of the ring.
    pub(crate) const GROUP: u16 = 0;

    /// Allocates the buffers, which the kernel can use once [`Self::address`] is registered.
    pub(crate) fn new() -> Self {
        Self::aligned_to(page_bytes())
    }

    fn aligned_to(page_bytes: usize) -> Self {
        let mut buffers = Self {
            ring: Pages::new(
                usize::from(DATAGRAM_BUFFERS) * size_of::<BufRingEntry>(),
                page_bytes,
            ),
            memory: Pages::new(
                usize::from(DATAGRAM_BUFFERS) * DATAGRAM_BUFFER_BYTES,
                page_bytes,
            ),
            tail: 0,
        };
        for buffer in 0..DATAGRAM_BUFFERS {
            buffers.recycle(buffer);
        }
        buffers
    }

    /// The address with which to register the ring.
    pub(crate) fn address(&self) -> u64 {
        self.ring.start.as_ptr().expose_provenance() as u64
    }

    /// The first `bytes` bytes of a buffer that the driver owns.
    pub(crate) fn filled(&self, buffer: u16, bytes: usize) -> &[u8] {
        assert!(buffer < DATAGRAM_BUFFERS, "the buffer ID is in range");
        assert!(bytes <= DATAGRAM_BUFFER_BYTES, "the length fits the buffer");
        // SAFETY: the range lies within `memory`, which is initialized. The kernel does not write
        // to a buffer between its completion and `recycle`, which needs `&mut self`.
        unsafe {
            let start = self
                .memory
                .start
                .as_ptr()
                .add(usize::from(buffer) * DATAGRAM_BUFFER_BYTES);
            core::slice::from_raw_parts(start, bytes)
        }
    }

    /// Returns a buffer to the kernel.
    pub(crate) fn recycle(&mut self, buffer: u16) {
        assert!(buffer < DATAGRAM_BUFFERS, "the buffer ID is in range");
        let slot = usize::from(self.tail % DATAGRAM_BUFFERS);
        #[allow(clippy::cast_ptr_alignment, reason = "the ring is page-aligned")]
        let entries = self.ring.start.as_ptr().cast::<BufRingEntry>();
        self.tail = self.tail.wrapping_add(1);
        // SAFETY: `slot` lies within the ring, and `buffer` within `memory`. The ring has one slot
        // per buffer and holds no buffer twice, so the kernel has consumed the slot's previous
        // entry. It reads the new entry only after the tail advances, and never writes the tail.
        unsafe {
            let start = self
                .memory
                .start
                .as_ptr()
                .add(usize::from(buffer) * DATAGRAM_BUFFER_BYTES);
            let entry = &mut *entries.add(slot);
            entry.set_addr(start.expose_provenance() as u64);
            entry.set_len(u32::try_from(DATAGRAM_BUFFER_BYTES).expect("buffers are small"));
            entry.set_bid(buffer);
            let tail = BufRingEntry::tail(entries).cast_mut();
            AtomicU16::from_ptr(tail).store(self.tail, Ordering::Release);
        }
    }
}

/// The page size, to which the kernel requires a buffer ring to be aligned. On arm64 it can be 16 or 64 KiB.
fn page_bytes() -> usize {
    // SAFETY: the call takes no pointers.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    usize::try_from(bytes).expect("Linux reports its page size")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ring_starts_at_a_page_of_any_size() {
        for bytes in [page_bytes(), 16 << 10, 64 << 10] {
            assert_eq!(Buffers::aligned_to(bytes).address() % bytes as u64, 0);
        }
    }
}
