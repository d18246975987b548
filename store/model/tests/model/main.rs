//! Tests of keys, records and writes.

mod golden;
mod keys;
mod kinds;
mod net_effect;
mod records;
mod replicated;
mod single_deletes;
mod strategies;
mod writes;
