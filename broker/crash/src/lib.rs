//! Crash tests: kills `skein` under load, restarts it and audits its guarantees.
//!
//! A round derives from a seed. Clients publish, subscribe and reconnect while the broker is killed
//! at random points. A simulated power loss also removes unsynced data. One thread drives all
//! clients, so the history is totally ordered. The audit checks it against MQTT and shares no code
//! with the broker.
//!
//! This is not a benchmark. The seed fixes client actions and kill times, but not the interleaving
//! of the broker's threads, so reproducing a violation may take several runs.
//!
//! Start at `round.rs`, then `audit.rs`. [`play`] tests one broker, [`play_cluster`] a cluster of
//! three with network faults, and [`play_operations`] routine cluster operations.
#![allow(clippy::disallowed_methods, reason = "drives I/O")]

mod audit;
mod broker;
mod cast;
mod chance;
mod cluster;
mod connection;
mod device;
mod history;
mod log;
mod look;
mod operations;
mod part;
mod payload;
mod power;
mod recording;
mod round;
mod settings;
mod stage;
mod target;
mod told;

pub use cluster::{ClusterSettings, play_cluster};
pub use operations::play_operations;
pub use round::play;
pub use settings::{Durability, Ending, Outcome, Settings};
