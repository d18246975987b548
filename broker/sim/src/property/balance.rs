//! Acknowledged messages are discarded only for reasons that the scenario allows, and each missing one is counted.
//!
//! Source: guide/diagnostics-reference.md, "Discard reasons". Under faults, clients cannot know of every message whether it was routed to them,
//! so this is an inequality. `crate::balance` checks the equation.

use shard_engine::{Discard, Discards, Settings};

use crate::plan::Plan;
use crate::violation::{Checked, ensure};

/// Checks a run whose surviving sessions lack `missed` acknowledged messages.
pub(super) fn check(plan: &Plan, missed: u64, discards: &Discards) -> Checked {
    let (settings, default) = (&plan.settings, Settings::default());
    let mut allowed = vec![
        Discard::Expired,
        // `shared.rs` bounds it.
        Discard::GroupQos2,
        Discard::SessionEnded,
        Discard::SessionExpired,
    ];
    let limits = [
        (
            Discard::SessionQueueFull,
            settings.mqtt.queue.messages_max < default.mqtt.queue.messages_max,
        ),
        (
            Discard::DiskBudget,
            settings.waiting_bytes_max < default.waiting_bytes_max,
        ),
        // With an ACL, a session loses what is queued for a filter that it has unsubscribed from.
        (Discard::NotSubscribed, !settings.access.permits_all()),
        (Discard::SlowConsumer, plan.has_slow_consumers()),
    ];
    allowed.extend(limits.iter().filter(|it| it.1).map(|it| it.0));
    check_reasons(discards, &allowed)?;
    let counted = discards.count(Discard::SessionQueueFull) + discards.count(Discard::DiskBudget);
    ensure(missed <= counted, "balance", || {
        format!("{missed} acknowledged messages are missing, and {counted} are counted")
    })
}

/// Checks that only `allowed` reasons have occurred.
pub(crate) fn check_reasons(discards: &Discards, allowed: &[Discard]) -> Checked {
    let found = discards
        .iter()
        .find(|(reason, ..)| !allowed.contains(reason));
    ensure(found.is_none(), "balance", || {
        format!("the scenario does not allow {found:?}")
    })
}
