//! Which wills of devices must be published, and which must not. Each connection has its own.

use crate::replicated::context::Context;
use crate::violation::{Checked, ensure};

/// What has become of a will's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Open,
    /// Its will may or may not be published.
    Ended,
    /// The device is gone for good.
    Gone,
    /// The device was back within the grace period.
    Returned,
    /// A healthy node has read its DISCONNECT.
    Withdrawn,
}

#[derive(Default)]
pub(in crate::replicated) struct WillOracle {
    /// By number, with whether the monitor has received it.
    wills: Vec<(Outcome, bool)>,
}

impl WillOracle {
    pub(super) fn add(&mut self) -> usize {
        self.wills.push((Outcome::Open, false));
        self.wills.len() - 1
    }

    pub(super) fn set(&mut self, will: usize, outcome: Outcome, context: &mut Context) {
        context.log(format_args!("w{will} is {outcome:?}"));
        self.wills[will].0 = outcome;
    }

    pub(super) fn received(&mut self, will: usize, context: &mut Context) {
        context.log(format_args!("w{will} is received"));
        self.wills[will].1 = true;
    }

    /// Checks that each device that is gone has had its will, and none that has returned or sent DISCONNECT.
    pub(in crate::replicated) fn check(&self) -> Checked {
        self.forbid(
            (Outcome::Returned, true),
            "was published, but its device returned in time",
        )?;
        self.forbid(
            (Outcome::Withdrawn, true),
            "was published after its DISCONNECT",
        )?;
        self.forbid((Outcome::Gone, false), "is missing, but its device is gone")
    }

    /// Checks that a device which was only cut off has been made to announce itself again.
    pub(in crate::replicated) fn check_evicted(&self) -> Checked {
        self.forbid(
            (Outcome::Open, true),
            "was published, but its connection stays open",
        )
    }

    fn forbid(&self, state: (Outcome, bool), problem: &str) -> Checked {
        self.wills.iter().enumerate().try_for_each(|(number, it)| {
            ensure(*it != state, "presence", || format!("w{number} {problem}"))
        })
    }
}
