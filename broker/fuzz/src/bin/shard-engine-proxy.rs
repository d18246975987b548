//! Fuzzes the frames of proxied connections.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| shard_engine::fuzz::proxy(input));
