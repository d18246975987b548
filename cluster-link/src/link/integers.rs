//! Encoding of little-endian `u64` arrays.

pub(super) fn write<const N: usize>(integers: [u64; N], out: &mut Vec<u8>) {
    out.extend(integers.map(u64::to_le_bytes).as_flattened());
}

/// Decodes the first `N` values; `None` if `bytes` is too short.
pub(super) fn read<const N: usize>(bytes: &[u8]) -> Option<[u64; N]> {
    let (integers, _) = bytes.as_chunks();
    Some(integers.first_chunk()?.map(u64::from_le_bytes))
}
