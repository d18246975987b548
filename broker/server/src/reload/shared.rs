//! Validates and applies the cluster's configuration on this node.

use core::mem;
use std::sync::Arc;

use anyhow::anyhow;
use broker_config::{Changes, Scope, is_at_or_below};
use broker_control::{ConfigChange, Control, Risks, SharedConfig, Values, values_of};
use tracing::info;

use super::accounts::with_accounts;
use super::layers::Layers;
use super::{Reload, Report};

const ALARM: &str = "config_not_shared";

impl Reload {
    /// What a change of the cluster would do here, the cluster's values after it, and its risks.
    pub(super) async fn plan(
        &self,
        config: SharedConfig,
    ) -> anyhow::Result<(Report, (Values, Risks))> {
        let former = self.stored_changes()?;
        let mut request = config.change.clone().unwrap_or_default();
        let (scope, keys) = (Scope::Cluster(config.lineage), request.values.keys());
        let committed =
            Vec::from_iter(keys.filter(|key| config.values.contains_key(*key)).cloned());
        let (mut layers, _) = Layers::adopt(&former, config);
        // Any change deletes the stored values that were dropped on reading. Resetting one is valid: it applies on older nodes.
        let is_dropped = |key: &String| {
            committed.binary_search(key).is_ok() && !layers.shared.0.contains_key(key)
        };
        request
            .values
            .retain(|key, value| value.is_some() || !is_dropped(key));
        layers.change_shared(&request, scope, &self.written)?;
        layers.override_inherited(&request)?;
        // This node's own values must not hide a mistake from the validation.
        let merged = layers.merged();
        if !layers.own.0.is_empty() {
            let names = Vec::from_iter(request.values.keys().filter_map(|it| Changes::key(it)));
            let mut unhidden = Arc::clone(&merged);
            for (key, change) in &layers.shared.0 {
                if names.iter().any(|name| is_at_or_below(key, name)) {
                    Arc::make_mut(&mut unhidden).set(key.clone(), change.clone());
                }
            }
            if unhidden != merged {
                self.try_changes(&former, unhidden, &request).await?;
            }
        }
        let mut report = self.try_changes(&former, merged, &request).await?;
        let risks = mem::take(&mut report.risks);
        Ok((report, (values_of(&layers.shared), risks)))
    }

    /// Validates the values that another node proposes for the cluster, and returns their risks here and the keys
    /// that would change.
    pub(super) async fn check_shared(
        &self,
        config: SharedConfig,
    ) -> anyhow::Result<(Risks, Vec<String>)> {
        let former = self.stored_changes()?;
        let request = ConfigChange {
            restores: (!config.is_explicit).then_some(0),
            ..ConfigChange::default()
        };
        let (layers, _) = Layers::adopt(&former, config);
        let report = self.try_changes(&former, layers.merged(), &request).await?;
        Ok((report.risks, report.differing))
    }

    /// Applies the cluster's values. If that fails, users and API keys are still applied.
    pub(super) async fn apply_shared(
        &mut self,
        config: SharedConfig,
        control: &Control,
    ) -> anyhow::Result<Report> {
        let former = self.stored_changes()?;
        // What the cluster has committed needs no further confirmation.
        let request = ConfigChange {
            is_confirmed: true,
            ..config.change.clone().unwrap_or_default()
        };
        let is_explicit = config.is_explicit;
        let (mut layers, inherited) = Layers::adopt(&former, config);
        layers.override_inherited(&request)?;
        control.set_own_changes(&layers.own);
        let merged = layers.merged();
        let mut report = Report::default();
        if merged != former {
            let applied = self.store_and_apply(merged, &request, is_explicit, control);
            report = match applied.await {
                Ok(report) => report,
                Err(error) => {
                    let accounts = with_accounts(&former, &layers.merged());
                    if accounts != former {
                        self.apply_accounts(accounts, &ConfigChange::default(), control)
                            .await?;
                    }
                    let shared = self.shared.as_ref();
                    self.shared = shared.map(|shared| with_accounts(shared, &layers.shared));
                    // Only this function keeps the values that the node has brought along.
                    self.unapplied = inherited.is_empty().then_some(layers.shared);
                    return Err(anyhow!("{error:#}; users and API keys are up to date"));
                }
            };
            info!(code = "config_applied", %report, "The cluster's configuration has changed");
        }
        self.inherited.extend(inherited);
        self.update_inherited_alarm(&layers, control);
        (self.shared, self.unapplied) = (Some(layers.shared), None);
        Ok(report)
    }

    /// Raises an alarm while this node has values from before it joined that differ from the
    /// cluster's.
    pub(super) fn update_inherited_alarm(&mut self, layers: &Layers, control: &Control) {
        self.inherited.retain(|key| {
            layers
                .own
                .0
                .get(key)
                .is_some_and(|change| change.scope == Scope::Inherited)
        });
        let message = self.inherited.first().map(|first| {
            format!(
                "This node has joined a cluster with a different configuration. {} of its values, such as `{first}`, still apply to this \
                 node only; they are in changes.json",
                self.inherited.len()
            )
        });
        control.broker().set_alarm(ALARM, message);
    }
}
