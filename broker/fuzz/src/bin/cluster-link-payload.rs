//! Fuzzes the payloads of links, handshake messages and change logs.
#![no_main]

#[allow(dead_code, reason = "shared with another target")]
#[path = "../../../../cluster-link/fuzz/links.rs"]
mod links;

libfuzzer_sys::fuzz_target!(|input: &[u8]| links::payload(input));
