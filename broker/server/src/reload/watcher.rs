//! Applies changed credential files. It uses the configuration in effect, and never reads the configuration file.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::anyhow;
use broker_control::Control;
use tracing::{info, warn};

use super::{Reload, Reread, drop_in_background};
use crate::file_watch::{FileWatch, Problem};
use crate::telemetry;

// Owners of files, as alarms and the log name them. The others are listeners and connectors.
const ACCESS: &str = "access";
const API_KEYS: &str = "api_keys";
const WEBHOOKS: &str = "webhooks";

/// The files of the components that other crates load, and the alarms of all files.
#[derive(Default)]
pub(super) struct Watcher {
    connectors: BTreeMap<String, FileWatch>,
    webhooks: FileWatch,
    /// The message of each raised alarm.
    alarms: BTreeMap<String, String>,
}

impl Reload {
    /// Polls all files. An unusable one delays only the files of the same owner.
    pub(super) async fn watch_files(&mut self, control: &Control) {
        if self.certificates.renew(false) {
            self.change_cluster(control);
        }
        control.set_certificates(self.certificates.expiries());
        let is_applied = self.config.authentication_settings.watch_files;
        if is_due(&mut self.access.files, is_applied).await {
            self.reread_access(control).await;
        }
        if is_due(&mut self.api_keys.files, is_applied).await {
            let result = self.api_keys.read(&self.config);
            let result = result.map(|keys| self.api_keys.replace(keys));
            record(&mut self.api_keys.files, API_KEYS, result);
        }
        self.watch_connectors().await;
        self.watch_webhooks(control);
        self.raise_file_alarms(control);
    }

    async fn reread_access(&mut self, control: &Control) {
        // A failed `generate > file` leaves an empty file. Applying it would lift bans and deny rules, or end subscriptions.
        let acl_files = self.config.authorization.sources.iter().map(|it| &it.path);
        let mut paths = acl_files.chain(core::iter::once(&self.config.banned.file));
        if let Some(path) = paths.find(|it| self.access.files.is_emptied(it)) {
            let error = anyhow!("{path} is empty; if that is intended, add a comment or reload");
            return record(&mut self.access.files, ACCESS, Err(error));
        }
        // The files may revoke access, so a lack of memory must not refuse them.
        self.is_budgeted = false;
        let result = match self.read_access(&self.config, Reread::Always).await {
            // Half of an ACL file may be valid, and allow more than the whole.
            Ok(access) if !self.access.files.is_unchanged(Instant::now()) => {
                return drop_in_background(access);
            }
            Ok(mut access) => {
                access.control.inherit(&self.access.control);
                self.replace_access(access, control).await;
                self.publish_access_digests(control);
                Ok(())
            }
            Err(error) => Err(error),
        };
        record(&mut self.access.files, ACCESS, result);
    }

    async fn watch_connectors(&mut self) {
        let catalog = self.integration.catalog();
        let (named, watched) = (catalog.plan.files(), &mut self.watcher.connectors);
        watched.retain(|id, _| named.contains_key(id.as_str()));
        for (id, paths) in named {
            let (files, now) = (watched.entry(id.to_owned()).or_default(), Instant::now());
            files.follow(&paths, now);
            if files.poll(now) {
                match self.integration.reread_connector(id).await {
                    Ok(false) => _ = files.record(None, now),
                    result => record(files, id, result.map(drop).map_err(anyhow::Error::msg)),
                }
            }
        }
    }

    fn watch_webhooks(&mut self, control: &Control) {
        let webhooks = self.config.alarms.webhooks.values();
        let secrets = webhooks.flat_map(|it| [&it.url, &it.signing_secret]);
        let paths: Vec<_> = secrets
            .filter_map(|it| it.expose().strip_prefix("file://"))
            .collect();
        let (files, now) = (&mut self.watcher.webhooks, Instant::now());
        files.follow(&paths, now);
        if files.poll(now) {
            let result = telemetry::webhooks(&self.config);
            record(
                files,
                WEBHOOKS,
                result.map(|it| control.broker().set_webhooks(it)),
            );
        }
    }

    fn raise_file_alarms(&mut self, control: &Control) {
        let (watcher, broker) = (&mut self.watcher, control.broker());
        let connectors = watcher.connectors.iter().map(|(id, it)| (id.as_str(), it));
        let others = [
            (ACCESS, &self.access.files),
            (API_KEYS, &self.api_keys.files),
            (WEBHOOKS, &watcher.webhooks),
        ];
        let all = self.certificates.files().chain(connectors).chain(others);
        let alarms: BTreeMap<_, _> = all.filter_map(alarm).collect();
        for name in watcher.alarms.keys().chain(alarms.keys()) {
            broker.set_alarm(name, alarms.get(name).cloned());
        }
        watcher.alarms = alarms;
    }
}

/// Whether to apply `files` now. Unless they are applied automatically, a change is only recorded.
async fn is_due(files: &mut FileWatch, is_applied: bool) -> bool {
    let is_due = files.poll(Instant::now());
    if is_due && !is_applied {
        let copy = files.clone();
        if let Ok(compared) = tokio::task::spawn_blocking(|| copy.compare()).await {
            *files = compared;
        }
    }
    is_due && is_applied
}

/// Records and logs the outcome of reading. A retry with the same error is not logged.
fn record(files: &mut FileWatch, owner: &str, result: anyhow::Result<()>) {
    let error = result.err().map(|error| format!("{error:#}"));
    let is_new = files.record(error.as_deref(), Instant::now());
    match files.problem() {
        None => info!(code = "files_read", owner, "Credential files reloaded"),
        Some(Problem::Unusable(error)) if is_new => {
            warn!(
                code = "files_refused",
                owner,
                error,
                "Changed credential files can't be used; their previous content stays in effect"
            );
        }
        Some(_) => {}
    }
}

/// The name and the message of an owner's alarm, if it has one.
fn alarm((owner, files): (&str, &FileWatch)) -> Option<(String, String)> {
    Some(match files.problem()? {
        Problem::Changed(names) => (
            format!("file_changed/{owner}"),
            format!("changed files take effect only after `skein config reload`: {names}"),
        ),
        Problem::Unusable(error) => (
            format!("file_unusable/{owner}"),
            format!(
                "a changed file can't be used, so its previous content stays in effect: {error}"
            ),
        ),
    })
}
