//! Any bytes as Protobuf data.

#![no_main]

#[allow(dead_code, reason = "shared with another target")]
#[path = "../../../formats/fuzz/decoders.rs"]
mod decoders;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    decoders::protobuf(bytes);
});
