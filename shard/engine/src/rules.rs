//! The rule engine on a shard.
//!
//! The control plane compiles a [`RuleSet`], which shards swap whole. A message is *tapped* once, on its publisher's shard,
//! after it has been routed; the fast path declines the topics that rules select. A [`RuleRunner`] evaluates the rules and
//! collects their [`RuleEffects`]. Entries for action buffers go into the turn's batch. Republished messages form a job
//! (`engine/publish/rules.rs`), which the publisher's acknowledgement waits for. The set also carries the hooks of plugins (`clients/tap/hooks.rs`).

mod counters;
mod dead_letter;
mod effects;
mod lineage;
mod order_key;
mod publishers;
mod rewrite;
mod runner;
mod set;
pub(crate) mod sparkplug;
pub(crate) mod topic_limits;

pub use self::counters::{BufferLevel, RuleCount, RuleCounters};
pub use self::dead_letter::{DeadLetterRecord, FailedInput, Progress};
pub use self::effects::{BufferEvent, RuleEffects, RuleReport};
pub(crate) use self::effects::{FROM_MESSAGE_EVENT, Origin, PendingAction, Republication};
pub use self::lineage::Lineage;
pub(crate) use self::order_key::partition_of_key;
pub(crate) use self::publishers::Publisher;
pub use self::rewrite::{RewriteAction, RewriteRule};
pub(crate) use self::rewrite::{rewrite, rewrite_mounted, tenant_of};
pub use self::runner::RuleRunner;
pub use self::set::{BufferTarget, RuleAction, RuleEntry, RuleMode, RuleOptions, RuleSet};
pub use self::topic_limits::TopicLimits;
