//! The integration tests of this crate, linked into one program.

#![cfg(test)]

mod bounds;
mod corpus;
mod encoding;
mod events;
mod fixture;
mod properties;
mod sharing;
mod statements;
mod templates;
