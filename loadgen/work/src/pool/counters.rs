//! Counters and latency histograms of a pool.

use core::ops::Range;
use std::collections::BTreeMap;

use loadgen_plan::Until;
use loadgen_report::Tally;
use wire_message::Instant;

use crate::Refusal;

#[derive(Debug, Default)]
pub(super) struct Counters {
    /// Counts since the last sample, with the latencies of messages due in the current stage.
    pub(super) tally: Tally,
    /// Latencies of messages that were due in another stage than the current one, by stage index.
    pub(super) late: BTreeMap<u16, Tally>,
    /// The due times that belong to the current stage.
    current: Range<Instant>,
    /// Start time and index of each stage so far, in order.
    stages: Vec<(Instant, u16)>,
    pub(super) connected: u64,
    /// Wills received during the run; `wills_due` is the expected number.
    pub(super) wills: u64,
    pub(super) wills_due: u64,
    /// Birth messages received during the run; `births_due` is the expected number.
    pub(super) births: u64,
    pub(super) births_due: u64,
    /// Birth messages that the broker has not acknowledged.
    pub(super) births_open: u64,
    pub(super) stalls: u64,
    /// Members that are connecting or closing.
    pub(super) transitional: u64,
    /// Number of messages that are due but not yet sent.
    pub(super) backlog: u64,
    /// Messages that were sent and not acknowledged.
    pub(super) unacknowledged: u64,
    /// Empty retained messages still to send, to clear retained topics.
    pub(super) clears: u64,
    pub(super) expected: u64,
    pub(super) delivered: u64,
    /// Refusals during the run; bounded by the number of reason codes.
    pub(super) refusals: BTreeMap<Refusal, u64>,
}

impl Counters {
    /// Starts `stage`, attributing the latencies not yet sampled to the previous stage.
    ///
    /// The command to start a stage can be late. Like the report, the latencies of a stage with a
    /// fixed duration still end on time, and the delay belongs to the next stage.
    pub(super) fn begin(&mut self, stage: u16, until: Until, now: Instant) {
        let mut start = now;
        if let Some(&(_, former)) = self.stages.last() {
            start = now.min(self.current.end);
            let tally = &mut self.tally;
            let measured = [&tally.intended, &tally.sent, &tally.acknowledged];
            if measured.iter().any(|histogram| !histogram.is_empty()) {
                let mut moved = Tally::default();
                core::mem::swap(&mut moved.intended, &mut tally.intended);
                core::mem::swap(&mut moved.sent, &mut tally.sent);
                core::mem::swap(&mut moved.acknowledged, &mut tally.acknowledged);
                self.late.entry(former).or_default().add(&moved);
            }
        }
        if let Some(early) = self.late.remove(&stage) {
            self.tally.add(&early);
        }
        let end = match until {
            Until::Elapsed(duration) => now + duration,
            Until::Sent { .. } | Until::Settled { .. } => Instant::from_nanos(u64::MAX),
        };
        self.current = start..end;
        self.stages.push((start, stage));
    }

    /// The tally of the stage that contains `due`. Attributing by arrival time instead would hide a
    /// broker stall at the end of a stage.
    pub(super) fn tally_of(&mut self, due: Instant) -> &mut Tally {
        if self.current.contains(&due) {
            return &mut self.tally;
        }
        self.late_tally(due)
    }

    /// The counters and histograms for a due time outside the current stage.
    fn late_tally(&mut self, due: Instant) -> &mut Tally {
        let after = self.stages.partition_point(|(began, _)| *began <= due);
        match self.stages.get(after.saturating_sub(1)) {
            Some(&(_, stage)) => {
                let stage = stage + u16::from(due >= self.current.end);
                self.late.entry(stage).or_default()
            }
            None => &mut self.tally,
        }
    }
}
