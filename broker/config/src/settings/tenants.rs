//! Converts tenant settings for the engine.

use std::sync::Arc;

use shard_engine::{TenantQuota, TenantSettings};

use super::rates::{byte_rate, count_rate, deliveries};
use crate::TenantsConfig;

impl TenantsConfig {
    /// The attribute that names a client's tenant, if tenants are isolated.
    #[must_use]
    pub fn isolated_by(&self) -> Option<&str> {
        (self.isolate.chosen() == Some(true)).then_some(&self.attribute)
    }

    /// Whether there are tenants, and the operator has not said whether to isolate them.
    #[must_use]
    pub fn is_unknowingly_shared(&self) -> bool {
        !self.attribute.is_empty() && self.isolate.chosen().is_none()
    }

    /// A listener's mount point without a leading tenant prefix, which isolation adds anyway.
    pub(super) fn mount_within<'m>(&self, mountpoint: &'m str) -> &'m str {
        let own = |attribute| format!("tenants/${{client_attrs.{attribute}}}/");
        let rest = self
            .isolated_by()
            .and_then(|it| mountpoint.strip_prefix(&own(it)));
        rest.unwrap_or(mountpoint)
    }

    /// The keys that are set and count offline sessions, whose tenant is known only with isolation.
    pub(crate) fn session_quota_keys(&self) -> impl Iterator<Item = &'static str> {
        let sessions = self.max_sessions.finite().map(|_| "max_sessions");
        let bytes = self.max_waiting_bytes.finite().map(|_| "max_waiting_bytes");
        sessions.into_iter().chain(bytes)
    }

    /// The limits of those keys, if any is set.
    pub(super) fn session_quota(&self) -> Option<Arc<TenantQuota>> {
        self.session_quota_keys().next()?;
        Some(Arc::new(TenantQuota::new(
            self.max_sessions.finite().map_or(u64::MAX, u64::from),
            self.max_waiting_bytes.finite().map_or(u64::MAX, |it| it.0),
        )))
    }

    /// The quotas of each tenant.
    #[must_use]
    pub fn settings(&self) -> TenantSettings {
        TenantSettings {
            connections_max: self.max_connections.finite().unwrap_or(u32::MAX),
            connect_rate: count_rate(self.max_conn_rate, self.max_conn_burst.chosen()),
            messages_rate: count_rate(self.messages_rate, self.messages_burst.chosen()),
            bytes_rate: byte_rate(self.bytes_rate, self.bytes_burst.chosen()),
            subscribes_rate: count_rate(self.subscribes_rate, self.subscribes_burst.chosen()),
            delivery_rates: deliveries(
                (self.delivery_messages_rate, self.delivery_messages_burst),
                (self.delivery_bytes_rate, self.delivery_bytes_burst),
            ),
            subscriptions_max: self.max_subscriptions.finite().unwrap_or(u32::MAX),
        }
    }
}
