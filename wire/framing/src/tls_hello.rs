//! Inspects a TLS `ClientHello` before the TLS library processes it.

/// The client's preferred cipher suite; `None` if `hello` ends before the list of suites does.
///
/// `hello` is the beginning of a `ClientHello` with its type and length, as it stands in a record of TLS or in the first
/// `CRYPTO` frame of QUIC. Nothing else of it is checked.
///
/// # Specification
///
/// RFC 8446 section 4.1.2. GREASE values (RFC 8701) are skipped.
#[must_use]
pub fn first_cipher_suite(hello: &[u8]) -> Option<u16> {
    // Type and length of the message, version, random; then the session's id with its length.
    let (session_bytes, rest) = hello.get(4 + 2 + 32..)?.split_first()?;
    let (length, suites) = rest
        .get(usize::from(*session_bytes)..)?
        .split_first_chunk::<2>()?;
    let (suites, _) = suites
        .get(..usize::from(u16::from_be_bytes(*length)))?
        .as_chunks::<2>();
    let mut suites = suites.iter().map(|suite| u16::from_be_bytes(*suite));
    suites.find(|suite| suite & 0x0f0f != 0x0a0a)
}
