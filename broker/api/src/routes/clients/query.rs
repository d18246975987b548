//! The filters of the client list.

use core::cmp::Reverse;
use core::fmt;
use core::net::IpAddr;
use core::str::FromStr;

use axum::extract::{FromRequestParts, Query};
use axum::http::Uri;
use axum::http::request::Parts;
use broker_control::BrokerHandle;
use serde::Deserialize;
use shard_engine::{AdminQuery, ClientFilter, ClientView, ListCursor, PageRequest};
use utoipa::{IntoParams, ToSchema};
use wire_mqtt::Version;

use super::clients;
use crate::auth::Namespace;
use crate::request::{
    PageMeta, PageSpec, Problem, gather, gather_counted, gather_if, page_of, time,
};

/// Maximum number of values of a repeated parameter.
const VALUES_MAX: usize = 100;

/// The least number of sessions that one step of reading a tenant's page fetches.
const SCAN_ROWS: usize = 1000;

/// Filters, all of which must match.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ClientsQuery {
    /// `cursor` of the previous page
    cursor: Option<String>,
    /// Page number, from 1. Slower than `cursor` for high numbers
    #[param(minimum = 1)]
    page: Option<u32>,
    /// Rows per page
    #[param(minimum = 1, maximum = 10_000, default = 100)]
    limit: Option<usize>,
    /// Only the clients of the node with this name
    pub(super) node: Option<String>,
    /// Comma-separated fields to return, or `all`
    pub(super) fields: Option<String>,
    /// Client ID. May be repeated; then paginate with `page`
    #[serde(default)]
    clientid: Vec<String>,
    /// Part of the client ID
    like_clientid: Option<String>,
    /// User name, which offline sessions do not have. May be repeated like `clientid`
    #[serde(default)]
    username: Vec<String>,
    /// Part of the user name
    like_username: Option<String>,
    /// IP address, without port
    #[param(value_type = Option<String>)]
    ip_address: Option<IpAddr>,
    /// Listener ID, such as `tcp:default`
    listener: Option<String>,
    /// Connection state
    #[param(inline)]
    conn_state: Option<ConnectionState>,
    /// Protocol level: 3 is MQTT 3.1, 4 is 3.1.1, 5 is 5.0
    #[param(minimum = 3, maximum = 5)]
    proto_ver: Option<u8>,
    /// Only connected clients with this Clean Start flag
    clean_start: Option<bool>,
    /// Only clients that connected at or after this time, such as `2026-02-28T23:59:59Z`
    gte_connected_at: Option<String>,
    /// Only clients that connected at or before this time
    lte_connected_at: Option<String>,
    /// Only sessions that were created at or after this time
    gte_created_at: Option<String>,
    /// Only sessions that were created at or before this time
    lte_created_at: Option<String>,
    /// `mqueue_len`: the `limit` clients with the longest queues, longest first, on a single page. Just after a restart, some may be missing
    #[param(inline)]
    pub(super) sort: Option<ClientOrder>,
}

/// The order of the list.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ClientOrder {
    MqueueLen,
}

/// Whether a client is connected.
#[derive(Clone, Copy, Deserialize, PartialEq, Eq, ToSchema)]
#[serde(rename_all = "lowercase")]
enum ConnectionState {
    Connected,
    Disconnected,
}

/// The last client ID of a tenant's page. A position among all sessions would reveal how many the others have.
#[derive(Default)]
struct AfterClient(Vec<u8>);

impl fmt::Display for AfterClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0))
    }
}

impl FromStr for AfterClient {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        let id = hex::decode(text).map(Self);
        id.map_err(|_| Problem::bad_request("`cursor` is invalid"))
    }
}

impl<S: Sync> FromRequestParts<S> for ClientsQuery {
    type Rejection = Problem;

