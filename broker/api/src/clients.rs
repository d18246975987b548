//! Clients: who they are, what they have subscribed to, and their end.

mod query;

use std::borrow::Cow;
use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use broker_config::GatewayKind;
use broker_control::Desk;
use serde::Serialize;
use serde_json::{Map, Value};
use shard_engine::{
    ClientFilter, ClientView, Finding, Inquiry, Part, SubscriptionFilter, TlsSuite,
};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::Schema;
use utoipa::{PartialSchema, ToSchema};

use self::query::ClientsQuery;
use crate::input::{Body, Named};
use crate::listing::{PageMeta, Span, done, gather};
use crate::problem::{ErrorCode, Problem};
use crate::subscriptions::{self, Subscription};
use crate::{nodes, time};

/// A session and its client
#[derive(Serialize, ToSchema)]
pub(crate) struct Client {
    clientid: String,
    /// While the client is there, if it has one
    #[serde(skip_serializing_if = "Option::is_none")]
    username: Option<Box<str>>,
    node: String,
    connected: bool,
    #[serde(flatten)]
    connection: Option<Connection>,
    /// Missing while the client is there
    #[serde(skip_serializing_if = "Option::is_none")]
    disconnected_at: Option<String>,
    /// Seconds for which the session outlives the connection; 4294967295: for ever
    expiry_interval: u32,
    /// Whether the session outlives the broker's process
    durable: bool,
    /// What else is known of it, while it is there
    #[serde(rename = "client_attrs", skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<String, String>,
    /// What stands before its topics in the broker
    #[serde(skip_serializing_if = "str::is_empty")]
    mountpoint: Box<str>,
    subscriptions_cnt: usize,
    #[schema(value_type = Limit)]
    subscriptions_max: Limit,
    /// Messages that the client has not acknowledged
    inflight_cnt: usize,
    inflight_max: u16,
    /// Messages that wait for the client
    mqueue_len: u64,
    mqueue_max: Limit,
    /// QoS 2 messages of the client that are not released
    awaiting_rel_cnt: usize,
    awaiting_rel_max: Limit,
}

/// A client's connection; nothing of it is there while the client is away
#[derive(Serialize, ToSchema)]
struct Connection {
    #[schema(required = false)]
    connected_at: String,
    #[schema(required = false)]
    ip_address: String,
    #[schema(required = false)]
    port: u16,
    #[schema(required = false)]
    proto_name: &'static str,
    #[schema(required = false)]
    proto_ver: u8,
    #[schema(required = false)]
    clean_start: bool,
    /// Seconds; 0: none
    #[schema(required = false)]
    keepalive: u16,
    #[schema(required = false)]
    listener: Box<str>,
    /// `tlsv1.2`, `tlsv1.3` or `tlcp`; only for `ssl` and `wss` listeners
    #[serde(skip_serializing_if = "str::is_empty")]
    tls_version: &'static str,
    /// The cipher suite, such as `TLS_SM4_GCM_SM3`; only for `ssl` and `wss` listeners
    #[serde(skip_serializing_if = "str::is_empty")]
    tls_cipher: &'static str,
}

