//! The whole configuration.

use std::collections::BTreeMap;
use std::path::Path;

use crate::access_lists::AccessLists;
use crate::decoder::Decoder;
use crate::field::{Section, section};
use crate::node::Node;
use crate::secrets::pasted_masks;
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
use crate::unset::Unset;
use crate::{
    Changes, Effective, FileSnapshot, Finding, Key, LoadError, Origin, Override, TypedDocuments,
    check, environment, tls, warnings,
};

section! {
    /// The whole configuration.
    pub struct Config {
        /// Node identity and resources.
        node: NodeConfig; of Node,
        /// MQTT listeners.
        listeners: ListenersConfig,
        /// Protocols other than MQTT.
        gateway: GatewaysConfig,
        /// The authenticator chain.
        authentication: Vec<AuthenticationConfig>,
        /// Settings shared by all authenticators.
        authentication_settings: AuthenticationSettingsConfig,
        /// ACL sources and policy.
        authorization: AuthorizationConfig,
        /// The ban file.
        banned: BannedConfig,
        /// Flapping detection.
        flapping_detect: FlappingDetectConfig,
        /// Overload protection.
        overload_protection: OverloadProtectionConfig,
        /// Tenant isolation and quotas.
        tenants: TenantsConfig,
        /// Protocol limits and defaults.
        mqtt: MqttConfig,
        /// Overrides for groups of listeners.
        zones: ZonesConfig,
        /// Retained messages.
        retainer: RetainerConfig,
        /// Messages published later.
        delayed: DelayedConfig,
        /// Stored messages that every reader can replay.
        streams: StreamsConfig,
        /// Stored messages that go to one consumer each.
        mq: QueuesConfig,
        /// Persistence.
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
        connectors: TypedDocuments,
        /// Writes the output of rules through a connector.
        actions: TypedDocuments,
        /// Reads messages for rules through a connector.
        sources: TypedDocuments,
        /// WebAssembly plugins.
        plugins: PluginsConfig,
        /// gRPC hook servers.
        exhook: ExhookConfig,
        /// Clustering.
        cluster: ClusterConfig; of Node,
        /// Alarm thresholds.
        alarms: AlarmsConfig,
        /// Slow subscriber tracking.
        slow_subs: SlowSubsConfig,
        /// The log.
        log: LogConfig,
        /// The REST API.
        api: ApiConfig,
        /// The web dashboard and its users.
        dashboard: DashboardConfig,
        /// Metrics for Prometheus.
        prometheus: PrometheusConfig,
        /// `StatsD` export.
        statsd: StatsdConfig,
        /// `OpenTelemetry` export.
        opentelemetry: OpentelemetryConfig,
        /// How the broker stops.
        shutdown: ShutdownConfig,
    }
}

/// An example configuration file, with every setting commented out.
pub const EXAMPLE: &str = include_str!("../skein.conf");

/// The file in `node.data_dir` with the local API key, which is generated at each start.
pub const API_KEY_FILE: &str = "api.key";

/// The file in `node.data_dir` with the running broker's API URL, which may differ from the
/// configured one.
pub const API_ADDRESS_FILE: &str = "api.address";

/// A validated configuration, with the origin of each value.
#[derive(Clone, Debug, PartialEq)]
pub struct Loaded {
    /// The typed configuration.
    pub config: Config,
    /// Every effective value, in the order of the reference.
    pub values: Vec<Effective>,
    /// The parsed file.
    pub written: FileSnapshot,
    /// The authenticators and ACL sources as they were written.
    pub access_lists: AccessLists,
    /// The values of the file that run-time changes override.
    pub overrides: Vec<Override>,
    /// Valid values that may be mistakes.
    pub warnings: Vec<Finding>,
    /// The warnings about masks in place of secrets. They are always mistakes, but do not prevent a start.
    pub masks: Vec<Finding>,
}

