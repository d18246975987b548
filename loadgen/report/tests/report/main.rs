//! Tests of all output formats, on a simulated run whose broker pauses for a second.
#![allow(
    clippy::disallowed_methods,
    reason = "compares with files and starts a browser"
)]

mod browser;
mod chromium;
mod golden;
mod logs;
mod page;
mod schema;
mod simulated;
