//! The variants of a run with tenants, and the settings that follow from them.

use std::sync::Arc;

use shard_engine::{Settings, TenantSettings, TenantTable};
use shard_session::{Overflow, QueueLimits};

use super::TenancyDefect;
use super::policy::{ATTRIBUTE, Policy};
use super::roles::TENANTS;
use crate::history::Acl;

/// A limit that the run reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Limit {
    /// `mqtt.max_mqueue_len`.
    QueueLength,
    /// `max_waiting_bytes` of the first tenant.
    TenantBytes,
}

/// The variant of a run with tenants.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scenario {
    pub(super) seed: u64,
    limit: Option<Limit>,
    /// Whether a backend holds the ACL, instead of the shards.
    pub(super) has_backend: bool,
    /// Whether the ACL also denies shared subscriptions.
    pub(crate) denies_members: bool,
    pub(super) defect: Option<TenancyDefect>,
}

impl Scenario {
    /// Twelve consecutive seeds have all variants.
    pub(crate) const fn new(seed: u64, defect: Option<TenancyDefect>) -> Self {
        Self {
            seed,
            limit: match seed % 4 {
                1 => Some(Limit::TenantBytes),
                3 if seed % 3 != 1 => Some(Limit::QueueLength),
                _ => None,
            },
            has_backend: seed % 3 == 2,
            denies_members: seed % 5 == 4,
            defect,
        }
    }

    /// Whether a limit may drop what is queued for the sessions of a tenant, or for those outside of all.
    pub(crate) fn may_drop(self, tenant: Option<&str>) -> bool {
        match self.limit {
            Some(Limit::QueueLength) => true,
            Some(Limit::TenantBytes) => tenant == Some(TENANTS[0]),
            None => false,
        }
    }

    pub(crate) const fn has_limit(self) -> bool {
        self.limit.is_some()
    }

    /// Changes the settings of a process that starts, with the latest ACL.
    pub(crate) fn configure(self, acl: &Acl, settings: &mut Settings) {
        let table = TenantTable::new(TenantSettings::default());
        settings.mqtt.queue = QueueLimits {
            spill_bytes: settings.mqtt.queue.spill_bytes,
            ..QueueLimits::default()
        };
        settings.waiting_bytes_max = u64::MAX;
        match self.limit {
            Some(Limit::QueueLength) => {
                settings.mqtt.queue.messages_max = 6;
                settings.mqtt.queue.overflow = Overflow::DropOldest;
            }
            Some(Limit::TenantBytes) => {
                table.set_defaults(TenantSettings {
                    waiting_bytes_max: 12_000,
                    ..TenantSettings::default()
                });
                assert!(table.find_or_add(TENANTS[0]).is_some(), "the name is valid");
                table.set_defaults(TenantSettings::default());
            }
            None => {}
        }
        settings.tenants = Some(Arc::new(table));
        settings.tenant_attribute = Some(ATTRIBUTE.into());
        settings.access = self.policy(acl);
        settings.rules = crate::rules::alerts();
    }

    /// The policy for the latest ACL.
    pub(super) fn policy(self, acl: &Acl) -> Arc<Policy> {
        Arc::new(Policy {
            version: acl.version(),
            denied: (!self.has_backend).then(|| TenancyDefect::denied(self.defect, acl)),
        })
    }
}
