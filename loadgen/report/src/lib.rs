//! Results of a load generator run, and their output formats.
//!
//! [`Report`] is the complete result, stored as JSON with a versioned schema (`schema.json`).
//! [`Tally`] holds the mergeable counters and histograms of an interval. [`Latency`] is a histogram
//! with its summary. [`Search`] is the result of a rate search, with a report for each step.
//!
//! The crate does no I/O, reads no clock and has no MQTT logic. It depends on no other workspace
//! crate, so that other tools can use it to read reports.
//!
//! Invariants: pages show only data from the report; external text is escaped; an unknown schema is
//! rejected, while unknown fields are ignored.

mod bound;
mod chart;
mod comparison;
pub mod document;
mod hdr_log;
pub mod histogram;
mod history;
mod html;
mod interval;
mod latency;
mod limits;
mod merge;
mod progress;
mod prometheus;
mod report;
mod run;
mod search;
mod stage;
mod summary;
mod tables;
mod tally;
pub mod units;
mod verdict;

pub use bound::LatencyBound;
pub use comparison::Comparison;
pub use hdr_log::{HdrLogs, LogChunk};
pub use histogram::Histogram;
pub use history::{Benchmark, History};
pub use html::html;
pub use interval::Interval;
pub use latency::Latency;
pub use progress::progress;
pub use prometheus::{Live, prometheus};
pub use report::{Checks, ReadError, Report, SCHEMA, Verdict};
pub use run::{Group, Machine, Run};
pub use search::{Limit, Outcome, RateUnit, SEARCH_SCHEMA, Search, SearchPage, Step};
pub use stage::{Broker, Connections, Generator, Latencies, Messages, Stage};
pub use summary::summary;
pub use tally::Tally;
