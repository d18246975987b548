//! The delayed messages of removed devices: those that they have published, and those to their topics.
//!
//! A topic belongs to the first device whose ID is one of its levels. So `devices/2/relay/1` is not a topic of the device `1`.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use shard_engine::{AdminQuery, AdminReply};
use wire_message::{ClientId, Message};

use super::Sessions;
use crate::access::UserStore;
use crate::admin::handle::BrokerHandle;

/// Recognizes the messages of the removed devices.
struct Owners {
    ids: BTreeSet<Box<str>>,
    publishers: BTreeSet<u64>,
    /// An isolated tenant that is removed as a whole.
    tenant: Option<Box<str>>,
    /// The setting `tenants.isolate`.
    is_isolated: bool,
    users: Arc<UserStore>,
}

/// Counts the delayed messages of `sessions` on this node, and cancels them if `cancels` is set.
pub(super) async fn sweep(
    broker: &BrokerHandle,
    sessions: &Sessions,
    cancels: bool,
) -> io::Result<usize> {
    let owners = Owners::new(broker, sessions).await?;
    let select = move |message: &Message| {
        Ok(owners.publishers.contains(&message.publisher().0)
            || owners.owns(message.topic().as_str())?)
    };
    broker.sweep_delayed(select, cancels).await
}

impl Owners {
    async fn new(broker: &BrokerHandle, sessions: &Sessions) -> io::Result<Self> {
        let (ids, tenant) = match sessions {
            Sessions::Ids(ids) => (ids.as_slice(), None),
            Sessions::Tenant(tenant) => (&[][..], Some(tenant.clone())),
        };
        let mut publishers = BTreeSet::new();
        for reply in broker.query_clients(ids, AdminQuery::Publishers).await? {
            if let AdminReply::Publishers(found) = reply {
                publishers.extend(found.iter().map(|publisher| publisher.0));
            }
        }
        Ok(Self {
            ids: ids.iter().cloned().collect(),
            publishers,
            tenant,
            is_isolated: broker.isolates_tenants(),
            users: broker.stored_users(),
        })
    }

    /// May block on disk I/O.
    fn owns(&self, topic: &str) -> io::Result<bool> {
        if !self.is_isolated {
            return self.is_first_device_removed(topic.split('/'));
        }
        let mounted = topic.strip_prefix("tenants/");
        let Some((tenant, own)) = mounted.and_then(|it| it.split_once('/')) else {
            return Ok(false);
        };
        if self.tenant.as_deref() == Some(tenant) {
            return Ok(true);
        }
        let ids: Vec<_> = own
            .split('/')
            .filter_map(|level| ClientId::of_tenant(tenant, level))
            .collect();
        self.is_first_device_removed(ids.iter().map(ClientId::as_str))
    }

    /// Whether one of `names` is removed, and none before it is an enrolled device. May block on disk I/O.
    fn is_first_device_removed<'a>(
        &self,
        names: impl Iterator<Item = &'a str> + Clone,
    ) -> io::Result<bool> {
        let Some(position) = names.clone().position(|it| self.ids.contains(it)) else {
            return Ok(false);
        };
        for name in names.take(position) {
            let user = self.users.find(name)?;
            if user.is_some_and(|it| it.password.is_for_device()) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
