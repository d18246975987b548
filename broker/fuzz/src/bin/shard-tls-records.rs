//! Any records after a handshake: the record layer never panics, and releases only what the client
//! sealed. See `shard/tls/tests/tls/play.rs`.
#![no_main]
#![allow(
    dead_code,
    deprecated,
    reason = "modules shared with the tests, which use ring"
)]

#[path = "../../../../shard/tls/tests/tls/authority.rs"]
mod authority;
#[path = "../../../../shard/tls/tests/tls/client.rs"]
mod client;
#[path = "../../../../shard/tls/tests/tls/forger.rs"]
mod forger;
#[path = "../../../../shard/tls/tests/tls/play.rs"]
mod play;

libfuzzer_sys::fuzz_target!(|script: &[u8]| play::play(script));
