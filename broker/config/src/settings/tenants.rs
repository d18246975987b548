//! Converts tenant settings for the engine.

use shard_engine::TenantSettings;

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
