//! Builds the ACL sources from the configuration and the files that it names.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use broker_access::{
    AclRule, Actions, BackendQuery, Condition, Effect, Pattern, Purpose, QueryTemplate, RuleSet,
    Source, rules_of_file,
};
use broker_backends::Backends;
use broker_config::value::{Permission, SourceType};
use broker_config::{AuthorizationCacheConfig, Config};
use tracing::info;

use super::backends::{BackendBuilder, Database};
use super::{file_errors, read};

/// The enabled ACL sources, in order.
pub(super) fn sources(config: &Config, backends: &mut Backends) -> anyhow::Result<Vec<Source>> {
    let mut all = Vec::new();
    // Consecutive files share one index, so that they cost one lookup.
    let mut rules: Option<Vec<AclRule>> = None;
    let sources = config.authorization.sources.iter().enumerate();
    for (index, source) in sources.filter(|(_, source)| source.enable) {
        let path = format!("authorization.sources[{index}]");
        let mut builder = BackendBuilder {
            path: &path,
            questions: &source.questions,
            purpose: Purpose::Authorization,
            backends,
        };
        let mut database = |kind| {
            // ACL queries need no hash settings.
            builder.database(kind, &source.database, None)
        };
        let mut query = match source.r#type {
            SourceType::File => {
                let (file, more) = (&source.path, read_rules(config, index)?);
                let count = more.len();
                info!(code = "rules_read", file, rules = count, "ACL rules loaded");
                rules.get_or_insert_default().extend(more);
                continue;
            }
            SourceType::BuiltInDatabase => {
                all.extend(rules.take().map(RuleSet::new).map(Source::Rules));
                all.push(Source::Dynamic);
                continue;
            }
            SourceType::MongoDb => builder.mongodb(&source.database, None)?,
            SourceType::MySql => database(Database::MySql)?,
            SourceType::PostgreSql => database(Database::PostgreSql)?,
            SourceType::Redis => database(Database::Redis)?,
            SourceType::Http => builder.http(&source.http)?,
            SourceType::Ldap => builder.ldap(&source.ldap)?,
        };
        all.extend(rules.take().map(RuleSet::new).map(Source::Rules));
        let mut config_text = format!("{source:?}").into();
        if query.template.uses_mountpoint() {
            let QueryTemplate::Http(request) = &mut query.template else {
                bail!("`{path}`: only an HTTP request can have `${{mountpoint}}`");
            };
            let mountpoints = mountpoints(config);
            config_text = format!("{source:?} {mountpoints:?}").into();
            request.set_mountpoints(mountpoints);
        }
        all.push(Source::Backend(BackendQuery {
            config_text,
            ..query
        }));
    }
    let authorization = &config.authorization;
    if authorization.sources.is_empty() && authorization.no_match == Permission::Deny {
        // A policy without any source allows everything.
        rules = Some(Vec::new());
    }
    all.extend(rules.map(RuleSet::new).map(Source::Rules));
    Ok(all)
}

/// Whether there are ACL sources, all are disabled, and `no_match` does not allow in their place.
pub(super) fn are_disabled(config: &Config) -> bool {
    let sources = &config.authorization.sources;
    config.authorization.no_match != Permission::Allow
        && !sources.is_empty()
        && sources.iter().all(|source| !source.enable)
}

/// The mount points by listener, if there is a source that may send them.
pub(super) fn mountpoints(config: &Config) -> BTreeMap<String, String> {
    let mut sources = config.authorization.sources.iter();
    let has_http = sources.any(|source| source.r#type == SourceType::Http);
    let listeners = config.listeners.0.iter();
    listeners
        .filter(|it| has_http && !it.config.mountpoint.is_empty())
        .map(|it| (it.to_string(), it.config.mountpoint.clone()))
        .collect()
}

/// A rule that matches the topics whose results are never cached.
pub(super) fn acl_cache_excludes(
    cache: &AuthorizationCacheConfig,
) -> anyhow::Result<Option<Arc<AclRule>>> {
    let filters = &cache.excludes.0;
    if filters.is_empty() {
        return Ok(None);
    }
    let topics = filters.iter().map(|filter| Pattern::parse(filter));
    let topics = topics.collect::<Result<_, _>>();
    Ok(Some(Arc::new(AclRule {
        effect: Effect::Deny,
        conditions: Vec::new(),
        actions: Actions::ALL,
        topics: topics
            .map_err(|error| anyhow!("`authorization.cache.excludes`: a filter {error}"))?,
        origin: None,
    })))
}

/// The rules in the file of a source.
pub(super) fn read_rules(config: &Config, source: usize) -> anyhow::Result<Vec<AclRule>> {
    let entry = &config.authorization.sources[source];
    let (key, file, rules) = if entry.path.is_empty() {
        let key = format!("authorization.sources[{source}].rules");
        let rules = rules_of_file(&key, &entry.rules);
        (key, "inline", rules)
    } else {
        let key = format!("authorization.sources[{source}].path");
        let rules = rules_of_file(&entry.path, &read(&key, &entry.path)?);
        (key, entry.path.as_str(), rules)
    };
    let mut rules = rules.map_err(|errors| file_errors(&key, file, &errors))?;
    let conditions = rules.iter_mut().flat_map(|rule| &mut rule.conditions);
    expand_zones(config, conditions).with_context(|| format!("`{key}`"))?;
    Ok(rules)
}

/// Replaces `zone:<name>` in the conditions by the zone's listeners, and checks that all zones exist.
pub(super) fn expand_zones<'a>(
    config: &Config,
    conditions: impl Iterator<Item = &'a mut Condition>,
) -> anyhow::Result<()> {
    let check = |zone: &str| {
        if !config.zones.0.contains_key(zone) {
            bail!("a rule refers to the zone {zone}, which is not defined in `zones`");
        }
        Ok(())
    };
    for condition in conditions {
        condition.zones().try_for_each(check)?;
        let Some(names) = condition.listeners_mut() else {
            continue;
        };
        for name in core::mem::take(names) {
            let Some(zone) = name.strip_prefix("zone:") else {
                names.insert(name);
                continue;
            };
            check(zone)?;
            let all = config.listeners.0.iter();
            let in_zone = all.filter(|listener| listener.config.zone == zone);
            names.extend(in_zone.map(|listener| listener.to_string().into()));
        }
    }
    Ok(())
}
