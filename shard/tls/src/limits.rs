//! Bounds of what a client can make a connection hold or do.

/// Bytes of a handshake that are kept until rustls can use them: a certificate chain of a client is
/// a few thousand. Full: the connection ends with the next byte.
pub(crate) const HANDSHAKE_BYTES_MAX: usize = 64 * 1024;

/// Bytes of plain text in a record, RFC 8446 section 5.1. Full: the next record begins.
pub(crate) const RECORD_PLAIN_MAX: usize = 16 * 1024;

/// Bytes that follow a record's header: plain text, its type, padding and a tag. RFC 8446 section
/// 5.2 allows 256 beside the text, RFC 5246 section 6.2.3 allows 1,024 more, of which our suites use
/// 24. Full: the peer broke the protocol, the connection ends.
pub(crate) const RECORD_BODY_MAX: usize = RECORD_PLAIN_MAX + 256;

/// Records in a row that bring no text: empty ones, changes of keys, alerts without consequence. Each costs
/// more than its bytes. Full: the connection ends.
pub(crate) const TEXTLESS_RECORDS_MAX: u8 = 32;

/// Blocks of 16 bytes that AES-GCM may encrypt under one key: RFC 8446 section 5.5 allows 2^24.5
/// records of 2^10 blocks. Full: new keys with TLS 1.3, the end of the connection with 1.2, before more is sent. What is sent at once may
/// exceed it, by far less than the half power that is left.
pub(crate) const BLOCKS_PER_KEY_MAX: u64 = 1 << 34;

/// Revocation lists that a listener asks for at once. Full: it asks for others once some are there, and their clients are
/// refused until then.
pub(crate) const LISTS_MISSING_MAX: usize = 100;

/// Intermediate certificates that OpenSSL is given for a version 1 client certificate; parsing one is
/// costly. Full: further ones are ignored.
pub(crate) const VERSION1_INTERMEDIATES_MAX: usize = 16;

/// Characters of a refused certificate's subject, issuer or serial number in the log. Full: the rest is cut.
pub(crate) const LOGGED_NAME_CHARS_MAX: usize = 256;

/// Lines with secrets of connections that wait to be written. Full: those of further handshakes are left out.
pub(crate) const SECRETS_MAX: usize = 4096;

const _: () = assert!(RECORD_BODY_MAX < HANDSHAKE_BYTES_MAX, "a whole record fits");