/// A bound, or `infinity`
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum Limit {
    Number(u32),
    Infinity(&'static str),
}

impl From<u32> for Limit {
    fn from(number: u32) -> Self {
        match number {
            u32::MAX => Self::Infinity("infinity"),
            number => Self::Number(number),
        }
    }
}

impl Client {
    pub(crate) fn new(node: &str, view: ClientView) -> Self {
        let attributes = view.attributes.iter();
        let attributes = attributes.map(|(name, text)| (name.to_owned(), text.to_owned()));
        let disconnected_at = view.connection.as_ref().err();
        let disconnected_at = disconnected_at.map(|at| time::text(*at));
        let connection = view.connection.ok().map(|connection| Connection {
            connected_at: time::text(connection.since),
            ip_address: connection.peer.ip().to_string(),
            port: connection.peer.port(),
            proto_name: GatewayKind::of_listener(&connection.listener)
                .map_or(connection.version.protocol_name(), |it| it.protocol_name),
            proto_ver: connection.version.level(),
            clean_start: connection.clean_start,
            keepalive: connection.keep_alive_s,
            listener: connection.listener,
            tls_version: connection.tls.map_or("", TlsSuite::protocol),
            tls_cipher: connection.tls.map_or("", TlsSuite::name),
        });
        Self {
            clientid: view.client.as_str().to_owned(),
            username: view.username,
            node: node.to_owned(),
            connected: connection.is_some(),
            connection,
            disconnected_at,
            expiry_interval: view.expiry_s,
            durable: view.is_stored,
            attributes: attributes.collect(),
            mountpoint: view.mountpoint,
            subscriptions_cnt: view.subscriptions,
            subscriptions_max: view.subscriptions_max.into(),
            inflight_cnt: view.inflight,
            inflight_max: view.inflight_max,
            mqueue_len: view.queued,
            mqueue_max: view.queued_max.into(),
            awaiting_rel_cnt: view.awaiting_release,
            awaiting_rel_max: view.awaiting_release_max.into(),
        }
    }
}

/// A page of clients
#[derive(Serialize, ToSchema)]
pub(crate) struct ClientsPage {
    data: Vec<Row>,
    meta: PageMeta,
}

/// What is shown of a client.
#[derive(Serialize)]
#[serde(untagged)]
enum Row {
    All(Box<Client>),
    Some(Map<String, Value>),
}

impl ToSchema for Row {
    fn name() -> Cow<'static, str> {
        "ClientRow".into()
    }

    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        Client::schemas(schemas);
    }
}

impl PartialSchema for Row {
    /// That of a client, of which any field may be missing.
    fn schema() -> RefOr<Schema> {
        let mut schema = Client::schema();
        if let RefOr::T(Schema::AllOf(parts)) = &mut schema {
            parts.description = Some(
                "A client as `GET /clients/{clientid}` shows it; with `fields`, only these of it"
                    .to_owned(),
            );
            for part in &mut parts.items {
                if let RefOr::T(Schema::Object(object)) = part {
                    object.required.clear();
                }
            }
        }
        schema
    }
}

impl Row {
    /// A client with some fields only, if such are named.
    fn new(client: Client, fields: Option<&str>) -> Self {
        let Some(fields) = fields.filter(|fields| *fields != "all") else {
            return Self::All(Box::new(client));
        };
        let Ok(Value::Object(mut row)) = serde_json::to_value(&client) else {
            return Self::All(Box::new(client));
        };
        row.retain(|name, _| fields.split(',').any(|field| field.trim() == name));
        Self::Some(row)
    }
}

/// List clients, and sessions whose clients are away
///
/// Who is there while all pages are read is on one of them, once.
#[utoipa::path(get, path = "/clients", tag = "Clients", params(ClientsQuery), responses((status = 200, body = ClientsPage)))]
pub(crate) async fn list_clients(
    State(desk): State<Desk>,
    query: ClientsQuery,
) -> Result<Json<ClientsPage>, Problem> {
    nodes::check(&desk, query.node.as_deref())?;
    let (views, meta) = query.gather(&desk).await?;
    let node = desk.node().name;
    let row = |view| Row::new(Client::new(&node, view), query.fields.as_deref());
    let data = views.into_iter().map(row).collect();
    Ok(Json(ClientsPage { data, meta }))
}

/// List clients, under the path that EMQX has for paging by cursor
#[utoipa::path(get, path = "/clients_v2", tag = "Clients", params(ClientsQuery), responses((status = 200, body = ClientsPage)))]
pub(crate) async fn list_clients_v2(
    desk: State<Desk>,
    query: ClientsQuery,
) -> Result<Json<ClientsPage>, Problem> {
    list_clients(desk, query).await
}

pub(crate) fn clients(finding: Finding) -> Option<Part<ClientView>> {
    if let Finding::Clients(part) = finding {
        Some(part)
    } else {
        None
    }
}

