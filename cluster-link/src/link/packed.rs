//! Frames compressed together, as one frame.
//!
//! ```text
//! bytes of the frames 4 | an LZ4 block
//! ```

use lz4_flex::block::{compress_into, decompress_into, get_maximum_output_size};

use super::LinkError;
use super::frame::{HEAD, PACKED};
use super::limits::PACKED_BYTES_MAX;

/// Bytes of frames below which compressing them is not worth its time.
const BYTES_MIN: usize = 512;

/// Compresses the frames in `bytes[begin..]` if that saves at least an eighth. `buffer` is scratch space.
pub(super) fn pack(bytes: &mut Vec<u8>, begin: usize, buffer: &mut Vec<u8>) {
    let frames = &bytes[begin..];
    if !(BYTES_MIN..=PACKED_BYTES_MAX).contains(&frames.len()) {
        return;
    }
    let room = get_maximum_output_size(frames.len());
    if buffer.len() < room {
        buffer.resize(room, 0);
    }
    let packed = compress_into(frames, buffer).ok();
    let is_smaller = |packed: &usize| HEAD + 4 + packed <= frames.len() - frames.len() / 8;
    let Some(packed) = packed.filter(is_smaller) else {
        return;
    };
    let [rest, plain] = [1 + 4 + packed, frames.len()].map(|length| {
        let length = u32::try_from(length).expect("both are below the limit");
        length.to_le_bytes()
    });
    bytes.truncate(begin);
    bytes.extend(rest);
    bytes.push(PACKED);
    bytes.extend(plain);
    bytes.extend(&buffer[..packed]);
}

/// Decompresses a frame body into `buffer` and returns the original frames.
pub(super) fn unpack<'a>(body: &[u8], buffer: &'a mut Vec<u8>) -> Result<&'a [u8], LinkError> {
    let (length, packed) = body.split_first_chunk().ok_or(LinkError::Malformed)?;
    let length = usize::try_from(u32::from_le_bytes(*length));
    let length = length.ok().filter(|length| *length <= PACKED_BYTES_MAX);
    let length = length.ok_or(LinkError::Malformed)?;
    if buffer.len() < length {
        buffer.resize(length, 0);
    }
    match decompress_into(packed, &mut buffer[..length]) {
        Ok(unpacked) if unpacked == length => Ok(&buffer[..length]),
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
        pack(&mut bytes, 6, &mut buffer);
        assert!(bytes.len() < frames.len() / 8, "{}", bytes.len());
        let (kind, body, length) = split(&bytes[6..]).unwrap().unwrap();
        assert_eq!((kind, 6 + length), (PACKED, bytes.len()));
        assert_eq!(unpack(body, &mut buffer), Ok(&frames[..]));
        for damaged in [
            &body[..3],
            &body[..body.len() - 1],
            &[0xff; 9],
            &[8, 0, 0, 0],
        ] {
            assert_eq!(unpack(damaged, &mut buffer), Err(LinkError::Malformed));
        }
    }

    #[test]
    fn incompressible_data_is_unchanged() {
        let noise = (0_u64..500).flat_map(|number| Seed(number).hash(b"").to_le_bytes());
        for mut bytes in [noise.collect(), vec![7; BYTES_MIN - 1]] {
            let before: Vec<u8> = bytes.clone();
            pack(&mut bytes, 0, &mut Vec::new());
            assert!(bytes == before, "{} bytes", before.len());
        }
    }
}
