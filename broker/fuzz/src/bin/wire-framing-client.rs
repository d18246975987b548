//! Any bytes from a server.

#![no_main]

#[path = "../../../../wire/framing/fuzz/client.rs"]
mod client;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| client::client(bytes));
