//! Errors that abort a run.

use loadgen_plan::PlanError;

use crate::transport::TransportError;

/// An error that ended a run without a report. All its resources have been released.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what is wrong")]
pub enum RunError {
    #[error(
        "{connections} connections need more open files than the {limit} that a process may have: \
         use --processes {processes}, or raise the limit (ulimit -n)"
    )]
    OpenFiles {
        connections: u64,
        limit: u64,
        processes: u64,
    },
    #[error(
        "{connections} connections need {addresses} source addresses, one has {ports} ports for a \
         broker's address: use for example --source {example}"
    )]
    Ports {
        connections: u64,
        addresses: u64,
        ports: u64,
        example: String,
    },
    #[error("{0}")]
    Machine(String),
    #[error(transparent)]
    Plan(#[from] PlanError),
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error("a worker failed: {0}")]
    Worker(String),
    #[error("a process of the run failed: {0}")]
    Process(String),
    #[error("{0}")]
    Parts(String),
    #[error("no client could connect to {broker}: {reason}")]
    NoConnection { broker: String, reason: String },
    #[error("monitor process {pid}: {error}")]
    Monitor { pid: u32, error: std::io::Error },
}
