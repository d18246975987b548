//! Fuzzes the framing of channels.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| shard_replication::fuzz::channel(input));
