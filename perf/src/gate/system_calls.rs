//! System calls of the broker for each message, all of its threads, as strace counts them.
//!
//! The figure is the difference between two complete runs, with few and many rounds of the same
//! traffic. Rounds run in lockstep, so batching is deterministic.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use loadgen_report::units::float;
use wire_message::Qos;

use super::pairs::{Pairs, Traffic};
use super::server::{self, Placement};
use crate::interrupt::Interrupt;
use crate::process::Running;

/// System calls per message.
pub(crate) fn measure(program: &Path, traffic: Traffic, interrupt: &Interrupt) -> Result<f64> {
    // Rounds with more calls have enough tolerance for periodic CPU placement checks. They fail if
    // a check runs for each turn or packet.
    let placement = if traffic.pairs > 1 || traffic.qos != Qos::AtMostOnce {
        Placement::Automatic
    } else {
        Placement::Explicit
    };
    let calls = |rounds: usize| {
        let broker = server::start_traced(program, placement, interrupt)?;
        let mut pairs = Pairs::connect(broker.address, traffic)?;
        for _ in 0..rounds {
            interrupt.check()?;
            pairs.exchange(&broker)?;
        }
        drop(pairs);
        total_of(broker, interrupt)
    };
    let (few, many) = (calls(traffic.rounds_few)?, calls(traffic.rounds_many)?);
    ensure!(many > few, "more messages took no more system calls");
    let messages = (traffic.rounds_many - traffic.rounds_few) * traffic.pairs * traffic.burst;
    Ok(float(many - few) / float(messages as u64))
}

/// Stops a traced broker and returns its system call count.
pub(super) fn total_of(broker: Running, interrupt: &Interrupt) -> Result<u64> {
    let summary = server::finish_trace(broker, interrupt)?;
    total(&summary).with_context(|| format!("strace has no total in: {summary}"))
}

/// The number of calls in the last line of a summary.
///
/// ```text
/// % time     seconds  usecs/call     calls    errors syscall
/// 100.00    0.204973          22      9038         2 total
/// ```
fn total(summary: &str) -> Option<u64> {
    let mut lines = summary.lines();
    let line = lines.find(|line| line.trim_end().ends_with(" total"))?;
    line.split_whitespace().nth(3)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_is_found_with_and_without_errors() {
        let text = "\
% time     seconds  usecs/call     calls    errors syscall
------ ----------- ----------- --------- --------- ----------------
 65.44    0.134144          22      6038         2 io_uring_enter
------ ----------- ----------- --------- --------- ----------------
100.00    0.204973          22      9038         2 total
";
        assert_eq!(total(text), Some(9038));
        let text = text.replace("9038         2", "9038          ");
        assert_eq!(total(&text), Some(9038));
        assert_eq!(total("strace: Operation not permitted\n"), None);
    }
}
