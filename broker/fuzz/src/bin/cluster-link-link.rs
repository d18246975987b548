//! Fuzzes the framing, compression and encryption of links.
#![no_main]

#[allow(dead_code, reason = "shared with another target")]
#[path = "../../../../cluster-link/fuzz/links.rs"]
mod links;

libfuzzer_sys::fuzz_target!(|input: &[u8]| links::link(input));
