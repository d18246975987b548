//! Measures the stored queues that the shards have not counted since a restart or failover.

use core::time::Duration;

use broker_control::BrokerHandle;
use shard_engine::{AdminQuery, AdminReply, ClientView};
use store_model::{Answer, Read};

/// How long a request measures. Full: the other sessions show only the messages that have arrived since.
const MEASURING_MAX: Duration = Duration::from_secs(1);

/// Corrects the numbers of queued and in-flight messages.
pub(super) async fn measure(broker: &BrokerHandle, views: &mut [ClientView]) {
    let all = async {
        for view in views {
            if let Some((shard, session)) = view.unmeasured
                && let query = AdminQuery::ReadStore(Read::Measure { session })
                && let Some(AdminReply::Stored(answer, _)) = broker.query_shard(shard, query).await
                && let Answer::Measured {
                    entries, inflight, ..
                } = *answer
            {
                view.queued = entries;
                view.inflight = usize::try_from(inflight).unwrap_or(usize::MAX);
            }
        }
    };
    // Clients stay visible while the disk hangs.
    _ = tokio::time::timeout(MEASURING_MAX, all).await;
}
