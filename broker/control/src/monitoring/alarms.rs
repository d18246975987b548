//! Alarms, which are logged, published under `$SYS`, sent to webhooks and served by the API.
//!
//! Each sample is evaluated into conditions (`alarms/conditions.rs`). The table (`alarms/table.rs`) activates an alarm when a
//! condition stays bad, and clears it when it stays good. Alarms are persisted, so that they can be inspected after a crash.

mod client_outcomes;
mod conditions;
mod damage;
mod expiry;
mod failure_rates;
mod severity;
mod table;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};
use std::{fs, io, mem};

use serde_json::json;
use store_model::UnixMillis;
use tokio::sync::broadcast;
use tokio::time::Instant;
use tracing::{info, warn};

use self::conditions::{Condition, State, conditions};
use self::damage::DataLossReports;
use self::table::AlarmTable;
use super::sys_topics::SysMessage;
use super::webhooks::Webhooks;
use crate::files::write_private;
use crate::process::{self, MachineMetrics};
use crate::sync::locked;

pub(crate) use client_outcomes::{client_outcomes, find_example};
pub use conditions::AlarmLimits;
pub(crate) use conditions::Observation;
pub use expiry::Expiry;
pub use failure_rates::Outcomes;
pub(crate) use failure_rates::{FailureRate, FailureRates};
pub use severity::Severity;
pub use table::Alarm;

/// The file in the data directory that persists the alarms.
const FILE: &str = "alarms.json";

/// Alarm changes buffered for the rule engine. Full: the oldest raises no event.
const CHANGES_MAX: usize = 1024;

/// The alarms and their thresholds.
#[derive(Debug)]
pub(crate) struct Alarms {
    /// `None` disables alarms.
    limits: Mutex<Option<AlarmLimits>>,
    table: Arc<Mutex<AlarmTable>>,
    certificates: Mutex<Vec<Expiry>>,
    /// The machine's metrics at the previous check.
    machine: Mutex<MachineMetrics>,
    damage: DataLossReports,
    /// The problems that other components report, by name.
    external: Mutex<BTreeMap<Box<str>, String>>,
    pub(crate) changes: broadcast::Sender<Alarm>,
    pub(crate) webhooks: Webhooks,
    file: Option<PathBuf>,
    /// Serializes writes of the file, so that the latest state wins.
    writing: Arc<Mutex<()>>,
    start: Instant,
}

impl Alarms {
    /// Loads the alarms stored in `folder`, if any.
    pub(crate) fn open(folder: Option<&Path>, limits: Option<AlarmLimits>) -> Self {
        let file = folder.map(|folder| folder.join(FILE));
        let table = file.as_deref().map_or_default(read);
        Self {
            limits: Mutex::new(limits),
            table: Arc::new(Mutex::new(table)),
            certificates: Mutex::default(),
            machine: Mutex::default(),
            damage: DataLossReports::read(folder),
            external: Mutex::default(),
            changes: broadcast::Sender::new(CHANGES_MAX),
            webhooks: Webhooks::default(),
            file,
            writing: Arc::default(),
            start: Instant::now(),
        }
    }

    pub(crate) fn set_limits(&self, limits: AlarmLimits) {
        *locked(&self.limits) = Some(limits);
    }

    /// Records when the listeners' certificates expire.
    pub(crate) fn set_certificates(&self, expiries: Vec<Expiry>) {
        *locked(&self.certificates) = expiries;
    }

    /// What [`Self::set_certificates`] has recorded.
    pub(crate) fn certificates(&self) -> Vec<Expiry> {
        locked(&self.certificates).clone()
    }

    /// Records another component's problem, or clears it with `None`.
    pub(crate) fn set_external(&self, name: &str, message: Option<String>) {
        let mut external = locked(&self.external);
        match message {
            Some(message) => external.insert(name.into(), message),
            None => external.remove(name),
        };
    }

    /// Records the code and the message of the fault for which this node is not ready, in place of any other.
    pub(crate) fn set_not_ready(&self, fault: Option<(&str, String)>) {
        const PREFIX: &str = "node_not_ready/";
        let mut external = locked(&self.external);
        external.retain(|name, _| !name.starts_with(PREFIX));
        external.extend(fault.map(|(code, message)| (format!("{PREFIX}{code}").into(), message)));
    }

