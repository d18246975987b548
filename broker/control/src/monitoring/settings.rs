//! The monitoring settings.

use std::path::PathBuf;

use super::alarms::AlarmLimits;

/// The settings of the metric history and the alarms.
#[derive(Clone, Debug, Default)]
pub struct MonitoringSettings {
    /// The directory that persists them; `None` keeps them in memory only.
    pub data_dir: Option<PathBuf>,
    /// The alarm thresholds; `None` disables alarms.
    pub alarms: Option<AlarmLimits>,
}
