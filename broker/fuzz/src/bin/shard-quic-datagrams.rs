//! Fuzzes an endpoint with datagrams and pauses. It must not panic or exceed the anti-amplification
//! limit; see `shard/quic/tests/corpus`.
#![no_main]

#[path = "../../../../shard/quic/tests/corpus/play.rs"]
mod play;

libfuzzer_sys::fuzz_target!(|script: &[u8]| play::play(script));
