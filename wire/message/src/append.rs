//! Copies that are fast on every processor.

/// The largest copy for which libc always uses vector instructions; see [`append`].
pub const COPIED_AT_ONCE: usize = 2048;

/// Appends `bytes` in chunks.
///
/// For larger copies libc uses `rep movsb`, which is twenty times slower on AMD processors when the
/// destination's page offset is just past the source's, as it is after prepending a header.
pub fn append(to: &mut Vec<u8>, bytes: &[u8]) {
    if bytes.len() <= COPIED_AT_ONCE {
        to.extend_from_slice(bytes);
    } else {
        append_pieces(to, bytes);
    }
}

fn append_pieces(to: &mut Vec<u8>, bytes: &[u8]) {
    to.reserve(bytes.len());
    for piece in bytes.chunks(COPIED_AT_ONCE) {
        to.extend_from_slice(piece);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn append_copies_any_length() {
        for length in [0, 1, 2048, 2049, 10_000] {
            let bytes: Vec<u8> = (0..length)
                .map(|number: u32| number.to_le_bytes()[0])
                .collect();
            let mut all = vec![7];
            append(&mut all, &bytes);
            assert!(all[0] == 7 && all[1..] == bytes, "{length} bytes");
        }
    }
}
