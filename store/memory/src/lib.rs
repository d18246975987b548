//! The simulator's store: the on-disk keys, records and groups, with seeded fault injection.
//!
//! A [`MemoryStore`] combines [`store_model::Batch`]es into groups, appends them to a log, syncs it and notifies the
//! shards. Each [`MemoryStore::step`] performs one action; the [`FaultPlan`]'s seed chooses the action and the event
//! delays. [`MemoryStore::crash`] returns a [`Disk`] with all synced data and a random prefix of the rest, and
//! [`MemoryStore::kill`] one with everything written.
//!
//! The crate has no I/O, clock or threads, so runs are deterministic. Start with [`MemoryStore`].

mod disk;
mod image;
pub mod limits;
mod log;
mod plan;
mod rng;
mod shard_state;
mod start;
mod store;

pub use disk::Disk;
pub use image::Image;
pub use plan::FaultPlan;
pub use rng::Rng;
pub use start::{OpenError, Opened};
pub use store::{MemoryStore, Stats};
