//! See `broker/config/fuzz/texts.rs`.
#![no_main]

#[path = "../../../config/fuzz/texts.rs"]
mod texts;

libfuzzer_sys::fuzz_target!(|data: &[u8]| texts::texts(data));
