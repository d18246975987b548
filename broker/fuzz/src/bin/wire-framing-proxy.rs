//! Any bytes as a PROXY protocol header.

#![no_main]

#[path = "../../../../wire/framing/fuzz/proxy.rs"]
mod proxy;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| proxy::proxy(bytes));
