//! Child processes, reserved ports, reported skips and process isolation for tests.
#![expect(clippy::missing_errors_doc, reason = "errors are only shown")]

mod broker;
mod current_test;
mod port;
mod process;

pub use broker::Broker;
pub use current_test::{ran_in_own_process, skip};
pub use port::Port;
pub use process::Process;
