//! `alarms`: alarm thresholds and webhooks.

use std::collections::BTreeMap;

use crate::field::section;
use crate::value::{AlarmSeverity, Interval, Secret, WebhookPreset};

section! {
    /// Alarm thresholds.
    pub struct AlarmsConfig {
        /// Host CPU usage, in percent, that raises an alarm when it lasts for 30 seconds. The alarm clears 10 points lower.
        cpu: u8 = "90"; in "1..100",
        /// Memory usage, in percent, that raises an alarm: of the host, or of the broker relative to its limit. The alarm clears 10 points
        /// lower.
        memory: u8 = "85"; in "1..100",
        /// Open files, in percent of the broker's limit, that raise an alarm. Each TCP connection uses one. The alarm clears 10 points
        /// lower.
        open_files: u8 = "85"; in "1..100",
        /// Share of failed connects, publishes, deliveries, rule inputs or action messages, in percent, that raises an alarm.
        /// It clears at half of that.
        failure_rate: u8 = "5"; in "1..100",
        /// Group commit latency of the store, at the 99th percentile, that raises an alarm.
        store_latency: Interval = "1s"; in "1ms..1m",
        /// How long a client may have more than `tcp_options.high_watermark` unsent or queued before an alarm is raised. A client that reads nothing
        /// at all is disconnected after `tcp_options.send_timeout`.
        client_congestion: Interval = "1m"; in "1s..1d",
        /// How long before a certificate or a CRL expires an alarm is raised, but at most a quarter of its lifetime.
        certificate_expiry: Interval = "14d"; in "1h..365d",
        /// Raise the alarm `too_few_racks` if a cluster has fewer racks than a partition has copies. Turn it off if that is intended.
        too_few_racks: bool = "true",
        /// The webhooks that are told of alarms.
        webhooks: BTreeMap<String, WebhookConfig>,
    }
}

section! {
    /// A webhook that is told when an alarm is raised or cleared.
    pub struct WebhookConfig {
        /// Send alarms to this webhook.
        enable: bool = "true",
        /// The message format: that of a chat service, or `generic` JSON.
        preset: WebhookPreset = "generic",
        /// The webhook's URL, or `file://` and the path of a file that contains it. It is a secret, and is never shown.
        url: Secret,
        /// The minimum severity of the alarms that are sent.
        severity: AlarmSeverity = "warning",
        /// The secret of a `dingtalk` or `feishu` bot that checks signatures. Empty: requests are not signed.
        signing_secret: Secret,
    }
}
