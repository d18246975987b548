//! Bounds of a driver.

/// Sockets of one driver. Full: [`crate::Driver::attach`] gives the socket back.
pub(crate) const SOCKETS_MAX: u32 = 1 << 24;

/// Bytes that a send buffer starts with. Full: it grows.
pub(crate) const OUTBOX_START_BYTES: usize = 512;

/// Send buffers up to this size are kept apart, so that small writes do not occupy large buffers.
/// Full: the buffer counts as large.
pub(crate) const OUTBOX_SMALL_BYTES: usize = 4 * 1024;

/// Larger send buffers are kept apart again, so that those who write much at once find one. Full: the buffer counts as huge.
pub(crate) const OUTBOX_HUGE_BYTES: usize = 64 * 1024;

/// Largest send buffer that the pool keeps. Full: a larger one is freed once it is sent.
pub(crate) const OUTBOX_KEPT_BYTES: usize = 1024 * 1024;

/// Places for shared bytes that a send buffer in the pool keeps. Full: the rest is freed.
pub(crate) const SPLICES_KEPT: usize = 16;

/// Pieces of memory handed to the kernel in one send. Full: the rest follows in the next send.
pub(crate) const PIECES_PER_SEND_MAX: usize = 64;

/// Sockets up to which a flush sends by system calls if it may choose. Full: all of them are served by
/// entries in the ring.
pub(crate) const CALLS_PER_FLUSH_MAX: usize = 8;

/// Buffers in which the kernel puts datagrams, a power of two. Full: datagrams wait in the socket's
/// own buffer, and it is counted.
pub(crate) const DATAGRAM_BUFFERS: u16 = 128;

/// Bytes of such a buffer: the most that the kernel puts together, with address and control messages
/// in front, to a whole page. Only touched pages cost memory. Full: the datagrams are dropped.
pub(crate) const DATAGRAM_BUFFER_BYTES: usize = 68 * 1024;

/// Sends of datagrams under way. Full: nobody is asked for more until one of them completes.
pub(crate) const DATAGRAM_SENDS_MAX: u32 = 256;

/// Datagrams in one send (`UDP_MAX_SEGMENTS` of Linux). Full: the rest takes another send.
pub(crate) const DATAGRAM_SEGMENTS_MAX: usize = 64;

/// Bytes of all datagrams of one send: the kernel cuts them out of one packet of IP. Full: the rest takes another send.
const DATAGRAM_SEND_BYTES_MAX: usize = 65_487;

/// How many datagrams of so many bytes go in one send; at least one.
#[must_use]
pub const fn datagrams_per_send(bytes: usize) -> usize {
    if bytes == 0 || bytes > DATAGRAM_SEND_BYTES_MAX {
        return 1;
    }
    DATAGRAM_SEND_BYTES_MAX / bytes
}

/// Bytes that a buffer for sending datagrams keeps. Full: the rest is freed after the send.
pub(crate) const DATAGRAM_BUFFER_KEPT_BYTES: usize = 16 * 1024;

/// Times that a closing driver waits for the kernel to let go of its send buffers. Full: it leaks
/// them, because the kernel may still read them.
pub(crate) const CLOSE_ROUNDS_MAX: u32 = 100;

/// Memory that is locked to see whether it may be. Full: the rest is believed; one buffer of a ring has
/// at most a gibibyte.
pub(crate) const LOCK_TRIAL_BYTES_MAX: usize = 1 << 30;

const _: () = assert!(OUTBOX_START_BYTES <= OUTBOX_SMALL_BYTES);
const _: () = assert!(OUTBOX_SMALL_BYTES <= OUTBOX_HUGE_BYTES);
const _: () = assert!(OUTBOX_HUGE_BYTES <= OUTBOX_KEPT_BYTES);
const _: () = assert!(DATAGRAM_BUFFERS.is_power_of_two());
const _: () = assert!(
    DATAGRAM_BUFFER_BYTES > u16::MAX as usize + 256 && DATAGRAM_BUFFER_BYTES.is_multiple_of(4096)
);
const _: () = assert!(PIECES_PER_SEND_MAX <= 1024, "IOV_MAX of Linux");

/// Open files for which the kernel's table has room from the start, 8 bytes each. Full: it doubles, which takes some milliseconds.
pub(crate) const OPEN_FILES_AT_ONCE: u64 = 256 * 1024;

/// Free descriptors below the reserved ones that multishot accepts need: the kernel accepts a whole backlog before the
/// driver sees any of it. Full: the driver switches to single accepts for good.
pub(crate) const ACCEPT_HEADROOM: u32 = 8192;

/// Single accepts in flight for each listener. Full: connections wait in the backlog for the next turn.
pub(crate) const SINGLE_ACCEPTS: u32 = 8;

/// Descriptors that a server reserves for its store, backends and API. Full: the rest are for connections.
pub(crate) const DESCRIPTOR_RESERVE_MAX: u64 = 1024;

/// Readiness events that the epoll backend takes per turn. Full: the kernel keeps the rest for the next turn.
pub(crate) const EPOLL_EVENTS_MAX: usize = 1024;

/// Connections that the epoll backend accepts from one listener per turn; [`SINGLE_ACCEPTS`] near the reserved
/// descriptors. Full: the rest wait in the backlog for the next turn.
pub(crate) const EPOLL_ACCEPTS_MAX: u32 = 256;

/// Arrivals that the epoll backend receives with one system call. Full: it makes another.
pub(crate) const DATAGRAM_BATCH: usize = 16;
