//! The whole configuration.

use std::collections::BTreeMap;
use std::path::Path;

use crate::access_lists::AccessLists;
use crate::field::{Section, section};
use crate::node::Node;
use crate::reading::Reading;
use crate::section::{
    AlarmsConfig, ApiConfig, AuthenticationConfig, AuthenticationSettingsConfig,
    AuthorizationConfig, AutoSubscribeConfig, BannedConfig, BrokerConfig, ClusterConfig,
    DelayedConfig, FlappingDetectConfig, GatewaysConfig, ListenersConfig, LogConfig, MqttConfig,
    NodeConfig, OpentelemetryConfig, OverloadProtectionConfig, RetainerConfig, RewriteConfig,
    ShutdownConfig, SlowSubsConfig, StatsdConfig, StoreConfig, SysTopicsConfig, TenantsConfig,
    ZonesConfig,
};
use crate::section::{DashboardConfig, PrometheusConfig, QueuesConfig, StreamsConfig};
use crate::section::{ExhookConfig, PluginsConfig, RuleEngineConfig, SchemaRegistryConfig};
use crate::{
    CHANGES_FILE, Changes, Effective, Finding, Key, LoadError, Origin, TypedDocuments, Written,
    check, environment, read,
};

section! {
    /// The whole configuration.
    pub struct Config {
        /// This process.
        node: NodeConfig,
        /// Where clients connect.
        listeners: ListenersConfig,
        /// Protocols other than MQTT.
        gateway: GatewaysConfig,
        /// How clients prove who they are.
        authentication: Vec<AuthenticationConfig>,
        /// What holds for all authentication.
        authentication_settings: AuthenticationSettingsConfig,
        /// What clients may do.
        authorization: AuthorizationConfig,
        /// Who may not connect.
        banned: BannedConfig,
        /// Clients that come and go too often.
        flapping_detect: FlappingDetectConfig,
        /// Shards that can't keep up.
        overload_protection: OverloadProtectionConfig,
        /// Limits that clients share.
        tenants: TenantsConfig,
        /// Protocol limits and defaults.
        mqtt: MqttConfig,
        /// Other limits for clients of some listeners.
        zones: ZonesConfig,
        /// Retained messages.
        retainer: RetainerConfig,
        /// Messages published later.
        delayed: DelayedConfig,
        /// Stored messages that every reader can replay.
        streams: StreamsConfig,
        /// Stored messages that go to one consumer each.
        mq: QueuesConfig,
        /// What outlasts the process.
        store: StoreConfig,
        /// Subscriptions that every client gets.
        auto_subscribe: AutoSubscribeConfig,
        /// Topic rewriting: 30 rules at the most, the last one that matches wins.
        rewrite: Vec<RewriteConfig>,
        /// What the broker publishes about itself.
        sys_topics: SysTopicsConfig,
        /// Routing.
        broker: BrokerConfig,
        /// SQL rules over messages and events.
        rule_engine: RuleEngineConfig,
        /// Payload schemas for rules.
        schema_registry: SchemaRegistryConfig,
        /// A connection to an external system, which actions and sources use.
        connectors: TypedDocuments => AtRunTime,
        /// Writes the output of rules through a connector.
        actions: TypedDocuments => AtRunTime,
        /// Reads messages for rules through a connector.
        sources: TypedDocuments => AtRunTime,
        /// WebAssembly plugins.
        plugins: PluginsConfig,
        /// gRPC hook servers.
        exhook: ExhookConfig,
        /// Several machines as one broker.
        cluster: ClusterConfig,
        /// From when on something is the matter.
        alarms: AlarmsConfig,
        /// Subscribers that took long for a message.
        slow_subs: SlowSubsConfig,
        /// The log.
        log: LogConfig,
        /// The control endpoint.
        api: ApiConfig,
        /// The web dashboard and its users.
        dashboard: DashboardConfig,
        /// Metrics for Prometheus.
        prometheus: PrometheusConfig,
        /// Figures for a system that is told them.
        statsd: StatsdConfig,
        /// Figures and log records for a collector.
        opentelemetry: OpentelemetryConfig,
        /// How the broker stops.
        shutdown: ShutdownConfig,
    }
}

/// A file to begin with: everything in it is commented out.
pub const EXAMPLE: &str = include_str!("../skein.conf");

/// The file in `node.data_dir` with an API key that is made at each start, for whoever may read it.
pub const API_KEY_FILE: &str = "api.key";

/// The file beside it that says where the control endpoint of the running broker is, `http://127.0.0.1:18083`: the
/// configuration may have changed since the start.
pub const API_ADDRESS_FILE: &str = "api.address";

