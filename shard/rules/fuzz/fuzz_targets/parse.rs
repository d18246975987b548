//! Any text as a statement and as a template.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| shard_rules_fuzz::parse(bytes));
