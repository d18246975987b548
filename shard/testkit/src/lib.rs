//! A model of the shard runtime, for tests and simulators.
#![expect(clippy::missing_panics_doc, reason = "a panic is how a test fails")]

mod connection;
mod counted;
mod node;
mod restore;

pub use connection::{Connection, ConnectionId, ReadBuffer, ReadState, packets, sent_bytes};
pub use counted::call_engine;
pub use node::{Hook, Node, Reports, Start, Transit, shard_id};
pub use restore::restore;
