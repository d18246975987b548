//! The MQTT clients of one load generator worker, as a state machine without I/O.
//!
//! A [`ClientPool`] schedules connects, publishes, pings and disconnects, encodes packets, verifies
//! every delivery and measures latency. The caller executes its [`Action`]s and supplies the time.
//!
//! Invariants: the intended time of a scheduled message does not depend on earlier events; no
//! scheduled message is skipped without being counted; every payload carries a stamp with its
//! stream, sequence number, timestamps and a checksum that detects a single flipped bit.
//!
//! Start with [`ClientPool`], then [`stamp`].

mod checker;
mod faults;
mod inflight;
mod input;
mod lanes;
mod limits;
mod out;
pub mod pacer;
mod pool;
mod refusal;
mod sample;
pub mod stamp;
mod totals;
mod uncertain;
mod window;

pub use faults::Faults;
pub use input::{ClientNumber, Credit, Input};
pub use lanes::{LaneError, Lanes};
pub use out::{Action, Out};
pub use pool::ClientPool;
pub use refusal::{Refusal, RefusingPacket};
pub use sample::{Progress, Sample};
pub use totals::{EntryCount, StreamCount, Totals};
pub use uncertain::Uncertain;
