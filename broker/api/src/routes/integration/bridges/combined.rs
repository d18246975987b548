//! `/bridges`: the read-only view in which EMQX shows an action or a source together with its connector.

use axum::Json;
use broker_connectors::Role;
use serde_json::Value;

use super::{Bridge, Request};
use crate::request::{PathParams, Problem};
use crate::routes::documents::Documents;

declare!(list_combined_bridges: access = Viewer, scope = DataIntegration, cluster = Gather(Status));
/// List the actions and sources, each merged with its connector's settings
///
/// The type `http` is called `webhook` here. Make changes through `/connectors`, `/actions` and `/sources`.
#[utoipa::path(get, path = "/bridges", tag = "Bridges", responses((status = 200, body = [Bridge])))]
pub(super) async fn list_combined_bridges(documents: Documents) -> Json<Vec<Bridge>> {
    let mut request = Request {
        role: Role::Connector,
        node: documents.context.broker.node().name,
        documents,
    };
    let (connectors, mut all) = (request.list(), Vec::<Bridge>::new());
    for (role, direction) in [(Role::Action, "egress"), (Role::Source, "ingress")] {
        request.role = role;
        for bridge in request.list() {
            let bridge = combine(bridge, direction, &connectors);
            match all
                .iter_mut()
                .find(|it| it.kind == bridge.kind && it.name == bridge.name)
            {
                Some(both) => both.settings.extend(bridge.settings),
                None => all.push(bridge),
            }
        }
    }
    Json(all)
}

declare!(show_combined_bridge: access = Viewer, scope = DataIntegration, cluster = Gather(Status));
/// Show an action or a source, merged with its connector's settings
#[utoipa::path(get, path = "/bridges/{id}", tag = "Bridges", params(("id" = String, Path, description = "`type:name`")), responses((status = 200, body = Bridge)))]
pub(super) async fn show_combined_bridge(
    documents: Documents,
    PathParams(id): PathParams,
) -> Result<Json<Bridge>, Problem> {
    let (kind, name) = id.split_once(':').unwrap_or_default();
    let Json(all) = list_combined_bridges(documents).await;
    let found = all
        .into_iter()
        .find(|it| it.kind == former_kind(kind) && it.name == name);
    found
        .map(Json)
        .ok_or_else(|| Problem::not_found("there is no such bridge"))
}

fn combine(mut bridge: Bridge, direction: &str, connectors: &[Bridge]) -> Bridge {
    let mut own = core::mem::take(&mut bridge.settings);
    let name = own.get("connector").and_then(Value::as_str);
    let connector = connectors
        .iter()
        .find(|it| it.kind == bridge.kind && Some(&*it.name) == name);
    bridge.settings = connector.map_or_default(|it| it.settings.clone());
    if let Some(Value::Object(parameters)) = own.remove("parameters") {
        if bridge.kind == "mqtt" {
            own.insert(
                direction.to_owned(),
                serde_json::json!({"remote": parameters}),
            );
        } else {
            own.extend(parameters);
        }
    }
    if let Some(Value::String(url)) = bridge.settings.get_mut("url")
        && let Some(path) = own
            .get("path")
            .and_then(Value::as_str)
            .filter(|it| !it.is_empty())
    {
        *url = [url.trim_end_matches('/'), path.trim_start_matches('/')].join("/");
    }
    bridge.settings.extend(own);
    bridge.kind = former_kind(&bridge.kind).to_owned();
    bridge
}

fn former_kind(kind: &str) -> &str {
    if kind == "http" { "webhook" } else { kind }
}
