//! Validation that spans several keys or goes beyond a range check.

mod access;
mod authorities;
mod operating;
mod transport;

use cluster_link::Release;
use regex::Regex;
use wire_message::{FilterRef, TopicRef};

use crate::tls::{API_CERTIFICATE, API_EXPOSED, is_api_exposed, is_written};
use crate::value::{Auto, Durability, ListenAddress, literal};
use crate::{Config, Effective, Finding, Origin, ZonesConfig};

/// Maximum automatic subscriptions; more would delay every CONNACK.
const AUTO_SUBSCRIBE_MAX: usize = 30;

/// Maximum rewrite rules; each is tried on every publish.
const REWRITE_MAX: usize = 30;

/// Maximum zones; connections and sessions store their zone in one byte.
const ZONES_MAX: usize = 255;

/// Maximum size of the server reference, which is sent in every redirect.
const REFERENCE_BYTES_MAX: usize = 1024;

/// Whether this is a host with a port.
#[must_use]
pub fn has_port(server: &str) -> bool {
    let parts = server.rsplit_once(':');
    parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

/// Runs all cross-key checks.
pub(crate) fn check(config: &Config, values: &[Effective]) -> Vec<Finding> {
    let mut findings = Findings {
        values,
        found: Vec::new(),
    };
    node_name(config, &mut findings);
    retainer(config, &mut findings);
    cluster(config, &mut findings);
    listeners(config, &mut findings);
    zones(&mut findings, config);
    tenants(config, &mut findings);
    priorities(config, &mut findings);
    auto_subscribe(config, &mut findings);
    rewrite(config, &mut findings);
    config.check_streams(|key, problem| findings.add(key, problem));
    access::check(config, &mut findings);
    authorities::check(config, &mut findings);
    operating::check(config, &mut findings);
    findings.found
}

/// The warnings about combinations of keys.
pub(crate) fn warnings(config: &Config, values: &[Effective]) -> Vec<Finding> {
    let mut findings = Findings {
        values,
        found: Vec::new(),
    };
    for listener in config.listening() {
        if listener.ignores_ticket_keyfile() {
            findings.add(
                &format!("{}.ticket_keyfile", listener.tls_path()),
                "is not used with `early_data`, because it could decrypt all recorded 0-RTT data; \
                 to resume on other nodes and after a restart, set `session_tickets = shared`, \
                 or accept the risk with `quic_options.early_data_with_key_file = true`",
            );
        }
    }
    if is_api_exposed(config) && !is_written(values, API_CERTIFICATE) {
        findings.add("api.bind", API_EXPOSED);
    }
    findings.found
}

struct Findings<'a> {
    values: &'a [Effective],
    found: Vec<Finding>,
}

impl Findings<'_> {
    /// Records an error at `path`. A missing value is attributed to the origin of a sibling.
    fn add(&mut self, path: &str, problem: &str) {
        let parent = path.rsplit_once('.').map_or("", |(parent, _)| parent);
        let origin = self
            .origin_of(path)
            .or_else(|| self.origin_of(parent))
            .unwrap_or(&Origin::Default);
        self.found
            .push(Finding::new(origin, format!("`{path}` {problem}")));
    }

    /// The origin of the first explicit value at or below `path`.
    fn origin_of(&self, path: &str) -> Option<&Origin> {
        let here = |value: &&Effective| {
            let rest = value.path.strip_prefix(path);
            value.origin != Origin::Default
                && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        };
        self.values.iter().find(here).map(|value| &value.origin)
    }
}

/// Checks that the node name is a valid topic level, because it appears in `$SYS` topics, and that gossip can carry it.
fn node_name(config: &Config, findings: &mut Findings<'_>) {
    let name = &config.node.name;
    if name.is_empty() || name.contains('/') || TopicRef::new(name).is_err() {
        findings.add("node.name", "must be a word without `/`, `+` and `#`");
    }
    let most = Release::NAME_BYTES_MAX;
    if name.len() > most && !config.cluster.key_file.is_empty() {
        findings.add(
            "node.name",
            &format!("must not be longer than {most} bytes in a cluster"),
        );
    }
}

/// Checks that Sparkplug certificates can be retained.
fn retainer(config: &Config, findings: &mut Findings<'_>) {
    if config.retainer.sparkplug_aware && !config.retainer.enable {
        findings.add(
            "retainer.sparkplug_aware",
            "requires `retainer.enable = true`",
        );
    }
}

