//! `/clients`: listing, inspecting and kicking clients.

pub(crate) mod import;
pub(crate) mod messages;
pub(crate) mod presence;
mod query;
pub(crate) mod queue;
pub(crate) mod refusals;
pub(crate) mod slow;
mod stored;
pub(crate) mod subscribe;
pub(crate) mod subscriptions;
pub(crate) mod why;

use std::borrow::Cow;
use std::collections::BTreeMap;

use axum::Json;
use axum::http::StatusCode;
use broker_config::GatewayKind;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use shard_engine::{
    AdminQuery, AdminReply, ClientFilter, ClientView, ListPage, SubscriptionFilter, TlsSuite,
};
use store_model::UnixMillis;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::Schema;
use utoipa::{PartialSchema, ToSchema};

use self::query::ClientsQuery;
use self::subscriptions::Subscription;
use super::cluster::nodes;
use super::context::ClientInPath;
use crate::auth::Namespace;
use crate::request::{
    Audited, Body, ErrorCode, PageMeta, PageSpec, PathParams, Problem, apply_on_owner, gather, time,
};

/// A session and its client
#[derive(Serialize, ToSchema)]
pub(crate) struct Client {
    clientid: String,
    /// User name. Lists have it only for connected clients
    #[serde(skip_serializing_if = "Option::is_none")]
    username: Option<Box<str>>,
    node: String,
    connected: bool,
    /// When the current or last connection began; missing if this node has no record of it
    #[serde(skip_serializing_if = "Option::is_none")]
    connected_at: Option<String>,
    /// IP address of that connection
    #[serde(skip_serializing_if = "Option::is_none")]
    ip_address: Option<String>,
    #[serde(flatten)]
    connection: Option<Connection>,
    /// Missing while the client is connected
    #[serde(skip_serializing_if = "Option::is_none")]
    disconnected_at: Option<String>,
    /// IP address of an offline client's last connection; missing if it is no longer cached
    #[serde(skip_serializing_if = "Option::is_none")]
    last_ip_address: Option<String>,
    /// When the session was created, or loaded on this node after a restart or a migration
    created_at: String,
    /// Session expiry interval in seconds; 4294967295: never expires
    expiry_interval: u32,
    /// Whether the session is persisted
    durable: bool,
    /// Present if the session was imported from another broker, and no client has resumed it
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    imported: bool,
    /// Client attributes; only while the client is connected
    #[serde(rename = "client_attrs", skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<String, String>,
    /// Prefix of the client's topics
    #[serde(skip_serializing_if = "str::is_empty")]
    mountpoint: Box<str>,
    subscriptions_cnt: usize,
    #[schema(value_type = Limit)]
    subscriptions_max: Limit,
    /// Messages in flight: sent to the client and not yet acknowledged
    inflight_cnt: usize,
    inflight_max: u16,
    /// Messages queued for the client
    mqueue_len: u64,
    mqueue_max: Limit,
    /// QoS 2 messages from the client that await PUBREL
    awaiting_rel_cnt: usize,
    awaiting_rel_max: Limit,
}

/// A client's connection; its fields are missing while the client is offline
#[derive(Serialize, ToSchema)]
struct Connection {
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
    /// The in-flight limit in force: `inflight_max`, or the client's Receive Maximum if that is lower
    #[schema(required = false)]
    inflight_limit: u16,
    #[schema(required = false)]
    listener: Box<str>,
    /// MQTT bytes received from the client
    #[schema(required = false)]
    recv_oct: u64,
    /// MQTT packets received from the client
    #[schema(required = false)]
    recv_pkt: u64,
    /// The same as `recv_pkt`
    #[schema(required = false)]
    recv_cnt: u64,
    /// PUBLISH packets received from the client
    #[schema(required = false)]
    recv_msg: u32,
    /// MQTT bytes sent to the client
    #[schema(required = false)]
    send_oct: u64,
    /// MQTT packets sent to the client
    #[schema(required = false)]
    send_pkt: u64,
    /// The same as `send_pkt`
    #[schema(required = false)]
    send_cnt: u64,
    /// PUBLISH packets sent to the client
    #[schema(required = false)]
    send_msg: u32,
    /// `tlsv1.2`, `tlsv1.3` or `tlcp`; only for `ssl` and `wss` listeners
    #[serde(skip_serializing_if = "str::is_empty")]
    tls_version: &'static str,
    /// The cipher suite, such as `TLS_SM4_GCM_SM3`; only for `ssl` and `wss` listeners
    #[serde(skip_serializing_if = "str::is_empty")]
    tls_cipher: &'static str,
}

