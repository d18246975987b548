//! The load generator's I/O: worker threads, their sockets, and the coordinator.
//!
//! [`execute`] runs a plan and returns the report. Each worker is a thread whose glommio root task
//! drives its own `io_uring` (`shard/uring`) and a [`ClientPool`](loadgen_work::ClientPool). With
//! epoll, the same loop runs without glommio. In a multi-process run, workers live in child
//! processes that run [`serve_parent`] and exchange JSON over pipes. All MQTT logic and
//! verification is in the pool. [`RemoteParts`] adds workers on other machines.
//!
//! Invariants: a worker blocks only in its ring; all workers sample at the same interval and stage
//! boundaries; a worker failure ends the run; children exit with their parent.
//!
//! Start with `coordinator.rs`, then `worker.rs`.
#![allow(clippy::disallowed_methods, reason = "drives I/O")]

mod capacity;
mod clock;
mod coordinator;
mod error_counts;
mod execution;
mod io;
mod limits;
mod machine;
mod mailbox;
mod message;
mod monitor;
mod packet_drops;
mod parts;
mod quic;
mod relay;
mod run_error;
mod sockets;
mod transport;
mod worker;
mod worker_process;
mod worker_set;
mod worker_thread;

pub use coordinator::execute;
pub use execution::{Controls, Execution, IntervalUpdate};
pub use io::Io;
pub use machine::describe_machine;
pub use parts::{Part, RemoteParts, serve_coordinator};
pub use relay::{LinkEmulator, LinkSettings, Relay};
pub use run_error::RunError;
pub use transport::TransportError;
pub use worker_process::{WORKER_COMMAND, serve_parent};
