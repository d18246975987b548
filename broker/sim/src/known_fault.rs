//! Faults that the broker is known to have, and the clauses of properties that they violate.
//!
//! The workload does not avoid such a fault, and its clause is checked in every run. The result goes to [`Findings::record`]
//! instead of failing the run. `tests/known_faults.rs` asserts that each fault is still found, so whoever mends one must delete
//! its variant here and return the clause's result with `?`.

use std::collections::BTreeMap;

use crate::violation::{Checked, Violation};

macro_rules! known_faults {
    ($($(#[doc = $help:literal])+ $fault:ident in $scenario:path,)+) => {
        /// A fault of the broker that violates one clause of a property.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum KnownFault {
            $($(#[doc = $help])+ $fault,)+
        }

        impl KnownFault {
            /// Every known fault.
            pub const ALL: &[Self] = &[$(Self::$fault),+];

            /// Runs one seed of the scenario that shows this fault, and returns the first violation of its clause.
            #[must_use]
            pub fn find(self, seed: u64) -> Option<Violation> {
                let mut findings: Findings = match self {
                    $(Self::$fault => $scenario(seed),)+
                };
                findings.0.remove(&self)
            }
        }
    };
}

// Each fault names the function that runs a seed of its scenario.
known_faults! {
    /// A catch-up delivers one publisher's messages out of order if the wall clock of their sender or receiver has jumped.
    CatchUpReordersAfterClockJump in crate::replicated::clock_step_findings,
    /// A clean session that is admitted without its leader's answer does not discard the client's stored session, which later resumes.
    CleanStartKeepsStoredSession in crate::replicated::findings_from::<404>,
    /// A session whose queue is imported from several damaged copies gets one publisher's messages out of order.
    ImportReordersQueue in crate::replicated::last_copies_findings,
    /// The acknowledgement of a message that is stored across a saturated link waits behind that link's QoS 0 messages.
    SlowLinkDelaysPuback in crate::replicated::slow_link_findings,
    /// A healthy node's client gets its messages late if its stored session is led from behind a saturated link.
    SlowLinkDelaysStoredDelivery in crate::replicated::slow_link_findings,
    /// SUBACK for any filter waits behind the QoS 0 messages of a saturated link, if the session runs at one of its ends.
    SlowLinkDelaysSuback in crate::replicated::slow_link_findings,
    /// A publisher whose acknowledgement waits behind a saturated link is disconnected after `store.wait_max`.
    SlowLinkDisconnectsPublisher in crate::replicated::slow_link_findings,
    /// A node that is marked as failed before it has ever routed delivers its unacknowledged publishes when it rejoins, after later ones.
    StartingNodeKeepsVoidPublish in crate::replicated::findings_from::<312>,
}

/// The first violation that each known fault has caused in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Findings(BTreeMap<KnownFault, Violation>);

impl Findings {
    /// Takes the result of a clause that `fault` violates. The run goes on, so that all other clauses are enforced.
    pub(crate) fn record(&mut self, fault: KnownFault, clause: Checked) {
        if let Err(violation) = clause {
            self.0.entry(fault).or_insert(violation);
        }
    }
}
