//! Adds the broker's linker arguments.

use std::env;

/// A linker script that places the functions of the data plane side by side.
const HOT_FUNCTIONS: &str = "hot-functions.ld";

/// Leaves that script out, for a linker that [`has_default_linker`] cannot detect.
const OPT_OUT: &str = "SKEIN_NO_LINKER_SCRIPT";

fn main() {
    println!("cargo::rerun-if-env-changed={OPT_OUT}");
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed={HOT_FUNCTIONS}");
    // The CRC-32C calls of a static RocksDB, however that was built, go to `shard/uring/src/checksum.rs`.
    println!("cargo::rustc-link-arg-bins=-Wl,--wrap=_ZN7rocksdb6crc32c6ExtendEjPKcm");
    let is_wanted = variable("PROFILE") == "release" && variable(OPT_OUT).is_empty();
    if is_wanted && has_default_linker() {
        let folder = variable("CARGO_MANIFEST_DIR");
        println!("cargo::rustc-link-arg-bins=-T{folder}/{HOT_FUNCTIONS}");
    }
}

/// Whether LLD or GNU ld links. mold and gold cannot extend their layout with a script.
fn has_default_linker() -> bool {
    let flags = variable("CARGO_ENCODED_RUSTFLAGS");
    let selects_linker = ["linker", "fuse-ld", "ld-path"].map(|it| flags.contains(it));
    variable("RUSTC_LINKER").is_empty() && !selects_linker.contains(&true)
}

#[expect(
    clippy::disallowed_methods,
    reason = "Cargo passes a build script its settings in the environment"
)]
fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}
