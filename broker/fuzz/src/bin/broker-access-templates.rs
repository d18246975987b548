//! See `broker/access/fuzz/templates.rs`.
#![no_main]

#[path = "../../../access/fuzz/templates.rs"]
mod templates;

libfuzzer_sys::fuzz_target!(|data: &[u8]| templates::templates(data));
