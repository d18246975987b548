//! The rule engine on a shard.
//!
//! The control side compiles a [`RuleSet`], which shards swap whole. A message is *tapped* once, on its publisher's shard,
//! after it has been routed; the fast paths decline the topics that rules select. A [`RuleRunner`] evaluates the rules and
//! collects their [`RuleEffects`]. Entries for action buffers go into the turn's batch. Republished messages form a job
//! (`job.rs`), which the publisher's acknowledgement waits for. The set also carries the hooks of plugins (`hooks.rs`).

mod counters;
mod effects;
mod events;
mod hooks;
mod job;
mod publishers;
mod runner;
mod set;
mod tap;

pub use counters::{BufferLevel, RuleCount, RuleCounters};
pub use effects::{Lineage, RuleEffects, RuleReport};
pub(crate) use events::{ClientView, Dropped};
pub(crate) use job::{Ack, Job};
pub(crate) use publishers::Publisher;
pub use runner::RuleRunner;
pub use set::{BufferTarget, RuleAction, RuleEntry, RuleMode, RuleOptions, RuleSet};
pub(crate) use tap::Tap;
