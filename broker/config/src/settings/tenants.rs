//! Converts tenant settings for the engine.

use std::collections::BTreeMap;

use shard_engine::TenantSettings;

use super::rates::{byte_rate, count_rate, deliveries};
use crate::decoder::Decoder;
use crate::field::Section;
use crate::node::{Content, Node, Scalar};
use crate::value::{ByteCount, Limit};
use crate::{Origin, TenantsConfig};

/// Implements what treats all limits alike.
macro_rules! limits {
    ($($key:ident)+) => {
        impl TenantsConfig {
            /// The keys that a tenant can override.
            const LIMITS: &[&str] = &[$(stringify!($key)),+];

            /// Each limit with its value, unless that is `infinity` or `auto`.
            #[must_use]
            pub fn finite_limits(&self) -> BTreeMap<String, String> {
                let all = [$((stringify!($key).to_owned(), self.$key.to_string())),+];
                let is_finite = |it: &(String, String)| it.1 != "infinity" && it.1 != "auto";
                all.into_iter().filter(is_finite).collect()
            }

            /// These limits, but those of `own` for the keys that `is_own` accepts.
            fn with(&self, own: &Self, is_own: impl Fn(&str) -> bool) -> Self {
                Self {
                    attribute: self.attribute.clone(),
                    isolate: self.isolate,
                    $($key: if is_own(stringify!($key)) { own.$key } else { self.$key },)+
                }
            }
        }
    };
}

limits! {
    max_connections max_sessions max_waiting_bytes max_retained_messages max_retained_bytes max_delayed_messages
    max_conn_rate max_conn_burst max_subscriptions messages_rate messages_burst bytes_rate bytes_burst subscribes_rate
    subscribes_burst delivery_messages_rate delivery_messages_burst delivery_bytes_rate delivery_bytes_burst
}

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

    /// The keys that are set and count stored data, whose tenant is known only with isolation.
    pub(crate) fn storage_quota_keys(&self) -> impl Iterator<Item = &'static str> {
        let keys = [
            self.max_sessions.finite().map(|_| "max_sessions"),
            self.max_waiting_bytes.finite().map(|_| "max_waiting_bytes"),
            self.max_retained_messages
                .finite()
                .map(|_| "max_retained_messages"),
            self.max_retained_bytes
                .finite()
                .map(|_| "max_retained_bytes"),
            self.max_delayed_messages
                .finite()
                .map(|_| "max_delayed_messages"),
        ];
        keys.into_iter().flatten()
    }

    /// Whether a tenant can override this key.
    #[must_use]
    pub fn is_limit(key: &str) -> bool {
        Self::LIMITS.contains(&key)
    }

    /// The limits of one tenant, whose `own` values are written as in a configuration file.
    ///
    /// # Errors
    ///
    /// A message that names a key which is no limit, or has an invalid value.
    pub fn overridden_by(&self, own: &BTreeMap<String, String>) -> Result<Self, String> {
        let node = |text: &str| Node {
            content: Content::Scalar(Scalar::text(text)),
            origin: Origin::Default,
        };
        let fields = own.iter().map(|(key, text)| (key.clone(), node(text)));
        let (known, unknown): (BTreeMap<_, _>, BTreeMap<_, _>) =
            fields.partition(|(key, _)| Self::is_limit(key));
        let mut decoder = Decoder::new(Vec::new);
        let read = decoder.at("limits", |decoder| {
            decoder.refuse_unknown(unknown, Self::LIMITS);
            <Self as Section>::read(known, decoder)
        });
        match decoder.findings.pop() {
            Some(finding) => Err(finding.message),
            None => Ok(self.with(&read, |key| own.contains_key(key))),
        }
    }

    /// The quotas of each tenant.
    #[must_use]
    pub fn settings(&self) -> TenantSettings {
        let count = |limit: Limit<u32>| limit.finite().map_or(u64::MAX, u64::from);
        let bytes = |limit: Limit<ByteCount>| limit.finite().map_or(u64::MAX, |it| it.0);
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
            sessions_max: count(self.max_sessions),
            waiting_bytes_max: bytes(self.max_waiting_bytes),
            retained_messages_max: count(self.max_retained_messages),
            retained_bytes_max: bytes(self.max_retained_bytes),
            delayed_messages_max: count(self.max_delayed_messages),
        }
    }
}
