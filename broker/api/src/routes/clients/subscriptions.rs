//! Subscriptions of all clients.

use axum::Json;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{AdminQuery, AdminReply, ListPage, SubscriptionFilter, SubscriptionView};
use utoipa::{IntoParams, ToSchema};
use wire_message::{Qos, TopicName};

use crate::auth::Namespace;
use crate::request::{PageMeta, PageSpec, Parameters, Problem, gather, gather_counted};
use crate::routes::cluster::nodes;

/// Filters, all of which must match.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct SubscriptionsQuery {
    /// `cursor` of the previous page
    cursor: Option<String>,
    /// Page number, from 1. Slower than `cursor` for high numbers
    #[param(minimum = 1)]
    page: Option<u32>,
    /// Rows per page
    #[param(minimum = 1, maximum = 10_000, default = 100)]
    limit: Option<usize>,
    /// Only the subscriptions on the node with this name
    node: Option<String>,
    /// Client ID
    clientid: Option<String>,
    /// Exact topic filter, as it appears in responses
    topic: Option<String>,
    /// Only subscriptions whose filter matches this topic
    match_topic: Option<String>,
    /// The group of a shared subscription
    share_group: Option<String>,
    /// Quality of service
    #[param(minimum = 0, maximum = 2)]
    qos: Option<u8>,
}

/// A subscription
#[derive(Serialize, ToSchema)]
pub(crate) struct Subscription {
    node: String,
    clientid: String,
    /// The topic filter, including prefixes such as `$share/<group>/` and the listener's mount point
    topic: Box<str>,
    /// Granted QoS
    qos: u8,
    /// No Local
    nl: u8,
    /// Retain As Published
    rap: u8,
    /// Retain Handling
    rh: u8,
    /// Whether the subscription is persisted
    durable: bool,
}

impl Subscription {
    /// With the names that it has in `namespace`; `None` if it is outside.
    pub(super) fn within(self, namespace: &Namespace) -> Option<Self> {
        Some(Self {
            clientid: namespace.own_id(&self.clientid)?.to_owned(),
            topic: namespace.own_topic(&self.topic)?.into(),
            ..self
        })
    }
}

/// A page of subscriptions
#[derive(Serialize, ToSchema)]
pub(crate) struct SubscriptionsPage {
    data: Vec<Subscription>,
    meta: PageMeta,
}

declare!(list_subscriptions: access = Viewer, scope = Connections, cluster = Pages { has_cursor: true });
/// List subscriptions
#[utoipa::path(get, path = "/subscriptions", tag = "Subscriptions", params(SubscriptionsQuery), responses((status = 200, body = SubscriptionsPage)))]
pub(crate) async fn list_subscriptions(
    broker: BrokerHandle,
    Parameters(query): Parameters<SubscriptionsQuery>,
) -> Result<Json<SubscriptionsPage>, Problem> {
    nodes::check(&broker, query.node.as_deref())?;
    let paging = PageSpec::new(query.cursor.as_deref(), query.page, query.limit)?;
    let topic = query.match_topic.as_deref().map(TopicName::try_from);
    let filter = SubscriptionFilter {
        topic: topic
            .transpose()
            .map_err(|error| Problem::bad_request(format!("`match_topic`: {error}")))?,
        client: query.clientid.map(String::into_boxed_str),
        filter: query.topic.map(String::into_boxed_str),
        group: query.share_group.map(String::into_boxed_str),
        qos: query.qos.map(parse_qos).transpose()?,
    };
    if filter != SubscriptionFilter::default() {
        let query = AdminQuery::Subscriptions;
        let (views, meta) = gather_counted(&broker, paging, filter, query, subscriptions).await?;
        let data = rows(&broker, views);
        return Ok(Json(SubscriptionsPage { data, meta }));
    }
    let (data, mut meta) = read(&broker, paging, filter).await?;
    meta.count = Some(broker.snapshot().await.gauges().subscriptions);
    Ok(Json(SubscriptionsPage { data, meta }))
}

/// A page of subscriptions.
pub(crate) async fn read(
    broker: &BrokerHandle,
    paging: PageSpec,
    filter: SubscriptionFilter,
) -> Result<(Vec<Subscription>, PageMeta), Problem> {
    let (views, meta) = gather(
        broker,
        paging,
        filter,
        AdminQuery::Subscriptions,
        subscriptions,
    )
    .await?;
    Ok((rows(broker, views), meta))
}

fn rows(broker: &BrokerHandle, views: Vec<SubscriptionView>) -> Vec<Subscription> {
    let node = broker.node().name;
    let subscription = |view: SubscriptionView| Subscription {
        node: node.clone(),
        clientid: view.client.as_str().to_owned(),
        topic: view.filter,
        qos: view.subscription.qos.bits(),
        nl: view.subscription.no_local.into(),
        rap: view.subscription.retain_as_published.into(),
        rh: view.subscription.retain_handling as u8,
        durable: view.subscription.persistent,
    };
    views.into_iter().map(subscription).collect()
}

pub(crate) fn parse_qos(number: u8) -> Result<Qos, Problem> {
    let all = [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce];
    let qos = all.into_iter().find(|qos| qos.bits() == number);
    qos.ok_or_else(|| Problem::bad_request("`qos` must be 0, 1 or 2"))
}

/// Extracts the page from a shard's reply.
pub(crate) fn subscriptions(reply: AdminReply) -> Option<ListPage<SubscriptionView>> {
    if let AdminReply::Subscriptions(page) = reply {
        Some(page)
    } else {
        None
    }
}
