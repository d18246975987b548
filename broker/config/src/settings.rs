//! Converts a validated configuration to engine settings.

mod listener;
mod rates;
mod tenants;

use core::time::Duration;
use std::sync::Arc;

use regex::Regex;
use shard_engine::{
    AutoSubscription, Closed, CommitSettings, DelayedSettings, EventSettings, FlappingSettings,
    ListenerSettings, MqttSettings, Overlap, OverloadSettings, QueuePool, RetainedSettings,
    RewriteRule, Settings, SharedSettings, Tenant, TenantSettings, Zone,
};
use shard_session::limits::UNSTORED_BYTES_MAX;
use shard_session::{ConnectLimits, InboundLimits, Overflow, Priorities, QueueLimits};
use shard_topics::{RetainHandling, Strategy};
use wire_message::{Qos, TopicFilter, TopicName};

use listener::engine_listener;

use crate::value::{
    DefaultPriority, Interval, Limit, Overlapping, QueueOverflow, RewriteAction, ServerKeepAlive,
    SharedStrategy, SubscribeWait,
};
use crate::{
    Config, FlappingDetectConfig, Listener, MqttConfig, ProtocolConfig, RetainerConfig,
    RewriteConfig,
};

/// The `expect` message for values that validation has already parsed.
const CHECKED: &str = "checked on loading";

impl Config {
    /// The settings of each engine of a process with `shards` shards.
    ///
    /// Limits that hold for the whole process (retained and delayed messages) are shared out evenly, because
    /// shards don't count them together. Only enabled listeners are among the settings, in the order of their names: the same as [`Self::listening`].
    ///
    /// [`Settings::access`] denies all clients until the caller replaces it.
    ///
    /// # Panics
    ///
    /// Never, for a configuration that [`crate::load`] accepted.
    #[must_use]
    pub fn settings(&self, shards: u16) -> Settings {
        let mut rewrite = Vec::new();
        for rule in &self.rewrite {
            rewrite.push(rule.compile(&rewrite));
        }
        self.settings_with(shards, rewrite)
    }

    /// Like [`Self::settings`], with rewrite rules that are already compiled.
    ///
    /// # Panics
    ///
    /// Never, for a configuration that [`crate::load`] accepted.
    #[must_use]
    pub fn settings_with(&self, shards: u16, rewrite: Vec<RewriteRule>) -> Settings {
        Settings {
            node: self.node.name.as_str().into(),
            rules: Arc::default(),
            listeners: self
                .listening()
                .map(|listener| self.listener_settings(listener))
                .collect(),
            mqtt: MqttSettings {
                flapping: self.flapping_detect.settings(),
                ..mqtt(&self.mqtt, self)
            },
            zones: self
                .zones
                .0
                .values()
                .map(|zone| {
                    let limits = zone.limits.settings();
                    let is_limited = limits != TenantSettings::default();
                    MqttSettings {
                        flapping: zone.flapping_detect.settings(),
                        shared_limits: is_limited.then(|| Arc::new(Tenant::new(limits))),
                        ..mqtt(&zone.mqtt, self)
                    }
                })
                .collect(),
            gateway_session_expiry_s: self.gateway_session_expiry_s(),
            retained: retained(&self.retainer, shards),
            acl_sees_mountpoint: self.authorization.include_mountpoint,
            streams: self.stream_definitions(),
            tenant_attribute: self.tenants.isolated_by().map(Into::into),
            tenants: None,
            congestion_threshold: self.alarms.client_congestion.0,
            overload: self.overload_protection.enable.then_some(OverloadSettings {
                delay_max: self.overload_protection.max_delay.0,
                patience: self.overload_protection.patience.0,
            }),
            delayed: DelayedSettings {
                enabled: self.delayed.enable,
                messages_max: count(self.delayed.max_delayed_messages)
                    .map_or(u32::MAX, |count| count.div_ceil(shards.into())),
            },
            shared: self.shared_subscriptions(),
            events: EventSettings {
                connected: self.sys_topics.sys_event_messages.client_connected,
                disconnected: self.sys_topics.sys_event_messages.client_disconnected,
                moved: self.sys_topics.sys_event_messages.client_moved,
                subscribed: self.sys_topics.sys_event_messages.client_subscribed,
                unsubscribed: self.sys_topics.sys_event_messages.client_unsubscribed,
            },
            emqx_compatibility: self.broker.emqx_compatibility,
            auto_subscribe: self.auto_subscriptions(),
            rewrite,
            route_cache_topics: self.broker.route_cache_size as usize,
            store_wait_max: self.store.wait_max.0,
            commit: self.commit_settings(),
            waiting_bytes_max: self
                .store
                .max_waiting_bytes
                .chosen()
                .and_then(Limit::finite)
                .map_or(u64::MAX, |bytes| bytes.0.div_ceil(shards.into())),
            queue_pool: Some(Arc::new(QueuePool::new(
                shards.into(),
                self.store.max_waiting_bytes.chosen().is_none(),
            ))),
            access: Arc::new(Closed),
        }
    }

