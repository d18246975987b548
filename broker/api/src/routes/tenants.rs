//! `/tenants`: creating, limiting, measuring and removing isolated tenants.

mod usage;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use broker_config::TenantsConfig;
use broker_control::{BrokerHandle, Table, TenantError, TenantState, TenantStore};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use self::usage::Usage;
use super::access::devices::remove::{RemovalOptions, RemovedDevices, remove_all_of_tenant};
use super::accounts::api_keys::remove_keys_of_tenant;
use super::accounts::check_description;
use super::context::Context;
use crate::auth::keys::is_tenant_name;
use crate::auth::{KeyError, Namespace};
use crate::cluster;
use crate::operation::{Routes, routes};
use crate::request::{
    AuditNames, Audited, Body, NamesQuery, PageMeta, Parameters, PathParams, Problem, page_by_name,
    run_blocking,
};

/// A tenant
#[derive(Serialize, ToSchema)]
pub(crate) struct TenantView {
    name: String,
    description: String,
    /// Whether its removal is incomplete, and must be repeated
    removing: bool,
    /// The keys of the section `tenants` that it overrides
    limits: BTreeMap<String, String>,
    /// All limits that it has, with the defaults. Missing in a list
    #[serde(skip_serializing_if = "Option::is_none")]
    effective_limits: Option<BTreeMap<String, String>>,
    usage: Usage,
}

/// A page of tenants
#[derive(Serialize, ToSchema)]
pub(crate) struct TenantsPage {
    data: Vec<TenantView>,
    meta: PageMeta,
    /// The setting `tenants.isolate`, without which the list is empty
    isolated: bool,
}

/// The settings of a tenant; omitted fields and limits keep their value
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TenantChange {
    description: Option<String>,
    /// Keys of the section `tenants`, such as `{"max_connections": 100, "messages_rate": "50/s"}`. `null` resets one to the default
    #[serde(default)]
    limits: BTreeMap<String, Value>,
}

/// What was removed with a tenant, or would be
#[derive(Serialize, ToSchema)]
pub(crate) struct RemovedTenant {
    removed: RemovedDevices,
    /// Its API keys, except those in `api.key_file`
    api_keys: usize,
    /// Its usage, whose totals are deleted too
    usage: Usage,
}

impl Audited for TenantChange {
    fn audit(&self, names: &mut AuditNames) {
        for (key, value) in &self.limits {
            names.add(&format!("{key}={value}"));
        }
    }
}

impl From<TenantError> for Problem {
    fn from(error: TenantError) -> Self {
        match error {
            TenantError::Invalid(_) | TenantError::TooMany => Self::bad_request(error.to_string()),
            TenantError::Io(_) => Self::unavailable(error.to_string()),
        }
    }
}

pub(crate) fn routes() -> Routes {
    Routes::new().routes(routes!(list_tenants)).routes(routes!(
        show_tenant,
        set_tenant,
        remove_tenant
    ))
}

declare!(list_tenants: access = Viewer, scope = Monitoring, cluster = Local);
/// List tenants with their usage on all nodes, ordered by name
///
/// It has those that were created, and those that have had clients or messages.
#[utoipa::path(get, path = "/tenants", tag = "Tenants", params(NamesQuery), responses((status = 200, description = "A page of tenants", body = TenantsPage)))]
pub(crate) async fn list_tenants(
    broker: BrokerHandle,
    Parameters(query): Parameters<NamesQuery>,
) -> Result<Json<TenantsPage>, Problem> {
    if broker.tenants().is_none() {
        let (_, meta) = page_by_name::<()>(&query, 0, |_, _| Ok(Vec::new()))?;
        let (data, isolated) = (Vec::new(), false);
        return Ok(Json(TenantsPage {
            data,
            meta,
            isolated,
        }));
    }
    let (store, isolated) = (store(&broker)?, true);
    let (rows, meta) = page_by_name(&query, store.count(), |after, limit| {
        let names = store.names(after, limit).into_iter();
        Ok(names.map(|name| (name, ())).collect())
    })?;
    let names: Vec<_> = rows.into_iter().map(|(name, ())| name).collect();
    let data = views(&broker, &store, &names).await;
    Ok(Json(TenantsPage {
        data,
        meta,
        isolated,
    }))
}

declare!(show_tenant: access = Viewer, scope = Monitoring, cluster = Local, live_fields = &["usage", "effective_limits"], admits_tenants = true);
/// Show a tenant with its limits, and its usage on all nodes
#[utoipa::path(get, path = "/tenants/{name}", tag = "Tenants", params(("name" = String, Path,)), responses((status = 200, description = "The tenant", body = TenantView)))]
pub(crate) async fn show_tenant(
    broker: BrokerHandle,
    namespace: Namespace,
    PathParams(name): PathParams,
) -> Result<Json<TenantView>, Problem> {
    let (store, own) = (store(&broker)?, namespace.tenant());
    if own.is_some_and(|own| own != name) {
        return Err(unknown());
    }
    let mut view = view(&broker, &store, &name).await?;
    if own.is_some() {
        // It is the operator's note about the tenant.
        view.description.clear();
    } else if !exists(&store, &view) {
        return Err(unknown());
    }
    Ok(Json(view))
}

