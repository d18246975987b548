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

mod bridge_metrics;
mod buffer;
mod catalog;
mod definition;
mod host;
mod integration;
pub mod limits;
mod metrics;
mod reports;
mod trial;
mod worker;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

pub use catalog::{Catalog, ManagedRule};
pub use definition::RuleDefinition;
pub use integration::Integration;
pub use metrics::{RuleError, RuleMetrics, RuleState};
pub use trial::{Difference, DryRun, TestError};

/// A poisoned lock is used as it is: no critical section here can leave its data half changed.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The Unix time in nanoseconds.
fn now_ns() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    i64::try_from(since.unwrap_or_default().as_nanos()).unwrap_or(i64::MAX)
}

/// A seed for the random functions of rules.
fn seed() -> [u8; 32] {
    broker_control::chance().expect("the system had randomness when the broker started")
}
