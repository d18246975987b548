//! Any bytes as one datagram.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| wire_coap_fuzz::message(bytes));
