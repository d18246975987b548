//! One shard's thread: sockets in, the engine, sockets out, and rings to the other threads.
//!
//! [`Shards::start`] starts one pinned thread per shard. Each runs a glommio executor whose root task
//! is the turn: reap completions, feed connections, drain the rings, run due timers, flush every
//! socket that has something to send with one send, and wait in the shard's own `io_uring` if nothing
//! is left. There is no protocol knowledge here: bytes go to the engine, and what it wants done is done
//! in order. With the epoll backend the same turn runs without glommio, which needs `io_uring`.
//!
//! Invariants: an idle connection has no task, timer, future or buffer; all work of a turn is bounded
//! (`limits.rs`); the clock is read when a turn begins and before a sleep, and by nobody else, that on the wall once a
//! second; a thread sleeps only after it has said so and looked once more (`sleep_flag.rs`); glommio is named in
//! `shard_thread.rs` only.
//!
//! Start with [`Shards`], then `shard.rs`.
#![allow(clippy::disallowed_methods, reason = "drives I/O")]

mod access_rules;
mod atomic;
mod by_connection;
mod clock;
mod cluster;
mod connections;
mod entropy;
mod gateway;
mod handshakes;
mod limits;
mod lingering;
mod links;
mod listeners;
mod listening;
mod mailbox;
mod orders;
mod quic;
mod shard;
mod shard_thread;
mod shards;
mod sleep_flag;
mod start_error;
mod stop;
mod store;
mod teller;
mod transport;
mod turns;
mod unix_socket;
mod unread;
mod whereabouts;

pub use access_rules::{AccessRule, AccessRules};
pub use cluster::{
    ClusterFigures, ClusterOrder, ClusterPort, ClusterPorts, ClusterSettings, NodeConnection,
    NodeStream, Unreadable,
};
pub use gateway::{GatewayFigures, GatewayTransport, SharedDtls};
pub use listeners::{BoundListener, ChangeError, ListenerPlan, Listeners};
pub use listening::{ListenAddress, SocketSettings};
pub use mailbox::{Bell, Mailbox};
pub use quic::{QuicListenerSettings, ResetSecret};
pub use shard_uring::{IoBackend, available_cores, stay_at};
pub use shards::{Shards, ShardsSettings};
pub use start_error::StartError;
pub use stop::{EndError, StopSignal};
pub use store::{
    GroupLatency, StoreCopyError, StoreFigures, StoreSettings, StoreSpace, StoreWatch, whole_reason,
};
pub use transport::{CertificateName, SharedTls, TransportSettings, WebSocketTransport};
pub use turns::{QuicFigures, TurnTimes, Turns};
pub use unix_socket::UnixSocketSettings;
