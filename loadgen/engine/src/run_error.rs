//! Errors that abort a run.

use loadgen_plan::PlanError;

use crate::transport::TransportError;

/// An error that ended a run without a report. All its resources have been released.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// More connections than the limit on open files allows.
    #[error(
        "{connections} connections need more open files than the {limit} that a process may have: \
         use --processes {processes}, or raise the limit (ulimit -n)"
    )]
    OpenFiles {
        /// Connections of one process.
        connections: u64,
        /// The hard limit.
        limit: u64,
        /// Number of processes required.
        processes: u64,
    },
    /// More connections than there are ports.
    #[error(
        "{connections} connections need {addresses} source addresses, one has {ports} ports for a \
         broker's address: use for example --source {example}"
    )]
    Ports {
        /// Connections of the run.
        connections: u64,
        /// Addresses needed.
        addresses: u64,
        /// Ports of one address.
        ports: u64,
        /// A sufficient source address range.
        example: String,
    },
    /// An operating system resource is unavailable.
    #[error("{0}")]
    Machine(String),
    /// The plan is invalid.
    #[error(transparent)]
    Plan(#[from] PlanError),
    /// The transport that the plan asks for can't be set up.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// A worker failed.
    #[error("a worker failed: {0}")]
    Worker(String),
    /// A child process failed to start or exited early.
    #[error("a process of the run failed: {0}")]
    Process(String),
    /// No client got a connection, so there is nothing to report.
    #[error("no client could connect to {broker}: {reason}")]
    NoConnection {
        /// The first broker.
        broker: String,
        /// The most frequent reason.
        reason: String,
    },
    /// A monitored process does not exist or cannot be read.
    #[error("watch process {pid}: {error}")]
    Watch {
        /// The process id.
        pid: u32,
        /// The underlying error.
        error: std::io::Error,
    },
    /// The run was interrupted before anything was measured.
    #[error("interrupted before anything was measured")]
    Interrupted,
}
