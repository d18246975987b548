//! Any bytes as the start of a stream.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| wire_stomp_fuzz::decode(bytes));
