//! The properties of every run, one per file.
//!
//! Only the settings, the injected faults and what clients saw can excuse anything. Where they excuse a loss, the broker must also
//! have counted it.
//!
//! These are checked inline instead: `bounds`, `contract`, `expired`, `leaks`, `liveness`,
//! `isolation`, `takeover` and `well_formed`.

mod acknowledged;
mod balance;
mod delivered;
mod duplicates;
mod ended_sessions;
mod entries;
mod ordered;
mod retained;
mod rule_outputs;
mod shared;
mod unsolicited;
mod wills;

use shard_engine::Counters;

pub(crate) use self::balance::check_reasons;
pub(crate) use self::entries::check as check_entries;
pub(crate) use self::retained::check as check_retained;
pub(crate) use self::rule_outputs::check as check_rule_outputs;
pub(crate) use self::shared::check as check_groups;
use crate::context::SimContext;
use crate::history::History;
use crate::storage::Storage;
use crate::violation::Violation;

/// Deliveries dropped at the per-session or global queue limit.
pub(crate) const fn dropped_full(counters: &Counters) -> u64 {
    counters.delivery_dropped_queue_full + counters.delivery_dropped_waiting_full
}

/// Checks the history of a quiescent run.
///
/// Returns the number of required deliveries.
pub(crate) fn check(
    history: &History,
    context: &SimContext,
    counters: &Counters,
) -> Result<u64, Violation> {
    delivered::check(history, &context.plan, counters)?;
    let (required, missed) = acknowledged::check(history, &context.plan)?;
    duplicates::check(history)?;
    let full = context.storage.as_ref().map_or(0, Storage::full);
    ordered::check(history, &context.plan, context.stats.disk_full + full > 0)?;
    unsolicited::check(history)?;
    wills::check(history, context, counters)?;
    entries::check(history, context)?;
    ended_sessions::check(history)?;
    balance::check(&context.plan, missed, &counters.discards)?;
    Ok(required)
}
