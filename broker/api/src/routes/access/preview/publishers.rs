//! The effect of a new ACL on the publishes that arrive during a preview.

use std::collections::BTreeSet;

use broker_control::BrokerHandle;
use serde::Serialize;
use shard_engine::limits::DROP_EXAMPLES_MAX;
use shard_engine::{Access, AclRequest, Permission, TraceTarget, TracedPublish};
use tokio::time::{Instant, timeout_at};
use utoipa::ToSchema;
use wire_message::ClientId;

/// The effect on the clients that published during the preview
#[derive(Default, Serialize, ToSchema)]
pub(super) struct PublishImpact {
    /// Clients whose publishes were sampled
    publishers: u64,
    /// Those with a publish that would be denied, and is not denied now
    denied_publishers: u64,
    /// Those with a publish about which an external source or a hook would decide
    undecided_publishers: u64,
    /// Up to five examples
    denied_publishes: Vec<DeniedPublish>,
}

/// A publish that would be denied
#[derive(Serialize, ToSchema)]
struct DeniedPublish {
    clientid: String,
    /// As ACL rules see it
    topic: Box<str>,
}

/// The clients that have published. The rate limit of traces bounds them.
#[derive(Default)]
pub(super) struct Publishers {
    all: BTreeSet<ClientId>,
    pub(super) denied: BTreeSet<ClientId>,
    undecided: BTreeSet<ClientId>,
    examples: Vec<DeniedPublish>,
}

impl Publishers {
    /// Compares two policies until `deadline`. `None` if the limit of concurrent traces is reached.
    pub(super) async fn sample(
        broker: &BrokerHandle,
        before: &dyn Access,
        after: &dyn Access,
        deadline: Instant,
    ) -> Option<Self> {
        let mut publishers = Self::default();
        if after.permits_all() || broker.snapshot().await.counters().messages_received == 0 {
            return Some(publishers);
        }
        let mut events = broker.trace(TraceTarget::Publishers).await?;
        while Instant::now() < deadline
            && let Ok(Some(event)) = timeout_at(deadline, events.recv()).await
        {
            if let Some(publish) = &event.publish {
                publishers.compare(publish, before, after);
            }
        }
        Some(publishers)
    }

    pub(super) fn into_impact(self) -> PublishImpact {
        PublishImpact {
            publishers: self.all.len() as u64,
            denied_publishers: self.denied.len() as u64,
            undecided_publishers: self.undecided.len() as u64,
            denied_publishes: self.examples,
        }
    }

    fn compare(&mut self, publish: &TracedPublish, before: &dyn Access, after: &dyn Access) {
        let (id, client) = (&publish.principal.client, publish.principal.principal());
        let action = publish.request.intent();
        self.all.insert(id.clone());
        if matches!(
            before.permit(&client, &action),
            Permission::Deny | Permission::Disconnect
        ) || after.is_still_valid(before.acl_version(), &client, &action)
        {
            return;
        }
        match after.permit(&client, &action) {
            Permission::Allow => {}
            Permission::Undecided => _ = self.undecided.insert(id.clone()),
            Permission::Deny | Permission::Disconnect => {
                if self.denied.insert(id.clone())
                    && self.examples.len() < DROP_EXAMPLES_MAX
                    && let AclRequest::Publish { topic, .. } = &publish.request
                {
                    let (clientid, topic) = (id.as_str().to_owned(), topic.clone());
                    self.examples.push(DeniedPublish { clientid, topic });
                }
            }
        }
    }
}
