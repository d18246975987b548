//! Frames compressed together, as one frame.
//!
//! ```text
//! bytes of the frames 4 | an LZ4 block
//! ```

use lz4_flex::block::{compress_into, decompress_into, get_maximum_output_size};

use super::LinkError;
use super::frame::{COMPRESSED, HEAD};
use super::limits::COMPRESSION_BYTES_MAX;

/// Bytes of frames below which compressing them is not worth its time.
const BYTES_MIN: usize = 512;

/// Compresses the frames in `bytes[begin..]` if that saves at least an eighth. `buffer` is scratch space.
pub(super) fn compress(bytes: &mut Vec<u8>, begin: usize, buffer: &mut Vec<u8>) {
    let frames = &bytes[begin..];
    if !(BYTES_MIN..=COMPRESSION_BYTES_MAX).contains(&frames.len()) {
        return;
    }
    let room = get_maximum_output_size(frames.len());
    if buffer.len() < room {
        buffer.resize(room, 0);
    }
    let compressed = compress_into(frames, buffer).ok();
    let is_smaller = |compressed: &usize| HEAD + 4 + compressed <= frames.len() - frames.len() / 8;
    let Some(compressed) = compressed.filter(is_smaller) else {
        return;
    };
    let [rest, plain] = [1 + 4 + compressed, frames.len()].map(|length| {
        let length = u32::try_from(length).expect("both are below the limit");
        length.to_le_bytes()
    });
    bytes.truncate(begin);
    bytes.extend(rest);
    bytes.push(COMPRESSED);
    bytes.extend(plain);
    bytes.extend(&buffer[..compressed]);
}

/// Decompresses a frame body into `buffer` and returns the original frames.
pub(super) fn decompress<'a>(body: &[u8], buffer: &'a mut Vec<u8>) -> Result<&'a [u8], LinkError> {
    let (length, compressed) = body.split_first_chunk().ok_or(LinkError::Malformed)?;
    let length = usize::try_from(u32::from_le_bytes(*length));
    let length = length
        .ok()
        .filter(|length| *length <= COMPRESSION_BYTES_MAX);
    let length = length.ok_or(LinkError::Malformed)?;
    if buffer.len() < length {
        buffer.resize(length, 0);
    }
    match decompress_into(compressed, &mut buffer[..length]) {
        Ok(decompressed) if decompressed == length => Ok(&buffer[..length]),
        Ok(_) | Err(_) => Err(LinkError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use wire_message::Seed;

    use super::super::frame::split;
    use super::*;

    #[test]
    fn repetitive_data_is_compressed_and_round_trips() {
        let frames = b"fleet/device-4711/engine/temperature".repeat(40);
        let (mut bytes, mut buffer) = ([b"before", &frames[..]].concat(), Vec::new());
        compress(&mut bytes, 6, &mut buffer);
        assert!(bytes.len() < frames.len() / 8, "{}", bytes.len());
        let (kind, body, length) = split(&bytes[6..]).unwrap().unwrap();
        assert_eq!((kind, 6 + length), (COMPRESSED, bytes.len()));
        assert_eq!(decompress(body, &mut buffer), Ok(&frames[..]));
        for damaged in [
            &body[..3],
            &body[..body.len() - 1],
            &[0xff; 9],
            &[8, 0, 0, 0],
        ] {
            assert_eq!(decompress(damaged, &mut buffer), Err(LinkError::Malformed));
        }
    }

    #[test]
    fn incompressible_data_is_unchanged() {
        let noise = (0_u64..500).flat_map(|number| Seed(number).hash(b"").to_le_bytes());
        for mut bytes in [noise.collect(), vec![7; BYTES_MIN - 1]] {
            let before: Vec<u8> = bytes.clone();
            compress(&mut bytes, 0, &mut Vec::new());
            assert!(bytes == before, "{} bytes", before.len());
        }
    }
}