/// Checks the cluster's key file, advertised address, server reference, TLS files and seeds.
fn cluster(config: &Config, findings: &mut Findings<'_>) {
    let cluster = &config.cluster;
    if cluster.key_file.is_empty() {
        let seeds = [&cluster.seeds, &cluster.seeds_srv].map(|seeds| seeds.0.is_empty());
        if seeds != [true; 2] || !cluster.seeds_file.is_empty() {
            let problem = "is required for a cluster; `skein cluster keygen` makes the file";
            findings.add("cluster.key_file", problem);
        }
        return;
    }
    if matches!(cluster.bind, crate::value::HostPort::Address(address) if address.ip().is_unspecified())
        && cluster.advertise.is_empty()
    {
        let problem =
            "must be an address that other nodes can reach, unless `cluster.advertise` is set";
        findings.add("cluster.bind", problem);
    }
    let reference = &cluster.server_reference;
    if reference.len() > REFERENCE_BYTES_MAX || reference.contains(char::is_control) {
        let problem = format!("must be a string of at most {REFERENCE_BYTES_MAX} bytes");
        findings.add("cluster.server_reference", &problem);
    }
    let tls = &cluster.tls;
    let files = [&tls.certfile, &tls.keyfile, &tls.cacertfile].map(String::is_empty);
    if files.contains(&true) && files.contains(&false) {
        let problem = "needs all of `certfile`, `keyfile` and `cacertfile`";
        findings.add("cluster.tls", problem);
    }
    if let Some(seed) = cluster.seeds.0.iter().find(|seed| !has_port(seed)) {
        let problem = format!("contains {}, which has no port", literal(seed));
        findings.add("cluster.seeds", &problem);
    }
}

/// The error for a durability that needs the disabled store.
const WITHOUT_STORE: &str = "requires `store.enabled = true`";

/// Whether the durability needs the store.
fn needs_store(durability: Auto<Durability>) -> bool {
    let durability = durability.chosen();
    durability.is_some_and(|durability| durability != Durability::Memory)
}

/// Checks that zones override only per-client settings.
fn zones(findings: &mut Findings<'_>, config: &Config) {
    if config.zones.0.len() > ZONES_MAX {
        findings.add("zones", &format!("has more than {ZONES_MAX} zones"));
    }
    let text = |path: &str| {
        let value = findings.values.iter().find(|value| value.path == path);
        value.map(|value| value.text.as_str())
    };
    let mut differing = Vec::new();
    for name in config.zones.0.keys() {
        for key in ZonesConfig::SHARED {
            let own = format!("zones.{}.mqtt.{key}", segment(name));
            let common = format!("mqtt.{key}");
            if text(&own) != text(&common) {
                differing.push((own, common));
            }
        }
    }
    for (name, zone) in &config.zones.0 {
        if zone.mqtt.client_attrs_init != config.mqtt.client_attrs_init {
            let own = format!("zones.{}.mqtt.client_attrs_init", segment(name));
            differing.push((own, "mqtt.client_attrs_init".to_owned()));
        }
        if !zone.limits.attribute.is_empty() {
            let own = format!("zones.{}.limits.attribute", segment(name));
            findings.add(
                &own,
                "is valid only in `tenants`; these limits apply to all clients of the zone",
            );
        }
        if !config.store.enabled && needs_store(zone.durability) {
            let own = format!("zones.{}.durability", segment(name));
            findings.add(&own, WITHOUT_STORE);
        }
    }
    for (own, common) in differing {
        let problem = format!("cannot be overridden in a zone; set `{common}`");
        findings.add(&own, &problem);
    }
}

fn tenants(config: &Config, findings: &mut Findings<'_>) {
    if config.tenants.isolated_by() == Some("") {
        findings.add("tenants.isolate", "requires `tenants.attribute`");
    }
    if config.tenants.isolated_by().is_none() {
        for key in config.tenants.storage_quota_keys() {
            findings.add(&format!("tenants.{key}"), "requires `tenants.isolate`");
        }
    }
    for (name, zone) in &config.zones.0 {
        let isolate = zone.limits.isolate.chosen().map(|_| "isolate");
        for key in zone.limits.storage_quota_keys().chain(isolate) {
            let own = format!("zones.{}.limits.{key}", segment(name));
            findings.add(&own, "is valid only in `tenants`");
        }
    }
}

