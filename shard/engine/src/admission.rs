//! Whether a connection is admitted: connection limits, connect rates, flapping detection and overload protection.

mod connect_rate;
mod connection_limiter;
mod flapping;
mod overload;
mod tenant;

pub use self::connection_limiter::{ConnectionLimiter, DeliveryRates, Refused};
pub(crate) use self::connection_limiter::{Cost, Rates};
pub(crate) use self::flapping::Flapping;
pub use self::flapping::FlappingSettings;
pub use self::overload::OverloadSettings;
pub(crate) use self::overload::{Overload, RETRY_AFTER, RETRY_S_MIN, RETRY_S_SPREAD};
pub use self::tenant::{Tenant, TenantPermit, TenantSettings};
