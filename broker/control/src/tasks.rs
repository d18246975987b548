//! Periodic tasks that take snapshots of the broker.

pub(crate) mod discard_log;
pub(crate) mod group_gaps;
pub(crate) mod metering;
pub(crate) mod presence;
pub(crate) mod publisher;
pub(crate) mod queue_alarms;
pub(crate) mod revoker;
pub(crate) mod sampler;
pub(crate) mod warnings;
