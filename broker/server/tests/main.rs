//! The integration tests of this crate, linked into one program.

#[path = "harness/broker.rs"]
mod broker;

mod data;
mod memory;
mod quic_memory;
mod rumqttc;
