//! Fuzzes log entries, snapshot chunks and their records.
#![no_main]

#[allow(dead_code, reason = "shared with another target")]
#[path = "../../../../store/model/fuzz/replicated.rs"]
mod replicated;

libfuzzer_sys::fuzz_target!(|input: &[u8]| replicated::entry(input));
