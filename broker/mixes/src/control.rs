//! Stands in for the control plane, which is not counted: it reads the workload's configuration, and admits clients.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, ensure};
use broker_access::{
    AttributeRules, AuthRequest, Effect, Policy, PolicySettings, Progress, Source, rules_of_file,
};
use broker_config::{Config, Document, read_text};
use shard_engine::{
    Credentials, Grant, RuleAction, RuleCounters, RuleEntry, RuleMode, RuleOptions, RuleSet,
    Settings, TenantTable,
};
use shard_rules::{Republish, RepublishSettings, Rule};
use wire_message::Instant;

use crate::mix::{Configuration, Mix};

/// The configuration of all nodes.
pub(crate) struct Control {
    pub(crate) config: Config,
    attributes: AttributeRules,
    policy: Arc<Policy>,
    pub(crate) rules: Arc<RuleSet>,
    shards: u16,
}

impl Control {
    /// Reads `skein.conf` and its ACL, and keeps what `mix` has of them.
    pub(crate) fn load(folder: &Path, mix: Mix) -> Result<Self> {
        let mut config = broker_config::load(Some(&folder.join("skein.conf")), [])?.config;
        if !mix.has(Configuration::Tenants) {
            config.tenants = broker_config::load(None, [])?.config.tenants;
        }
        let mut attributes = AttributeRules::default();
        for attribute in &config.mqtt.client_attrs_init {
            attributes.add(&attribute.set_as_attr, &attribute.expression)?;
        }
        attributes.set_tenant(&config.tenants.attribute);
        let (_, shards) = mix.layout.size();
        let rules = config.rule_engine.rules.0.iter();
        let rules = rules.filter(|_| mix.has(Configuration::Rules));
        let rules = rules.map(|(id, it)| rule(id, it, shards).with_context(|| it.path.clone()));
        let rules = RuleSet::new(rules.collect::<Result<_>>()?, RuleOptions::default());
        Ok(Self {
            policy: Arc::new(policy(&config, folder)?),
            rules: Arc::new(rules),
            config,
            attributes,
            shards,
        })
    }

    /// The settings of a new node.
    pub(crate) fn settings(&self) -> Settings {
        let tenants = &self.config.tenants;
        let table = |_| Arc::new(TenantTable::new(tenants.settings()));
        Settings {
            access: Arc::<Policy>::clone(&self.policy),
            rules: Arc::clone(&self.rules),
            tenants: tenants.isolated_by().map(table),
            ..self.config.settings(self.shards)
        }
    }

    /// Accepts any password, and gives the client its attributes and a connection of its tenant.
    pub(crate) fn admit(
        &self,
        credentials: &Credentials,
        tenants: Option<&TenantTable>,
        now: Instant,
    ) -> Result<Grant> {
        let request = AuthRequest {
            client: credentials.client.as_str(),
            username: credentials.username.as_deref(),
            ..AuthRequest::anonymous()
        };
        let mut grant = Grant {
            is_user: true,
            ..Grant::default()
        };
        let attributes = &self.attributes;
        grant.attributes = attributes.verified(&request, &Progress::default(), &grant);
        if let Some(tenants) = tenants {
            let name = grant.attributes.find(attributes.tenant());
            let tenant = name.and_then(|name| tenants.find_or_add(name));
            let permit = tenant.context("a client has no tenant")?.admit(now);
            let permit = permit.map_err(|why| anyhow!("a tenant refuses a client: {why:?}"))?;
            grant.tenant = Some(Arc::new(permit));
        }
        Ok(grant)
    }
}

/// The policy of a broker that asks for passwords, and whose ACL sources are files.
fn policy(config: &Config, folder: &Path) -> Result<Policy> {
    let mut rules = Vec::new();
    for source in &config.authorization.sources {
        let text = read_text(folder.join(&source.path))?;
        let parsed = rules_of_file(&source.path, &text);
        rules.extend(parsed.map_err(|errors| anyhow!("{}: {errors:?}", source.path))?);
    }
    Ok(Policy::new(PolicySettings {
        authenticated: true,
        has_attributes: true,
        sources: vec![Source::Rules(broker_access::RuleSet::new(rules))],
        no_match: Effect::Deny,
        ..PolicySettings::default()
    }))
}

/// Compiles a rule whose actions republish. Any other needs the control plane.
fn rule(id: &str, document: &Document, shards: u16) -> Result<RuleEntry> {
    let sql = document.value["sql"].as_str().context("it has no `sql`")?;
    let mut actions = Vec::new();
    for action in document.value["actions"].as_array().into_iter().flatten() {
        ensure!(
            action["function"] == "republish",
            "only `republish` is supported"
        );
        let argument = |name: &str, default: &str| match action["args"].get(name) {
            Some(value) => value.as_str().map_or_else(|| value.to_string(), Into::into),
            None => default.to_owned(),
        };
        let defaults = RepublishSettings::default();
        let settings = RepublishSettings {
            topic: &argument("topic", defaults.topic),
            qos: &argument("qos", defaults.qos),
            retain: &argument("retain", defaults.retain),
            payload: &argument("payload", defaults.payload),
            ..defaults
        };
        actions.push(RuleAction::Republish {
            republish: Arc::new(Republish::compile(&settings)?),
            is_direct: false,
        });
    }
    Ok(RuleEntry {
        id: id.into(),
        rule: Arc::new(Rule::compile(id, sql)?),
        mode: RuleMode::Inline(actions.into()),
        counters: Arc::new(RuleCounters::new(shards.into())),
        dead_letters: None,
    })
}
