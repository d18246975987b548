//! The on-disk store: group commit on `RocksDB`.
//!
//! [`Database::open`] opens the directory, checks its format and reads its metadata. [`Store::start`] starts the
//! writer and reader threads. Each shard submits batches and reads through a [`Port`], and is woken ([`Wake`]) to
//! poll for events. Batches of all shards are combined into one group, which is synced immediately if any is urgent
//! and periodically otherwise. A batch is never reported durable before it is synced.
//!
//! Keys, records, reads and garbage collection come from `store-model`, shared with the simulator's `store/memory`.
//! Only this crate uses `RocksDB`, and it exposes nothing of it but error texts.
//!
//! [`KvTable`] is a separate key-value table for threads that may block.
//!
//! Start with `store/README.md`, then [`Store`] and the crate's README.

#![allow(clippy::disallowed_methods, reason = "drives I/O")]

mod budget;
mod buffers;
mod check;
mod checkpoint;
mod clock;
mod commit_delay;
mod damaged;
mod data_dir;
mod database;
mod disk;
mod export;
mod families;
mod format;
mod group;
mod import;
mod import_source;
mod incident;
mod kv_table;
pub mod limits;
mod logs;
mod map_id;
mod open;
mod open_files;
mod partitions;
mod parts;
mod pending_writes;
mod port;
mod readers;
mod rebuild;
mod reclaim;
mod repair;
mod reseed;
mod salvage;
mod shard_state;
mod space;
mod stats;
mod store;
mod swap;
mod sweeps;
mod view;
mod volatile;
mod wal;
mod writer;
mod writer_pool;
mod yielding_read;

pub use buffers::{AppendEvent, AppendListener};
pub use check::{Checked, check, check_log};
pub use checkpoint::CheckpointError;
pub use damaged::{DamagedStore, VerifyCursor};
pub use data_dir::attachments::RestoredState;
pub use data_dir::unconfirmed::{is_unconfirmed, set_unconfirmed};
pub use data_dir::{CLUSTER_STATE, check_state, copy_state, damage_reports};
pub use database::{Database, Options};
pub use disk::{Disk, DiskError, WriteSync};
pub(crate) use group::Group;
pub use import::{
    Existing, ImportError, Imported, Inspection, Select, import, inspect, restore,
    take_import_discards, verify,
};
pub use import_source::ImportSource;
pub use kv_table::{Entry, KvTable, KvTableError};
pub use map_id::{decode_map_file, encode_map_file};
pub use open::{OpenError, Opened, REPEATED_DAMAGE};
pub use port::{Port, Wake};
pub use rebuild::damage_found_at;
pub use repair::{RepairError, Repaired, repair};
pub use reseed::prepare_to_join;
pub use space::Space;
pub use stats::Stats;
pub use store::{Settings, Store};
pub use view::ReadError;
pub use wal::LogDamage;
