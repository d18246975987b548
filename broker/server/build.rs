//! Links the CRC-32C calls of a static `RocksDB`, however that was built, to `shard/uring/src/checksum.rs`.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-link-arg-bins=-Wl,--wrap=_ZN7rocksdb6crc32c6ExtendEjPKcm");
}
