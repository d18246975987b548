//! Data bridges: connectors, actions and sources.
//!
//! A *connector* is a connection with its health, an *action* writes through it, and a *source*
//! reads through it. Each kind implements the [`contract`] with the types in [`setting`], and is
//! listed in `kinds.rs`. Batching, retry, ordering, time-outs and metrics are outside the kinds.
//!
//! [`Plan::compile`] validates all settings, and [`Bridges::apply`] runs a plan against a [`Host`].
//!
//! Invariants:
//!
//! - An entry is released only after the target confirmed it, or after it expired, or after a fallback
//!   action or the dead-letter queue took it.
//! - Entries with the same key are first sent in the order of their positions, except for a probe
//!   beyond a full window.
//! - An action holds a bounded window of its buffer in memory; see [`limits`].

pub mod contract;
pub mod limits;
pub mod setting;

mod cancel;
#[cfg(test)]
mod harness;
mod host;
mod http;
mod kind;
mod kinds;
mod mqtt;
mod placement;
mod plan;
mod runtime;

// The kinds for databases and queues, and what they share.
mod clickhouse;
mod influxdb;
mod json_template;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "databases")]
mod mongodb;
#[cfg(feature = "databases")]
mod mysql;
#[cfg(feature = "databases")]
mod postgresql;
#[cfg(feature = "databases")]
mod redis;
#[cfg(feature = "s3")]
mod s3;
mod skeleton;
#[cfg(feature = "databases")]
mod sql;
mod sql_text;

pub use broker_values::SettingError as Error;
pub use host::{Buffer, Depth, Entry, Host, Outcome, Rejection, SourceMessage};
pub use placement::{History, Placement, Roster};
pub use plan::{BufferFull, BufferPolicy, Plan, Probe, Role, schemas};
pub use runtime::{Bridges, Metrics, Report, Status};
