//! The store's record formats, and the protocol between shards and the store.
//!
//! A shard submits [`Operation`]s in numbered [`Batch`]es, a [`Writer`] encodes them into a [`Sink`], and the store
//! replies with [`Event`]s. A [`Reader`] serves reads from any [`Source`]. [`Stored::decode`] validates every
//! record: corrupt or unknown bytes yield a [`Damage`], never a panic.
//!
//! The crate has no I/O, clock or database. `store/rocks` and `store/memory` both use it, so the simulator tests the
//! bytes that a disk holds. Records hold wall time ([`UnixMillis`]), which a [`WallClock`] converts from and to the
//! monotonic time of the cores.
//!
//! Start with `store/README.md`, then [`Family`], [`Operation`], [`Writer`], [`Reader`].

#![warn(clippy::indexing_slicing)]

mod buffer;
mod check;
mod chunk;
mod dedup;
mod due;
mod event;
mod family;
mod format;
mod gc;
mod home;
mod import;
mod key;
pub mod limits;
mod log;

mod number;
mod operation;
mod pool;
mod reader;
mod recent_entries;
mod recent_refcounts;
mod record;
mod session_kind;
mod shared_append;
mod snapshot;
mod source;
mod spelling;
mod stamp;
mod stored;
mod stream;
mod stream_metadata;
mod topic_index;
mod unix_millis;
mod watermark_map;
mod writer;

pub use buffer::{
    Append, BufferEntry, BufferKey, Release, VisitBuffer, measure_buffers, walk_buffer,
};
pub use check::{Check, Finding, Wrong, check};
pub use chunk::{
    DelayedChunk, GroupEntries, QueueChunk, RetainedChunk, SessionsChunk, StoredDelayed,
    StoredEntry, StoredFlight, StoredReceipt, StoredRetained, StoredSession, StoredSubscription,
    StoredWill,
};
pub use dedup::{has_message, is_fully_stored};
pub use due::{Due, Forward};
pub use event::{Answer, DiskPressure, DiskSpace, Event, Read, RequestId, StoreState};
pub use family::{Family, is_replicated};
pub use format::{FORMAT, FormatError, check_format, format_bytes};
pub use gc::Gc;
pub use home::Home;
pub use import::items::{ImportPhase, ImportReader, VisitItem};
pub use import::log_tail::LogTail;
pub use import::records::Record;
pub use import::{ImportItem, ImportRecord, ImportedSession};
pub use key::{
    BodyKey, DelayedKey, EntryKey, FlightKey, KeyError, MetaKey, ProducerKey, QuarantineKey,
    ReceiptKey, RetainedKey, SessionKey, SessionPart,
};
pub use log::{LogEncoder, LogEntry, LogKey, LogState, NetEffect, WriteLog};
pub use number::{Number, Numbers};
pub use operation::{
    Batch, Enqueue, EntryPlace, Operation, Origin, PutSequence, PutSession, PutSubscription,
    PutWill, Queued, Recipients, Sequence,
};
pub use pool::{BodyDigest, BodyLink, PoolRecord, PooledBody};
pub use reader::Reader;
pub use record::stream::{StreamEntry, StreamHead, StreamItem};
pub use record::{
    Body, Entry, Flight, FlightStage, Receipt, RecordError, Refcount, Session, Subscription,
    Ticket, Will,
};
pub use session_kind::{
    ClientSession, ExpirySource, LegacyOwnership, SessionKind, StreamDeclaration,
};
pub use shared_append::{Confirmation, SharedAppend};
pub use snapshot::{OpenSnapshots, SnapshotChunk};
pub use source::{Source, Visit, VisitUntilError, prefix_end, walk_numbers};
pub use spelling::canonical_filter;
pub use stamp::LwwTimestamp;
pub use stored::{Damage, DamageError, Stored, fails_checksum};
pub use stream::{
    StreamChunk, StreamPosition, StreamRead, StreamRecord, StreamScan, StreamStart, StreamSummary,
    StreamUpdate, StreamWrite, stream_client, stream_name,
};
pub use stream_metadata::{MessageKey, Retention, StreamEpoch, StreamIdentity, StreamMetadata};
pub use topic_index::{IndexBucket, IndexUpdate, SEGMENT_OFFSETS};
pub use unix_millis::{UnixMillis, WallClock};
pub use watermark_map::WatermarkMap;
pub use writer::{Purged, Sink, Writer};
