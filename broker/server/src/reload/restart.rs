//! Restarts a listener without changing the configuration.

use std::sync::Arc;

use anyhow::Context as _;
use broker_config::Config;
use broker_control::Control;
use shard_runtime::ListenerPlan;

use super::{Reload, Report};
use crate::startup_log;
use crate::transports::transports;

impl Reload {
    /// Restarts a listener with its current certificates. Settings are validated before it stops.
    pub(super) async fn restart(
        &mut self,
        name: &str,
        control: &Control,
    ) -> anyhow::Result<Report> {
        let closed = without(&self.config, name);
        let closed = closed.with_context(|| format!("listener {name} is not running"))?;
        let (rest, all) = (
            self.listener_plans(&closed)?,
            self.listener_plans(&self.config)?,
        );
        let left = self.change_listeners(rest).await?;
        let opened = self.change_listeners(all).await;
        if opened.is_err() {
            // Record it as stopped, so that a start or a reload tries again.
            self.config = Arc::new(closed);
            control.set_listeners(left);
        }
        let bound = opened.context(
            "the listener stays stopped until it is started again or the broker restarts",
        )?;
        startup_log::listener(name, &bound, &self.config);
        control.set_listeners(bound);
        Ok(Report {
            changed: vec![name.to_owned()],
            ..Report::default()
        })
    }

    fn listener_plans(&self, config: &Config) -> anyhow::Result<Vec<ListenerPlan>> {
        let (transports, _) = transports(config, Some(&self.certificates))?;
        self.engine.listener_plans(config, transports)
    }
}

/// A copy of `config` with the listener disabled; `None` if it is not enabled.
fn without(config: &Config, name: &str) -> Option<Config> {
    let mut config = config.clone();
    let mut listeners = config.listeners.0.iter_mut();
    let listener = listeners.find(|it| it.config.enable && it.to_string() == name)?;
    listener.config.enable = false;
    Some(config)
}
