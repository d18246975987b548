//! Bounds of the simulated store.

/// Size of the write-ahead log. Full: the next sync checkpoints it into the base image.
pub const LOG_BYTES_MAX: usize = 1 << 20;
