//! The control side of the broker: status, metrics, system topics, the log level, copies of the store,
//! changes of the configuration, and who else belongs to the cluster.
//!
//! It lives on one thread of its own, a tokio runtime that the binary drives, and meets the shards
//! only through their mailboxes ([`Mailboxes`], `mailbox.rs`): it asks each for its counters and
//! hands it messages to publish. Nothing here is on the path of a message, and a slow scrape delays
//! nobody. What is shown is made by pure functions ([`metrics`], [`status`], [`sys_topics`]) of one
//! [`Snapshot`]; the rest does the asking and the serving.
//!
//! Start with [`Control`], then `hub.rs`.

#![allow(
    clippy::disallowed_methods,
    reason = "drives I/O: HTTP, wall time, /proc"
)]

mod alarms;
mod archives;
mod chance;
mod checkpoints;
mod cluster;
mod configuration;
mod connections;
mod control;
mod denials;
mod desk;
mod endpoint_tls;
mod gate;
mod health;
mod hooks;
mod http;
mod hub;
mod judges;
mod log_level;
mod mailbox;
mod managed;
mod memory_limit;
pub mod metrics;
mod operating;
mod pages;
mod process;
mod publisher;
mod reload;
mod rights;
mod ringing;
mod roll;
mod sampler;
mod slow;
mod snapshot;
pub mod status;
pub mod sys_topics;
mod tenants;
mod warnings;
mod watchers;

pub use alarms::{Alarm, AlarmLimits};
pub use archives::{Archive, ArchiveError, read_chosen_archive};
pub use broker_consensus::Values;
pub use chance::chance;
pub use checkpoints::{Checkpoint, CheckpointError, Checkpoints};
pub use cluster::{
    Cluster, ClusterError, ClusterStart, ClusterTls, ClusterView, ConfigGroup, DepartureError,
    Discovery, EvacuationError, EvacuationOrder, EvacuationState, EvacuationView, FromNode,
    JoinError, Joined, MemberState, MemberView, TlsTrouble, read_seeds,
};
pub use cluster_link::NodeId;
pub use configuration::{ChangeError, Changed, NodeFailure, NodeHistory, changes_of, values_of};
pub use control::{Control, ControlSettings, StartError};
pub use denials::DenialEvent;
pub use desk::{Desk, Guard, Insider, MetricsSource};
pub use gate::{GateSettings, VisitFigures};
pub use hooks::{AccessHooks, Decision, HookOutcome};
pub use judges::Judges;
pub use log_level::LogLevels;
pub use mailbox::Mailboxes;
pub use managed::{
    Ban, BanError, Known, Managed, ManagedBans, ManagedRules, ManagedUsers, RulesChange,
    RulesDifference, RulesError, Secret, UserChange, write_private,
};
pub use memory_limit::default_memory_budget;
pub use operating::OperatingSettings;
pub use pages::Pages;
pub use reload::{ConfigChange, ConfigWish, ReloadRequest, SharedConfig};
pub use roll::{Rates, Roll, Witness, Words};
pub use snapshot::{LoopFigures, Node, ProcessFigures, ShardFigures, Snapshot};
pub use store_rocks::prepare_to_join;
pub use tenants::Tenants;
pub use watchers::{Eyes, Sights};
