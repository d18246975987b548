//! A listener is closed and opened again, while the configuration stays as it is.

use anyhow::Context as _;
use broker_config::Config;
use broker_control::Control;
use shard_runtime::ListenerPlan;

use super::{Reload, Report};
use crate::listeners::plans;
use crate::startup_log;
use crate::transports::transports;

impl Reload {
    /// The listener goes on with the certificates that it has. What can be known to keep it from opening is found before
    /// it is closed.
    pub(super) async fn restart(
        &mut self,
        name: &str,
        control: &Control,
    ) -> anyhow::Result<Report> {
        let closed = without(&self.config, name);
        let closed = closed.with_context(|| format!("listener {name} is not running"))?;
        let (rest, all) = (self.planned(&closed)?, self.planned(&self.config)?);
        let left = self.change(rest).await?;
        let opened = self.change(all).await;
        if opened.is_err() {
            // Whoever opens it, or has the configuration read again, tries anew.
            self.config = closed;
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

    fn planned(&self, config: &Config) -> anyhow::Result<Vec<ListenerPlan>> {
        let (transports, _) = transports(config, Some(&self.certificates))?;
        plans(config, transports)
    }
}

/// The configuration with an open listener closed.
fn without(config: &Config, name: &str) -> Option<Config> {
    let mut config = config.clone();
    let mut listeners = config.listeners.0.iter_mut();
    let listener = listeners.find(|it| it.config.enable && it.to_string() == name)?;
    listener.config.enable = false;
    Some(config)
}