/// Show a client
#[utoipa::path(get, path = "/clients/{clientid}", tag = "Clients", params(("clientid" = String, Path,)), responses((status = 200, body = Client)))]
pub(crate) async fn show_client(
    State(desk): State<Desk>,
    Named(client): Named,
) -> Result<Json<Client>, Problem> {
    let view = find(&desk, &client).await?;
    Ok(Json(Client::new(&desk.node().name, view)))
}

/// The session of a client, wherever it lives.
pub(crate) async fn find(desk: &Desk, client: &str) -> Result<ClientView, Problem> {
    let filter = ClientFilter {
        client: Some(client.into()),
        ..ClientFilter::default()
    };
    let span = Span::new(None, None, Some(1))?;
    let (views, _) = gather(desk, span, filter, Inquiry::Clients, clients).await?;
    views.into_iter().next().ok_or_else(no_client)
}

pub(crate) fn no_client() -> Problem {
    let message = "there is no session of this client";
    Problem::new(ErrorCode::ClientidNotFound, message)
}

/// Disconnect a client and end its session
///
/// The client is told 0x98, Administrative action, and may come back. What waits for it is lost; its will is published.
#[utoipa::path(delete, path = "/clients/{clientid}", tag = "Clients", params(("clientid" = String, Path,)), responses((status = 204, description = "The session has ended")))]
pub(crate) async fn kick_client(
    State(desk): State<Desk>,
    Named(client): Named,
) -> Result<StatusCode, Problem> {
    let has_ended = done(&desk, || Inquiry::End(client.as_str().into())).await?;
    has_ended
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(no_client)
}

/// Do the same to several clients
///
/// Those that have no session are passed over.
#[utoipa::path(post, path = "/clients/kickout/bulk", tag = "Clients", request_body = [String], responses((status = 204, description = "Their sessions have ended")))]
pub(crate) async fn kick_clients(
    State(desk): State<Desk>,
    Body(clients): Body<Vec<String>>,
) -> Result<StatusCode, Problem> {
    for client in clients {
        done(&desk, || Inquiry::End(client.as_str().into())).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Have all rights asked for again that servers and databases have given
///
/// Without this they hold for `authorization.cache.ttl`, or until a rule changes that is about them. In a cluster, all nodes do so.
#[utoipa::path(delete, path = "/authorization/cache", tag = "Clients", responses((status = 204, description = "They are forgotten")))]
pub(crate) async fn forget_rights(State(desk): State<Desk>) -> Result<StatusCode, Problem> {
    let is_done = desk.clear_rights().await;
    is_done
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(Problem::silent_shard)
}

/// Have those of one client asked for again
#[utoipa::path(delete, path = "/clients/{clientid}/authorization/cache", tag = "Clients", params(("clientid" = String, Path,)), responses((status = 204, description = "They are forgotten")))]
pub(crate) async fn forget_rights_of(
    State(desk): State<Desk>,
    Named(client): Named,
) -> Result<StatusCode, Problem> {
    // What servers have said is not kept by clients.
    desk.forget_rights();
    let forget = || Inquiry::ForgetRights(Some(client.as_str().into()));
    let is_here = done(&desk, forget).await?;
    is_here
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(no_client)
}

/// List a client's subscriptions, all of them
#[utoipa::path(get, path = "/clients/{clientid}/subscriptions", tag = "Clients", params(("clientid" = String, Path,)), responses((status = 200, body = [Subscription])))]
pub(crate) async fn list_client_subscriptions(
    State(desk): State<Desk>,
    Named(client): Named,
) -> Result<Json<Vec<Subscription>>, Problem> {
    find(&desk, &client).await?;
    let filter = SubscriptionFilter {
        client: Some(client.into()),
        ..SubscriptionFilter::default()
    };
    let (data, _) = subscriptions::read(&desk, Span::everything(), filter).await?;
    Ok(Json(data))
}
