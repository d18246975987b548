//! The data that enters and leaves an engine: from and to the driver, other shards, other nodes and the control plane.

mod activity;
mod admin;
mod batch;
mod cause;
mod cluster;
mod control;
mod diagnostics;
mod gaps;
mod input;
mod output;
mod ring;
mod stream;
mod stream_metadata;
mod trace;
mod violation;

pub use self::activity::{Activity, ActivityPage, ActivityQuery};
pub use self::admin::{
    AccessView, AclProbe, AdminQuery, AdminReply, AdminSubscription, ClientFilter, ClientView,
    ConnectionView, CopyOutcome, DelayedId, DelayedView, ListCursor, ListPage, MessageView,
    MessagesOf, MessagesPage, PageRequest, PublishRequest, Receipt, RetainedCopy, RetainedPage,
    RetainedView, SessionCopy, SlowState, SlowView, SubscriptionFilter, SubscriptionView,
    Withdrawal, WithdrawalOutcome,
};
pub use self::batch::PublishBatch;
pub(crate) use self::batch::{
    BatchBuffer, BatchOrigin, EXPIRY_PROPERTY, PublishBatchRef, QOS_BITS, Recipients,
    simple_message, split_expiry,
};
pub use self::cause::Cause;
pub use self::cluster::{Address, Evacuation, InterestUpdate, PeerIncarnation, RpcEnvelope};
pub use self::control::{
    AclTrigger, AuthState, AuthenticationStep, ControlInput, ControlOutput, ControlRequestId,
    Credentials, MemoryPressure, OwnedPrincipal,
};
pub use self::diagnostics::{
    Denial, DeniedAction, DenyReason, Diagnostic, DropSample, RefusalView, SampledDrop,
};
pub use self::gaps::{GapReport, KnownGroups, SharedSubscription};
pub use self::input::{Input, LinkProgress, Next, Received};
pub use self::output::{Output, Outputs};
pub(crate) use self::ring::Block;
pub use self::ring::{
    BlockNotice, DedupTag, GroupPick, Handover, InterestOptions, Interested, NotRetained, Picks,
    Publish, RequestId, RetainedChunk, RetainedQuery, Retaining, RingMessage, RingReply, Unrouted,
};
pub(crate) use self::stream::{Fetch, Poll, StreamBody};
pub use self::stream::{
    StreamCommand, StreamPage, StreamQuery, StreamReply, StreamRpc, StreamStats,
};
pub use self::stream_metadata::{STREAM_GRACE_PERIOD, StoredStream, StreamMismatch};
pub use self::trace::{AclTrace, TopicCounts, TraceEvent, TraceTarget, TracedPublish};
pub(crate) use self::violation::Violation;
