//! Builds and verifies payloads: a stamp followed by a slice of a pseudorandom table.

use loadgen_plan::random::mix;

use super::series::OFFSETS;
use super::{Series, Stamp, json};

/// Writes and reads payloads.
#[derive(Debug)]
pub struct Filler {
    table: Box<[u8]>,
}

impl Filler {
    /// Builds the table for payloads up to `payload_bytes_max`. All processes of a run must use the
    /// same `seed`.
    #[must_use]
    pub fn new(seed: u64, payload_bytes_max: u32) -> Self {
        let words = (u64::from(payload_bytes_max) + OFFSETS as u64).div_ceil(8);
        let table = (0..words).flat_map(|at| mix(seed ^ mix(at)).to_le_bytes());
        Self {
            table: table.collect(),
        }
    }

    /// Appends a payload of `bytes` with its stamp to `out`.
    ///
    /// # Panics
    ///
    /// If `bytes` is below 16 or exceeds the table.
    pub fn append(&self, bytes: u32, stamp: &Stamp, out: &mut Vec<u8>) {
        self.series(bytes as usize, stamp)
            .append(stamp.sequence, out);
    }

    /// Decodes the stamp of a payload received in `run`; `None` if the payload is corrupt.
    ///
    /// The filler of another run is not verified, because that run may have used another seed.
    #[must_use]
    pub fn read(&self, payload: &[u8], run: u32) -> Option<Stamp> {
        let stamp = Stamp::parse(payload, run)?;
        let series = self.series(payload.len(), &stamp);
        let Some(filler) = series.strip_stamp(payload, stamp.sequence) else {
            return read_json(payload);
        };
        (stamp.run != run || series.filler(stamp.sequence) == Some(filler)).then_some(stamp)
    }

    /// The payloads of `bytes` with the stream, run and timestamps of `stamp`.
    pub(crate) fn series(&self, bytes: usize, stamp: &Stamp) -> Series<'_> {
        Series::new(stamp, &self.table, bytes)
    }
}

/// Decodes a JSON payload, outside the hot path.
fn read_json(payload: &[u8]) -> Option<Stamp> {
    json::read(payload)
}
