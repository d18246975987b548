//! The outcomes of connects, publishes and deliveries, and examples of their failures.

use shard_engine::{
    AdminQuery, AdminReply, Cause, Counters, Diagnostic, RefusalCause, RefusalView,
};
use wire_message::{ClientId, ShardId};

use super::failure_rates::{FailureRate, Outcomes};
use crate::shards::DispatcherHandle;

const CONNECTS: &str = "connects_failing";
const PUBLISHES: &str = "publishes_failing";
const DENIALS: &str = "publishes_denied";
const DELIVERIES: &str = "deliveries_failing";

/// The outcomes that the shards count. What a client, a filter or a drain asks for is no failure.
pub(crate) fn client_outcomes(all: &Counters) -> Vec<Outcomes> {
    let outcomes =
        |alarm: &str, what: &str, (attempts, failed), reasons: &[(&'static str, u64)]| Outcomes {
            alarm: alarm.to_owned(),
            what: what.to_owned(),
            attempts,
            failed,
            reasons: reasons.iter().copied().collect(),
            ..Outcomes::default()
        };
    let causes = RefusalCause::ALL
        .iter()
        .filter(|it| **it != RefusalCause::Redirected);
    let connects: Vec<_> = causes
        .map(|it| (it.name(), all.refusals[*it as usize]))
        .collect();
    let refused: u64 = connects.iter().map(|it| it.1).sum();

    let accepted = all.messages_dropped_no_subscribers
        + all.messages_dropped_expired
        + all.messages_dropped_backlog_full
        + all.messages_dropped_filtered;
    let unpublished = all.messages_dropped.saturating_sub(accepted);
    // A denial is the ACL at work, and no fault of the node.
    let denied = all.packets_publish_auth_error;
    let publishes = [
        ("invalid", all.packets_publish_error),
        ("quota", all.packets_publish_quota_exceeded),
        ("queue_full", all.messages_refused_queue_full),
        ("store", all.store_refused),
    ];

    let unwanted = all.delivery_dropped_no_local
        + all.delivery_dropped_qos0_msg
        + all.delivery_dropped_expired
        + all.delivery_dropped_session_ended;
    let dropped = all.delivery_dropped.saturating_sub(unwanted) + all.messages_nodes_dropped;
    let deliveries = [
        ("queue_full", all.delivery_dropped_queue_full),
        ("waiting_full", all.delivery_dropped_waiting_full),
        ("too_large", all.delivery_dropped_too_large),
        ("revoked", all.delivery_dropped_revoked),
        ("node_unreachable", all.messages_nodes_dropped),
    ];
    vec![
        outcomes(
            CONNECTS,
            "connects",
            (all.client_connected + refused, refused),
            &connects,
        ),
        Outcomes {
            excluded: denied,
            ..outcomes(
                PUBLISHES,
                "publishes",
                (all.messages_received, unpublished),
                &publishes,
            )
        },
        outcomes(
            DENIALS,
            "publishes",
            (all.messages_received, denied),
            &[("not_authorized", denied)],
        ),
        outcomes(
            DELIVERIES,
            "deliveries",
            (all.messages_sent + dropped, dropped),
            &deliveries,
        ),
    ]
}

/// Asks the shards for the latest failure with the top reason of `rate`, if that is one of theirs.
pub(crate) async fn find_example(
    rate: &FailureRate,
    dispatcher: &DispatcherHandle,
    shards: Vec<ShardId>,
) -> Option<String> {
    let cause = match (&*rate.alarm, rate.top_reason) {
        (CONNECTS, _) => None,
        (DENIALS, _) => Some(Cause::PublishDenied),
        (PUBLISHES, _) => Some(Cause::PublishRefused),
        (DELIVERIES, "queue_full") => Some(Cause::QueueFull),
        (DELIVERIES, "waiting_full") => Some(Cause::WaitingFull),
        (DELIVERIES, "too_large") => Some(Cause::TooLarge),
        (DELIVERIES, "revoked") => Some(Cause::SubscriptionRevoked),
        _ => return None,
    };
    let mut examples = Vec::new();
    for shard in shards {
        let query = cause.map_or(AdminQuery::Refusals(None), |_| AdminQuery::Drops);
        let reply = dispatcher.query_shard(shard, query).await?;
        if let AdminReply::Refusals(all) = &reply {
            let own = all.iter().filter(|it| it.cause.name() == rate.top_reason);
            examples.extend(own.map(|it| (it.last, describe_refusal(it))));
        } else if let AdminReply::Drops(all, _) = &reply {
            let own = all.iter().filter(|(_, it)| Some(it.cause) == cause);
            examples.extend(own.map(|(client, it)| (it.last, describe_drop(client.as_ref(), it))));
        }
    }
    Some(examples.into_iter().max()?.1)
}

fn describe_refusal(refusal: &RefusalView) -> String {
    join([
        (!refusal.client.is_empty()).then(|| format!("client {}", refusal.client)),
        Some(format!("address {}", refusal.address)),
        Some(format!("listener {}", refusal.listener)),
        (!refusal.detail.is_empty()).then(|| refusal.detail.to_string()),
    ])
}

fn describe_drop(client: Option<&ClientId>, drop: &Diagnostic) -> String {
    join([
        client.map(|it| format!("client {}", it.as_str())),
        drop.topic.as_ref().map(|it| format!("topic {it}")),
        drop.limit.map(|it| format!("limit {it}")),
    ])
}

fn join(parts: impl IntoIterator<Item = Option<String>>) -> String {
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::super::FailureRates;
    use super::*;

    #[test]
    fn only_what_nobody_asked_for_is_a_failure() {
        let mut all = Counters {
            messages_dropped: 32,
            messages_dropped_no_subscribers: 20,
            messages_dropped_filtered: 10,
            delivery_dropped: 33,
            delivery_dropped_no_local: 10,
            delivery_dropped_expired: 20,
            ..Counters::default()
        };
        all.refusals[RefusalCause::Redirected as usize] = 10;
        all.refusals[RefusalCause::Credentials as usize] = 1;
        let failed: Vec<_> = client_outcomes(&all).iter().map(|it| it.failed).collect();
        assert_eq!(failed, [1, 2, 0, 3]);
    }

    #[test]
    fn denials_have_their_own_alarm_and_hide_no_later_failure() {
        let (mut all, mut rates) = (Counters::default(), FailureRates::default());
        // A denial that disconnects its client is not counted as a dropped message.
        for (minute, dropped, denied, expected) in [
            (0, 50, 50, DENIALS),
            (2, 0, 50, DENIALS),
            (4, 50, 0, PUBLISHES),
        ] {
            all.messages_received += 100;
            all.messages_dropped += dropped;
            all.packets_publish_auth_error += denied;
            let found = rates.update(client_outcomes(&all), Duration::from_mins(minute));
            let alarms: Vec<_> = found.iter().map(|it| &*it.alarm).collect();
            assert_eq!(alarms, [expected]);
        }
    }
}
