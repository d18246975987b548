//! Any text as a statement and as a template.

#![no_main]

#[path = "../../../../shard/rules/fuzz/parse.rs"]
mod parse;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| parse::parse(bytes));
