//! Adds the broker's linker arguments.
#![allow(
    clippy::disallowed_methods,
    reason = "reads the variables that Cargo sets"
)]

use std::env;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // The CRC-32C calls of a static RocksDB, however that was built, go to `shard/uring/src/checksum.rs`.
    println!("cargo::rustc-link-arg-bins=-Wl,--wrap=_ZN7rocksdb6crc32c6ExtendEjPKcm");
    if supports_packed_relocations() {
        // Without this the program has a table of 4 MiB, which every start reads.
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
}

/// Whether this is a native build for x86-64 with glibc 2.36 or newer. Older loaders, and older linkers for Arm, lack `DT_RELR`.
fn supports_packed_relocations() -> bool {
    let is_x86_64 = |name| env::var(name).is_ok_and(|it| it == "x86_64-unknown-linux-gnu");
    is_x86_64("HOST") && is_x86_64("TARGET") && glibc_version() >= Some((2, 36))
}

fn glibc_version() -> Option<(u32, u32)> {
    let output = Command::new("getconf").arg("GNU_LIBC_VERSION").output();
    let text = String::from_utf8(output.ok()?.stdout).ok()?;
    let mut numbers = text.trim().strip_prefix("glibc ")?.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
