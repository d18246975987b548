//! Any statement and template on any payload.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| shard_rules_fuzz::evaluate(bytes));
