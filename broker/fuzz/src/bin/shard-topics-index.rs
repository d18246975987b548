//! Operations on the index and the cache against a list of subscriptions.

#![no_main]

#[path = "../../../../shard/topics/fuzz/operations.rs"]
mod operations;

libfuzzer_sys::fuzz_target!(|data: &[u8]| operations::run(data));
