//! Any records after a handshake: the record layer never panics, and releases only what the client
//! sealed. See `tests/tls/play.rs`.
#![no_main]
#![allow(
    dead_code,
    deprecated,
    reason = "modules shared with the tests, which use ring"
)]

#[path = "../../tests/tls/authority.rs"]
mod authority;
#[path = "../../tests/tls/client.rs"]
mod client;
#[path = "../../tests/tls/forger.rs"]
mod forger;
#[path = "../../tests/tls/play.rs"]
mod play;

libfuzzer_sys::fuzz_target!(|script: &[u8]| play::play(script));
