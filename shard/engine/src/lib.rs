//! One shard of the broker as a state machine without I/O.
//!
//! The driver feeds bytes, ring messages of other shards and the time into an [`Engine`], and performs its [`Outputs`].
//!
//! Invariants: a packet is applied completely or not at all, and one that must wait stays in the driver's buffer
//! ([`Next::Paused`]); every call does a bounded amount of work; nothing reads a clock or does I/O; all randomness is seeded.
//!
//! A module imports only earlier ones: `key`, [`limits`], `rng`, `metrics`, `admission` (connection limits, overload), `access`
//! (policy, ACL cache), `rules`, `settings`, `interface` (inputs, outputs, ring messages), `persistence` (journal, durability),
//! `catalog` (declared streams), `routing` (subscriptions, routes, rings) and `clients` (connections, sessions). The components
//! `streams`, `retained`, `group_backlog`, `stopping` and `subscribing` follow. `engine` calls them, and has the protocol handlers
//! and all `impl Engine` blocks. Start with [`RingMessage`], then [`Engine`].

mod access;
mod admission;
mod catalog;
mod clients;
mod engine;
mod group_backlog;
mod interface;
mod key;
pub mod limits;
mod metrics;
mod persistence;
mod retained;
mod rng;
mod routing;
mod rules;
mod settings;
mod stopping;
mod streams;
mod subscribing;

pub use access::{
    Access, AclAction, AclRequest, AclRules, AuthDecision, Certificate, ClientAttributes, Closed,
    CredentialKind, ExternalAccess, Grant, LoadedRules, Open, PeerProcess, Permission, Principal,
    RevokedUsers, RuleChanges, StoredRules, TlsSuite, TransportInfo, UserKey,
};
pub use admission::{
    ConnectionLimiter, DeliveryRates, FlappingSettings, OverloadSettings, QueuePool, Refused,
    Tenant, TenantLevel, TenantLevels, TenantPermit, TenantSettings, TenantTable, TenantTotal,
    TenantTotals,
};
pub use clients::{Placeholders, split_prefix};
#[cfg(any(test, feature = "fuzzing"))]
pub use engine::fuzz;
pub use engine::{
    Engine, MemberInfo, MemberSet, Origin, OutboundLink, Placed, Restored, StreamInfo,
};
pub use interface::{
    AccessView, AclProbe, AclTrace, AclTrigger, Activity, ActivityPage, ActivityQuery, Address,
    AdminQuery, AdminReply, AdminSubscription, AuthState, AuthenticationStep, BlockNotice, Cause,
    ClientFilter, ClientView, ConnectionView, ControlInput, ControlOutput, ControlRequestId,
    CopyOutcome, Credentials, DedupTag, DelayedId, DelayedView, Denial, DeniedAction, DenyReason,
    Diagnostic, DropSample, Evacuation, GapReport, GroupPick, Handover, Input, InterestOptions,
    InterestUpdate, Interested, KnownGroups, LinkProgress, ListCursor, ListPage, MemoryPressure,
    MessageView, MessagesOf, MessagesPage, Next, NotRetained, Output, Outputs, OwnedPrincipal,
    PageRequest, PeerIncarnation, Picks, Publish, PublishBatch, PublishRequest, Receipt, Received,
    RefusalView, RequestId, RetainedChunk, RetainedCopy, RetainedPage, RetainedQuery, RetainedView,
    Retaining, RingMessage, RingReply, RpcEnvelope, STREAM_GRACE_PERIOD, SampledDrop, SessionCopy,
    SharedSubscription, SlowState, SlowView, StoredStream, StreamCommand, StreamMismatch,
    StreamPage, StreamQuery, StreamReply, StreamRpc, StreamStats, SubscriptionFilter,
    SubscriptionView, TopicCounts, TraceEvent, TraceTarget, TracedPublish, Unrouted, Withdrawal,
    WithdrawalOutcome,
};
pub use key::{ConnectionKey, InboundLinkKey, OfConnection};
pub use metrics::{
    Counters, Discard, Discards, Durations, Gauges, Histogram, Latencies, RefusalCause, Traffic,
};
pub use rules::{
    BufferEvent, BufferLevel, BufferTarget, DeadLetterRecord, FailedInput, Lineage, Progress,
    RuleAction, RuleCount, RuleCounters, RuleEffects, RuleEntry, RuleMode, RuleOptions, RuleReport,
    RuleRunner, RuleSet, TopicLimits,
};
pub use settings::{
    AutoSubscription, CommitSettings, DelayedSettings, Durability, EventSettings, ListenerId,
    ListenerSettings, MqttSettings, Overlap, QueueDefinition, RetainedSettings, RewriteAction,
    RewriteRule, Settings, ShardInfo, SharedSettings, SlowKind, SlowSettings, StreamDefinition,
    Zone, dead_letter_name, dead_letter_owner,
};
pub use store_model::{MessageKey, StreamIdentity, StreamMetadata};
pub use store_model::{StreamRecord, StreamStart};
