//! Sockets on a private `io_uring` or epoll instance, for a thread that owns many of them.
//!
//! A [`Driver`] belongs to one thread. It accepts and connects sockets, reports readability, sends
//! each socket's [`OutputBuffer`] with at most one send in flight, and blocks until an event or a
//! timeout. Everything that the thread waits for is an [`Event`], including wake-ups from other
//! threads ([`Waker`]).
//!
//! This is not an async runtime: it has no futures, tasks, timers or protocols. Methods queue
//! operations, and [`Driver::submit`] or [`Driver::submit_and_wait`] submits those of a whole turn
//! in one system call.
//!
//! Invariants: an idle socket owns one table entry of at most 48 bytes and no buffer; memory passed
//! to the kernel lives until the operation completes; a stale [`SocketKey`] never refers to a
//! socket that reuses its slot; this is the broker's only crate with unsafe code.
//!
//! Start with [`IoBackend::select`], then [`Driver::new`], then the loop of `examples/echo.rs`.
#![allow(
    unsafe_code,
    reason = "submission entries carry pointers that the kernel follows"
)]
#![allow(clippy::disallowed_methods, reason = "drives I/O")]

mod affinity;
mod allocator;
mod backend;
mod checksum;
mod datagram;
mod driver;
mod event;
mod idle;
mod limits;
mod listener;
mod output_buffer;
mod poller;
mod pool;
mod probe;
mod ring;
mod settings;
mod shared_bytes;
mod slice;
mod slots;
mod socket_option;
mod token;
mod tunnel;
mod waker;

pub use affinity::{available_cores, set_affinity};
pub use allocator::{HeapMeter, MeteredAllocator};
pub use backend::IoBackend;
pub use datagram::settings::{DatagramSettings, FilterInstruction};
pub use datagram::{DatagramCounts, DatagramHeader, DatagramKey, Datagrams};
pub use driver::{DetachError, Driver, PeerId, ReceiveError, peer_address};
pub use event::{Event, SendFailure};
pub use idle::run_when_idle;
pub use limits::datagrams_per_send;
pub use listener::{KeepAlive, ListenerKey, ListenerSettings};
pub use output_buffer::OutputBuffer;
pub use probe::{OpenFiles, ProbeError, probe, raise_memory_lock, raise_open_files};
pub use settings::{DriverSettings, SendPath, WakePath};
pub use shared_bytes::SharedBytes;
pub use slice::{
    Slice, allow_preemption, run_as_batch, run_at_low_priority, take_short_slices, thread_cpu_time,
};
pub use slots::SocketKey;
pub use socket_option::tcp_acknowledged;
pub use tunnel::open_tunnel;
pub use waker::Waker;
