//! Metrics, their history, alarms, the status page and `$SYS` topics, made from snapshots.

mod alarms;
pub(crate) mod history;
pub mod metrics;
mod settings;
pub mod status;
pub mod sys_topics;

pub use self::alarms::{Alarm, AlarmLimits, Outcomes, Severity};
pub(crate) use self::alarms::{
    Alarms, FailureRate, FailureRates, Observation, client_outcomes, find_example,
};
pub(crate) use self::history::{FAST_INTERVAL, MetricHistory, Writer};
pub use self::settings::MonitoringSettings;