declare!(set_tenant: access = Administrator, scope = System, cluster = Local, changes_database = true);
/// Create a tenant, or change its limits
///
/// They also apply to its connected clients. What exceeds a lowered limit stays. A removed tenant is admitted again.
#[utoipa::path(put, path = "/tenants/{name}", tag = "Tenants", params(("name" = String, Path,)), request_body = TenantChange, responses((status = 200, description = "The tenant", body = TenantView)))]
pub(crate) async fn set_tenant(
    context: Context,
    PathParams(name): PathParams,
    Body(change): Body<TenantChange>,
) -> Result<Json<TenantView>, Problem> {
    let store = store(&context.broker)?;
    check_name(&store, &name)?;
    let editing = context.auth.live.edit().await;
    let lock = context.broker.lock_table(Table::Tenants).await;
    let mut record = store.record(&name).unwrap_or_default();
    if record.state == TenantState::Removing {
        let message = "the tenant's removal is incomplete; repeat that first";
        return Err(Problem::bad_request(message));
    }
    record.state = TenantState::Active;
    record.description = change.description.unwrap_or(record.description);
    check_description("description", &record.description)?;
    for (key, value) in change.limits {
        if value.is_null() && TenantsConfig::is_limit(&key) {
            record.limits.remove(&key);
        } else {
            let text = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            record.limits.insert(key, text);
        }
    }
    let (writer, key) = (Arc::clone(&store), name.clone());
    run_blocking(move || Ok(writer.set(&key, &record)?)).await?;
    drop((lock, editing));
    Ok(Json(view(&context.broker, &store, &name).await?))
}

declare!(remove_tenant: access = Administrator, scope = Unrestricted, cluster = Local, changes_database = true);
/// Remove a tenant with all that is its own
///
/// Deletes its API keys, sessions with queues and wills, retained and delayed messages, devices, built-in users with their ACL rules,
/// limits and usage on all nodes. Its clients are refused until it is created again. If the request fails or is interrupted, repeat it.
#[utoipa::path(delete, path = "/tenants/{name}", tag = "Tenants", params(("name" = String, Path,), RemovalOptions), responses((status = 200, description = "What was removed, or would be", body = RemovedTenant)))]
pub(crate) async fn remove_tenant(
    context: Context,
    PathParams(name): PathParams,
    Parameters(options): Parameters<RemovalOptions>,
) -> Result<Json<RemovedTenant>, Problem> {
    let (broker, store) = (&context.broker, store(&context.broker)?);
    check_name(&store, &name)?;
    let before = view(broker, &store, &name).await?;
    let is_known = exists(&store, &before);
    // A tenant can have devices or keys before it has had a client, and a mistyped name must not be blocked.
    if options.dry_run || !is_known {
        let preview = remove_parts(&context, &name, true, before.usage).await?;
        if !is_known && preview.api_keys == 0 && preview.removed.is_empty() {
            return Err(unknown());
        }
        if options.dry_run {
            return Ok(Json(preview));
        }
    }
    retire(broker, &name, TenantState::Removing).await?;
    let mut report = remove_parts(&context, &name, false, before.usage).await?;
    report.usage = view(broker, &store, &name).await?.usage;
    retire(broker, &name, TenantState::Removed).await?;
    Ok(Json(report))
}

async fn remove_parts(
    context: &Context,
    name: &str,
    is_dry_run: bool,
    usage: Usage,
) -> Result<RemovedTenant, Problem> {
    let api_keys = Box::pin(remove_keys_of_tenant(context, name, is_dry_run)).await?;
    let removed = Box::pin(remove_all_of_tenant(context, name, is_dry_run)).await?;
    Ok(RemovedTenant {
        removed,
        api_keys,
        usage,
    })
}

/// Takes a tenant to a state of its removal on all nodes.
async fn retire(broker: &BrokerHandle, name: &str, state: TenantState) -> Result<(), Problem> {
    let failed = broker.retire_tenant(name, state).await;
    let failed = failed.map_err(|error| Problem::unavailable(error.to_string()))?;
    // A node that fails only now has none of the tenant's data left, and gets the record by replication.
    if failed.is_empty() || state == TenantState::Removed {
        return Ok(());
    }
    cluster::report(failed);
    let message = "the tenant's clients are refused, but nothing is deleted yet, because a node failed; repeat the removal";
    Err(Problem::unavailable(message))
}

fn store(broker: &BrokerHandle) -> Result<Arc<TenantStore>, Problem> {
    let store = broker.tenants();
    store.ok_or_else(|| Problem::not_found("there are no tenants without `tenants.isolate`"))
}

/// Authentication can give a tenant a name that an operator could not choose.
fn check_name(store: &TenantStore, name: &str) -> Result<(), Problem> {
    if is_tenant_name(name) || store.table().find(name).is_some() {
        Ok(())
    } else {
        Err(Problem::bad_request(format!(
            "`name`: {}",
            KeyError::Tenant
        )))
    }
}

fn unknown() -> Problem {
    Problem::not_found("there is no tenant of this name")
}

/// Whether a tenant is created or has used something, and is not removed.
fn exists(store: &TenantStore, view: &TenantView) -> bool {
    let record = store.record(&view.name);
    record.map_or_else(
        || view.usage != Usage::default(),
        |it| it.state != TenantState::Removed,
    )
}

async fn view(
    broker: &BrokerHandle,
    store: &TenantStore,
    name: &str,
) -> Result<TenantView, Problem> {
    let view = views(broker, store, &[name.into()]).await.pop();
    let limits = store.limits(&store.record(name).unwrap_or_default());
    Ok(TenantView {
        effective_limits: limits.ok().map(|it| it.finite_limits()),
        ..view.ok_or_else(unknown)?
    })
}

async fn views(broker: &BrokerHandle, store: &TenantStore, names: &[Box<str>]) -> Vec<TenantView> {
    let (usage, failed_nodes) = broker.tenant_usage(names).await;
    cluster::report(failed_nodes);
    let mut views = Vec::new();
    for (name, usage) in names.iter().zip(&usage) {
        let record = store.record(name).unwrap_or_default();
        views.push(TenantView {
            name: name.to_string(),
            description: record.description,
            removing: record.state == TenantState::Removing,
            limits: record.limits,
            effective_limits: None,
            usage: usage.into(),
        });
    }
    views
}
