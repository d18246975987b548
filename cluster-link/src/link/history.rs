//! Compression of small, repetitive messages against what the connection has carried before.
//!
//! ```text
//! compressed flag, 1 bit | length, 15 bits | an LZ4 block, or the plain bytes
//! ```
//!
//! The dictionary of an LZ4 block is the end of the plain text of all earlier LZ4 blocks in that direction.

use lz4_flex::block::{compress_with_dict, decompress_into_with_dict};

use super::LinkError;

/// The size of the dictionary, and the most plain bytes in a block. Full: the next block takes the rest; a peer whose
/// block expands to more loses the connection.
const WINDOW_BYTES: usize = 4096;

const COMPRESSED: u16 = 1 << 15;

/// The sending end of one direction of a connection.
#[derive(Debug, Default)]
pub struct HistoryEncoder {
    history: Vec<u8>,
}

/// The receiving end.
#[derive(Debug, Default)]
pub struct HistoryDecoder {
    history: Vec<u8>,
    /// The start of an incomplete block.
    pending: Vec<u8>,
}

impl HistoryEncoder {
    /// Appends `plain`, compressed.
    pub fn compress(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        for part in plain.chunks(WINDOW_BYTES) {
            write_block(COMPRESSED, &compress_with_dict(part, &self.history), out);
            remember(&mut self.history, part);
        }
    }

    /// Appends `plain` uncompressed. It stays out of the dictionary, so no length reveals anything of its content.
    pub fn bypass(plain: &[u8], out: &mut Vec<u8>) {
        for part in plain.chunks(WINDOW_BYTES) {
            write_block(0, part, out);
        }
    }
}

impl HistoryDecoder {
    /// Appends the plain text of the blocks that `bytes` complete.
    ///
    /// # Errors
    ///
    /// [`LinkError::Malformed`]; close the connection.
    pub fn decode(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), LinkError> {
        self.pending.extend_from_slice(bytes);
        let (mut unread, mut plain) = (&self.pending[..], [0; WINDOW_BYTES]);
        while let Some((head, rest)) = unread.split_first_chunk() {
            let head = u16::from_be_bytes(*head);
            let Some((block, rest)) = rest.split_at_checked((head & !COMPRESSED).into()) else {
                break;
            };
            if head & COMPRESSED == 0 {
                out.extend_from_slice(block);
            } else {
                let length = decompress_into_with_dict(block, &mut plain, &self.history)
                    .map_err(|_| LinkError::Malformed)?;
                out.extend_from_slice(&plain[..length]);
                remember(&mut self.history, &plain[..length]);
            }
            unread = rest;
        }
        let consumed = self.pending.len() - unread.len();
        self.pending.drain(..consumed);
        Ok(())
    }
}

fn write_block(flag: u16, block: &[u8], out: &mut Vec<u8>) {
    let length = u16::try_from(block.len()).expect("LZ4 adds at most a tenth to the window");
    out.extend((flag | length).to_be_bytes());
    out.extend_from_slice(block);
}

fn remember(history: &mut Vec<u8>, plain: &[u8]) {
    history.drain(..(history.len() + plain.len()).saturating_sub(WINDOW_BYTES));
    history.extend_from_slice(plain);
}

#[cfg(test)]
mod tests {
    use wire_message::Seed;

    use super::*;

    fn noise(length: usize) -> Vec<u8> {
        let bytes = (0..u64::MAX).flat_map(|number| Seed(number).hash(b"").to_le_bytes());
        bytes.take(length).collect()
    }

    #[test]
    fn a_repeated_message_shrinks() {
        let mut encoder = HistoryEncoder::default();
        let sizes = [(); 20].map(|()| {
            let mut out = Vec::new();
            encoder.compress(&noise(500), &mut out);
            out.len()
        });
        assert!(sizes[1..].iter().all(|size| *size < 30), "{sizes:?}");
    }

    #[test]
    fn messages_of_any_size_survive_any_split() {
        let (mut encoder, mut sent, mut bytes) = (HistoryEncoder::default(), vec![], vec![]);
        for length in [0, 1, 3, 500, 500, WINDOW_BYTES, 3 * WINDOW_BYTES + 1, 500] {
            encoder.compress(&noise(length), &mut bytes);
            HistoryEncoder::bypass(&vec![7; length], &mut bytes);
            sent.extend([noise(length), vec![7; length]].concat());
        }
        for size in [1, 7, 5000, bytes.len()] {
            let (mut decoder, mut received) = (HistoryDecoder::default(), Vec::new());
            for part in bytes.chunks(size) {
                decoder.decode(part, &mut received).unwrap();
            }
            assert!(received == sent, "parts of {size} bytes");
        }
    }

    #[test]
    fn the_sample_of_level_3_decodes() {
        let sample = b"\x80\x0a\x90heartbeat\x00\x01-\x80\x09\x05\x09\x00\x5012345";
        let mut out = Vec::new();
        HistoryDecoder::default().decode(sample, &mut out).unwrap();
        assert_eq!(out, b"heartbeat-heartbeat12345");
    }

    #[test]
    fn an_oversized_block_or_a_reference_beyond_the_history_is_refused() {
        let oversized = compress_with_dict(&[0; WINDOW_BYTES + 1], b"");
        for block in [&oversized[..], b"\x05\x09\x00\x5012345"] {
            let mut bytes = Vec::new();
            write_block(COMPRESSED, block, &mut bytes);
            let decoded = HistoryDecoder::default().decode(&bytes, &mut Vec::new());
            assert_eq!(decoded, Err(LinkError::Malformed));
        }
    }
}
