//! Data integration on the control side: rules, schemas and bridges.
//!
//! [`Integration::prepare`] compiles a configuration into an immutable [`Catalog`], and [`Integration::apply`] puts it into
//! force. Shards run the rules on messages and client events. Worker threads (`worker.rs`) run them on sources and alarms,
//! and run the rules that call `jq`. Actions of bridges read their entries from `buffer.rs`.
//!
//! Invariants: a catalog is valid as a whole, so that no rule names a schema, action or source that does not exist. An input
//! of a worker is confirmed only after its outputs are durable.

#![allow(
    clippy::disallowed_methods,
    reason = "reads the wall clock for rules that run beside the shards"
)]

mod audit;
mod bridge_metrics;
mod buffer;
mod catalog;
mod dead_letters;
mod definition;
mod dry_run;
mod emqx_metrics;
mod host;
mod integration;
mod leadership;
pub mod limits;
mod metrics;
mod outcomes;
mod placeholders;
mod placement;
mod replay;
mod reports;
mod system;
mod warnings;
mod worker;

use system::{blocking, lock, now_ns, seed};

pub use catalog::{Catalog, ManagedRule};
pub use dead_letters::{DeadLetter, DeadLetters};
pub use definition::RuleDefinition;
pub use dry_run::{Difference, DryRun, TestError};
pub use integration::Integration;
pub use metrics::{RuleError, RuleMetrics, RuleState};
pub use placeholders::ActionPreview;
pub use replay::Replay;
