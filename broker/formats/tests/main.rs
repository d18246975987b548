//! The integration tests of this crate, linked into one program.

#![cfg(test)]

mod bounds;
mod cases;
mod compiler;
mod corpus;
mod fixture;
mod jq;
mod reference;
mod schemas;
mod sparkplug;
