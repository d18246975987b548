//! What the control side needs to tell operators what is and was the matter.

use std::path::PathBuf;

use super::alarms::AlarmLimits;

/// Where it is remembered, and from when on something is the matter.
#[derive(Clone, Debug, Default)]
pub struct MonitoringSettings {
    /// Folder for what is remembered; none: it ends with the process.
    pub data_dir: Option<PathBuf>,
    /// From when on there is an alarm; none: never.
    pub alarms: Option<AlarmLimits>,
}
