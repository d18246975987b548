//! What a shard counts and measures.

mod counters;
mod discard;
mod gauges;
mod histogram;
mod latency;
mod refusal;
mod traffic;

pub use self::counters::Counters;
pub use self::discard::{Discard, Discards};
pub use self::gauges::Gauges;
pub use self::histogram::Histogram;
pub use self::latency::{Durations, Latencies};
pub use self::refusal::RefusalCause;
pub use self::traffic::Traffic;