fn listeners(config: &Config, findings: &mut Findings<'_>) {
    let mut taken = Vec::new();
    if config.api.enable {
        let address = ListenAddress::Internet(config.api.bind.0);
        taken.push(("api.bind".to_owned(), address, false));
        let tls = &config.api.ssl_options;
        if tls.certfile.is_empty() != tls.keyfile.is_empty() {
            findings.add("api.ssl_options", "needs both `certfile` and `keyfile`");
        }
    }
    for listener in &config.listeners.0 {
        let path = listener.path();
        transport::check(listener, findings);
        let over_udp = listener.kind.is_over_udp();
        let listener = &listener.config;
        if TopicRef::new(&listener.mountpoint).is_err() && !listener.mountpoint.is_empty() {
            findings.add(
                &format!("{path}.mountpoint"),
                "must be a topic prefix without `+` and `#`",
            );
        }
        let rules = &listener.access_rules.0;
        if rules.last().is_none_or(|rule| rule.network.is_some()) {
            let problem = "must end with `allow all` or `deny all`";
            findings.add(&format!("{path}.access_rules"), problem);
        }
        if listener.mqtt_versions.0.is_empty() {
            findings.add(
                &format!("{path}.mqtt_versions"),
                "must list at least one version",
            );
        }
        if !listener.zone.is_empty() && !config.zones.0.contains_key(&listener.zone) {
            let problem = format!(
                "refers to {}, which is not defined in `zones`",
                literal(&listener.zone)
            );
            findings.add(&format!("{path}.zone"), &problem);
        }
        if !listener.enable {
            continue;
        }
        if !config.store.enabled && needs_store(listener.durability) {
            findings.add(&format!("{path}.durability"), WITHOUT_STORE);
        }
        let bind = format!("{path}.bind");
        let same = taken
            .iter()
            .filter(|(_, other, udp)| *other == listener.bind && *udp == over_udp)
            .find(|(_, other, _)| !is_any_port(other));
        if let Some((other, address, _)) = same {
            findings.add(
                &bind,
                &format!("is {address}, which is already used by `{other}`"),
            );
        }
        taken.push((bind, listener.bind.clone(), over_udp));
    }
}

/// Whether the kernel chooses the port.
fn is_any_port(address: &ListenAddress) -> bool {
    address
        .internet()
        .is_some_and(|address| address.port() == 0)
}

fn priorities(config: &Config, findings: &mut Findings<'_>) {
    for topic in config.mqtt.mqueue_priorities.0.keys() {
        if TopicRef::new(topic).is_err() {
            let problem = format!(
                "contains {}, which is not a valid topic name",
                literal(topic)
            );
            findings.add("mqtt.mqueue_priorities", &problem);
        }
    }
}

fn auto_subscribe(config: &Config, findings: &mut Findings<'_>) {
    let topics = &config.auto_subscribe.topics;
    if topics.len() > AUTO_SUBSCRIBE_MAX {
        findings.add(
            "auto_subscribe.topics",
            &format!("has more than {AUTO_SUBSCRIBE_MAX} entries"),
        );
    }
    for (index, topic) in topics.iter().enumerate() {
        if FilterRef::new(&topic.topic).is_err() {
            let path = format!("auto_subscribe.topics[{index}].topic");
            findings.add(&path, "is required and must be a topic filter");
        }
    }
}

fn rewrite(config: &Config, findings: &mut Findings<'_>) {
    if config.rewrite.len() > REWRITE_MAX {
        findings.add("rewrite", &format!("has more than {REWRITE_MAX} entries"));
    }
    for (index, rule) in config.rewrite.iter().enumerate() {
        let path = |field: &str| format!("rewrite[{index}].{field}");
        if FilterRef::new(&rule.source_topic).is_err() {
            findings.add(
                &path("source_topic"),
                "is required and must be a topic filter",
            );
        }
        if rule.re.is_empty() {
            findings.add(&path("re"), "is required");
        } else if let Err(error) = Regex::new(&rule.re) {
            let reason = error
                .to_string()
                .lines()
                .last()
                .unwrap_or_default()
                .to_owned();
            findings.add(
                &path("re"),
                &format!("is not a valid regular expression: {reason}"),
            );
        }
        if rule.dest_topic.is_empty() {
            findings.add(&path("dest_topic"), "is required");
        }
    }
}

/// Formats a name as a key segment, quoting it if necessary.
pub(crate) fn segment(name: &str) -> String {
    if crate::value::plain(name) && !name.contains('.') {
        name.to_owned()
    } else {
        serde_json::Value::from(name).to_string()
    }
}
