//! The storage layout of a map's replication metadata.
//!
//! Data keys are UTF-8, and metadata keys start with a byte that UTF-8 never uses. The numbers are sizes in bytes.
//!
//! | Key | Value |
//! | --- | --- |
//! | 0xFB, time 8, key | empty: orders the tombstones of expired keys by age |
//! | 0xFC | ID of this map's log 16, its last position 8, highest timestamp seen 8 |
//! | 0xFD, log ID 16 | read position in that log 8 |
//! | 0xFE, key | time 8, tie-breaker 8, log position 8, deleted flag 1 |
//! | 0xFF, position 8 | ID of the log that the change came from 16, key |

use store_model::LwwTimestamp;
use store_rocks::KvTable;

use super::Clock;

/// The lowest metadata prefix.
pub(super) const TOMBSTONE: u8 = 0xFB;
pub(super) const CLOCK: u8 = 0xFC;
pub(super) const READ_POSITION: u8 = 0xFD;
const VERSION: u8 = KvTable::VERSION_PREFIX;
const CHANGE_LOG: u8 = 0xFF;

/// The random ID of a change log.
pub(crate) type ChangeLogId = [u8; 16];

/// The replication metadata of a key.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyVersion {
    pub(super) stamp: LwwTimestamp,
    pub(super) position: u64,
    pub(super) is_deleted: bool,
}

/// Writes that are committed atomically.
#[derive(Default)]
pub(super) struct Batch(pub(super) Vec<(Vec<u8>, Option<Vec<u8>>)>);

impl KeyVersion {
    /// Whether it is the tombstone of an expired value. That keeps the value's tie-breaker, whereas a deletion has none.
    pub(super) const fn is_expired(self) -> bool {
        self.is_deleted && self.stamp.mark != 0
    }

    pub(super) fn write(self) -> Vec<u8> {
        let LwwTimestamp { time, mark } = self.stamp;
        let numbers = [time, mark, self.position].map(u64::to_be_bytes);
        [numbers.as_flattened(), &[u8::from(self.is_deleted)]].concat()
    }

    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        let (time, rest) = read_u64(bytes)?;
        let (mark, rest) = read_u64(rest)?;
        let (position, rest) = read_u64(rest)?;
        Some(Self {
            stamp: LwwTimestamp { time, mark },
            position,
            is_deleted: rest == [1],
        })
    }
}

impl Batch {
    pub(super) fn put(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.0.push((key, Some(value)));
    }

    pub(super) fn delete(&mut self, key: Vec<u8>) {
        self.0.push((key, None));
    }
}

pub(super) fn log_key(position: u64) -> Vec<u8> {
    [&[CHANGE_LOG][..], &position.to_be_bytes()].concat()
}

pub(super) fn version_key(key: &[u8]) -> Vec<u8> {
    [&[VERSION], key].concat()
}

pub(super) fn split_version_key(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(&[VERSION])
}

pub(super) fn read_position_key(log: &ChangeLogId) -> Vec<u8> {
    [&[READ_POSITION], &log[..]].concat()
}

pub(super) fn tombstone_key(time: u64, key: &[u8]) -> Vec<u8> {
    [&[TOMBSTONE][..], &time.to_be_bytes(), key].concat()
}

pub(super) fn split_tombstone_key(key: &[u8]) -> Option<(u64, &[u8])> {
    let (first, rest) = key.split_first()?;
    read_u64(rest).filter(|_| *first == TOMBSTONE)
}

/// Decodes a log entry into its position, source log and key.
pub(super) fn split_log_entry<'a>(
    key: &[u8],
    value: &'a [u8],
) -> Option<(u64, &'a ChangeLogId, &'a [u8])> {
    let (position, _) = read_u64(key.get(1..)?)?;
    let (source, name) = value.split_first_chunk()?;
    Some((position, source, name))
}

pub(super) fn encode_clock(clock: &Clock) -> Vec<u8> {
    let Clock {
        log,
        position,
        time,
        ..
    } = clock;
    [&log[..], &position.to_be_bytes(), &time.to_be_bytes()].concat()
}

pub(super) fn decode_clock(encoded: &[u8]) -> Option<Clock> {
    let (log, rest) = encoded.split_first_chunk()?;
    let (position, rest) = read_u64(rest)?;
    let (time, _) = read_u64(rest)?;
    let log = *log;
    Some(Clock {
        log,
        position,
        time,
        tombstones: 0,
    })
}

fn read_u64(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((u64::from_be_bytes(*number), rest))
}
