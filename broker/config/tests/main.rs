//! The integration tests of this crate, linked into one program.

mod any_text;
mod corpus;
mod databases;
mod documents;
mod durations;
mod gateways;
mod limits;
mod load;
mod reference;
mod removed;
mod secrets;
mod settings;
mod stored_changes;
mod tls;
mod warnings;
