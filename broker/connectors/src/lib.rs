//! Data bridges: connectors, actions and sources.
//!
//! A *connector* is a connection with its health, an *action* writes through it, and a *source*
//! reads through it. Each kind implements the [`contract`] with the types in [`setting`], and is
//! listed in `kinds.rs`. Batching, retry, ordering, time-outs and metrics are outside the kinds.

pub mod contract;
pub mod http_client;
pub mod setting;

mod error;
#[cfg(test)]
mod harness;
mod host;
mod kind;
mod kinds;

pub use error::Error;
pub use host::{Buffer, Depth, Entry, Host, Outcome, SourceMessage};
