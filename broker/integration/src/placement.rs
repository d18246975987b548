//! Tells the bridges which installation this is, and which nodes can run its sources.

use core::fmt::Write as _;
use core::time::Duration;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use broker_connectors::{History, Plan, Roster};
use broker_control::{
    BrokerHandle, ClusterView, INSTALLATION_FILE, MemberState, random_bytes, write_private,
};
use tokio::sync::Mutex;
use tokio::time::sleep;
use tracing::warn;

use crate::blocking;
use crate::integration::Shared;

/// Topic filters that are remembered for a source. Full: the oldest is forgotten.
const FILTERS_MAX: usize = 8;

/// The pause between two looks at the cluster.
const INTERVAL: Duration = Duration::from_millis(250);

/// The pause before the file is written again after a failure.
const RETRY: Duration = Duration::from_secs(10);

/// Keeps the [`History`] in the data directory.
pub(crate) struct HistoryFile {
    path: PathBuf,
    /// What the file holds. The ID is empty if there is no file yet.
    stored: Mutex<History>,
}

impl HistoryFile {
    /// Only reads. It must precede the creation of the store, by which it recognizes an older data directory.
    pub(crate) fn open(data_dir: &Path) -> Self {
        let first = History {
            has_node_sessions: data_dir.join("store").exists(),
            ..History::default()
        };
        Self {
            path: data_dir.join(INSTALLATION_FILE),
            stored: Mutex::new(first),
        }
    }

    /// Records the sources of `plan`, and returns what is stored. A session under an ID that is not stored would be lost.
    pub(crate) async fn update(&self, plan: &Plan, is_standalone: bool) -> History {
        let mut stored = self.stored.lock().await;
        let filters = plan.mqtt_filters();
        let (path, known) = (self.path.clone(), stored.clone());
        let write =
            move || update(&path, known, &filters, is_standalone).map_err(|it| it.to_string());
        match blocking(write).await {
            Ok(history) => *stored = history,
            Err(error) if !plan.mqtt_filters().is_empty() => {
                warn!(code = "installation_not_stored", file = %self.path.display(), %error, "The file that identifies the sessions of MQTT sources cannot be written");
            }
            Err(_) => {}
        }
        stored.clone()
    }
}

fn update(
    path: &Path,
    known: History,
    filters: &[(String, String)],
    is_standalone: bool,
) -> io::Result<History> {
    let content = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read?,
    };
    let stored = serde_json::from_slice::<History>(&content).ok();
    if stored.is_none() && !content.is_empty() {
        warn!(code = "installation_damaged", file = %path.display(), "The file that identifies the sessions of MQTT sources is damaged, and is replaced");
    }
    let mut history = stored.clone().unwrap_or(known);
    if history.id.is_empty() {
        for byte in random_bytes::<6>()? {
            _ = write!(history.id, "{byte:02x}");
        }
    }
    history.was_standalone |= is_standalone;
    let mut former = core::mem::take(&mut history.filters);
    for (source, filter) in filters {
        let mut latest = former.remove(source).unwrap_or_default();
        latest.retain(|it| it != filter);
        latest.insert(0, filter.clone());
        latest.truncate(FILTERS_MAX);
        history.filters.insert(source.clone(), latest);
    }
    if stored.as_ref() != Some(&history) {
        write_private(path, &serde_json::to_vec(&history)?)?;
    }
    Ok(history)
}

/// Follows the cluster while there are MQTT sources, and stores the history if that has failed.
pub(crate) async fn follow(shared: Arc<Shared>, broker: BrokerHandle) {
    let mut catalogs = shared.catalog.subscribe();
    while catalogs
        .wait_for(|catalog| !catalog.plan.mqtt_filters().is_empty())
        .await
        .is_ok()
    {
        if let Some(view) = broker.cluster() {
            shared.bridges.set_roster(roster(&broker, &view));
            sleep(INTERVAL).await;
        } else {
            sleep(RETRY).await;
            if shared.history.stored.lock().await.id.is_empty() {
                place(&shared, &shared.catalog().plan).await;
            }
        }
    }
}

/// Gives the bridges what the sources of `plan` need before they start.
pub(crate) async fn place(shared: &Shared, plan: &Plan) {
    let Some(broker) = shared.broker.get() else {
        return;
    };
    let history = shared.history.update(plan, broker.cluster().is_none());
    shared.bridges.set_history(history.await);
    if let Some(view) = broker.cluster() {
        shared.bridges.set_roster(roster(broker, &view));
    }
}

fn roster(broker: &BrokerHandle, view: &ClusterView) -> Roster {
    let (id, live) = broker.live_nodes().unwrap_or_default();
    let members = view.members.iter();
    let expected = members.filter(|it| it.state != MemberState::Gone);
    let names = expected.map(|it| &it.name).chain([&view.name]);
    Roster {
        id,
        own: view.id.to_string(),
        candidates: live.iter().map(ToString::to_string).collect(),
        names: names.map(ToString::to_string).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_keeps_its_fields() {
        let text = r#"{"id":"0123456789ab","was_standalone":true,"has_node_sessions":false,"filters":{"down":["b/#","a/#"]}}"#;
        let history: History = serde_json::from_str(text).unwrap();
        assert_eq!(history.filters["down"], ["b/#", "a/#"]);
        assert_eq!(serde_json::to_string(&history).unwrap(), text);
    }
}
