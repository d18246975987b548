//! The broker's control plane: authentication, monitoring, backups, configuration changes and cluster membership.
//!
//! It runs on a single-threaded tokio runtime that the binary drives, and talks to the shards only through their
//! [`Mailboxes`], for example to collect counters or to publish. It is not on the message path, so a slow scrape delays no
//! client. Pure functions ([`metrics`], [`status`], [`sys_topics`]) render the monitoring output from a [`Snapshot`].
//!
//! Modules in import order: the leaves (`clock`, `descriptors`, `files`, `notified`, `process`, `rng`, `sync`, `values`), `access`,
//! `backup`, `shards`, `cluster`, `monitoring`, `admin`, `tasks`, `http`, `control`. Start with [`Control`], then
//! `shards/dispatcher.rs`.

#![allow(
    clippy::disallowed_methods,
    reason = "drives I/O: HTTP, wall time, /proc"
)]

mod access;
mod admin;
mod backup;
mod clock;
mod cluster;
mod control;
mod descriptors;
mod files;
mod http;
mod monitoring;
mod notified;
mod process;
mod rng;
mod shards;
mod sync;
mod tasks;
mod values;

pub use access::{
    AccessChain, AccessHooks, AuthSettings, AuthStats, Ban, BanError, BanStore, Decision,
    DenialEvent, DynamicAccess, HookOutcome, JoinGate, LoginOutcome, OnExisting, Provider,
    ProviderStats, Providers, Rates, RuleStore, RuleTexts, RulesChange, RulesDifference,
    RulesError, Secret, Tenants, UserChange, UserStore,
};
pub use access::{TenantError, TenantRecord, TenantState, TenantStore, TenantUsage};
pub use admin::{
    Authenticated, BacklogSource, BrokerHandle, ChangeError, Changed, ConfigAction, ConfigChange,
    Guard, LoadedValues, LogLevels, MetricsSource, NodeFailure, NodeHistory, OutcomesSource,
    ReloadRequest, Risks, SharedConfig, UNCONFIRMED,
};
pub use admin::{OfflineSession, Removal, SessionCounts, Sessions, Sightings};
pub use backup::{
    Archive, ArchiveError, Checkpoint, CheckpointError, Checkpoints, EntryCounts,
    INSTALLATION_FILE, RestartDelay, RestoreError, RestorePlanner, RestorePreview, RestoreReason,
    RestoreRequest, RestoreTarget, Restored, restore_scheduled_archive,
};
pub use broker_consensus::Values;
pub use clock::wall_time;
pub use cluster::{
    Cluster, ClusterError, ClusterStart, ClusterTls, ClusterView, ConfigGroup, DepartureError,
    Discovery, EvacuationError, EvacuationOrder, EvacuationState, EvacuationView, FeaturesView,
    FromNode, JoinError, Joined, MemberState, MemberView, NodeFeatures, NodePartitions,
    PartitionsView, RefusedNode, Table, TableLock, TlsFailure, Unready, find_older_node,
    read_seeds, set_aside_damaged_tables,
};
pub use cluster_link::NodeId;
pub use control::{Control, ControlSettings, StartError};
pub use files::{REWRITTEN_BYTES_MAX, append_private, write_private};
pub use http::{CorsPolicy, HttpConnection};
pub use monitoring::{
    Alarm, AlarmLimits, Expiry, MonitoringSettings, Outcomes, Severity, metrics, status, sys_topics,
};
pub use monitoring::{LastSeen, Presence};
pub use monitoring::{WebhookStatus, WebhookTargets};
pub use notified::Notified;
pub use process::{
    MemoryAllowance, MemoryShortage, ProcessMetrics, is_memory_critical, memory_left,
};
pub use rng::random_bytes;
pub use shard_tls::CertificateSummary;
pub use shards::{
    BridgeBacklog, LoopMetrics, Mailboxes, MemoryBudget, Node, NotReady, Resource, ResourceUsage,
    ShardMetrics, Snapshot, TraceEvents, TraceSender, format_bytes,
};
pub use store_rocks::{
    CLUSTER_STATE, DamagedStore, REPEATED_DAMAGE, damage_found_at, is_unconfirmed, prepare_to_join,
};
pub use sync::{locked, read_locked, write_locked};
pub use values::{changes_of, values_of};
