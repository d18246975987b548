//! `/alarms`: active and past alarms.

use std::collections::BTreeMap;

use axum::Json;
use axum::http::StatusCode;
use broker_control::{Alarm, BrokerHandle};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use store_model::UnixMillis;
use utoipa::{IntoParams, ToSchema};

use crate::request::{PageMeta, Parameters, Problem, page_of, time};

/// Pagination parameters and the state filter.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct AlarmsQuery {
    /// `true`: active alarms; `false`: cleared alarms
    #[param(default = true)]
    activated: Option<bool>,
    /// Page number, from 1
    #[param(minimum = 1)]
    page: Option<u32>,
    /// Rows per page
    #[param(minimum = 1, maximum = 10_000, default = 100)]
    limit: Option<usize>,
}

/// An active or cleared alarm
#[derive(Serialize, ToSchema)]
#[schema(as = Alarm)]
pub(crate) struct AlarmView {
    node: String,
    /// Such as `high_cpu_usage` or `node_down/b`
    name: Box<str>,
    code: AlarmCode,
    /// `critical`: clients are refused, or messages are lost or not processed. Otherwise `warning`
    severity: &'static str,
    /// `details` as text, the `subject` that follows the code in `name`, the `reason` of a failure, and the top `cause` of a failure rate
    args: BTreeMap<String, String>,
    /// The most recent description
    message: String,
    /// The measured values
    #[schema(value_type = BTreeMap<String, u64>)]
    details: BTreeMap<Box<str>, u64>,
    /// Duration in milliseconds
    duration: u64,
    activate_at: String,
    /// `infinity` while the alarm is active
    deactivate_at: String,
}

/// The kind of an alarm: its name without the subject, or `other` if this version does not know it
#[derive(Clone, Copy, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum AlarmCode {
    AccessConfigOverridden,
    Action,
    ActionBuffer,
    ActionFailing,
    BackendDown,
    CertificateExpires,
    ClientsCongested,
    ConfigDiffers,
    ConfigNotApplied,
    ConfigNotShared,
    Connector,
    ConnectsFailing,
    CopyUnconfirmed,
    CrlExpires,
    DeadLetters,
    DeliveriesFailing,
    Exhook,
    ExhookUnfiltered,
    FileChanged,
    FileUnusable,
    GroupMessagesDropped,
    HighCpuUsage,
    HighProcessMemoryUsage,
    HighSystemMemoryUsage,
    MemoryLimit,
    MessagesDropped,
    MqDeadLetters,
    MqFull,
    NodeDown,
    NodeNotReady,
    Other,
    PartitionsUnavailable,
    PartitionsUnderReplicated,
    TooFewRacks,
    Plugin,
    PublishesDenied,
    PublishesFailing,
    QueueFull,
    RingFull,
    RuleFailing,
    ShardOverloaded,
    ShardSilent,
    Source,
    StoreDamaged,
    StoreFailed,
    StoreFull,
    StoreNearlyFull,
    StoreRolledBack,
    StoreSlow,
    StreamConflict,
    StreamDeletionPending,
    SubscriptionsRevoked,
    TooManyOpenFiles,
    WaitingFull,
}

impl AlarmCode {
    /// Whether the alarm's message ends in a colon and the text of an error.
    const fn has_reason(self) -> bool {
        matches!(
            self,
            Self::Action
                | Self::ConfigDiffers
                | Self::ConfigNotApplied
                | Self::Connector
                | Self::Exhook
                | Self::FileChanged
                | Self::FileUnusable
                | Self::Plugin
                | Self::Source
        )
    }
}

/// The code and arguments of an alarm. They are derived, so that stored alarms have them too.
fn classify(alarm: &Alarm) -> (AlarmCode, BTreeMap<String, String>) {
    let mut parts = alarm.name.splitn(2, ['/', ':']);
    let kind = Value::from(parts.next().unwrap_or_default());
    let code: AlarmCode = serde_json::from_value(kind).unwrap_or(AlarmCode::Other);
    let mut args = BTreeMap::new();
    for (name, value) in &alarm.details {
        args.insert(name.to_string(), value.to_string());
    }
    if let Some(subject) = parts.next() {
        args.insert("subject".to_owned(), subject.to_owned());
    }
    let causes = alarm
        .details
        .iter()
        .filter_map(|(name, count)| Some((count, name.strip_prefix("failed.")?)));
    let cause = causes.max().map(|it| it.1);
    args.extend(cause.map(|it| ("cause".to_owned(), it.to_owned())));
    if code.has_reason() || cause.is_some() {
        let (_, reason) = alarm.message.split_once(": ").unwrap_or_default();
        args.insert("reason".to_owned(), reason.to_owned());
    }
    (code, args)
}

impl AlarmView {
    fn new(node: &str, alarm: Alarm, UnixMillis(now): UnixMillis) -> Self {
        let (code, args) = classify(&alarm);
        let until = alarm.until.map(|until| time::text(UnixMillis(until)));
        Self {
            node: node.to_owned(),
            severity: alarm.severity().name(),
            name: alarm.name,
            code,
            args,
            message: alarm.message,
            details: alarm.details,
            duration: alarm.until.unwrap_or(now).saturating_sub(alarm.since),
            activate_at: time::text(UnixMillis(alarm.since)),
            deactivate_at: until.unwrap_or_else(|| "infinity".to_owned()),
        }
    }
}

/// A page of alarms
#[derive(Serialize, ToSchema)]
pub(crate) struct AlarmsPage {
    data: Vec<AlarmView>,
    meta: PageMeta,
}

declare!(list_alarms: access = Viewer, scope = Monitoring, cluster = Pages { has_cursor: false });
/// List active or cleared alarms
#[utoipa::path(get, path = "/alarms", tag = "Alarms", params(AlarmsQuery), responses((status = 200, body = AlarmsPage)))]
pub(crate) async fn list_alarms(
    broker: BrokerHandle,
    Parameters(query): Parameters<AlarmsQuery>,
) -> Result<Json<AlarmsPage>, Problem> {
    let alarms = if query.activated.unwrap_or(true) {
        broker.alarms()
    } else {
        broker.past_alarms()
    };
    let (alarms, meta) = page_of(alarms, query.page, query.limit)?;
    let (node, now) = (broker.node().name, time::now());
    let view = |alarm| AlarmView::new(&node, alarm, now);
    Ok(Json(AlarmsPage {
        data: alarms.into_iter().map(view).collect(),
        meta,
    }))
}

declare!(clear_alarms: access = Administrator, scope = Monitoring, cluster = Broadcast(First));
/// Delete the history of cleared alarms
#[utoipa::path(delete, path = "/alarms", operation_id = "forget_alarms", tag = "Alarms", responses((status = 204, description = "Deleted")))]
pub(crate) async fn clear_alarms(broker: BrokerHandle) -> StatusCode {
    broker.clear_alarm_history();
    StatusCode::NO_CONTENT
}
