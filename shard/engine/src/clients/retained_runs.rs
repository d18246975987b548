//! The outcome of retaining the PUBLISH packets at the front of a connection's input.

use std::collections::VecDeque;

use crate::interface::NotRetained;
use crate::persistence::Watermarks;

/// What must be durable before a retained message is acknowledged, or why it is refused.
pub(crate) type RetainOutcome = Result<Watermarks, NotRetained>;

/// Runs of consecutive packets on one topic. Only the last message of a run is stored, and its outcome holds for all.
#[derive(Debug, Default)]
pub(crate) struct RetainedRuns {
    runs: VecDeque<(Run, Option<RetainOutcome>)>,
    /// Runs without an outcome. The connection is parked while there are any.
    awaited: usize,
}

/// Consecutive packets with the same topic and QoS.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub(crate) packets: u32,
    /// The size of the packets that are not consumed yet.
    pub(crate) bytes: u32,
    /// Whether the fast path may deliver them. False for deletions, which have an empty payload.
    pub(crate) is_forwardable: bool,
}

impl Run {
    /// The front packet alone.
    pub(crate) const SINGLE: Self = Self {
        packets: 1,
        bytes: 0,
        is_forwardable: false,
    };
}

impl RetainedRuns {
    /// Adds a run that awaits its outcome, and returns its index.
    pub(crate) fn push(&mut self, run: Run) -> usize {
        self.awaited += 1;
        self.runs.push_back((run, None));
        self.runs.len() - 1
    }

    /// Sets the outcome of the run at `place`, and returns the run.
    pub(crate) fn complete(&mut self, place: usize, outcome: RetainOutcome) -> Run {
        self.awaited -= 1;
        let (run, unknown) = &mut self.runs[place];
        *unknown = Some(outcome);
        *run
    }

    /// Whether every run has its outcome.
    pub(crate) const fn is_complete(&self) -> bool {
        self.awaited == 0
    }

    /// Forgets all runs, which must be complete.
    pub(crate) fn clear(&mut self) {
        debug_assert!(self.is_complete(), "no owner is still to answer");
        self.runs.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Whether the runs were stored together, ahead of their packets.
    pub(crate) fn is_batch(&self) -> bool {
        self.runs.front().is_some_and(|(run, _)| run.bytes > 0)
    }

    /// The outcome for the front packet.
    pub(crate) fn front(&self) -> Option<&RetainOutcome> {
        self.runs.front()?.1.as_ref()
    }

    /// The bytes at the front whose messages are stored, and the position of that write, if they [are forwardable](Run::is_forwardable).
    pub(crate) fn forwardable(&self) -> Option<(usize, &Watermarks)> {
        let (run, outcome) = self.runs.front()?;
        let waits = outcome.as_ref()?.as_ref().ok()?;
        run.is_forwardable.then_some((run.bytes as usize, waits))
    }

    /// Packets of the front run have been consumed.
    pub(super) fn consume(&mut self, bytes: u32) {
        if let Some((run, _)) = self.runs.front_mut() {
            run.bytes = run.bytes.saturating_sub(bytes);
            if run.bytes == 0 {
                self.runs.pop_front();
            }
        }
    }
}
