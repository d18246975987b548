//! Golden samples and mutated inputs for the tests of codecs.

#![allow(clippy::disallowed_methods, reason = "samples and corpora are files")]

mod mutation;
mod samples;
mod variants;

pub use mutation::{Random, check_decoder};
pub use samples::Samples;
