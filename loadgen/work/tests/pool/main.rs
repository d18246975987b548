//! Client pools against an in-memory broker, in virtual time.

mod broker;
mod bursts;
mod devices;
mod faults;
mod json;
mod lanes;
mod loops;
mod raw;
mod scenarios;
mod sessions;
mod world;
