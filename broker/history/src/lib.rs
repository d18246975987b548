//! Seven days of metrics in a fixed-size round-robin file.
//!
//! A [`Sample`] covers a few seconds. [`History::record`] merges it into five ring buffers of
//! decreasing resolution and returns the rows to write. A row's position depends only on its time,
//! and each has a checksum, so corruption loses rows but never prevents startup.
//!
//! It is not a database: it holds what `series.rs` declares, and nothing that grows with clients or topics.
//!
//! Start with [`History`], then `rings.rs`.

#![allow(clippy::disallowed_methods, reason = "reads and writes one file")]

mod history;
mod layout;
mod rings;
mod series;

pub use history::{Changes, History, OpenStatus};
pub use rings::{DataPoint, TimeSeries};
pub use series::Sample;
