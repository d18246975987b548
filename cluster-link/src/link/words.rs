//! Encoding of little-endian `u64` arrays.

pub(super) fn write<const N: usize>(words: [u64; N], out: &mut Vec<u8>) {
    out.extend(words.map(u64::to_le_bytes).as_flattened());
}

/// Decodes the first `N` values; `None` if `bytes` is too short.
pub(super) fn read<const N: usize>(bytes: &[u8]) -> Option<[u64; N]> {
    let (words, _) = bytes.as_chunks();
    Some(words.first_chunk()?.map(u64::from_le_bytes))
}
