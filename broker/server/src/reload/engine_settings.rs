//! The settings of the running shards, and how a new configuration changes them.

use std::sync::Arc;

use anyhow::{Context as _, bail};
use broker_config::{Config, RewriteConfig};
use broker_control::MemoryAllowance;
use shard_engine::{MqttSettings, RewriteRule, Settings, Zone};
use shard_runtime::{ListenerPlan, TransportSettings};

use crate::listeners::plans;

/// Zone names since the start. A configuration that needs more is refused until a restart.
const ZONES_MAX: usize = u8::MAX as usize;

/// The settings that the shards have.
#[derive(Clone, Debug)]
pub(crate) struct EngineSettings {
    pub(super) settings: Arc<Settings>,
    shards: u16,
    /// The names of [`Settings::zones`]. Sessions refer to a zone by its position, so a deleted one keeps it.
    zones: Vec<String>,
}

impl EngineSettings {
    /// Describes `shards` shards that were started with `settings`, which were made from `config`.
    pub(crate) fn new(config: &Config, settings: &Arc<Settings>, shards: usize) -> Self {
        Self {
            settings: Arc::clone(settings),
            shards: u16::try_from(shards).unwrap_or(u16::MAX),
            zones: config.zones.0.keys().cloned().collect(),
        }
    }

    /// The known zone names, followed by the new ones of `config`.
    pub(super) fn zones_with(&self, config: &Config) -> anyhow::Result<Vec<String>> {
        let new = config.zones.0.keys().filter(|it| !self.zones.contains(it));
        let all: Vec<_> = self.zones.iter().chain(new).cloned().collect();
        if all.len() > ZONES_MAX {
            bail!(
                "`zones`: more than {ZONES_MAX} names since the start; a restart frees those of deleted zones"
            );
        }
        Ok(all)
    }

    /// The settings after a change from `before` to `config`. Values that need a restart stay.
    pub(super) async fn changed(
        &self,
        before: &Config,
        config: &Config,
        allowance: Option<MemoryAllowance>,
    ) -> anyhow::Result<Self> {
        if is_equivalent(before, config) {
            return Ok(self.clone());
        }
        let (rules, known) = (config.rewrite.clone(), Arc::clone(&self.settings));
        let compile = move || rewrite_rules(&rules, &known.rewrite, allowance.as_ref());
        let rewrite = tokio::task::spawn_blocking(compile).await??;
        let old = &*self.settings;
        let mut new = config.settings_with(self.shards, rewrite);
        for mqtt in new.zones.iter_mut().chain([&mut new.mqtt]) {
            mqtt.queue.priorities.clone_from(&old.mqtt.queue.priorities);
        }
        let zones = self.zones_with(config)?;
        let zone = |(position, name): (usize, &String)| {
            let mut configured = config.zones.0.iter().zip(&new.zones);
            let Some(((_, zone), mqtt)) = configured.find(|((it, _), _)| *it == name) else {
                return new.mqtt.clone();
            };
            // Connected clients count against the new limits.
            let usage = old
                .zones
                .get(position)
                .and_then(|it| it.shared_limits.as_ref());
            let limits = usage.map(|it| Arc::new(it.with_settings(zone.limits.settings())));
            MqttSettings {
                shared_limits: limits.or_else(|| mqtt.shared_limits.clone()),
                ..mqtt.clone()
            }
        };
        let settings = Settings {
            zones: zones.iter().enumerate().map(zone).collect(),
            mqtt: new.mqtt,
            gateway_session_expiry_s: new.gateway_session_expiry_s,
            retained: new.retained,
            delayed: new.delayed,
            shared: new.shared,
            events: new.events,
            emqx_compatibility: new.emqx_compatibility,
            auto_subscribe: new.auto_subscribe,
            rewrite: new.rewrite,
            congestion_threshold: new.congestion_threshold,
            overload: new.overload,
            ..old.clone()
        };
        Ok(Self {
            settings: Arc::new(settings),
            shards: self.shards,
            zones,
        })
    }

    /// These settings with the zones that `next` adds, if it adds any. The shards need them before a listener names one.
    pub(super) fn with_new_zones(&self, next: &Self) -> Option<Arc<Settings>> {
        let added = &next.settings.zones[self.zones.len()..];
        (!added.is_empty()).then(|| {
            let mut settings = Settings::clone(&self.settings);
            settings.zones.extend_from_slice(added);
            Arc::new(settings)
        })
    }

    /// The listeners of `config`, with the zone numbers of these settings.
    pub(super) fn listener_plans(
        &self,
        config: &Config,
        transports: Vec<TransportSettings>,
    ) -> anyhow::Result<Vec<ListenerPlan>> {
        let mut plans = plans(config, transports)?;
        for ListenerPlan { limits, .. } in &mut plans {
            let mut zones = self.zones.iter().zip(1..=u8::MAX);
            let named = zones.find(|(name, _)| name.as_str() == &*limits.zone_name);
            limits.zone = named.map_or_else(Zone::default, |(_, number)| Zone(number));
        }
        Ok(plans)
    }
}

/// Compiles rewrite rules, which can take seconds. Connections keep their version of the settings, so the
/// versions share unchanged patterns.
fn rewrite_rules(
    configured: &[RewriteConfig],
    old: &[RewriteRule],
    allowance: Option<&MemoryAllowance>,
) -> anyhow::Result<Vec<RewriteRule>> {
    let mut rules = Vec::new();
    for (index, rule) in configured.iter().enumerate() {
        allowance
            .map_or(Ok(()), MemoryAllowance::check)
            .with_context(|| format!("`rewrite[{index}].re`"))?;
        rules.push(rule.compile(old.iter().chain(&rules)));
    }
    Ok(rules)
}

/// Whether both agree in all that [`EngineSettings::changed`] applies.
fn is_equivalent(one: &Config, other: &Config) -> bool {
    one.alarms == other.alarms
        && one.auto_subscribe == other.auto_subscribe
        && one.broker == other.broker
        && one.delayed == other.delayed
        && one.flapping_detect == other.flapping_detect
        && one.gateway == other.gateway
        && one.mqtt == other.mqtt
        && one.overload_protection == other.overload_protection
        && one.retainer == other.retainer
        && one.rewrite == other.rewrite
        && one.sys_topics == other.sys_topics
        && one.zones == other.zones
}
