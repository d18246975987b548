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
    /// A command shows as `answered` with the reply of a client that is not its device.
    AnyClientAnswersCommand in tenants::<0>,
    /// A subscription or a will that a backend has allowed stays allowed after the cache time.
    BackendGrantOutlastsCache in tenants::<0>,
    /// A catch-up delivers one publisher's messages out of order if the wall clock of their sender or receiver has jumped.
    CatchUpReordersAfterClockJump in crate::replicated::clock_step_findings,
    /// A clean session that is admitted without its leader's answer does not discard the client's stored session, which later resumes.
    CleanStartKeepsStoredSession in crate::replicated::findings_from::<404>,
    /// A command that shows as `expired` is delivered after a step of the wall clock.
    ClockStepRevivesCommand in tenants::<74>,
    /// After a crash or a failover, a command that its device has got shows as `queued`, and can be withdrawn or expire.
    CrashForgetsSentCommand in tenants::<37>,
    /// After a crash or a failover, a delivered or withdrawn command shows as `dropped` or `expired` for good.
    CrashLosesReceipt in tenants::<46>,
    /// A denial of a subscription drops what was queued while it was allowed.
    DenialDropsQueue in tenants::<0>,
    /// A denial removes a will for good, although it is lifted before the will is due.
    DenialRemovesWill in tenants::<0>,
    /// The engine's own invariant of groups fails for a connected member that the ACL denies.
    DeniedMemberBreaksInvariant in tenants::<0>,
    /// A leader that does not know of its successor answers from its old state, which lacks a command or its reply.
    DeposedLeaderAnswers in replicated_tenants::<18>,
    /// A session whose queue is imported from several damaged copies gets one publisher's messages out of order.
    ImportReordersQueue in crate::replicated::last_copies_findings,
    /// A delivered command shows as `dropped` while its receipt is delayed by more than a second.
    LateReceiptShowsDropped in replicated_tenants::<0>,
    /// A queue's limit or a tenant's quota drops a command's description, receipt or reply.
    LimitDropsCommandState in tenants::<0>,
    /// A tenant's PUBLISH to `$queue/` or `$share/` is accepted outside of its mount point.
    PublishEscapesMountPoint in tenants::<0>,
    /// A Response Topic is not mounted, so the reply of the operator's service can reach another tenant.
    ResponseTopicIgnoresTenant in tenants::<0>,
    /// A rule sees no tenant for a will or a delayed message, and its output reaches the tenant `undefined`.
    RuleLosesTenant in tenants::<0>,
    /// A denied subscription delivers the topics that an allowed shared subscription of its client matches.
    SharedSubscriptionLiftsDenial in tenants::<0>,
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

/// The search for a rare fault begins at the `FIRST` seed that is known to show it.
fn tenants<const FIRST: u64>(seed: u64) -> Findings {
    crate::run_tenants(FIRST + seed, None, false).findings
}

fn replicated_tenants<const FIRST: u64>(seed: u64) -> Findings {
    crate::run_replicated_tenants(FIRST + seed, None, false).findings
}

/// The first violation that each known fault has caused in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Findings(BTreeMap<KnownFault, Violation>);

impl Findings {
    pub(crate) fn faults(&self) -> Vec<KnownFault> {
        self.0.keys().copied().collect()
    }

    pub(crate) fn contains(&self, fault: KnownFault) -> bool {
        self.0.contains_key(&fault)
    }

    /// Takes the result of a clause that `fault` violates. The run goes on, so that all other clauses are enforced.
    pub(crate) fn record(&mut self, fault: KnownFault, clause: Checked) {
        if let Err(violation) = clause {
            self.0.entry(fault).or_insert(violation);
        }
    }
}
