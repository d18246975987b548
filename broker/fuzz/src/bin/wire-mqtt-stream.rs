//! Any bytes as a stream, cut anywhere.

#![no_main]

#[path = "../../../../wire/mqtt/fuzz/decode.rs"]
mod decode;
#[path = "../../../../wire/mqtt/fuzz/stream.rs"]
mod stream;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| stream::stream(bytes));