/// A limit, or `infinity`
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
        let open = view.connection.as_ref().ok();
        let connected_at = open.map(|it| time::text(it.since));
        let address = open.map(|it| it.peer.ip());
        let connection = view.connection.ok().map(|connection| Connection {
            port: connection.peer.port(),
            proto_name: GatewayKind::of_listener(&connection.listener)
                .map_or(connection.version.protocol_name(), |it| it.protocol_name),
            proto_ver: connection.version.level(),
            clean_start: connection.clean_start,
            keepalive: connection.keep_alive_s,
            inflight_limit: connection.inflight_limit,
            listener: connection.listener,
            recv_oct: connection.received.bytes,
            recv_pkt: connection.received.packets(),
            recv_cnt: connection.received.packets(),
            recv_msg: connection.received.messages,
            send_oct: connection.sent.bytes,
            send_pkt: connection.sent.packets(),
            send_cnt: connection.sent.packets(),
            send_msg: connection.sent.messages,
            tls_version: connection.tls.map_or("", TlsSuite::protocol),
            tls_cipher: connection.tls.map_or("", TlsSuite::name),
        });
        Self {
            clientid: view.client.as_str().to_owned(),
            username: view.username,
            node: node.to_owned(),
            connected: connection.is_some(),
            connected_at,
            ip_address: address.map(|it| it.to_string()),
            connection,
            disconnected_at,
            last_ip_address: view.last_address.map(|it| it.to_string()),
            created_at: time::text(view.created_at),
            expiry_interval: view.expiry_s,
            durable: view.is_stored,
            imported: view.is_imported,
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

    /// A client of `namespace`, with the names that it has there.
    fn within(self, namespace: &Namespace) -> Self {
        let mountpoint = self.mountpoint.strip_prefix(namespace.mount());
        Self {
            clientid: namespace.own_id(&self.clientid).unwrap_or_default().into(),
            mountpoint: mountpoint.unwrap_or_default().into(),
            ..self
        }
    }
}

/// Adds the last connections of offline clients, which are on disk. They stay missing if they can't be read.
async fn add_last_connections(broker: &BrokerHandle, clients: &mut [Client]) {
    let offline = clients.iter().filter(|it| !it.connected);
    let ids: Vec<_> = offline.map(|it| it.clientid.as_str().into()).collect();
    if ids.is_empty() {
        return;
    }
    let found = broker.local_presence(&ids).await.unwrap_or_default();
    for client in clients {
        if let Some(presence) = found.get(client.clientid.as_str()) {
            client.connected_at = Some(time::text(UnixMillis(presence.last.connected_at)));
            client.ip_address = Some(presence.last.address.to_string());
        }
    }
}

/// A page of clients
#[derive(Serialize, ToSchema)]
pub(crate) struct ClientsPage {
    data: Vec<Row>,
    meta: PageMeta,
}

