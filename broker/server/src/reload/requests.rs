//! Dispatches configuration requests and logs their results.

use std::sync::Arc;

use anyhow::anyhow;
use broker_config::{Change, Export, LoadError, Scope, written_values};
use broker_control::{ConfigAction, ConfigChange, Control, LoadedValues};
use tokio::sync::oneshot;
use tracing::{info, warn};

use super::{Reload, Report};
use crate::file_watch::{FileWatch, Problem};
use crate::{environment, service};

fn text(report: anyhow::Result<Report>) -> Result<String, String> {
    report
        .map(|report| report.to_string())
        .map_err(|error| broker_config::scrubbed(&format!("{error:#}")))
}

/// Sends the result of a request that changes nothing, or returns its error.
fn send<T>(result: anyhow::Result<T>, sender: oneshot::Sender<T>) -> Result<String, String> {
    text(result.map(|value| {
        _ = sender.send(value);
        Report::default()
    }))
}

impl Reload {
    /// Handles one request, and returns its report or error as text.
    pub(super) async fn serve(
        &mut self,
        action: ConfigAction,
        control: &Control,
    ) -> Result<String, String> {
        // Like a start, these take what the cluster has committed or the files say, which may revoke access.
        self.is_budgeted = !matches!(
            action,
            ConfigAction::Apply(_) | ConfigAction::Check(..) | ConfigAction::Read
        );
        let is_reload = matches!(action, ConfigAction::Read);
        let report = match action {
            ConfigAction::Apply(config) => {
                return text(Box::pin(self.apply_shared(config, control)).await);
            }
            ConfigAction::Change(change) if change.is_dry_run => {
                return text(Box::pin(self.change_values(&change, control)).await);
            }
            ConfigAction::Check(config, sender) => {
                return send(Box::pin(self.check_shared(config)).await, sender);
            }
            ConfigAction::Export(is_for_node, sender) => {
                return send(self.export(is_for_node).await, sender);
            }
            ConfigAction::Load(change, sender) => {
                return send(self.load_values(change).await, sender);
            }
            ConfigAction::LoadAccess(change, sender) => {
                return send(self.candidate_access(&change).await, sender);
            }
            ConfigAction::Plan(config, planned) => {
                let plan = Box::pin(self.plan(config)).await;
                return text(plan.map(|(report, values)| {
                    _ = planned.send(values);
                    report
                }));
            }
            ConfigAction::Written(sender) => {
                return text(self.stored_changes().map(|changes| {
                    _ = sender.send(written_values(&self.written, &changes, environment()));
                    Report::default()
                }));
            }
            ConfigAction::Change(change) => {
                Box::pin(self.begin_reload().change_values(&change, control)).await
            }
            ConfigAction::Read => self.begin_reload().reload(control).await,
            ConfigAction::Restart(name) => self.begin_reload().restart(&name, control).await,
        };
        self.conclude(report, is_reload)
    }

    /// Logs the result of a request that may have changed something, and tells the service manager.
    fn conclude(&self, report: anyhow::Result<Report>, is_reload: bool) -> Result<String, String> {
        let unusable = self.unusable_certificates();
        let outcome = text(report.map(|mut report| {
            report.notes.extend(unusable.iter().cloned());
            report
        }));
        match &outcome {
            Ok(report) => {
                info!(code = "config_read", report, "Configuration reloaded");
                service::ready("Serving clients");
            }
            Err(reason) => {
                warn!(
                    code = "config_refused",
                    reason, "The configuration can't be applied; the previous one stays in effect"
                );
                service::ready(&format!("The configuration can't be applied: {reason}"));
            }
        }
        // The rest has been applied, because it may revoke access.
        if is_reload && outcome.is_ok() && !unusable.is_empty() {
            let unusable = unusable.join("; ");
            return Err(format!(
                "{unusable}; the rest of the configuration is applied"
            ));
        }
        outcome
    }

    /// Describes the TLS files whose content on disk is not in force.
    fn unusable_certificates(&self) -> Vec<String> {
        let describe = |(owner, files): (&str, &FileWatch)| match files.problem()? {
            Problem::Unusable(error) => Some(format!(
                "{owner} keeps its previous certificates and still trusts the same clients: {error}"
            )),
            Problem::Changed(_) => None,
        };
        self.certificates.files().filter_map(describe).collect()
    }

    /// Loads the configuration with `request` over all stored changes, even this node's own.
    async fn load_values(&self, request: ConfigChange) -> anyhow::Result<LoadedValues> {
        let (file, stored) = (self.written.clone(), self.stored_changes()?);
        let mut changes = Arc::unwrap_or_clone(stored);
        for (key, value) in request.values {
            let Some(value) = value else {
                changes.reset(&key);
                continue;
            };
            let change = Change {
                value,
                by: String::new(),
                at: String::new(),
                scope: Scope::Node,
            };
            changes.set(key, change);
        }
        let load = move || {
            let loaded = broker_config::load_snapshot(&file, &changes, environment());
            loaded.map(|loaded| LoadedValues {
                effective: loaded.values,
                written: written_values(&file, &changes, environment()),
                file,
            })
        };
        let loaded = tokio::task::spawn_blocking(load).await?;
        // The messages name their keys. Their origin would be a change that nobody has made yet.
        loaded.map_err(|LoadError { findings }| {
            let messages: Vec<_> = findings.into_iter().map(|it| it.message).collect();
            anyhow!("{}", messages.join("\n"))
        })
    }

    async fn export(&self, is_for_node: bool) -> anyhow::Result<Export> {
        let (written, changes) = (self.written.clone(), self.stored_changes()?);
        let export = move || Export::of(&written, &changes, environment(), is_for_node);
        let export = tokio::task::spawn_blocking(export).await?;
        export.map_err(|error| anyhow!("{error}"))
    }

    fn begin_reload(&mut self) -> &mut Self {
        service::reloading();
        self.certificates.renew(true);
        self
    }
}
