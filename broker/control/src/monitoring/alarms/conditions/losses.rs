//! Alarms that begin with the first occurrence: acknowledged messages were dropped, many subscriptions were revoked, or memory is short.

use shard_engine::Counters;

use super::{Condition, Observation, State};
use crate::shards::Snapshot;

/// Revoking this many subscriptions between two checks raises an alarm.
const MASS_REVOCATION: u64 = 100;

/// The threshold that applies if at least half of all subscriptions are revoked.
const MAJORITY_REVOCATION: u64 = 10;

pub(super) fn conditions(observation: &Observation<'_>) -> [Condition; 3] {
    let (before, now) = (
        observation.before.map(Snapshot::counters),
        observation.now.counters(),
    );
    let since = |counter: fn(&Counters) -> u64| {
        counter(&now).saturating_sub(before.as_ref().map_or(0, counter))
    };
    // An unresponsive shard may be the affected one.
    let state = |is_bad: bool| {
        if is_bad || observation.now.is_complete() {
            State::of(is_bad)
        } else {
            State::Neutral
        }
    };
    let dropped = since(|counters| counters.delivery_dropped_acknowledged);
    let lost = format!(
        "{dropped} QoS 1 or 2 messages were dropped at a queue or memory limit; `skein why CLIENT` names the limit"
    );
    let refused = since(|counters| counters.memory_refused);
    let is_short = refused > 0 || observation.now.gauges().memory_pressure > 0;
    let short = format!("memory is near `node.max_memory`: {refused} requests were refused");
    let revoked = since(|counters| counters.client_revoked);
    let remaining = observation.now.gauges().subscriptions;
    let is_mass = revoked >= remaining.clamp(MAJORITY_REVOCATION, MASS_REVOCATION);
    let revocation = format!(
        "the ACL revoked {revoked} subscriptions; once it allows them, their clients must subscribe again"
    );
    [
        Condition::new("messages_dropped", state(dropped > 0), lost).with("messages", dropped),
        Condition::new("memory_limit", state(is_short), short).with("refused", refused),
        Condition::new("subscriptions_revoked", state(is_mass), revocation)
            .with("subscriptions", revoked),
    ]
}
