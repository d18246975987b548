//! Tests of archive corruption, golden samples and renumbering.

mod corruption;
mod golden;
mod numbers;
mod record;
