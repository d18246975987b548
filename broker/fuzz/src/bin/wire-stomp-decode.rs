//! Any bytes as the start of a stream.

#![no_main]

#[path = "../../../../wire/stomp/fuzz/decode.rs"]
mod decode;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| decode::decode(bytes));
