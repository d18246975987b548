//! See `broker/access/fuzz/clients.rs`.
#![no_main]

#[path = "../../../access/fuzz/clients.rs"]
mod clients;

libfuzzer_sys::fuzz_target!(|data: &[u8]| clients::clients(data));
