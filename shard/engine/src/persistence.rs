//! What outlasts the process: the engine's side of the store.
//!
//! The engine writes down, as operations of a [`Journal`], what it does to sessions that outlive
//! their connections, to retained and to delayed messages; the driver hands each turn's operations
//! to the store as one batch. What promises something to a client waits ([`Watermarks`]) until the store
//! has said that it is durable: here for batches of this shard, and by way of the shard that
//! wrote them for others. Packets that wait stand in line with their connection ([`AckQueue`]), so
//! their order is kept.
//!
//! A stored session without a connection has nothing but its entry in memory: what waits for it is
//! on the disk, and is read again, in pieces, when its client comes back.

mod ack_queue;
mod bodies;
mod deferred;
mod journal;
mod loading;
mod quota;
mod reads;
mod session_state;
mod waiters;

pub(crate) use self::ack_queue::{AckQueue, QueuedPacket};
pub(crate) use self::deferred::{Continuation, Deferred, DeferredKey};
pub(crate) use self::journal::Journal;
pub(crate) use self::loading::{Inflight, InflightKind, Loading, split};
pub(crate) use self::quota::{ENTRY_BYTES, Quota, part_bytes};
pub(crate) use self::reads::{PendingReads, Priority, ReadKind, Reader};
pub(crate) use self::session_state::{InboundQos2, Qos0, StoredState};
pub(crate) use self::waiters::{DurableWaiter, DurableWaiters, RingProgress, Watermarks};
