//! `/refusals`: failed handshakes and refused CONNECTs.

use core::cmp::Reverse;
use core::net::IpAddr;

use axum::Json;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{AdminQuery, AdminReply, RefusalView};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::{IntoParams, PartialSchema, ToSchema};

use crate::request::{Parameters, Problem, time};

/// The filter of the list.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct RefusalsQuery {
    /// Only the entries with this client ID, user name or IP address
    client: Option<String>,
}

/// Recent refusals
#[derive(Serialize, ToSchema)]
pub(crate) struct Refusals {
    /// The newest first
    data: Vec<Refusal>,
}

/// The failed connection attempts with the same cause, listener, address and client ID
#[derive(Serialize, ToSchema)]
pub(crate) struct Refusal {
    node: String,
    listener: Box<str>,
    /// Behind a trusted proxy, the address that it reports
    ip_address: String,
    /// Empty if the attempt failed before the client named one
    clientid: Box<str>,
    cause: RefusalCause,
    /// The cause as a sentence
    message: &'static str,
    /// The error or the limit behind the latest attempt; may be empty
    detail: Box<str>,
    /// What to do about it
    remedy: &'static str,
    /// MQTT 5.0 reason code, if a CONNECT was refused
    #[serde(skip_serializing_if = "Option::is_none")]
    reason_code: Option<u8>,
    /// Number of occurrences
    times: u64,
    first_at: String,
    last_at: String,
}

/// The name of a cause, with a schema that lists all names.
#[derive(Serialize)]
struct RefusalCause(&'static str);

impl ToSchema for RefusalCause {}

impl PartialSchema for RefusalCause {
    fn schema() -> RefOr<Schema> {
        let names = shard_engine::RefusalCause::ALL.iter().map(|it| it.name());
        ObjectBuilder::new()
            .schema_type(Type::String)
            .enum_values(Some(names))
            .into()
    }
}

declare!(list_refusals: access = Viewer, scope = Connections, cluster = Gather(Refusals));
/// List recent failed handshakes and refused CONNECTs, with cause and remedy
///
/// Each shard lists its 20 newest matching entries per cause. The metrics `connection.refused.CAUSE` have the totals.
#[utoipa::path(get, path = "/refusals", tag = "Clients", params(RefusalsQuery), responses((status = 200, body = Refusals)))]
pub(crate) async fn list_refusals(
    broker: BrokerHandle,
    Parameters(query): Parameters<RefusalsQuery>,
) -> Result<Json<Refusals>, Problem> {
    let data = recent(&broker, query.client.as_deref()).await?;
    Ok(Json(Refusals { data }))
}

/// This node's refusals, the newest first: all, or those of a client ID, user name or IP address.
pub(super) async fn recent(
    broker: &BrokerHandle,
    client: Option<&str>,
) -> Result<Vec<Refusal>, Problem> {
    let mut all = Vec::new();
    for shard in broker.shards() {
        let query = AdminQuery::Refusals(client.map(Into::into));
        let Some(AdminReply::Refusals(found)) = broker.query_shard(shard, query).await else {
            return Err(Problem::shard_timeout());
        };
        all.extend(found);
    }
    // The attempts of one client are spread over the shards.
    all.sort_by(|one, other| (identity(one), other.last).cmp(&(identity(other), one.last)));
    all.dedup_by(|older, newest| {
        let is_same = identity(older) == identity(newest);
        if is_same {
            newest.times += older.times;
            newest.first = newest.first.min(older.first);
        }
        is_same
    });
    all.sort_by_key(|view| Reverse(view.last));
    if let Some(progress) = broker.join_progress() {
        for view in &mut all {
            if view.reason == Some(wire_mqtt::ReasonCode::ServerUnavailable) {
                view.detail = progress.as_str().into();
            }
        }
    }
    let node = broker.node().name;
    let rows = all.into_iter().map(|view| Refusal {
        node: node.clone(),
        listener: view.listener,
        ip_address: view.address.to_string(),
        clientid: view.client,
        cause: RefusalCause(view.cause.name()),
        message: view.cause.about(),
        detail: view.detail,
        remedy: view.cause.remedy(),
        reason_code: view.reason.map(wire_mqtt::ReasonCode::byte),
        times: view.times,
        first_at: time::text(view.first),
        last_at: time::text(view.last),
    });
    Ok(rows.collect())
}

fn identity(view: &RefusalView) -> (shard_engine::RefusalCause, IpAddr, &str, &str) {
    (view.cause, view.address, &view.listener, &view.client)
}
