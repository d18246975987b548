//! The stamp at the start of every payload, which identifies and timestamps the message.
//!
//! Fields are little-endian. Payloads of 32 bytes or more use the long form:
//!
//! ```text
//! check u32 | stream u32 | sequence u32 | run u32 | intended u64 | sent u64 | filler
//! ```
//!
//! Payloads of 16 to 31 bytes use the short form, without run id and send time:
//!
//! ```text
//! check u16 | stream u24 | sequence u32 | intended u56 | filler
//! ```
//!
//! Times are nanoseconds of the monotonic clock. The checksum covers the stamp, the run id and the
//! payload size. The filler is a slice of a table that is identical in all processes of a run, so
//! the receiver verifies it by comparison.
//!
//! JSON payloads have a form of their own, described in `stamp/json.rs`.

mod filler;
mod json;
mod series;

use wire_message::Instant;

pub use filler::Filler;
pub(crate) use json::JsonPayloads;
pub(crate) use series::Series;

/// Size of the long form, used whenever the payload can hold it.
const LONG: usize = 32;

/// Bytes of the short form, and so of the smallest payload.
const SHORT: usize = 16;

/// Flag in the stream field that marks a will. The other bits hold the client number.
pub(crate) const WILL: u32 = 1 << 31;

/// The sequence number of a birth message, which has the stream of its will. A will has 0.
pub(crate) const BIRTH: u32 = 1;

/// A decoded stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The publisher's stream number.
    pub stream: u32,
    /// Sequence number within the stream, starting at 0.
    pub sequence: u32,
    /// The run.
    pub run: u32,
    /// The scheduled send time.
    pub intended: Instant,
    /// When it was sent; not in the short form.
    pub sent: Option<Instant>,
}

impl Stamp {
    /// Decodes the stamp of a payload without verifying it. The short form gets the id `run`.
    #[expect(clippy::cast_possible_truncation, reason = "the casts extract fields")]
    pub(crate) fn parse(payload: &[u8], run: u32) -> Option<Self> {
        let word = |bytes: &[u8; 8]| u64::from_le_bytes(*bytes);
        match payload.as_chunks::<8>().0 {
            [first, second, intended, sent, ..] => Some(Self {
                stream: (word(first) >> 32) as u32,
                sequence: word(second) as u32,
                run: (word(second) >> 32) as u32,
                intended: Instant::from_nanos(word(intended)),
                sent: Some(Instant::from_nanos(word(sent))),
            }),
            [first, second, ..] => Some(Self {
                stream: (word(first) >> 16) as u32 & 0xff_ffff,
                sequence: (word(first) >> 40 | word(second) << 24) as u32,
                run,
                intended: Instant::from_nanos(word(second) >> 8),
                sent: None,
            }),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
