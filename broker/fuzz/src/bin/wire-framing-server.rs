//! Any bytes from a client.

#![no_main]

#[path = "../../../../wire/framing/fuzz/server.rs"]
mod server;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| server::server(bytes));
