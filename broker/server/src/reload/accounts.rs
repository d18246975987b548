//! Users and API keys are applied separately, so that no other setting can delay a revocation.

use std::sync::Arc;

use broker_api::Accounts;
use broker_config::{Changes, Loaded, is_account_key};
use broker_control::{ConfigChange, Control};

use super::{Reload, changes};

/// `base` with the users and API keys of `other`.
pub(super) fn with_accounts(base: &Changes, other: &Changes) -> Arc<Changes> {
    let rest = base.0.iter().filter(|(key, _)| !is_account_key(key));
    let accounts = other.0.iter().filter(|(key, _)| is_account_key(key));
    Arc::new(rest.chain(accounts).collect())
}

/// Whether the two differ only in users and API keys.
pub(super) fn differ_only_in_accounts(one: &Changes, other: &Changes) -> bool {
    let [one, other] = [one, other].map(|it| it.0.iter().filter(|(key, _)| !is_account_key(key)));
    one.eq(other)
}

impl Reload {
    /// Validates `changes`, which differ from those in force only in their accounts. No file that a setting names is read.
    pub(super) async fn read_accounts(
        &self,
        changes: Arc<Changes>,
        request: &ConfigChange,
    ) -> anyhow::Result<(Accounts, Loaded)> {
        let loaded = self.load_snapshot(changes).await?;
        changes::check_not_overridden(request, &loaded.values)?;
        Ok((Accounts::read(&loaded.config)?, loaded))
    }

    /// Applies and stores changes that affect only accounts.
    pub(super) async fn apply_accounts(
        &mut self,
        changes: Arc<Changes>,
        request: &ConfigChange,
        control: &Control,
    ) -> anyhow::Result<()> {
        let (
            accounts,
            Loaded {
                config,
                values,
                overrides,
                ..
            },
        ) = self.read_accounts(Arc::clone(&changes), request).await?;
        self.api_keys.live.set_accounts(accounts);
        let applied = Arc::make_mut(&mut self.config);
        applied.api.keys = config.api.keys;
        applied.dashboard.users = config.dashboard.users;
        control.set_overrides(overrides);
        let values = changes::effective_values(&self.started, values);
        control.set_config(Arc::clone(&self.config), values);
        // Last, so that a full disk does not keep a revoked key alive.
        self.changes_file.write(changes)
    }
}