    /// The query deserializer does not support repeated parameters, so they are parsed separately.
    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Problem> {
        let pairs = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri);
        let Query(pairs) = pairs.map_err(|error| Problem::bad_request(error.body_text()))?;
        let values = |parameter: &str| {
            let named = pairs.iter().filter(|(name, _)| name == parameter);
            let mut values: Vec<_> = named.map(|(_, value)| value.clone()).collect();
            values.sort();
            values.dedup();
            let too_many =
                || Problem::bad_request(format!("`{parameter}` has more than {VALUES_MAX} values"));
            (values.len() <= VALUES_MAX)
                .then_some(values)
                .ok_or_else(too_many)
        };
        let others = parts.uri.query().unwrap_or_default().split('&');
        let others =
            others.filter(|pair| !matches!(pair.split('=').next(), Some("clientid" | "username")));
        let others = format!("/?{}", others.collect::<Vec<_>>().join("&")).parse::<Uri>();
        let others = others.map_err(|error| Problem::bad_request(error.to_string()))?;
        let Query(query) = Query::try_from_uri(&others)
            .map_err(|error| Problem::bad_request(error.body_text()))?;
        Ok(Self {
            clientid: values("clientid")?,
            username: values("username")?,
            ..query
        })
    }
}

impl ClientsQuery {
    /// Reads the requested page.
    pub(super) async fn gather(
        &self,
        broker: &BrokerHandle,
    ) -> Result<(Vec<ClientView>, PageMeta), Problem> {
        let paging = PageSpec::new(self.cursor.as_deref(), self.page, self.limit)?;
        let filter = self.filter()?;
        self.check_sort(paging.page)?;
        if self.sort.is_some() {
            let views = longest_queues(broker, filter, paging.limit).await?;
            return Ok((views, paging.meta(None)));
        }
        let has_username = |view: &ClientView| self.has_username(view);
        if self.clientid.len() > 1 {
            let mut all = Vec::new();
            for client in &self.clientid {
                let filter = ClientFilter {
                    client: Some(client.as_str().into()),
                    ..filter.clone()
                };
                let (views, _) = gather(
                    broker,
                    PageSpec::everything(),
                    filter,
                    AdminQuery::Clients,
                    clients,
                )
                .await?;
                all.extend(views.into_iter().filter(has_username));
            }
            return page_of(all, self.page, self.limit);
        }
        if self.username.len() > 1 {
            return gather_if(
                broker,
                paging,
                (filter, has_username),
                AdminQuery::Clients,
                clients,
            )
            .await;
        }
        if filter != ClientFilter::default() {
            return gather_counted(broker, paging, filter, AdminQuery::Clients, clients).await;
        }
        let (views, mut meta) =
            gather(broker, paging, filter, AdminQuery::Clients, clients).await?;
        meta.count = Some(broker.snapshot().await.gauges().sessions);
        Ok((views, meta))
    }

    /// Reads the requested page of a tenant, ordered by ID. Nothing in it depends on other tenants' sessions.
    pub(super) async fn gather_in_tenant(
        &self,
        broker: &BrokerHandle,
        namespace: &Namespace,
    ) -> Result<(Vec<ClientView>, PageMeta), Problem> {
        let paging = PageSpec::<AfterClient>::new(self.cursor.as_deref(), self.page, self.limit)?;
        self.check_sort(paging.page)?;
        let mut filter = self.filter()?;
        filter.client = filter.client.map(|id| namespace.client_id(&id).into());
        let part = filter.client_part.replace(namespace.client_id("").into());
        let is_wanted = |view: &ClientView| {
            namespace.own_id(view.client.as_str()).is_some_and(|id| {
                id.as_bytes() > paging.from.0.as_slice()
                    && id.contains(part.as_deref().unwrap_or_default())
                    && (self.clientid.is_empty() || self.clientid.iter().any(|it| it == id))
                    && self.has_username(view)
            })
        };
        let rank = |view: &ClientView| Reverse(self.sort.map(|_| view.queued));
        let end = (paging.skip as usize).saturating_add(paging.limit);
        let (mut rows, mut count) = (Vec::<ClientView>::new(), 0);
        let mut step = PageSpec::everything();
        step.limit = end.max(SCAN_ROWS);
        loop {
            let (mut found, meta) =
                gather(broker, step, filter.clone(), AdminQuery::Clients, clients).await?;
            found.retain(is_wanted);
            count += found.len();
            rows.append(&mut found);
            rows.sort_by(|one, other| (rank(one), &one.client).cmp(&(rank(other), &other.client)));
            rows.truncate(end);
            let Some(cursor) = meta.cursor else { break };
            step.from = cursor.parse()?;
        }
        let rows = rows.split_off(rows.len().min(paging.skip as usize));
        let last = rows.last().filter(|_| count > end && self.sort.is_none());
        let last = last.and_then(|view| namespace.own_id(view.client.as_str()));
        let mut meta = paging.meta(last.map(|id| AfterClient(id.as_bytes().to_vec())));
        meta.count = paging.page.map(|_| count as u64);
        Ok((rows, meta))
    }

