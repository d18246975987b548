//! Fixed memory limits.

/// Payload bytes of a control frame. Full: protocol error.
pub(crate) const CONTROL_BYTES_MAX: usize = 125;

/// Bytes that one call decompresses, plus the output of one [`COMPRESSED_CHUNK_BYTES`] chunk. Full:
/// the remaining input waits for the next call.
pub(crate) const DECOMPRESSED_BYTES_PER_CALL: usize = 256 * 1024;

/// Compressed bytes processed between checks of the output size, which can be a thousand times
/// larger. Full: the next chunk follows.
pub(crate) const COMPRESSED_CHUNK_BYTES: usize = 256;

/// Header lines of an HTTP request. Full: it is answered with 431.
pub(crate) const HTTP_HEADERS_MAX: usize = 64;

/// Bytes of a response head. Full: the client fails the connection.
pub(crate) const HTTP_ANSWER_BYTES_MAX: usize = 16 * 1024;

/// Bytes of a version 1 PROXY header. Full: protocol error.
pub(crate) const PROXY_LINE_BYTES_MAX: usize = 107;

/// Bytes of a version 2 PROXY header: typically a few hundred, or a few thousand with certificates.
/// Full: the header is rejected.
pub(crate) const PROXY_BLOCK_BYTES_MAX: usize = 16 * 1024;

/// Bytes of a PROXY connection's unique ID. Full: protocol error.
pub(crate) const PROXY_UNIQUE_ID_BYTES_MAX: usize = 128;
