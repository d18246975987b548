//! The properties of a history, one per file.
//!
//! Standalone and cluster runs share [`check_deliveries`], [`check_order`], [`check_received`], [`check_retained`] and the checks of wills.
//! The others need the pipes, rings and counters of a standalone run; `replicated/oracle` has those that need the logs and maps of a cluster.
//! [`TenancyOracle`] adds `tenants`, `access` and `commands`, in both kinds of run.
//!
//! Only the settings, the injected faults and what clients saw can excuse anything. Where they excuse a loss, the broker must also
//! have counted it.
//!
//! These are checked inline instead: `bounds`, `contract`, `expired`, `leaks`, `liveness`,
//! `isolation`, `takeover` and `well_formed`.

mod access;
mod acknowledged;
mod balance;
mod commands;
mod delayed;
mod delivered;
mod duplicates;
mod ended_sessions;
mod entries;
mod ordered;
mod retained;
mod rule_outputs;
mod shared;
mod tenancy;
mod tenants;
mod unsolicited;
mod wills;

use core::time::Duration;

use shard_engine::Counters;

pub(crate) use self::access::check_invariants;
pub(crate) use self::acknowledged::{check_received, missing};
pub(crate) use self::balance::check_reasons;
pub(crate) use self::commands::check_receipt;
pub(crate) use self::entries::check as check_entries;
pub(crate) use self::ordered::{check as check_order, check_across_clock_jumps};
pub(crate) use self::retained::check as check_retained;
pub(crate) use self::rule_outputs::check as check_rule_outputs;
pub(crate) use self::shared::check as check_groups;
pub(crate) use self::tenancy::TenancyOracle;
pub(crate) use self::wills::{check as check_wills, check_open as check_open_wills};
use crate::context::SimContext;
use crate::history::History;
use crate::storage::Storage;
use crate::violation::{Checked, Violation};

/// What the settings and the injected faults of a run excuse.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Excuses {
    /// Sessions have leaders that fail over, and clients move between nodes.
    pub(crate) is_cluster: bool,
    pub(crate) has_small_queues: bool,
    /// Whether the disk has ever been full.
    pub(crate) was_disk_full: bool,
    /// The largest difference between two readings of wall clocks at one instant.
    pub(crate) clock_error: Duration,
}

/// Checks that no delivery so far is wrong. That holds at any moment of a run.
pub(crate) fn check_deliveries(history: &History, excuses: Excuses) -> Checked {
    duplicates::check(history, excuses)?;
    unsolicited::check(history)?;
    delayed::check(history, excuses.clock_error)?;
    wills::check(history)?;
    ended_sessions::check(history)
}

/// Deliveries dropped at the per-session or global queue limit.
pub(crate) const fn dropped_full(counters: &Counters) -> u64 {
    counters.delivery_dropped_queue_full + counters.delivery_dropped_waiting_full
}

/// What a standalone run excuses.
pub(crate) fn excuses(context: &SimContext) -> Excuses {
    let full = context.storage.as_ref().map_or(0, Storage::full);
    Excuses {
        has_small_queues: context.plan.has_small_queues(),
        was_disk_full: context.stats.disk_full + full > 0,
        // The store keeps whole milliseconds.
        clock_error: Duration::from_millis(1) + context.clock_steps.size(),
        ..Excuses::default()
    }
}

/// Checks the history of a quiescent standalone run.
///
/// Returns the number of required deliveries.
pub(crate) fn check(context: &mut SimContext, counters: &Counters) -> Result<u64, Violation> {
    wills::judge(context);
    let (history, plan) = (&context.history, &context.plan);
    let excuses = excuses(context);
    delivered::check(history, plan, counters)?;
    let (required, missed) = acknowledged::check(history, excuses)?;
    check_deliveries(history, excuses)?;
    check_order(history, excuses)?;
    wills::check_observer(context, counters)?;
    wills::check_open(history)?;
    entries::check(history, context)?;
    balance::check(plan, missed, &counters.discards)?;
    Ok(required)
}
