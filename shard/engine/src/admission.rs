//! Whether a connection is admitted: connection limits, connect rates, flapping detection and overload protection.

mod connect_rate;
mod connection_limiter;
mod flapping;
mod overload;
mod queue_pool;
mod tenant;
mod tenant_table;
mod tenant_usage;

use core::time::Duration;

use wire_message::{Instant, Seed};

use self::flapping::Flapping;
use self::overload::Overload;

pub use self::connection_limiter::{ConnectionLimiter, DeliveryRates, Refused};
pub(crate) use self::connection_limiter::{Cost, Rates};

pub use self::flapping::FlappingSettings;
pub use self::overload::OverloadSettings;
pub(crate) use self::overload::{RETRY_AFTER, RETRY_S_MIN, RETRY_S_SPREAD};
pub(crate) use self::queue_pool::PoolMember;
pub use self::queue_pool::QueuePool;
pub use self::tenant::{Tenant, TenantPermit, TenantSettings};
pub use self::tenant_table::TenantTable;
pub use self::tenant_usage::{TenantLevel, TenantLevels, TenantTotal, TenantTotals};

/// A shard's own admission state. Connection limits and connect rates are shared by all shards: see [`ConnectionLimiter`].
#[derive(Debug)]
pub(crate) struct Admission {
    overload: Overload,
    flapping: Flapping,
}

impl Admission {
    pub(crate) fn new(overload: Option<OverloadSettings>, seed: Seed) -> Self {
        let (overload, flapping) = (Overload::new(overload), Flapping::new(seed));
        Self { overload, flapping }
    }

    pub(crate) fn set_overload(&mut self, settings: Option<OverloadSettings>) {
        self.overload.configure(settings);
    }

    /// Records the busy and idle time of a turn. Returns whether the overload state changed.
    pub(crate) fn record_turn(&mut self, busy: Duration, idle: Duration, now: Instant) -> bool {
        self.overload.record_turn(busy, idle, now)
    }

    pub(crate) const fn is_overloaded(&self) -> bool {
        self.overload.is_active()
    }

    /// A client has connected. The first one begins the start-up period of overload protection.
    pub(crate) fn record_connect(&mut self, now: Instant) {
        self.overload.record_connect(now);
    }

    pub(crate) const fn flapping_mut(&mut self) -> &mut Flapping {
        &mut self.flapping
    }
}
