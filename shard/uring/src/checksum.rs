//! Hardware CRC-32C for `RocksDB`, which is here because it needs unsafe code.
//!
//! `RocksDB` chooses its implementation at compile time: a portable build uses tables, and any other crashes on a CPU without
//! the instructions. The `crc32c` crate asks the CPU at run time. `broker/server/build.rs` links `RocksDB`'s calls to it.

/// Replaces `uint32_t rocksdb::crc32c::Extend(uint32_t, const char*, size_t)`.
///
/// # Safety
///
/// Unless `length` is 0, `data` must point to that many bytes, which do not change during the call.
#[unsafe(export_name = "__wrap__ZN7rocksdb6crc32c6ExtendEjPKcm")]
unsafe extern "C" fn extend(crc: u32, data: *const u8, length: usize) -> u32 {
    if length == 0 {
        return crc;
    }
    // SAFETY: the caller provides `length` readable bytes, so `data` is not null.
    crc32c::crc32c_append(crc, unsafe { core::slice::from_raw_parts(data, length) })
}
