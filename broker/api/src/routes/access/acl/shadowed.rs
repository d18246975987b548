//! The ACL rules that an earlier rule overrides.

use axum::Json;
use broker_access::{AclRule, DynamicRule, RuleScope, Shadowed, shadowed_rules};
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{find, scope};
use crate::request::{Parameters, Problem, run_blocking};

/// The results in a response. Further ones are left out.
const RESULTS_MAX: usize = 1000;

/// Selects a list of the built-in database instead of the files.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ListQuery {
    /// A list of the built-in database instead of the files: `clients`, `users` or `all`
    kind: Option<String>,
    /// The client or the user of that list
    name: Option<String>,
}

/// A topic of an ACL rule about which an earlier rule decides
#[derive(Serialize, ToSchema)]
pub(crate) struct ShadowedRule {
    rule: RuleLocation,
    /// Missing if the rule has no topics
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    by: RuleLocation,
    /// Whether it is a deny rule that still matches wider subscriptions, or clients that lack a placeholder's value
    still_matches: bool,
}

/// Where an ACL rule is
#[derive(Serialize, ToSchema)]
struct RuleLocation {
    /// The file, or the configuration key of inline rules. Missing in the built-in database
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<String>,
    /// The line, or the position in a list of the built-in database, from 1
    line: usize,
}

declare!(list_shadowed_rules: access = Viewer, scope = AccessControl, cluster = Local);
/// List the ACL rules that an earlier rule overrides
///
/// By default it examines the enabled sources of the type `file`. The first 10,000 topics of a list are compared with its first 256.
#[utoipa::path(get, path = "/authorization/shadowed_rules", tag = "Access", params(ListQuery), responses((status = 200, body = [ShadowedRule])))]
pub(crate) async fn list_shadowed_rules(
    broker: BrokerHandle,
    Parameters(query): Parameters<ListQuery>,
) -> Result<Json<Vec<ShadowedRule>>, Problem> {
    let Some(kind) = query.kind else {
        let policy = broker.access_chain().await.policy;
        return run_blocking(move || Ok(examine(policy.rule_lists()))).await;
    };
    let (scope, name) = if kind == "all" {
        (RuleScope::All, String::new())
    } else {
        (scope(&kind)?, query.name.unwrap_or_default())
    };
    let stored = find(&broker, scope, &name).await?;
    run_blocking(move || {
        let rules: Vec<_> = stored.iter().map(as_rule).collect();
        Ok(examine([rules.as_slice()].into_iter()))
    })
    .await
}

fn as_rule(rule: &DynamicRule) -> AclRule {
    AclRule {
        effect: rule.effect,
        conditions: rule.conditions.to_vec(),
        actions: rule.actions,
        topics: vec![rule.topic.clone()],
        origin: None,
    }
}

fn examine<'a>(lists: impl Iterator<Item = &'a [AclRule]>) -> Json<Vec<ShadowedRule>> {
    let found = lists.flat_map(|rules| shadowed_rules(rules).map(move |it| describe(rules, it)));
    Json(found.take(RESULTS_MAX).collect())
}

fn describe(rules: &[AclRule], found: Shadowed<'_>) -> ShadowedRule {
    let location = |index: usize| {
        let origin = rules[index].origin.as_deref();
        RuleLocation {
            file: origin.map(|it| it.file.to_string()),
            line: origin.map_or(index + 1, |it| it.line),
        }
    };
    ShadowedRule {
        rule: location(found.rule),
        topic: found.topic.map(ToString::to_string),
        by: location(found.by),
        still_matches: found.still_matches,
    }
}
