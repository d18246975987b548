//! The properties: what must hold of every run, one file each.
//!
//! Those that can be seen at once are checked where they are seen, under the names `bounds`,
//! `contract`, `expired`, `leaks`, `liveness`, `neighbours`, `takeover` and `well_formed`.

mod acknowledged;
mod delivered;
mod doubled;
mod entries;
mod ordered;
mod retained;
mod returned;
mod shared;
mod tapped;
mod unasked;
mod wills;

use shard_engine::Counters;

pub(crate) use self::entries::check as check_entries;
pub(crate) use self::retained::check as check_retained;
pub(crate) use self::tapped::check as check_tapped;
use crate::history::History;
use crate::outside::Outside;
use crate::storage::Storage;
use crate::violation::Violation;

/// Deliveries dropped because too much waited: for their session, or for all together.
pub(crate) const fn dropped_full(counters: &Counters) -> u64 {
    counters.delivery_dropped_queue_full + counters.delivery_dropped_waiting_full
}

/// Checks all that can be told from the history of a run that has calmed down.
///
/// Returns how many deliveries had to be found.
pub(crate) fn check(
    history: &History,
    outside: &Outside,
    counters: &Counters,
) -> Result<u64, Violation> {
    delivered::check(history, counters)?;
    let owed = acknowledged::check(history)?;
    doubled::check(history)?;
    let full = outside.storage.as_ref().map_or(0, Storage::full);
    ordered::check(
        history,
        outside.stats.disk_full + full > 0,
        dropped_full(counters) > 0,
    )?;
    unasked::check(history)?;
    wills::check(history, outside, counters)?;
    shared::check(history, counters, outside.plan.has_failing_reads())?;
    entries::check(history, outside)?;
    returned::check(history)?;
    Ok(owed)
}
