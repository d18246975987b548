//! The state that the tasks share, configuration changes, and the handle through which the API reaches them.

pub(crate) mod configuration;
mod handle;
mod log_level;
mod reload;
mod risks;
mod state;
mod typed_config;

pub(crate) use self::configuration::Configuration;
pub use self::configuration::{ChangeError, Changed, NodeFailure, NodeHistory};
pub use self::handle::{Authenticated, BrokerHandle, Guard};
pub use self::handle::{OfflineSession, Removal, SessionCounts, Sessions, Sightings};
pub use self::log_level::LogLevels;
pub use self::reload::{ConfigAction, ConfigChange, LoadedValues, ReloadRequest, SharedConfig};
pub use self::risks::{Risks, UNCONFIRMED};
pub use self::state::{BacklogSource, MetricsSource, OutcomesSource};
pub(crate) use self::state::{Components, Shared, UsageSources};
pub(crate) use self::typed_config::TypedConfig;
