//! Metrics, their history, alarms, the status page and `$SYS` topics, made from snapshots.

mod alarms;
pub(crate) mod history;
pub mod metrics;
mod presence;
mod settings;
pub mod status;
pub mod sys_topics;
mod webhooks;

pub use self::alarms::{Alarm, AlarmLimits, Expiry, Outcomes, Severity};
pub(crate) use self::alarms::{
    Alarms, FailureRate, FailureRates, Observation, client_outcomes, find_example,
};
pub(crate) use self::history::{FAST_INTERVAL, MetricHistory, Writer};
pub(crate) use self::presence::PresenceTable;
pub use self::presence::{LastSeen, Presence};
pub use self::settings::MonitoringSettings;
pub use self::webhooks::{WebhookStatus, WebhookTargets};
