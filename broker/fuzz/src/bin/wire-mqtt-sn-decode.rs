//! Any bytes as one datagram.

#![no_main]

#[path = "../../../../wire/mqtt-sn/fuzz/decode.rs"]
mod decode;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| decode::decode(bytes));
