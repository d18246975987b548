//! Pushes metrics, logs and traces to monitoring systems.
//!
//! [`Statsd`] sends metrics over UDP; [`Collector`] sends metrics, logs and traces over OTLP/HTTP.
//! Metrics have the names of `/metrics`. An unreachable receiver never blocks the broker: metrics
//! are sent again at the next interval, and log records that overflow their queue are dropped and
//! counted.
//!
//! Start with `statsd.rs`, then `otlp.rs`.

#![allow(
    clippy::disallowed_methods,
    reason = "drives I/O: sockets, wall time, a thread that waits for them"
)]

mod health;
mod otlp;
mod statsd;

pub use otlp::{Collector, LogTap, LogTapGuard, Resource, StartError};
pub use statsd::{Statsd, StatsdFormat};
