//! Dispatches configuration requests and logs their results.

use anyhow::anyhow;
use broker_config::{Export, written_values};
use broker_control::{ConfigAction, Control};
use tracing::{info, warn};

use super::{Reload, Report};
use crate::file_watch::{FileWatch, Problem};
use crate::{environment, service};

fn text(report: anyhow::Result<Report>) -> Result<String, String> {
    report
        .map(|report| report.to_string())
        .map_err(|error| broker_config::scrubbed(&format!("{error:#}")))
}

impl Reload {
    /// Handles one request, and returns its report or error as text.
    pub(super) async fn serve(
        &mut self,
        action: ConfigAction,
        control: &Control,
    ) -> Result<String, String> {
        // Like a start, these take what the cluster has committed or the files say, which may revoke access.
        self.is_budgeted = !matches!(action, ConfigAction::Apply(_) | ConfigAction::Read);
        let is_reload = matches!(action, ConfigAction::Read);
        let report = match action {
            ConfigAction::Apply(config) => {
                return text(Box::pin(self.apply_shared(&config, control)).await);
            }
            ConfigAction::Change(change) if change.is_dry_run => {
                return text(Box::pin(self.change_values(&change, control)).await);
            }
            ConfigAction::Export(exported) => {
                return text(self.export().await.map(|export| {
                    _ = exported.send(export);
                    Report::default()
                }));
            }
            ConfigAction::LoadAccess(change, loaded) => {
                let chain = self.candidate_access(&change).await;
                return text(chain.map(|chain| {
                    _ = loaded.send(chain);
                    Report::default()
                }));
            }
            ConfigAction::Plan(config, planned) => {
                let plan = Box::pin(self.plan(&config)).await;
                return text(plan.map(|(report, values)| {
                    _ = planned.send(values);
                    report
                }));
            }
            ConfigAction::Written(sender) => {
                return text(self.read_changes().map(|changes| {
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

    async fn export(&self) -> anyhow::Result<Export> {
        let (written, changes) = (self.written.clone(), self.read_changes()?);
        let export = move || Export::of(&written, &changes, environment());
        let export = tokio::task::spawn_blocking(export).await?;
        export.map_err(|error| anyhow!("{error}"))
    }

    fn begin_reload(&mut self) -> &mut Self {
        service::reloading();
        self.certificates.renew(true);
        self
    }
}
