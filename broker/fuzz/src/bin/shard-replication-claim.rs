//! Fuzzes claims to client IDs.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| shard_replication::fuzz::claim(input));
