//! Fuzzes group assignments, buffer entries and buffer levels.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| shard_engine::fuzz::envelope(input));
