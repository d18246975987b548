//! Any bytes as a payload of every format.

#![no_main]

#[path = "../../../../wire/coap/fuzz/payload.rs"]
mod payload;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| payload::payload(bytes));
