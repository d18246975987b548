//! The integration tests of this crate, linked into one program.

#![cfg(test)]

mod authentication;
mod blocks;
mod coap;
mod lwm2m;
mod mqtt_sn;
mod world;
