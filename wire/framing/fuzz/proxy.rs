//! Any bytes as a PROXY protocol header.

use wire_framing::ProxyHeader;

/// Checks that every prefix of `bytes` is either incomplete or decodes like the whole.
///
/// # Panics
///
/// If an invariant of the crate is violated.
pub fn proxy(bytes: &[u8]) {
    let whole = ProxyHeader::decode(bytes);
    if let Ok(Some((_, size))) = whole {
        assert!(size <= bytes.len(), "a header is no longer than its input");
    }
    for end in 0..bytes.len().min(600) {
        let start = bytes.get(..end).unwrap_or_default();
        match ProxyHeader::decode(start) {
            Ok(None) => {}
            verdict => assert_eq!(verdict, whole, "more bytes change nothing"),
        }
    }
}