    fn check_sort(&self, page: Option<u32>) -> Result<(), Problem> {
        let is_repeated = self.clientid.len() > 1 || self.username.len() > 1;
        if self.sort.is_some() && (page != Some(1) || self.fields.is_some() || is_repeated) {
            let message = "`sort` can't be combined with paging, `fields` or repeated filters";
            return Err(Problem::bad_request(message));
        }
        Ok(())
    }

    fn has_username(&self, view: &ClientView) -> bool {
        let is_named = |name: &String| view.username.as_deref() == Some(name);
        self.username.is_empty() || self.username.iter().any(is_named)
    }

    /// The filter for the shards, which omits parameters with several values.
    fn filter(&self) -> Result<ClientFilter, Problem> {
        let only = |values: &[String]| match values {
            [value] => Some(value.as_str().into()),
            _ => None,
        };
        Ok(ClientFilter {
            client: only(&self.clientid),
            client_part: self.like_clientid.as_deref().map(Box::from),
            username: only(&self.username),
            username_part: self.like_username.as_deref().map(Box::from),
            address: self.ip_address,
            listener: self.listener.as_deref().map(Box::from),
            version: self.proto_ver.map(version).transpose()?,
            clean_start: self.clean_start,
            connected: self
                .conn_state
                .map(|state| state == ConnectionState::Connected),
            since: time::parse_parameter("gte_connected_at", self.gte_connected_at.as_deref())?,
            until: time::parse_parameter("lte_connected_at", self.lte_connected_at.as_deref())?,
            created: (
                time::parse_parameter("gte_created_at", self.gte_created_at.as_deref())?,
                time::parse_parameter("lte_created_at", self.lte_created_at.as_deref())?,
            ),
            queued_min: 0,
        })
    }
}

/// The `limit` matching clients with the longest queues. Once there are that many, shards return only longer ones.
async fn longest_queues(
    broker: &BrokerHandle,
    mut filter: ClientFilter,
    limit: usize,
) -> Result<Vec<ClientView>, Problem> {
    let mut longest: Vec<ClientView> = Vec::new();
    for shard in broker.shards() {
        let mut next = Some(ListCursor::default());
        while let Some(from) = next {
            let query = AdminQuery::Clients(PageRequest {
                from,
                skip: 0,
                rows_max: usize::MAX,
                filter: filter.clone(),
            });
            let batch = broker.query_shard(shard, query).await.and_then(clients);
            let batch = batch.ok_or_else(Problem::shard_timeout)?;
            longest.extend(batch.rows);
            longest.sort_by_key(|view| Reverse(view.queued));
            longest.truncate(limit);
            filter.queued_min = longest.get(limit - 1).map_or(0, |view| view.queued + 1);
            next = batch.next;
        }
    }
    Ok(longest)
}

fn version(level: u8) -> Result<Version, Problem> {
    let versions = [Version::V31, Version::V311, Version::V5];
    let version = versions.into_iter().find(|it| it.level() == level);
    version.ok_or_else(|| Problem::bad_request("`proto_ver` must be 3, 4 or 5"))
}
