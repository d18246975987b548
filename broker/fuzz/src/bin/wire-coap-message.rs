//! Any bytes as one datagram.

#![no_main]

#[path = "../../../../wire/coap/fuzz/message.rs"]
mod message;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| message::message(bytes));