    /// Evaluates all conditions, and returns the `$SYS` messages for the alarms that were activated or cleared.
    pub(crate) fn evaluate(
        &self,
        observation: &Observation<'_>,
        rates: Vec<FailureRate>,
    ) -> Vec<SysMessage> {
        let limits = locked(&self.limits);
        let Some(limits) = &*limits else {
            return Vec::new();
        };
        let certificates = locked(&self.certificates).clone();
        let machine = process::machine();
        let machines = (mem::replace(&mut *locked(&self.machine), machine), machine);
        let now = observation.now.now.duration_since(SystemTime::UNIX_EPOCH);
        let now = u64::try_from(now.unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
        let mut conditions = conditions(observation, machines, &certificates, limits);
        conditions.extend(
            rates
                .into_iter()
                .map(|it| it.condition(limits.failure_rate)),
        );
        conditions.extend(self.damage.condition());
        conditions.extend(
            locked(&self.external)
                .iter()
                .map(|(name, message)| Condition {
                    name: name.clone(),
                    state: State::Bad,
                    delay: Duration::ZERO,
                    message: message.clone(),
                    details: BTreeMap::new(),
                }),
        );
        let changed =
            locked(&self.table).evaluate(conditions, UnixMillis(now), self.start.elapsed());
        if !changed.is_empty() {
            self.persist();
        }
        let members = observation.cluster.iter().flat_map(|it| &it.members);
        let peers = members.filter(|it| it.is_expected()).count();
        self.webhooks.notify(&changed, peers);
        for alarm in &changed {
            // There may be no subscriber.
            _ = self.changes.send(alarm.clone());
        }
        let node = &observation.now.node.name;
        changed.iter().map(|alarm| announce(alarm, node)).collect()
    }

    /// The active alarms, the critical ones first.
    pub(crate) fn active(&self) -> Vec<Alarm> {
        let mut active = locked(&self.table).active();
        active.sort_by_key(Alarm::severity);
        active
    }

    /// The names of the active critical alarms.
    pub(crate) fn critical(&self) -> Vec<Box<str>> {
        let critical = self
            .active()
            .into_iter()
            .filter(|it| it.severity() == Severity::Critical);
        critical.map(|it| it.name).collect()
    }

    /// The cleared alarms, newest first.
    pub(crate) fn past(&self) -> Vec<Alarm> {
        locked(&self.table).past()
    }

    /// Deletes the history of cleared alarms.
    pub(crate) fn clear_history(&self) {
        locked(&self.table).clear_history();
        self.persist();
    }

    /// Rewrites the whole file on a blocking thread. Alarms are few and rarely change.
    fn persist(&self) {
        let Some(file) = self.file.clone() else {
            return;
        };
        let (table, writing) = (Arc::clone(&self.table), Arc::clone(&self.writing));
        tokio::task::spawn_blocking(move || {
            let _writing = locked(&writing);
            let text = serde_json::to_vec(&*locked(&table)).unwrap_or_default();
            if let Err(error) = write_private(&file, &text) {
                let file = file.display();
                warn!(code = "alarms_not_written", %file, %error, "Could not save alarms; they will be lost at restart");
            }
        });
    }
}

/// Reads the stored alarms. An unreadable file gives an empty table and does not prevent startup.
fn read(file: &Path) -> AlarmTable {
    let text = match fs::read(file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return AlarmTable::default(),
        Err(error) => {
            let file = file.display();
            warn!(code = "alarms_unreadable", %file, %error, "Could not read the alarm history");
            return AlarmTable::default();
        }
    };
    serde_json::from_slice(&text).unwrap_or_else(|error| {
        let file = file.display();
        warn!(code = "alarms_damaged", %file, %error, "The alarm history is damaged and was discarded");
        AlarmTable::default()
    })
}

/// Logs that an alarm was activated or cleared, and returns its `$SYS` message.
fn announce(alarm: &Alarm, node: &str) -> SysMessage {
    let (name, message, severity) = (&alarm.name, &alarm.message, alarm.severity().name());
    let event = if alarm.until.is_none() {
        warn!(code = "alarm_begun", %name, severity, what = message, "Alarm activated");
        "activate"
    } else {
        info!(code = "alarm_over", %name, what = message, "Alarm cleared");
        "deactivate"
    };
    let payload = json!({
        "name": name, "severity": severity, "message": message, "details": alarm.details,
        "activate_at": alarm.since, "deactivate_at": alarm.until,
    });
    SysMessage {
        topic: format!("$SYS/brokers/{node}/alarms/{event}"),
        payload: payload.to_string(),
        retain: false,
    }
}
