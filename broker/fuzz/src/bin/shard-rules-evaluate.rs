//! Any statement and template on any payload.

#![no_main]

#[path = "../../../../shard/rules/fuzz/evaluate.rs"]
mod evaluate;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| evaluate::evaluate(bytes));