/// A client with all or only the selected fields.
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
    /// The schema of a client, with every field optional.
    fn schema() -> RefOr<Schema> {
        let mut schema = Client::schema();
        if let RefOr::T(Schema::AllOf(parts)) = &mut schema {
            parts.description = Some(
                "A client as in `GET /clients/{clientid}`; with `fields`, only those fields"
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
    /// Selects the comma-separated `fields`, if given.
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

declare!(list_clients: access = Viewer, scope = Connections, cluster = ByQuery(|query| if query.get("sort").is_some() { Gather(Backlog) } else { Pages { has_cursor: true } }), admits_tenants = true);
/// List connected clients and offline sessions
///
/// A client that exists while all pages are read appears exactly once.
#[utoipa::path(get, path = "/clients", tag = "Clients", params(ClientsQuery), responses((status = 200, body = ClientsPage)))]
pub(crate) async fn list_clients(
    broker: BrokerHandle,
    namespace: Namespace,
    query: ClientsQuery,
) -> Result<Json<ClientsPage>, Problem> {
    nodes::check(&broker, query.node.as_deref())?;
    let (mut views, meta) = if namespace.tenant().is_some() {
        query.gather_in_tenant(&broker, &namespace).await?
    } else {
        query.gather(&broker).await?
    };
    broker.measure_queues(&mut views).await;
    queue::discount_expired(&broker, &mut views).await;
    if query.sort.is_some() {
        views.sort_by_key(|it| core::cmp::Reverse(it.queued));
    }
    let node = broker.node().name;
    let mut clients: Vec<_> = views.into_iter().map(|it| Client::new(&node, it)).collect();
    add_last_connections(&broker, &mut clients).await;
    let row = |client: Client| Row::new(client.within(&namespace), query.fields.as_deref());
    let data = clients.into_iter().map(row).collect();
    Ok(Json(ClientsPage { data, meta }))
}

declare!(list_clients_v2: access = Viewer, scope = Connections, cluster = ByQuery(|query| if query.get("sort").is_some() { Gather(Backlog) } else { Pages { has_cursor: true } }), admits_tenants = true);
/// List clients, under the path that EMQX has for paging by cursor
#[utoipa::path(get, path = "/clients_v2", tag = "Clients", params(ClientsQuery), responses((status = 200, body = ClientsPage)))]
pub(crate) async fn list_clients_v2(
    broker: BrokerHandle,
    namespace: Namespace,
    query: ClientsQuery,
) -> Result<Json<ClientsPage>, Problem> {
    list_clients(broker, namespace, query).await
}

/// Extracts the page from a shard's reply.
pub(crate) fn clients(reply: AdminReply) -> Option<ListPage<ClientView>> {
    if let AdminReply::Clients(page) = reply {
        Some(page)
    } else {
        None
    }
}

declare!(show_client: access = Viewer, scope = Connections, cluster = Owner, admits_tenants = true);
/// Show a client
#[utoipa::path(get, path = "/clients/{clientid}", tag = "Clients", params(("clientid" = String, Path,)), responses((status = 200, body = Client)))]
pub(crate) async fn show_client(
    broker: BrokerHandle,
    namespace: Namespace,
    ClientInPath(client): ClientInPath,
) -> Result<Json<Client>, Problem> {
    let mut view = find(&broker, &client).await?;
    if let Ok(Some(record)) = stored::offline_record(&broker, &view).await {
        (view.username, view.mountpoint) = (record.username, record.mount);
    }
    let mut client = Client::new(&broker.node().name, view);
    add_last_connections(&broker, core::slice::from_mut(&mut client)).await;
    Ok(Json(client.within(&namespace)))
}

declare!(count_sessions: access = Viewer, scope = Connections, cluster = Gather(Sum));
/// Count the sessions, connected and offline
#[utoipa::path(get, path = "/sessions_count", tag = "Clients", responses((status = 200, body = u64, content_type = "application/json")))]
pub(crate) async fn count_sessions(broker: BrokerHandle) -> Json<u64> {
    Json(broker.snapshot().await.gauges().sessions)
}

/// A client's new keep alive
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct KeepAliveChange {
    /// Seconds; 0: none
    interval: u16,
}

impl Audited for KeepAliveChange {}

declare!(change_keep_alive: access = Administrator, scope = Connections, cluster = Owner);
/// Change the keep alive of a connected client
///
/// It applies until the connection ends. The client is not notified.
#[utoipa::path(put, path = "/clients/{clientid}/keepalive", tag = "Clients", params(("clientid" = String, Path,)), request_body = KeepAliveChange, responses((status = 200, body = Client)))]
pub(crate) async fn change_keep_alive(
    broker: BrokerHandle,
    PathParams(client): PathParams,
    Body(change): Body<KeepAliveChange>,
) -> Result<Json<Client>, Problem> {
    let command = || AdminQuery::KeepAlive(client.as_str().into(), change.interval);
    apply_on_owner(&broker, command).await?;
    show_client(broker, Namespace::default(), ClientInPath(client)).await
}

/// Finds a client's session on any shard.
pub(crate) async fn find(broker: &BrokerHandle, client: &str) -> Result<ClientView, Problem> {
    let filter = ClientFilter {
        client: Some(client.into()),
        ..ClientFilter::default()
    };
    let paging = PageSpec::new(None, None, Some(1))?;
    let (mut views, _) = gather(broker, paging, filter, AdminQuery::Clients, clients).await?;
    broker.measure_queues(&mut views).await;
    queue::discount_expired(broker, &mut views).await;
    views.into_iter().next().ok_or_else(no_client)
}

pub(crate) fn no_client() -> Problem {
    let message = "this client has no session";
    Problem::new(ErrorCode::ClientidNotFound, message)
}

declare!(disconnect_client: access = Administrator, scope = Connections, cluster = Owner, admits_tenants = true);
/// Disconnect a client and keep its session
///
/// The client gets 0x98, Administrative action, and may reconnect. As after a lost connection, its will is published, and its session
/// stays with its queued messages until it expires.
#[utoipa::path(post, path = "/clients/{clientid}/disconnect", tag = "Clients", params(("clientid" = String, Path,)), responses((status = 204, description = "The client is not connected")))]
pub(crate) async fn disconnect_client(
    broker: BrokerHandle,
    ClientInPath(client): ClientInPath,
) -> Result<StatusCode, Problem> {
    let command = || AdminQuery::Disconnect(client.as_str().into());
    let is_found = apply_on_owner(&broker, command).await?;
    is_found
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(no_client)
}

declare!(kick_client: access = Administrator, scope = Connections, cluster = Owner, admits_tenants = true);
/// Disconnect a client and end its session
///
/// The client gets 0x98, Administrative action, and may reconnect. Its queued messages are lost, and its will is published.
#[utoipa::path(delete, path = "/clients/{clientid}", tag = "Clients", params(("clientid" = String, Path,)), responses((status = 204, description = "The session has ended")))]
pub(crate) async fn kick_client(
    broker: BrokerHandle,
    ClientInPath(client): ClientInPath,
) -> Result<StatusCode, Problem> {
    let has_ended = apply_on_owner(&broker, || AdminQuery::End(client.as_str().into())).await?;
    has_ended
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(no_client)
}

declare!(kick_clients: access = Administrator, scope = Connections, cluster = Broadcast(First), admits_tenants = true);
/// Disconnect several clients and end their sessions
///
/// Client IDs without a session are ignored.
#[utoipa::path(post, path = "/clients/kickout/bulk", tag = "Clients", request_body = [String], responses((status = 204, description = "Their sessions have ended")))]
pub(crate) async fn kick_clients(
    broker: BrokerHandle,
    namespace: Namespace,
    Body(clients): Body<Vec<String>>,
) -> Result<StatusCode, Problem> {
    for client in clients {
        let client = namespace.client_id(&client);
        apply_on_owner(&broker, || AdminQuery::End(client.as_str().into())).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

declare!(clear_acl_cache: access = Administrator, scope = AccessControl, cluster = Local);
/// Clear the authorization cache
///
/// Otherwise a backend's decision is cached for `authorization.cache.ttl`, or until a relevant rule changes. In a cluster, all nodes clear
/// their caches.
#[utoipa::path(delete, path = "/authorization/cache", operation_id = "forget_rights", tag = "Clients", responses((status = 204, description = "Cleared")))]
pub(crate) async fn clear_acl_cache(broker: BrokerHandle) -> Result<StatusCode, Problem> {
    let is_done = broker.clear_acl_cache().await;
    is_done
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(Problem::shard_timeout)
}

declare!(clear_client_acl_cache: access = Administrator, scope = Connections, cluster = Owner);
/// Clear the authorization cache of one client
#[utoipa::path(delete, path = "/clients/{clientid}/authorization/cache", operation_id = "forget_rights_of", tag = "Clients", params(("clientid" = String, Path,)), responses((status = 204, description = "Cleared")))]
pub(crate) async fn clear_client_acl_cache(
    broker: BrokerHandle,
    PathParams(client): PathParams,
) -> Result<StatusCode, Problem> {
    // The backends' caches are not indexed by client, so they are cleared entirely.
    broker.clear_backend_caches();
    let command = || AdminQuery::ClearAclCache(Some(client.as_str().into()));
    let is_found = apply_on_owner(&broker, command).await?;
    is_found
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(no_client)
}

declare!(list_client_subscriptions: access = Viewer, scope = Connections, cluster = Owner, admits_tenants = true);
/// List all subscriptions of a client
#[utoipa::path(get, path = "/clients/{clientid}/subscriptions", tag = "Clients", params(("clientid" = String, Path,)), responses((status = 200, body = [Subscription])))]
pub(crate) async fn list_client_subscriptions(
    broker: BrokerHandle,
    namespace: Namespace,
    ClientInPath(client): ClientInPath,
) -> Result<Json<Vec<Subscription>>, Problem> {
    find(&broker, &client).await?;
    let filter = SubscriptionFilter {
        client: Some(client.into()),
        ..SubscriptionFilter::default()
    };
    let (data, _) = subscriptions::read(&broker, PageSpec::everything(), filter).await?;
    let own = data.into_iter().filter_map(|it| it.within(&namespace));
    Ok(Json(own.collect()))
}
