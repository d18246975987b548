//! Any change to a TLCP session: the server never panics, and releases only what an authenticated
//! client encrypted. See `shard/tls/tests/tls/tlcp_play.rs`.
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
#[path = "../../../../shard/tls/tests/tls/sm_authority.rs"]
mod sm_authority;
#[path = "../../../../shard/tls/tests/tls/tlcp_client.rs"]
mod tlcp_client;
#[path = "../../../../shard/tls/tests/tls/tlcp_play.rs"]
mod tlcp_play;

libfuzzer_sys::fuzz_target!(|script: &[u8]| tlcp_play::play(script));
