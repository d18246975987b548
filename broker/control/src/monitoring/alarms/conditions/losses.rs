//! Alarms that begin with the first occurrence: acknowledged messages were dropped, many subscriptions were revoked, or memory is short.

use shard_engine::{Counters, Discard};

use super::{Condition, Observation, State};
use crate::shards::Snapshot;

/// Denying this many subscriptions between two checks raises an alarm.
const MASS_REVOCATION: u64 = 100;

/// The threshold that applies if at least half of all subscriptions are denied.
const MAJORITY_REVOCATION: u64 = 10;

/// The queues that the alarm names, one for each shard. More: left out.
const NAMED_QUEUES_MAX: usize = 3;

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
    let refused = since(|counters| counters.memory_refused);
    let is_short = refused > 0 || observation.now.gauges().memory_pressure > 0;
    let short = format!("memory is near `node.max_memory`: {refused} requests were refused");
    let revoked = since(|counters| counters.client_revoked);
    let remaining = observation
        .now
        .gauges()
        .subscriptions
        .saturating_sub(revoked);
    let is_mass = revoked >= remaining.clamp(MAJORITY_REVOCATION, MASS_REVOCATION);
    let revocation = format!(
        "the ACL denies {revoked} existing subscriptions; they deliver nothing until it allows them again"
    );
    [
        messages_dropped(observation, state),
        Condition::new("memory_limit", state(is_short), short).with("refused", refused),
        Condition::new("subscriptions_revoked", state(is_mass), revocation)
            .with("subscriptions", revoked),
    ]
}

/// The alarm for discards that nobody asked for. Its details have the count of each reason.
fn messages_dropped(observation: &Observation<'_>, state: impl Fn(bool) -> State) -> Condition {
    let discards = observation.now.discards_since(observation.before);
    let losses = || discards.iter().filter(|(reason, ..)| reason.is_loss());
    let total: u64 = losses().map(|(_, count, _)| count).sum();
    let reasons: Vec<_> = losses()
        .map(|(reason, count, _)| format!("{}: {count}", reason.name()))
        .collect();
    let advice: String = losses()
        .filter_map(|(reason, ..)| advice(reason, observation))
        .collect();
    let message = format!(
        "{total} acknowledged messages were dropped ({}); the log and `/api/v5/drops` name what held them{advice}",
        reasons.join(", ")
    );
    let condition =
        Condition::new("messages_dropped", state(total > 0), message).with("messages", total);
    losses().fold(condition, |it, (reason, count, _)| {
        it.with(reason.name(), count)
    })
}

/// What the alarm adds about a reason whose remedy is not obvious.
fn advice(reason: Discard, observation: &Observation<'_>) -> Option<String> {
    if reason == Discard::SessionTimeout {
        let advice = "; to keep offline sessions longer, raise `mqtt.session_expiry_interval`, or that of the MQTT-SN gateway";
        return Some(advice.to_owned());
    }
    if reason == Discard::Revoked {
        let advice =
            "; the ACL denies existing subscriptions, which deliver again once it allows them";
        return Some(advice.to_owned());
    }
    (reason == Discard::DiskBudget).then(|| {
        let shards = observation.now.shard_discards_since(observation.before);
        let holders = shards.filter_map(|discards| {
            let (.., holder) = discards.iter().find(|it| it.0 == reason)?;
            Some(format!("`{}`", holder.escape_debug()))
        });
        format!(
            "; the longest queues lose first, such as {}: `skein clients list --longest` shows them",
            holders.take(NAMED_QUEUES_MAX).collect::<Vec<_>>().join(", ")
        )
    })
}
