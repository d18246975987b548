//! Fuzzes the requests and replies of streams.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| shard_engine::fuzz::stream(input));
