//! Fuzzes log replication and snapshot frames.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| shard_replication::fuzz::log(input));
