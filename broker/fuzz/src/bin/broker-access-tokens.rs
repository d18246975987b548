//! See `broker/access/fuzz/tokens.rs`.
#![no_main]

#[path = "../../../access/fuzz/tokens.rs"]
mod tokens;

libfuzzer_sys::fuzz_target!(|data: &[u8]| tokens::tokens(data));
