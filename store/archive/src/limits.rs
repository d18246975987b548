//! Bounds of an archive.

/// Size of one frame, including its checksum. A message has at most 256 MiB each of payload and properties. Full:
/// the archive is rejected.
pub const FRAME_BYTES_MAX: usize = 1 << 30;

/// Shared bodies whose validity an export caches. Full: the cache is cleared.
pub const KNOWN_BODIES_MAX: usize = 1 << 16;
