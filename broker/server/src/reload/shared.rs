//! The cluster's configuration on this node: validating a change to it, and putting a version in force.

use anyhow::anyhow;
use broker_config::Scope;
use broker_control::{ConfigChange, Control, SharedConfig, Values, values_of};
use tracing::info;

use super::accounts::with_accounts;
use super::layers::Layers;
use super::{Reload, Report, changes};

const ALARM: &str = "config_not_shared";

impl Reload {
    /// What a change of the cluster would do here, and the cluster's values after it.
    pub(super) async fn plan(&self, config: &SharedConfig) -> anyhow::Result<(Report, Values)> {
        let former = self.read_changes()?;
        let (mut layers, _) = Layers::adopt(former.clone(), config);
        let wanted = config.change.clone().unwrap_or_default();
        layers.change_shared(&wanted, Scope::Cluster(config.lineage), &self.written)?;
        layers.give_way(&wanted)?;
        // This node's own values must not hide a mistake from the validation.
        let mut unhidden = layers.merged();
        for (key, change) in layers
            .shared
            .0
            .iter()
            .filter(|(key, _)| changes::names(&wanted, key))
        {
            unhidden.set(key.clone(), change.clone());
        }
        if unhidden != layers.merged() {
            self.try_changes(&former, unhidden, &wanted).await?;
        }
        let report = self.try_changes(&former, layers.merged(), &wanted).await?;
        Ok((report, values_of(&layers.shared)))
    }

    /// Puts the cluster's values in force, all of them or only the users and API keys.
    pub(super) async fn apply_shared(
        &mut self,
        config: &SharedConfig,
        control: &Control,
    ) -> anyhow::Result<Report> {
        let former = self.read_changes()?;
        let (mut layers, brought) = Layers::adopt(former.clone(), config);
        let wanted = config.change.clone().unwrap_or_default();
        layers.give_way(&wanted)?;
        let merged = layers.merged();
        let mut report = Report::default();
        if merged != former {
            let accounts = with_accounts(&former, &merged);
            report = match self.put_in_force(merged, &wanted, control).await {
                Ok(report) => report,
                Err(error) => {
                    if accounts != former {
                        self.put_accounts_in_force(&accounts, &ConfigChange::default(), control)?;
                    }
                    let shared = self.shared.as_ref();
                    self.shared = shared.map(|shared| with_accounts(shared, &layers.shared));
                    return Err(anyhow!("{error:#}; users and API keys are up to date"));
                }
            };
            info!(code = "config_applied", %report, "The cluster's configuration has changed");
        }
        self.brought.extend(brought);
        self.note_brought(&layers, control);
        self.shared = Some(layers.shared);
        Ok(report)
    }

    /// Raises an alarm while this node has values that it brought into the cluster.
    pub(super) fn note_brought(&mut self, layers: &Layers, control: &Control) {
        self.brought.retain(|key| {
            layers
                .own
                .0
                .get(key)
                .is_some_and(|change| change.scope == Scope::Inherited)
        });
        let message = self.brought.first().map(|first| {
            format!(
                "This node has joined a cluster with a different configuration. {} of its values, such as `{first}`, still apply to this \
                 node only; they are in changes.json",
                self.brought.len()
            )
        });
        control.broker().set_alarm(ALARM, message);
    }
}
