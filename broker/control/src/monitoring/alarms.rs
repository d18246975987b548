//! What is the matter with the broker: told to the log, to subscribers of `$SYS`, and to whoever asks.
//!
//! Conditions (`alarms/conditions.rs`) say how everything is at a look, the table (`alarms/table.rs`) makes alarms of what
//! stays bad and ends them when all has been well for a while. They outlast the process, so that one can see in the
//! morning what was the matter before it died.

mod conditions;
mod damage;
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
use self::damage::Damage;
use self::table::AlarmTable;
use super::sys_topics::SysMessage;
use crate::files::write_private;
use crate::process::{self, MachineMetrics};
use crate::sync::locked;

pub use conditions::AlarmLimits;
pub(crate) use conditions::Observation;
pub use table::Alarm;

/// The file in the data folder that outlasts the process.
const FILE: &str = "alarms.json";

/// Changes of alarms that wait for their rules. Full: the oldest raises no event.
const CHANGES_MAX: usize = 1024;

/// All alarms, and from when on something is one.
#[derive(Debug)]
pub(crate) struct Alarms {
    /// None: nothing ever is.
    limits: Option<AlarmLimits>,
    table: Arc<Mutex<AlarmTable>>,
    certificates: Mutex<Vec<(Box<str>, SystemTime)>>,
    /// The machine at the last look.
    machine: Mutex<MachineMetrics>,
    damage: Damage,
    /// The problems that other components report, by name.
    external: Mutex<BTreeMap<Box<str>, String>>,
    pub(crate) changes: broadcast::Sender<Alarm>,
    file: Option<PathBuf>,
    /// Held while the file is written, so that the last change holds.
    writing: Arc<Mutex<()>>,
    start: Instant,
}

impl Alarms {
    /// Those that an earlier process has left in this folder.
    pub(crate) fn open(folder: Option<&Path>, limits: Option<AlarmLimits>) -> Self {
        let file = folder.map(|folder| folder.join(FILE));
        let table = file.as_deref().map(read).unwrap_or_default();
        Self {
            limits,
            table: Arc::new(Mutex::new(table)),
            certificates: Mutex::default(),
            machine: Mutex::default(),
            damage: Damage::read(folder),
            external: Mutex::default(),
            changes: broadcast::Sender::new(CHANGES_MAX),
            file,
            writing: Arc::default(),
            start: Instant::now(),
        }
    }

    /// Says when the certificates of listeners end.
    pub(crate) fn set_certificates(&self, ends: Vec<(Box<str>, SystemTime)>) {
        *locked(&self.certificates) = ends;
    }

    /// Notes a problem of another component, or that it is over.
    pub(crate) fn set_external(&self, name: &str, message: Option<String>) {
        let mut external = locked(&self.external);
        match message {
            Some(message) => external.insert(name.into(), message),
            None => external.remove(name),
        };
    }

    /// Takes in how everything is. Gives what is to be published of it.
    pub(crate) fn judge(&self, observation: &Observation<'_>) -> Vec<SysMessage> {
        let Some(limits) = &self.limits else {
            return Vec::new();
        };
        let certificates = locked(&self.certificates).clone();
        let machine = process::machine();
        let machines = (mem::replace(&mut *locked(&self.machine), machine), machine);
        let now = observation.now.now.duration_since(SystemTime::UNIX_EPOCH);
        let now = u64::try_from(now.unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
        let mut conditions = conditions(observation, machines, &certificates, limits);
        conditions.extend(self.damage.condition());
        conditions.extend(
            locked(&self.external)
                .iter()
                .map(|(name, message)| Condition {
                    name: name.clone(),
                    state: State::Bad,
                    patience: Duration::ZERO,
                    message: message.clone(),
                    details: BTreeMap::new(),
                }),
        );
        let remote = locked(&self.table).judge(conditions, UnixMillis(now), self.start.elapsed());
        if !remote.is_empty() {
            self.keep();
        }
        for alarm in &remote {
            // Nobody needs to listen.
            _ = self.changes.send(alarm.clone());
        }
        let node = &observation.now.node.name;
        remote.iter().map(|alarm| tell(alarm, node)).collect()
    }

    /// Those that are there.
    pub(crate) fn active(&self) -> Vec<Alarm> {
        locked(&self.table).active()
    }

    /// Those that are over, the newest first.
    pub(crate) fn past(&self) -> Vec<Alarm> {
        locked(&self.table).past()
    }

    /// Forgets those that are over.
    pub(crate) fn forget(&self) {
        locked(&self.table).forget();
        self.keep();
    }

    /// Writes them down away from this thread. They are few, and seldom change.
    fn keep(&self) {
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

/// Reads what is there. Alarms of the past are worth no refusal to start.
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

/// Logs an alarm that has begun or ended, and puts it into words for subscribers.
fn tell(alarm: &Alarm, node: &str) -> SysMessage {
    let (name, message) = (&alarm.name, &alarm.message);
    let event = if alarm.until.is_none() {
        warn!(code = "alarm_begun", %name, what = message, "Alarm activated");
        "activate"
    } else {
        info!(code = "alarm_over", %name, what = message, "Alarm cleared");
        "deactivate"
    };
    let payload = json!({
        "name": name, "message": message, "details": alarm.details,
        "activate_at": alarm.since, "deactivate_at": alarm.until,
    });
    SysMessage {
        topic: format!("$SYS/brokers/{node}/alarms/{event}"),
        payload: payload.to_string(),
        retain: false,
    }
}