    fn gateway_session_expiry_s(&self) -> u32 {
        let mut gateways = self.listeners.0.iter().filter_map(|it| it.gateway.as_ref());
        let interval = gateways.find_map(|gateway| {
            let ProtocolConfig::MqttSn(config) = &gateway.protocol else {
                return None;
            };
            Some(config.session_expiry_interval.0)
        });
        u32::try_from(interval.unwrap_or_default().as_secs()).unwrap_or(u32::MAX)
    }

    fn commit_settings(&self) -> CommitSettings {
        CommitSettings {
            interval: self.store.commit_interval.0,
            linger: (self.store.sync_interval.0 / 10).min(CommitSettings::PACED.linger),
        }
    }

    /// The engine's settings for one listener.
    #[must_use]
    pub fn listener_settings(&self, listener: &Listener) -> ListenerSettings {
        let zone = self.zones.0.get(&listener.config.zone);
        let own = listener.config.durability.chosen();
        let durability = own.or_else(|| zone?.durability.chosen());
        let durability = durability.unwrap_or(self.store.durability);
        ListenerSettings {
            zone: self.zone(&listener.config.zone),
            zone_name: listener.config.zone.as_str().into(),
            mountpoint: self
                .tenants
                .mount_within(&listener.config.mountpoint)
                .into(),
            ..engine_listener(listener.to_string(), &listener.config, durability)
        }
    }

    /// The number of a zone, or of the default zone if the name is unknown.
    fn zone(&self, name: &str) -> Zone {
        let index = self.zones.0.keys().position(|zone| zone == name);
        let number = index.and_then(|index| u8::try_from(index + 1).ok());
        Zone(number.unwrap_or_default())
    }

    /// The enabled listeners in the order of kinds and names.
    pub fn listening(&self) -> impl Iterator<Item = &Listener> {
        let listeners = self.listeners.0.iter();
        listeners.filter(|listener| listener.config.enable)
    }

    fn shared_subscriptions(&self) -> SharedSettings {
        let groups = &self.broker.shared_subscription_group;
        SharedSettings {
            strategy: strategy(self.broker.shared_subscription_strategy),
            groups: groups
                .iter()
                .map(|(name, group)| (name.as_str().into(), strategy(group.strategy)))
                .collect(),
        }
    }

    fn auto_subscriptions(&self) -> Vec<AutoSubscription> {
        let topics = self.auto_subscribe.topics.iter();
        topics
            .map(|topic| AutoSubscription {
                filter: topic.topic.as_str().into(),
                qos: qos(topic.qos),
                retain_handling: match topic.rh {
                    0 => RetainHandling::Always,
                    1 => RetainHandling::IfNew,
                    _ => RetainHandling::Never,
                },
                retain_as_published: topic.rap == 1,
                no_local: topic.nl == 1,
            })
            .collect()
    }
}

impl FlappingDetectConfig {
    fn settings(&self) -> Option<FlappingSettings> {
        self.enable.then_some(FlappingSettings {
            disconnects_max: self.max_count,
            window: self.window_time.0,
            ban: self.ban_time.0,
        })
    }
}

