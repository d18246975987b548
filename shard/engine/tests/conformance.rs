//! Statements of the MQTT specifications that need a whole engine to test.

mod acknowledge;
mod connect;
mod groups;
mod shard;
mod subscribe;
