//! The `permessage-deflate` extension, without context takeover.

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

use crate::FrameError;

/// The trailer of a sync flush, which is omitted on the wire.
///
/// RFC 7692 section 7.2.1.
const TAIL: [u8; 4] = [0, 0, 0xff, 0xff];

/// Minimum spare capacity of the output buffer for each decompression step.
const SPARE_BYTES_MIN: usize = 4096;

/// Compresses messages; one is enough for all connections of a thread, as it keeps nothing between
/// messages. Takes about 300 KiB.
#[derive(Debug)]
pub struct Compressor {
    stream: Compress,
    compressed: Vec<u8>,
}

impl Compressor {
    /// Creates a compressor with a `level` from 1 (fastest) to 9 (smallest output).
    #[must_use]
    pub fn new(level: u8) -> Self {
        let level = Compression::new(level.clamp(1, 9).into());
        Self {
            stream: Compress::new(level, false),
            compressed: Vec::new(),
        }
    }

    /// Compresses `plain`, which must fit the window. `None` if that saves no bytes.
    pub(crate) fn compress(&mut self, plain: &[u8]) -> Option<&[u8]> {
        self.stream.reset();
        self.compressed.clear();
        // Reserve more than the worst-case output, so that one call suffices.
        self.compressed.reserve(plain.len() + plain.len() / 8 + 128);
        let flush = FlushCompress::Sync;
        let status = self.stream.compress_vec(plain, &mut self.compressed, flush);
        let compressed = self.compressed.strip_suffix(&TAIL)?;
        (status.is_ok() && compressed.len() < plain.len()).then_some(compressed)
    }
}

/// Decompression state of one message, about 43 KiB.
#[derive(Debug)]
pub(crate) struct Decompressor {
    stream: Decompress,
    /// Output bytes left before the size limit.
    budget: u64,
}

impl Decompressor {
    /// Starts a message that may decompress to at most `bytes_max`.
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            stream: Decompress::new(false),
            budget: bytes_max,
        }
    }

    /// Decompresses `compressed` and appends the result to `plain`.
    pub(crate) fn decompress(
        &mut self,
        mut compressed: &[u8],
        plain: &mut Vec<u8>,
    ) -> Result<(), FrameError> {
        loop {
            plain.reserve(SPARE_BYTES_MIN);
            let (consumed, length) = (self.stream.total_in(), plain.len());
            let status = self
                .stream
                .decompress_vec(compressed, plain, FlushDecompress::None)
                .map_err(|_| FrameError::Compression)?;
            let consumed = usize::try_from(self.stream.total_in() - consumed).unwrap_or(usize::MAX);
            compressed = compressed.get(consumed..).unwrap_or_default();
            let produced = plain.len() - length;
            let Some(budget) = self.budget.checked_sub(produced as u64) else {
                // Cut exactly at the limit, so that output is independent of read boundaries.
                plain.truncate(length + usize::try_from(self.budget).unwrap_or(usize::MAX));
                return Err(FrameError::TooLarge);
            };
            self.budget = budget;
            if status == Status::StreamEnd {
                // A last block may be followed by others, RFC 7692 section 7.2.3.4.
                self.stream.reset(false);
            } else if consumed == 0 && produced == 0 {
                return if compressed.is_empty() {
                    Ok(())
                } else {
                    Err(FrameError::Compression)
                };
            }
        }
    }

    /// Ends the message.
    pub(crate) fn finish(&mut self, plain: &mut Vec<u8>) -> Result<(), FrameError> {
        self.decompress(&TAIL, plain)
    }
}