fn mqtt(config: &MqttConfig, node: &Config) -> MqttSettings {
    MqttSettings {
        connect: connect(config, node.retainer.enable),
        inbound: InboundLimits {
            receive_max: config.max_receive,
            awaited_max: config.max_awaiting_rel.finite().unwrap_or(u32::MAX),
            await_timeout: config.await_rel_timeout.0,
        },
        queue: queue(config, node.store.enabled),
        keep_alive_percent: percent(config.keepalive_multiplier),
        connect_timeout: config
            .idle_timeout
            .chosen()
            .map_or(Duration::from_secs(15), |it| it.0),
        packet_timeout: config.idle_timeout.chosen().map(|it| it.0),
        topic_levels_max: config.max_topic_levels,
        topic_bytes_max: config.max_topic_length,
        subscriptions_max: config.max_subscriptions.finite().unwrap_or(u32::MAX),
        wildcard_subscriptions_max: config
            .max_wildcard_subscriptions
            .finite()
            .unwrap_or(u32::MAX),
        exclusive_available: config.exclusive_subscription,
        message_expiry_max_s: seconds(config.message_expiry_interval),
        retry_interval: config.retry_interval.finite().map(|interval| interval.0),
        upgrade_qos: config.upgrade_qos,
        payload_format_validated: config.validate_payload_format,
        overlap: match config.overlapping_subscriptions {
            Overlapping::Each => Overlap::Each,
            Overlapping::One => Overlap::One,
        },
        ignore_loop_deliver: config.ignore_loop_deliver,
        subscribe_everywhere: config.subscribe_wait == SubscribeWait::Cluster,
        flapping: None,
        shared_limits: None,
    }
}

fn connect(config: &MqttConfig, retain: bool) -> ConnectLimits {
    let response = &config.response_information;
    ConnectLimits {
        client_id_bytes_max: config.max_clientid_len,
        server_keep_alive_s: match config.server_keepalive {
            ServerKeepAlive::Disabled => None,
            ServerKeepAlive::Seconds(seconds) => Some(seconds),
        },
        session_expiry_default_s: seconds(config.session_expiry_interval).unwrap_or(u32::MAX),
        session_expiry_max_s: seconds(config.max_session_expiry_interval).unwrap_or(u32::MAX),
        inflight_max: config.max_inflight,
        receive_max: config.max_receive,
        packet_bytes_max: u32_or_max(config.max_packet_size.0),
        topic_alias_max: config.max_topic_alias,
        topic_alias_out_max: config.max_topic_alias_out,
        qos_max: qos(config.max_qos_allowed),
        retain_available: config.retain_available && retain,
        wildcard_available: config.wildcard_subscription,
        shared_available: config.shared_subscription,
        response_information: (!response.is_empty()).then(|| response.as_str().into()),
        // Client IDs longer than the 23 characters of MQTT 3.1 are accepted.
        ..ConnectLimits::default()
    }
}

fn queue(config: &MqttConfig, has_disk: bool) -> QueueLimits {
    let topics = config.mqueue_priorities.0.iter();
    let topics = topics.map(|(text, priority)| {
        (
            TopicName::try_from(text.as_str()).expect(CHECKED),
            *priority,
        )
    });
    let default_priority = match config.mqueue_default_priority {
        DefaultPriority::Highest => u8::MAX,
        DefaultPriority::Lowest => 0,
    };
    let defaults = QueueLimits::default();
    let chosen = config.max_mqueue_bytes.chosen();
    let bytes_max = chosen.map(|limit| limit.finite().map_or(u64::MAX, |bytes| bytes.0));
    QueueLimits {
        messages_max: config.max_mqueue_len.finite().unwrap_or(u32::MAX),
        bytes_max: bytes_max.unwrap_or(if has_disk {
            u64::MAX
        } else {
            UNSTORED_BYTES_MAX
        }),
        memory_bytes_max: bytes_max.unwrap_or(defaults.memory_bytes_max),
        spill_bytes: defaults.spill_bytes,
        overflow: match config.mqueue_overflow.chosen() {
            None if bytes_max.is_none() => Overflow::Backpressure,
            None | Some(QueueOverflow::DropOldest) => Overflow::DropOldest,
            Some(QueueOverflow::DropNewest) => Overflow::DropNewest,
            Some(QueueOverflow::Refuse) => Overflow::Refuse,
            Some(QueueOverflow::RefusePublisher) => Overflow::RefusePublisher,
        },
        slow_consumer_timeout: config.slow_consumer_timeout.0,
        store_qos0: config.mqueue_store_qos0,
        priorities: Priorities::new(topics.collect(), default_priority),
    }
}

