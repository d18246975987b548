//! Communication with the shards, and what they report.

pub(crate) mod dispatcher;
mod live_access;
mod mailbox;
pub(crate) mod memory_limit;
mod packet_trace;
mod snapshot;
mod usage;

pub(crate) use self::dispatcher::DispatcherHandle;
pub(crate) use self::live_access::LiveAccess;
pub use self::mailbox::Mailboxes;
pub use self::memory_limit::MemoryBudget;
pub use self::packet_trace::{TraceEvents, TraceSender};
pub use self::snapshot::{LoopMetrics, Node, NotReady, ShardMetrics, Snapshot};
pub use self::usage::{BridgeBacklog, Resource, ResourceUsage, format_bytes};
