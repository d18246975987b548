//! Any bytes as one datagram.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| wire_mqtt_sn_fuzz::decode(bytes));
