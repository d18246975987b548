//! Deterministic, single-threaded simulation of a broker with one to four shards and its clients.
//!
//! The engines are real; the clock, transports, rings, drivers and clients are simulated.
//! Scheduling, delays, sizes and faults derive from one seed, so a run is reproducible. After the
//! fault phase all clients reconnect and the system quiesces. The oracle then checks the history
//! against the properties, one per file in `property`. The clients are one `client`, which a `script` drives.
//!
//! Most runs have a store, which survives process kills and power losses.
//!
//! A cluster is simulated by [`run_replicated`]. [`run_tenants`] and [`run_replicated_tenants`] have tenants, an ACL and commands.
//!
//! Sockets and threads are not covered. Start with [`run()`]; `world` has the phases of a run.

mod action;
mod balance;
mod client;
mod context;
mod defect;
mod driver;
mod faulty_client;
mod history;
mod known_fault;
mod links;
mod monitor;
mod pipe;
mod plan;
mod process;
mod property;
mod replicated;
mod rings;
mod rules;
mod run;
mod script;
mod stats;
mod storage;
mod system_clock;
mod tenancy;
mod trace;
mod violation;
mod world;

pub use balance::{BalanceDefect, run_balance};
pub use defect::Defect;
pub use known_fault::KnownFault;
pub use replicated::{
    ReplicatedDefect, ReplicatedRun, ReplicatedStats, find_violation, run_last_copies,
    run_permanent_fault, run_replicated, run_replicated_tenants, run_slow_link, run_zone_loss,
};
pub use run::{Failure, run};
pub use stats::{Stats, TenancyStats};
pub use tenancy::{TenancyDefect, TenancyRun};
pub use violation::Violation;
pub use world::run_tenants;
