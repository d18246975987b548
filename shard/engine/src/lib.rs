//! One shard of the broker, whole, as a state machine without I/O.
//!
//! The driver feeds bytes, entries of other shards and the time into an [`Engine`] and does what
//! its [`Outputs`] say. Everything a shard knows is in here: connections, sessions, the index of
//! their subscriptions, the shard's slice of all filters, its retained messages.
//!
//! Invariants: a packet is applied whole or not at all, and one that must wait stays in the
//! driver's buffer ([`Next::Paused`]); every call does a bounded amount of work; nothing here
//! reads a clock, does I/O or draws chance but from its seed.
//!
//! Start with [`RingMessage`], which is what shards tell each other, then [`Engine`].

mod access;
mod admission;
mod clients;
mod engine;
mod interface;
mod key;
pub mod limits;
mod metrics;
mod persistence;
mod rng;
mod routing;
mod rules;
mod settings;

pub use access::{
    Access, AclAction, AclRequest, AclRules, AuthDecision, Certificate, ClientAttributes, Closed,
    CredentialKind, ExternalAccess, Grant, Open, PeerProcess, Permission, Principal, TlsSuite,
    TransportInfo,
};
pub use admission::{
    ConnectionLimiter, DeliveryRates, FlappingSettings, OverloadSettings, Refused, Tenant,
    TenantPermit, TenantSettings,
};
pub use engine::{Engine, Member, MemberSet, Origin, OutboundLink, Placed, Restored, StreamInfo};
pub use interface::{
    AclTrace, AclTrigger, Address, AdminQuery, AdminReply, AdminSubscription, AuthState,
    AuthenticationStep, BacklogPage, BacklogQuery, BlockNotice, Cause, ClientFilter, ClientView,
    ConnectionView, ControlInput, ControlOutput, Credentials, DedupTag, DelayedId, DelayedView,
    Denial, DeniedAction, DenyReason, Diagnostic, Evacuation, GroupPick, Handover, Input,
    InterestOptions, InterestUpdate, Interested, ListCursor, ListPage, MemoryPressure, MessageView,
    MessagesOf, Next, NotRetained, Output, Outputs, OwnedPrincipal, PageRequest, PeerIncarnation,
    Picks, Publish, PublishBatch, PublishRequest, QuestionId, Received, RequestId, RetainedChunk,
    RetainedPage, RetainedQuery, RetainedView, Retaining, RingMessage, RingReply, RpcEnvelope,
    SlowState, SlowView, SpoolRef, SpooledFrame, SubscriptionFilter, SubscriptionView, TopicCounts,
    TraceEvent, TraceTarget,
};
pub use key::{ConnectionKey, InboundLinkKey, OfConnection};
pub use metrics::{Counters, Durations, Gauges, Histogram, Latencies};
pub use rules::{
    BufferLevel, BufferTarget, Lineage, RuleAction, RuleCount, RuleCounters, RuleEffects,
    RuleEntry, RuleMode, RuleOptions, RuleReport, RuleRunner, RuleSet,
};
pub use settings::{
    AutoSubscription, DelayedSettings, Durability, EventSettings, ListenerId, ListenerSettings,
    MqttSettings, Overlap, RetainedSettings, RewriteAction, RewriteRule, Settings, ShardInfo,
    SharedSettings, SlowKind, SlowSettings, Zone,
};
