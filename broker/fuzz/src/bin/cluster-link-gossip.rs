//! Fuzzes decrypted gossip datagrams.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| cluster_link::membership::fuzz::gossip(input));
