//! Any bytes as one packet.

#![no_main]

#[path = "../../../../wire/mqtt/fuzz/decode.rs"]
mod decode;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| decode::decode(bytes));
