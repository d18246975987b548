//! Any bytes as a package, and as the content of one.

#![no_main]

#[path = "../../../plugins/fuzz/package.rs"]
mod package;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    _ = package::read(bytes);
});
