//! Translations of whole configurations, and imports from canned answers.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "the tests write the files that are read, and fail if they can't"
)]

mod api_import;
mod emqx;
mod emqx_meaning;
mod harness;
mod mosquitto;
