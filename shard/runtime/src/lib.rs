//! The shard threads, which connect the engine to sockets and to the rings of other threads.
//!
//! [`Shards::start`] spawns one pinned thread per shard. Each runs its event loop as the root task of a glommio
//! executor. One iteration, a *turn*, reaps completions, feeds connections to the engine, drains the rings, runs due
//! timers and flushes each socket with one send. If no work remains, the shard waits on its own `io_uring`. Protocol
//! logic belongs to the engine; this crate performs its outputs in order. The epoll backend runs the same loop without
//! glommio, which requires `io_uring`.
//!
//! Invariants:
//!
//! - An idle connection has no task, timer, future or buffer.
//! - All work in a turn is bounded (`limits.rs`).
//! - Handlers use the time read at the start of the turn. The wall clock is checked once a second.
//! - A thread sleeps only after setting its sleep flag and rechecking its queues (`sleep_flag.rs`).
//! - Only `shard_thread.rs` uses glommio.
//!
//! Start with [`Shards`], then `shard.rs`.
#![allow(clippy::disallowed_methods, reason = "drives I/O")]

mod access_rules;
mod atomic;
mod by_connection;
mod clock;
mod cluster;
mod connections;
mod cpu_placement;
mod entropy;
mod gateway;
mod growing_ring;
mod handshakes;
mod limits;
mod lingering;
mod listener_commands;
mod listeners;
mod listening;
mod local_connector;
mod mailbox;
mod peers;
mod quic;
mod ready_connections;
mod refusal;
mod reply_sender;
mod rings;
mod send_queue;
mod shard;
mod shard_thread;
mod shards;
mod sleep_flag;
mod start_error;
mod stop;
mod store;
mod transport;
mod turns;
mod unix_socket;
mod unread;

pub use access_rules::{AccessRule, AccessRules};
pub use cluster::{
    ChannelHandle, ClusterCommand, ClusterMetrics, ClusterPort, ClusterPorts, ClusterSettings,
    NodeConnection, NodeStream, ReplicatedMode, Unreadable,
};
pub use gateway::{GatewayMetrics, GatewayTransport, SharedDtls};
pub use limits::REPLICATED_SHARDS_MAX;
pub use listeners::{BoundListener, ChangeError, ListenerPlan, Listeners};
pub use listening::{ListenAddress, SocketSettings};
pub use local_connector::LocalConnector;
pub use mailbox::{Mailbox, Notifier};
pub use quic::{QuicListenerSettings, ResetSecret};
pub use shard_uring::{IoBackend, available_cores, set_affinity};
pub use shards::{Shards, ShardsSettings};
pub use start_error::StartError;
pub use stop::{EndError, StopSignal};
pub use store::{
    GroupLatency, Offers, StoreCopyError, StoreHandle, StoreMetrics, StoreSettings, StoreSpace,
    error_chain,
};
pub use store_rocks::AppendEvent;
pub use transport::{CertificateName, SharedTls, TransportSettings, WebSocketTransport};
pub use turns::{QuicMetrics, TurnTimes, Turns};
pub use unix_socket::UnixSocketSettings;