fn retained(config: &RetainerConfig, shards: u16) -> RetainedSettings {
    let shards = u64::from(shards);
    let share = |total: u64| usize::try_from(total.div_ceil(shards)).unwrap_or(usize::MAX);
    let messages = config
        .max_retained_messages
        .finite()
        .filter(|count| *count > 0);
    let bytes = config
        .max_retained_bytes
        .finite()
        .filter(|bytes| bytes.0 > 0);
    let Interval(sweep) = config.msg_clear_interval;
    RetainedSettings {
        messages_max: messages.map_or(usize::MAX, share),
        bytes_max: bytes.map_or(usize::MAX, |bytes| share(bytes.0)),
        payload_bytes_max: config
            .max_payload_size
            .finite()
            .map_or(u32::MAX, |bytes| u32_or_max(bytes.0)),
        expiry_default_s: seconds(config.msg_expiry_interval).filter(|seconds| *seconds > 0),
        sweep_interval: if sweep.is_zero() {
            Duration::from_mins(1)
        } else {
            sweep
        },
        clear_is_silent: config.stop_publish_clear_msg,
        is_sparkplug_aware: config.sparkplug_aware,
    }
}

impl RewriteConfig {
    /// Compiles the rule. If a `known` one has the same pattern, which can take megabytes, they share it.
    ///
    /// # Panics
    ///
    /// Never, for a configuration that [`crate::load`] accepted.
    #[must_use]
    pub fn compile<'a>(&self, known: impl IntoIterator<Item = &'a RewriteRule>) -> RewriteRule {
        let same = known.into_iter().find(|it| it.pattern.as_str() == self.re);
        RewriteRule {
            action: match self.action {
                RewriteAction::All => shard_engine::RewriteAction::All,
                RewriteAction::Publish => shard_engine::RewriteAction::Publish,
                RewriteAction::Subscribe => shard_engine::RewriteAction::Subscribe,
            },
            source: TopicFilter::try_from(self.source_topic.as_str()).expect(CHECKED),
            pattern: same.map_or_else(
                || Regex::new(&self.re).expect(CHECKED),
                |it| it.pattern.clone(),
            ),
            destination: self.dest_topic.as_str().into(),
        }
    }
}

fn strategy(strategy: SharedStrategy) -> Strategy {
    match strategy {
        SharedStrategy::HashClientId => Strategy::HashClientId,
        SharedStrategy::HashTopic => Strategy::HashTopic,
        SharedStrategy::LeastInflight => Strategy::LeastInflight,
        SharedStrategy::Local => Strategy::Local,
        SharedStrategy::Random => Strategy::Random,
        SharedStrategy::RoundRobin => Strategy::RoundRobin,
        SharedStrategy::Sticky => Strategy::Sticky,
    }
}

/// Converts a validated QoS level.
fn qos(level: u8) -> Qos {
    match level {
        0 => Qos::AtMostOnce,
        1 => Qos::AtLeastOnce,
        _ => Qos::ExactlyOnce,
    }
}

/// A limit for which zero also means unlimited.
fn count(limit: Limit<u32>) -> Option<u32> {
    limit.finite().filter(|count| *count > 0)
}

/// Whole seconds; 136 years and more are no limit.
fn seconds(limit: Limit<Interval>) -> Option<u32> {
    let Interval(interval) = limit.finite()?;
    let rounded = interval.as_secs() + u64::from(interval.subsec_nanos() > 0);
    u32::try_from(rounded)
        .ok()
        .filter(|seconds| *seconds < u32::MAX)
}

fn percent(multiple: f64) -> u32 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "from 1.0 to 10.0"
    )]
    let percent = (multiple * 100.0).round() as u32;
    percent
}

fn u32_or_max(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
