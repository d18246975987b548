//! `log`: what is logged, how, and where to.

use crate::field::section;
use crate::value::{ByteCount, Limit, LogFormat, LogLevel};

section! {
    /// The log.
    pub struct LogConfig {
        /// Minimum log level. `PUT /log/level` changes it at run time.
        level: LogLevel = "info",
        /// Log format: `text`, or `json` with one object per line.
        format: LogFormat = "text",
        /// Standard error.
        console: LogConsoleConfig,
        /// Files.
        file: LogFileConfig,
    }
}

section! {
    /// The log on standard error.
    pub struct LogConsoleConfig {
        /// Log to standard error.
        enable: bool = "true",
    }
}

section! {
    /// The log in files.
    pub struct LogFileConfig {
        /// Log to files.
        enable: bool = "false",
        /// Path of the current log file; its directory is created if missing. Empty: `log/skein.log` in `node.data_dir`.
        path: String = ""; of NodeOrCluster,
        /// Size at which the log file is rotated. Rotated files get a numeric suffix, 1 for the newest. `infinity`: leave rotation to an
        /// external tool such as logrotate.
        rotation_size: Limit<ByteCount> = "50MB"; in "64KB..infinity",
        /// Maximum number of log files, including the current one. The oldest is deleted.
        rotation_count: u16 = "10"; in "1..128",
    }
}
