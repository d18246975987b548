//! Periodic tasks that take snapshots of the broker.

pub(crate) mod publisher;
pub(crate) mod sampler;
pub(crate) mod warnings;
