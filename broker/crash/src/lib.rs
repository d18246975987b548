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
//! Start at `round.rs`, then `audit.rs`. [`run`] tests one broker, [`run_cluster`] a cluster of
//! three with network faults, and [`run_operations`] routine cluster operations.
#![allow(clippy::disallowed_methods, reason = "drives I/O")]

mod audit;
mod broker;
mod client_set;
mod cluster;
mod connection;
mod device;
mod history;
mod log;
mod mqtt;
mod operations;
mod payload;
mod power;
mod recording;
mod retained_probe;
mod rng;
mod role;
mod round;
mod settings;
mod streams;
mod target;
mod timing;
mod workload;

pub use cluster::{ClusterSettings, run_cluster, run_upgrade};
pub use operations::run_operations;
pub use round::run;
pub use settings::{Durability, Ending, Outcome, Settings};
