//! What stands in a map beside its texts. Those have UTF-8 as keys, and this has keys that begin as no such text does.
//!
//! | key | what stands there |
//! | --- | --- |
//! | 0xFB, time 8, key | nothing: a key that has gone, so that it can be forgotten one day |
//! | 0xFC | this map's change log 16, its last place 8, the latest time that was seen 8 |
//! | 0xFD, a change log 16 | the last place in it that was read 8 |
//! | 0xFE, key | time 8 and mark 8 of its stamp, place 8 in the change log, whether it has gone 1 |
//! | 0xFF, place 8 | whose change log told of it 16, key |

use store_model::Stamp;

use super::Clock;

/// The first of these bytes.
pub(super) const GONE: u8 = 0xFB;
pub(super) const HEAD: u8 = 0xFC;
pub(super) const READ: u8 = 0xFD;
const STAMP: u8 = 0xFE;
const CHANGE_LOG: u8 = 0xFF;

/// Names a change log.
pub(crate) type ChangeLogId = [u8; 16];

/// What is known of a key beside its text.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyVersion {
    pub(super) stamp: Stamp,
    pub(super) place: u64,
    pub(super) is_gone: bool,
}

/// Changes of the map that are to be made together.
#[derive(Default)]
pub(super) struct Batch(pub(super) Vec<(Vec<u8>, Option<Vec<u8>>)>);

impl KeyVersion {
    pub(super) fn write(self) -> Vec<u8> {
        let Stamp { time, mark } = self.stamp;
        let numbers = [time, mark, self.place].map(u64::to_be_bytes);
        let numbers = numbers.into_iter().flatten();
        numbers.chain([u8::from(self.is_gone)]).collect()
    }

    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        let (time, rest) = number(bytes)?;
        let (mark, rest) = number(rest)?;
        let (place, rest) = number(rest)?;
        Some(Self {
            stamp: Stamp { time, mark },
            place,
            is_gone: rest == [1],
        })
    }
}

impl Batch {
    pub(super) fn put(&mut self, key: Vec<u8>, text: Vec<u8>) {
        self.0.push((key, Some(text)));
    }

    pub(super) fn drop(&mut self, key: Vec<u8>) {
        self.0.push((key, None));
    }
}

pub(super) fn place_key(place: u64) -> Vec<u8> {
    [&[CHANGE_LOG][..], &place.to_be_bytes()].concat()
}

pub(super) fn stamp_key(key: &[u8]) -> Vec<u8> {
    [&[STAMP], key].concat()
}

pub(super) fn read_key(log: &ChangeLogId) -> Vec<u8> {
    [&[READ], &log[..]].concat()
}

pub(super) fn gone_key(time: u64, key: &[u8]) -> Vec<u8> {
    [&[GONE][..], &time.to_be_bytes(), key].concat()
}

pub(super) fn split_gone(key: &[u8]) -> Option<(u64, &[u8])> {
    let (first, rest) = key.split_first()?;
    number(rest).filter(|_| *first == GONE)
}

/// Place, source and key of a change.
pub(super) fn split_place<'a>(
    key: &[u8],
    text: &'a [u8],
) -> Option<(u64, &'a ChangeLogId, &'a [u8])> {
    let (place, _) = number(key.get(1..)?)?;
    let (source, name) = text.split_first_chunk()?;
    Some((place, source, name))
}

pub(super) fn write_head(clock: &Clock) -> Vec<u8> {
    let Clock { log, place, time } = clock;
    [&log[..], &place.to_be_bytes(), &time.to_be_bytes()].concat()
}

pub(super) fn read_head(head: &[u8]) -> Option<Clock> {
    let (log, rest) = head.split_first_chunk()?;
    let (place, rest) = number(rest)?;
    let (time, _) = number(rest)?;
    let log = *log;
    Some(Clock { log, place, time })
}

fn number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((u64::from_be_bytes(*number), rest))
}