/// Reads the built-in defaults, then `file` over them, then the variables of `environment` over both.
///
/// # Errors
///
/// Lists all errors, except that a syntax error hides the others in its file.
pub fn load(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Loaded, LoadError> {
    load_changed(file, &Changes::default(), environment)
}

/// Like [`load`], with the run-time changes stored in `node.data_dir`.
///
/// # Errors
///
/// As [`load`].
pub fn load_effective(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Loaded, LoadError> {
    let environment: BTreeMap<String, String> = environment.into_iter().collect();
    let stored = |it: &Config| Changes::read(&it.node.data_dir).map(Option::unwrap_or_default);
    let loaded = match load(file, environment.clone()) {
        Ok(loaded) => loaded,
        // The changes may complete a section, such as a listener whose address is in the environment.
        Err(error) => {
            let changes = load_lenient(file, environment.clone()).and_then(|it| stored(&it).ok());
            let completed = changes.and_then(|it| load_changed(file, &it, environment).ok());
            return completed.ok_or(error);
        }
    };
    let changes = stored(&loaded.config)?;
    if changes.0.is_empty() {
        return Ok(loaded);
    }
    load_snapshot(&loaded.written, &changes, environment)
}

/// Like [`load`], with `changes` applied over the file and under the environment.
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
    let written = FileSnapshot::read(file, &environment);
    read_and_validate(written, changes, &environment)
}

/// Like [`load_changed`], from a snapshot of the file.
///
/// # Errors
///
/// As [`load`].
pub fn load_snapshot(
    written: &FileSnapshot,
    changes: &Changes,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Loaded, LoadError> {
    let environment = environment.into_iter().collect();
    read_and_validate(Ok(written.clone()), changes, &environment)
}

/// Loads a configuration with defaults in place of invalid values, which is enough to locate a
/// running broker. `None` if the file cannot be parsed, or `node.data_dir` needs a variable that is not set.
#[must_use]
pub fn load_lenient(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Option<Config> {
    let (loaded, ..) = read_lenient(file, &environment.into_iter().collect())?;
    Some(loaded.config)
}

/// Like [`load_effective`], for a shell that lacks variables of the broker, such as its secrets. Also returns the
/// keys that need those. Their values are meaningless, and the checks between keys are skipped.
///
/// # Errors
///
/// As [`load`], for the other keys.
pub fn load_partial(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<(Loaded, Vec<String>), LoadError> {
    let environment: BTreeMap<_, _> = environment.into_iter().collect();
    let error = match load_effective(file, environment.clone()) {
        Ok(loaded) => return Ok((loaded, Vec::new())),
        Err(error) => error,
    };
    let read = read_lenient(file, &environment).filter(|(_, unset, _)| !unset.keys.is_empty());
    let (loaded, unset, mut findings) = read.ok_or(error)?;
    findings.retain(|finding| !unset.origins.contains(&finding.origin));
    if findings.is_empty() {
        Ok((loaded, unset.keys))
    } else {
        Err(LoadError { findings })
    }
}

/// Reads all layers despite invalid values and unset variables.
fn read_lenient(
    file: Option<&Path>,
    environment: &BTreeMap<String, String>,
) -> Option<(Loaded, Unset, Vec<Finding>)> {
    let (written, unset) = Unset::read(file, environment)?;
    let (loaded, _) = read_all(Ok(written), &Changes::default(), environment);
    let data_dir = &loaded.config.node.data_dir;
    if Unset::is_in(data_dir) {
        return None;
    }
    let changes = Changes::read(data_dir).ok().flatten().unwrap_or_default();
    let (loaded, findings) = read_all(Ok(loaded.written), &changes, environment);
    Some((loaded, unset, findings))
}

fn read_and_validate(
    written: Result<FileSnapshot, Vec<Finding>>,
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

/// Merges and decodes all layers, and collects their errors.
fn read_all(
    written: Result<FileSnapshot, Vec<Finding>>,
    changes: &Changes,
    environment: &BTreeMap<String, String>,
) -> (Loaded, Vec<Finding>) {
    let (written, mut findings) = match written {
        Ok(written) => (written, Vec::new()),
        Err(findings) => (FileSnapshot::default(), findings),
    };
    let mut tree = built_in();
    findings.extend(apply_layers(&mut tree, &written, changes, environment));
    let masks = pasted_masks(&tree, "");
    ZonesConfig::inherit_globals(&mut tree);
    tls::imply_switches(&mut tree);
    let access_lists = AccessLists::of(&tree);
    let mut decoder = Decoder::new(keys);
    let fields = decoder.fields(Some(tree));
    let mut config = Config::read(fields, &mut decoder);
    config.gather_listeners();
    findings.append(&mut decoder.findings);
    decoder.warnings.extend(warnings::of_documents(&config));
    let values = decoder.values;
    decoder.warnings.extend(check::warnings(&config, &values));
    decoder.warnings.extend(masks.iter().cloned());
    let loaded = Loaded {
        masks,
        overrides: changes.overrides(&written, &config.node.data_dir),
        warnings: decoder.warnings,
        config,
        values,
        written,
        access_lists,
    };
    (loaded, findings)
}

/// The file, the changes and the environment as one JSON object: as they were written, and with their secrets.
#[must_use]
pub fn written_values(
    written: &FileSnapshot,
    changes: &Changes,
    environment: impl IntoIterator<Item = (String, String)>,
) -> serde_json::Value {
    let mut tree = built_in();
    // Loading has reported any errors.
    apply_layers(
        &mut tree,
        written,
        changes,
        &environment.into_iter().collect(),
    );
    tls::imply_switches(&mut tree);
    crate::json::json(tree)
}

/// Merges the file, the changes and the environment into `tree`, in that order. Returns their errors.
pub(crate) fn apply_layers(
    tree: &mut Node,
    written: &FileSnapshot,
    changes: &Changes,
    environment: &BTreeMap<String, String>,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(file) = written.0.clone() {
        tree.merge(file);
    }
    changes.remove_replaced(tree);
    for layer in [changes.tree(), environment::overrides(environment)] {
        match layer {
            Ok(layer) => tree.merge(layer),
            Err(more) => findings.extend(more),
        }
    }
    findings
}

/// All declared keys, in the order of the reference.
#[must_use]
pub fn keys() -> Vec<Key> {
    let mut keys = Vec::new();
    Config::keys("", &mut keys);
    keys
}

/// The base layer, which defines the listener `tcp:default`.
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
