//! `/flows`: the rules that the dashboard draws as one flow. They share `metadata.flow.id`.

use std::collections::BTreeMap;

use axum::{Extension, Json};
use broker_integration::{Catalog, Integration, ManagedRule};
use serde_json::{Value, json};

use super::{SECTION, SqlRule, SqlRuleRequest};
use crate::request::{Body, PathParams, Problem};
use crate::routes::documents::Documents;

/// A field of a rule's `metadata.flow`.
fn field<'a>(rule: &'a ManagedRule, name: &str) -> Option<&'a Value> {
    rule.definition.metadata.get("flow")?.get(name)
}

/// A rule that names no flow is one by itself.
fn flow_of(rule: &ManagedRule) -> &str {
    let named = field(rule, "id").and_then(Value::as_str);
    named.unwrap_or(&rule.id)
}

fn rules_of<'a>(catalog: &'a Catalog, flow: &'a str) -> impl Iterator<Item = &'a ManagedRule> {
    let rules = catalog.rules.values().map(|it| &**it);
    rules.filter(move |it| flow_of(it) == flow)
}

fn views(integration: &Integration, flow: &str) -> Json<Vec<SqlRule>> {
    let catalog = integration.catalog();
    let rules = rules_of(&catalog, flow);
    Json(rules.map(|it| SqlRule::new(it, &catalog)).collect())
}

/// If a rule that is being deleted holds the saved versions of its flow: another of its rules, with them.
pub(super) fn heir_of(deleted: &ManagedRule, catalog: &Catalog) -> Option<(String, Value)> {
    let versions = field(deleted, "versions")?;
    let flow = flow_of(deleted);
    let heir = rules_of(catalog, flow).find(|it| it.id != deleted.id)?;
    let mut document = json!(heir.definition);
    let route = field(heir, "route").cloned().unwrap_or(json!(0));
    document["metadata"]["flow"] = json!({"id": flow, "route": route, "versions": versions});
    Some((heir.id.to_string(), document))
}

declare!(show_flow: access = Viewer, scope = DataIntegration, cluster = Local, live_fields = &["warnings"]);
/// List the rules of a flow
///
/// These are the rules whose `metadata.flow.id`, or else whose own ID, is `id`. There are none if the flow does not exist.
#[utoipa::path(get, path = "/flows/{id}", tag = "Rules", params(("id" = String, Path, description = "The flow's ID")), responses((status = 200, body = Vec<SqlRule>)))]
pub(crate) async fn show_flow(
    Extension(integration): Extension<Integration>,
    PathParams(id): PathParams,
) -> Json<Vec<SqlRule>> {
    views(&integration, &id)
}

declare!(replace_flow: access = Administrator, scope = DataIntegration, cluster = Local);
/// Replace the rules of a flow, all or none
///
/// Each rule needs an `id`. One that exists keeps its metrics, and the fields that are left out. The flow's other rules are deleted.
#[utoipa::path(put, path = "/flows/{id}", tag = "Rules", params(("id" = String, Path, description = "The flow's ID")), request_body = Vec<SqlRuleRequest>, responses((status = 200, body = Vec<SqlRule>)))]
pub(crate) async fn replace_flow(
    documents: Documents,
    PathParams(id): PathParams,
    Body(rules): Body<Vec<SqlRuleRequest>>,
) -> Result<Json<Vec<SqlRule>>, Problem> {
    let integration = &documents.integration;
    let _editing = integration.edit().await;
    let catalog = integration.catalog();
    let mut changes = BTreeMap::new();
    for mut rule in rules {
        let name = rule.id.take().filter(|it| !changes.contains_key(it));
        let name = name.ok_or_else(|| Problem::bad_request("`id`: each rule needs its own"))?;
        let former = catalog.rules.get(name.as_str());
        if former.is_some_and(|it| flow_of(it) != id) {
            let message = format!("the rule `{name}` exists already");
            return Err(Problem::bad_request(message));
        }
        let mut document = rule.apply_to(former.map(|it| &it.definition));
        let flow = &mut document["metadata"]["flow"];
        if !flow.is_object() {
            *flow = json!({});
        }
        flow["id"] = json!(id);
        changes.insert(name, document);
    }
    for former in rules_of(&catalog, &id) {
        changes.entry(former.id.to_string()).or_insert(Value::Null);
    }
    if !changes.is_empty() {
        documents.put_all(SECTION, changes).await?;
    }
    Ok(views(integration, &id))
}
