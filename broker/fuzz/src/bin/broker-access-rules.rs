//! See `broker/access/fuzz/rules.rs`.
#![no_main]

#[path = "../../../access/fuzz/rules.rs"]
mod rules;

libfuzzer_sys::fuzz_target!(|data: &[u8]| rules::rules(data));
