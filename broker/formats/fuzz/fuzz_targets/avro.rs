//! Any bytes as Avro data.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    broker_formats_fuzz::avro(bytes);
});