/// A configuration that can be used, and where each of its values came from.
#[derive(Clone, Debug, PartialEq)]
pub struct Loaded {
    /// What holds.
    pub config: Config,
    /// Every value in force, in the order of the reference.
    pub values: Vec<Effective>,
    /// What the file had to do with it.
    pub written: Written,
    /// The authenticators and ACL sources as they were written.
    pub access_lists: AccessLists,
}

/// Reads the built-in defaults, then `file` over them, then the variables of `environment` over both.
///
/// # Errors
///
/// Everything that is wrong, not just the first mistake; but a file that is no HOCON hides what
/// else is wrong with it.
pub fn load(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Loaded, LoadError> {
    load_changed(file, &Changes::default(), environment)
}

/// The same with the changes that are kept in `node.data_dir`, which they can't move.
///
/// # Errors
///
/// As [`load`].
pub fn load_in_force(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Loaded, LoadError> {
    let environment: BTreeMap<String, String> = environment.into_iter().collect();
    let loaded = load(file, environment.clone())?;
    let changes = read::changes(&Path::new(&loaded.config.node.data_dir).join(CHANGES_FILE))?;
    if changes.0.is_empty() {
        return Ok(loaded);
    }
    load_written(&loaded.written, &changes, environment)
}

/// The same with these changes over the file and below the environment.
///
/// # Errors
///
/// As [`load`].
pub fn load_changed(
    file: Option<&Path>,
    changes: &Changes,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Loaded, LoadError> {
    let environment = environment.into_iter().collect();
    let written = Written::read(file, &environment);
    compose(written, changes, &environment)
}

/// The same with what a file said earlier in its place.
///
/// # Errors
///
/// As [`load`].
pub fn load_written(
    written: &Written,
    changes: &Changes,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Loaded, LoadError> {
    let environment = environment.into_iter().collect();
    compose(Ok(written.clone()), changes, &environment)
}

/// What can be made of a configuration with mistakes, by defaults in their places: enough to find a broker that runs with
/// an earlier one. `None`: the file can't be read at all.
#[must_use]
pub fn load_roughly(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Option<Config> {
    let environment = environment.into_iter().collect();
    let written = Written::read(file, &environment).ok()?;
    let (loaded, _) = read_all(Ok(written), &Changes::default(), &environment);
    Some(loaded.config)
}

fn compose(
    written: Result<Written, Vec<Finding>>,
    changes: &Changes,
    environment: &BTreeMap<String, String>,
) -> Result<Loaded, LoadError> {
    let (loaded, mut findings) = read_all(written, changes, environment);
    if findings.is_empty() {
        findings = check::check(&loaded.config, &loaded.values);
    }
    if findings.is_empty() {
        Ok(loaded)
    } else {
        Err(LoadError { findings })
    }
}

/// Everything in one, and what was wrong with its parts.
fn read_all(
    written: Result<Written, Vec<Finding>>,
    changes: &Changes,
    environment: &BTreeMap<String, String>,
) -> (Loaded, Vec<Finding>) {
    let (written, mut findings) = match written {
        Ok(written) => (written, Vec::new()),
        Err(findings) => (Written::default(), findings),
    };
    let mut tree = built_in();
    if let Some(file) = written.0.clone() {
        tree.merge(file);
    }
    changes.remove_replaced(&mut tree);
    for layer in [changes.tree(), environment::overrides(environment)] {
        match layer {
            Ok(layer) => tree.merge(layer),
            Err(more) => findings.extend(more),
        }
    }
    ZonesConfig::complete(&mut tree);
    let access_lists = AccessLists::of(&tree);
    let mut reading = Reading::new(keys());
    let fields = reading.fields(Some(tree));
    let mut config = Config::read(fields, &mut reading);
    config.gather_listeners();
    findings.append(&mut reading.findings);
    let values = reading.values;
    let loaded = Loaded {
        config,
        values,
        written,
        access_lists,
    };
    (loaded, findings)
}

/// All declared keys, in the order of the reference.
#[must_use]
pub fn keys() -> Vec<Key> {
    let mut keys = Vec::new();
    Config::keys("", &mut keys);
    keys
}

/// What exists before anybody writes anything: the listener `default`.
fn built_in() -> Node {
    let empty = || Node::object(BTreeMap::new(), Origin::Default);
    ["default", "tcp", "listeners"]
        .iter()
        .fold(empty(), |below, name| {
            Node::object(
                BTreeMap::from([((*name).to_owned(), below)]),
                Origin::Default,
            )
        })
}
