//! Commands that nobody waits for, and that are followed and withdrawn by their ID.
//!
//! The command waits in its device's queue. An offline session of its own keeps its description, and collects the engine's receipts
//! and the device's reply. So its state is as durable as any queue, and is deleted when that session expires.

use core::ops::ControlFlow;
use core::time::Duration;
use std::collections::BTreeSet;

use axum::http::{Method, StatusCode};
use axum::{Extension, Json};
use broker_config::value::Interval;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use shard_engine::{
    AdminQuery, ClientFilter, PublishRequest, Receipt, SubscriptionFilter, TenantLevel,
};
use store_model::UnixMillis;
use utoipa::ToSchema;
use wire_message::{Message, PublisherId, Qos, Serial, TopicName};
use wire_mqtt::{Publish, PublishProperties};

use super::{ReplyMatcher, RequestMessage, check_scope, expiry_s, parse_topic};
use crate::auth::Namespace;
use crate::cluster::{Coverage, ask_others, ask_owner, encoded, no_leader, wait_for_leader};
use crate::request::{
    Body, ErrorCode, PageSpec, PathParams, Problem, Subjects, apply_on_owner, gather, time,
};
use crate::routes::clients::clients;
use crate::routes::clients::import::{ImportLocks, import_session};
use crate::routes::clients::queue::{self, QueueState};
use crate::routes::clients::subscribe::unsubscribe;
use crate::routes::clients::subscriptions::{self, parse_qos};
use crate::routes::context::Context;
use crate::routes::local_client::device_mount;
use crate::routes::messages::publish::{publish_charged, size};
use crate::routes::messages::subscriber::{ReceivedMessage, parse_duration};

/// The longest expiry. A command with a longer one is refused.
const EXPIRY_MAX: Interval = Interval::seconds(30 * 86_400);

/// How long a command's state is kept after its expiry, in seconds.
const RETENTION_S: u32 = 86_400;

/// The pauses while a command has left its queue and its receipt may be on the way, in milliseconds.
const RECEIPT_PAUSES_MS: [u64; 4] = [20, 80, 200, 700];

/// The start of the client ID of a command's session.
const SESSION_PREFIX: &str = "skein-request-";

/// The first message in a command's session. Its names are those of the caller's namespace.
#[derive(Deserialize, Serialize)]
struct Description {
    clientid: String,
    topic: String,
    created_at: u64,
    expire_at: u64,
    reply: ReplyMatcher,
}

/// What has become of a command
#[derive(Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum CommandState {
    Queued,
    Sent,
    Delivered,
    Answered,
    Expired,
    Withdrawn,
    Dropped,
}

/// A command that can be followed
#[derive(Serialize, ToSchema)]
pub(crate) struct FollowedCommand {
    /// Also its `msgid` in the device's queue
    id: String,
    /// `sent`: not yet acknowledged. `dropped`: the device's session has ended, or its queue was full
    state: CommandState,
    /// The device
    clientid: String,
    topic: String,
    created_at: String,
    expire_at: String,
    /// Present if it is `answered`
    #[serde(skip_serializing_if = "Option::is_none")]
    reply: Option<ReceivedMessage>,
}

impl FollowedCommand {
    fn new(serial: Serial, description: &Description) -> Self {
        Self {
            id: id_of(serial),
            state: CommandState::Queued,
            clientid: description.clientid.clone(),
            topic: description.topic.clone(),
            created_at: time::text(UnixMillis(description.created_at)),
            expire_at: time::text(UnixMillis(description.expire_at)),
            reply: None,
        }
    }

    /// Whether it needs no reply any more.
    const fn is_finished(&self) -> bool {
        matches!(self.state, CommandState::Answered | CommandState::Withdrawn)
    }
}

/// Creates a command's session, and then publishes the command.
pub(super) async fn send(
    context: &Context,
    namespace: &Namespace,
    subjects: &Subjects,
    request: RequestMessage,
) -> Result<FollowedCommand, Problem> {
    let broker = &context.broker;
    let (expiry, qos) = check(&request)?;
    let payload = request.payload_encoding.decode(request.payload.clone())?;
    let (serial, reply) = ReplyMatcher::new(&request, &payload)?;
    let properties = reply.properties(device_mount(broker, namespace, &request.topic))?;
    let command = PublishRequest {
        topic: parse_topic("topic", &request.topic)?.to_owned(),
        payload: payload.into(),
        properties: properties.forward(&mut Vec::new()).into(),
        qos,
        retain: false,
        expiry_s: Some(expiry),
        serial,
    };
    let clientid = wait_for_leader(broker, || find_device(broker, namespace, &request)).await?;
    let now = time::now().0;
    let description = Description {
        clientid,
        topic: request.topic,
        created_at: now,
        expire_at: now + u64::from(expiry) * 1000,
        reply,
    };
    let (id, receipts) = (id_of(serial), Receipt::topic(serial));
    subjects.record(&id);
    // The tenant can read this session, and must not learn an operator's name.
    let is_own = namespace.tenant() == context.caller.tenant.as_deref();
    let sender: &str = if is_own { &context.caller.name } else { "" };
    let session = json!({
        "username": format!("api:{sender}"),
        "expiry_interval": expiry + RETENTION_S,
        "disconnected_at": time::text(UnixMillis(now)),
        "subscriptions": [
            {"topic": receipts, "qos": 1},
            {"topic": namespace.topic(&description.reply.topic), "qos": 1},
        ],
        "messages": [{"topic": receipts, "payload": json!(description).to_string(), "qos": 1}],
    });
    make_room(broker, namespace).await?;
    namespace.charge(broker, 1, size(&command)).await?;
    let created = create_session(context, &session_of(namespace, serial), &session).await;
    created.map_err(|problem| Problem {
        message: format!("the command was not sent: {}", problem.message),
        ..problem
    })?;
    let published = publish_charged(broker, namespace, vec![command]).await;
    published.map_err(|problem| Problem {
        message: format!("{}; the command's ID is {id}", problem.message),
        ..problem
    })?;
    Ok(FollowedCommand::new(serial, &description))
}

/// Returns the expiry in seconds, and the quality of service.
fn check(request: &RequestMessage) -> Result<(u32, Qos), Problem> {
    let expiry = parse_duration("expiry", request.expiry.as_deref().unwrap_or("1d"))?;
    let qos = parse_qos(request.qos.unwrap_or(1))?;
    let message = if expiry.0.is_zero() || expiry > EXPIRY_MAX {
        format!("`expiry` must be positive and at most {EXPIRY_MAX}")
    } else if request.timeout.is_some() || request.wait == Some(true) {
        "`timeout` and `wait: true` can't be combined with `expiry` or `wait: false`".to_owned()
    } else if qos == Qos::AtMostOnce {
        "`qos` must be 1 or 2 to follow a command".to_owned()
    } else if request.response_topic.is_some() && request.correlation_field.is_none() {
        "`response_topic` needs `correlation_field` here, to tell the reply from those to other commands".to_owned()
    } else {
        return Ok((expiry_s(expiry.0), qos));
    };
    Err(Problem::bad_request(message))
}

/// A tenant's `max_sessions`, if it is finite, and the number of its sessions on this node.
fn session_quota(broker: &BrokerHandle, namespace: &Namespace) -> Option<(u64, u64)> {
    if let Some((name, store)) = namespace.tenant().zip(broker.tenants())
        && let Some(tenant) = store.table().find(name)
        && let Ok(limits) = store.limits(&store.record(name).unwrap_or_default())
        && let Some(limit) = limits.max_sessions.finite()
    {
        let sessions = tenant.levels()[TenantLevel::Sessions as usize];
        return Some((u64::from(limit), sessions));
    }
    None
}

/// Admits a command if commands then have at most half of the sessions that the tenant's devices leave free on this node.
///
/// Ends the sessions of withdrawn and expired commands as needed. The shards exempt imported sessions from the limit.
async fn make_room(broker: &BrokerHandle, namespace: &Namespace) -> Result<(), Problem> {
    let Some((limit, sessions)) = session_quota(broker, namespace) else {
        return Ok(());
    };
    let prefix = namespace.client_id(SESSION_PREFIX);
    let filter = ClientFilter {
        client_part: Some(prefix.as_str().into()),
        ..ClientFilter::default()
    };
    let paging = PageSpec::everything();
    let (views, _) = gather(broker, paging, filter, AdminQuery::Clients, clients).await?;
    let mut serials = Vec::new();
    for view in views {
        let id = view.client.as_str().strip_prefix(prefix.as_str());
        serials.extend(id.and_then(serial_of));
    }
    // Each command counts twice, also the new one: for its session, and for one that stays free.
    let mut needed = sessions + serials.len() as u64 + 2;
    for serial in serials {
        if needed <= limit {
            break;
        }
        let Ok((command, is_expired)) = read_session(broker, namespace, serial).await else {
            continue;
        };
        let client = session_of(namespace, serial);
        if (is_expired || matches!(command.state, CommandState::Withdrawn))
            && apply_on_owner(broker, || AdminQuery::End(client.as_str().into())).await?
        {
            needed = needed.saturating_sub(2);
        }
    }
    if needed <= limit {
        return Ok(());
    }
    let message = "followed commands may use only half of the tenant's `max_sessions` that its devices leave free";
    Err(Problem::new(ErrorCode::TooManyRequests, message))
}

/// The persistent session that gets the command: the named one, or else the only one, preferring those without a wildcard.
///
/// Without the leaders' answers it fails with 503, unless it has found a session that no other would be preferred to.
async fn find_device(
    broker: &BrokerHandle,
    namespace: &Namespace,
    request: &RequestMessage,
) -> Result<String, Problem> {
    let topic = namespace.topic(&request.topic);
    let client = request.clientid.as_ref().map(|it| namespace.client_id(it));
    let name = TopicName::try_from(topic.as_str());
    let filter = SubscriptionFilter {
        topic: Some(name.map_err(|error| Problem::bad_request(format!("`topic`: {error}")))?),
        client: client.as_deref().map(Into::into),
        ..SubscriptionFilter::default()
    };
    let mut coverage = Coverage::new(broker, client.as_deref());
    let own = subscriptions::read(broker, PageSpec::new(None, None, None)?, filter);
    let (own, _) = coverage.search_locally(broker, own).await?;
    let named = client.map_or_else(String::new, |it| format!("&clientid={}", encoded(&it)));
    let path = format!("/subscriptions?match_topic={}{named}", encoded(&topic));
    let mut pages = ask_others(broker, &path, &mut coverage).await;
    pages.push(Ok(json!({"data": own})));
    let (mut exact, mut others) = (BTreeSet::new(), BTreeSet::new());
    for page in pages {
        for row in page?["data"].as_array().into_iter().flatten() {
            let id = row["clientid"].as_str().and_then(|it| namespace.own_id(it));
            let filter = row["topic"].as_str().unwrap_or_default();
            let is_shared = filter.starts_with("$share/") || filter.starts_with("$queue/");
            if let Some(id) = id.filter(|it| !it.starts_with(SESSION_PREFIX))
                && row["durable"] == true
                && row["qos"] != 0
                && !is_shared
            {
                if filter == topic {
                    exact.insert(id.to_owned());
                } else {
                    others.insert(id.to_owned());
                }
            }
        }
    }
    if exact.is_empty() {
        coverage.check()?;
    }
    let mut found = if exact.is_empty() { others } else { exact };
    let topic = &request.topic;
    match found.pop_first() {
        Some(id) if found.is_empty() => Ok(id),
        Some(_) => Err(Problem::bad_request(format!(
            "several clients are subscribed to `{topic}`: name the device in `clientid`"
        ))),
        None => {
            let message = format!(
                "no client with a persistent session, or not the one in `clientid`, is subscribed to `{topic}` with QoS 1 or 2"
            );
            Err(Problem::new(ErrorCode::NoSubscribers, message))
        }
    }
}

/// Creates an offline session on the node that leads its partition.
async fn create_session(context: &Context, client: &str, session: &Value) -> Result<(), Problem> {
    let local = || async {
        let body = serde_json::from_value(session.clone());
        let body = Body(body.map_err(|error| Problem::bad_request(error.to_string()))?);
        let (locks, client) = (
            Extension(ImportLocks::default()),
            PathParams(client.to_owned()),
        );
        let Json(imported) = import_session(context.clone(), locks, client, body).await?;
        Ok(json!(imported))
    };
    let path = format!("/clients/{}/session", encoded(client));
    let imported = ask_owner(
        &context.broker,
        client,
        local,
        (&Method::PUT, &path),
        session,
    )
    .await?;
    check_imported(&imported.ok_or_else(no_leader)?)
}

/// Checks that a command's session is complete. It is `updated` if an earlier attempt has created it.
fn check_imported(imported: &Value) -> Result<(), Problem> {
    if imported["result"] != "created" && imported["result"] != "updated" {
        let message = "a client uses the ID of the command's session; repeat the request";
        return Err(Problem::unavailable(message));
    }
    if imported["messages_refused"] != 0 {
        let message =
            "the limits of the store or of a queue leave no room for the command's description";
        return Err(Problem::unavailable(message));
    }
    if imported["subscriptions_refused"] != json!([]) {
        let message = "the limits on subscriptions or topics refuse the subscriptions for the command's reply";
        return Err(Problem::unavailable(message));
    }
    Ok(())
}

fn id_of(serial: Serial) -> String {
    format!("{:032X}", PublisherId::BROKER.message_id(serial.value()))
}

fn serial_of(id: &str) -> Option<Serial> {
    u64::from_str_radix(id, 16).ok().map(Serial::new)
}

/// The client ID of a command's session within its namespace.
fn own_session_of(serial: Serial) -> String {
    format!("{SESSION_PREFIX}{}", id_of(serial))
}

fn session_of(namespace: &Namespace, serial: Serial) -> String {
    namespace.client_id(&own_session_of(serial))
}

fn no_command() -> Problem {
    Problem::not_found("no command has this ID; its state is kept for a day after its expiry")
}

/// Reads a command's session on this node. The state is `queued` if it has no receipt and no reply. Also returns whether the command has expired.
async fn read_session(
    broker: &BrokerHandle,
    namespace: &Namespace,
    serial: Serial,
) -> Result<(FollowedCommand, bool), Problem> {
    let receipts = Receipt::topic(serial);
    let mut found: Option<(FollowedCommand, Description)> = None;
    let visit = |message: &Message| {
        let is_own = message.publisher() == PublisherId::BROKER;
        let is_receipt = is_own && message.topic().as_str() == receipts;
        let Some((command, description)) = &mut found else {
            let description = serde_json::from_slice::<Description>(message.payload()).ok();
            let description = description.filter(|_| is_receipt);
            found = description.map(|it| (FollowedCommand::new(serial, &it), it));
            return ControlFlow::Continue(());
        };
        let client = namespace.client_id(&description.clientid);
        let says = |it: Receipt| is_receipt && message.payload() == it.payload(&client).as_bytes();
        if says(Receipt::Delivered) {
            command.state = CommandState::Delivered;
        } else if says(Receipt::Withdrawn) && command.state == CommandState::Queued {
            command.state = CommandState::Withdrawn;
        } else if message.topic().as_str() == namespace.topic(&description.reply.topic)
            && !(is_own && message.provenance().serial() == Some(serial))
        {
            let publish = Publish {
                qos: message.qos().min(Qos::AtLeastOnce),
                properties: PublishProperties::from_forwarded(message.properties()),
                ..Publish::new(message.topic(), message.payload())
            };
            let reply = ReceivedMessage::new(&description.reply.topic, &publish);
            if description.reply.matches(&reply) {
                (command.state, command.reply) = (CommandState::Answered, Some(reply));
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    };
    let read = queue::visit(broker, &session_of(namespace, serial), visit).await;
    let (command, description) = match read {
        Err(problem) if problem.status != StatusCode::NOT_FOUND => return Err(problem),
        Ok(()) | Err(_) => found.ok_or_else(no_command)?,
    };
    if command.is_finished() && description.reply.field.is_some() {
        let topic = namespace.topic(&description.reply.topic);
        stop_collecting(broker, session_of(namespace, serial), topic).await;
    }
    Ok((command, description.expire_at <= time::now().0))
}

/// Unsubscribes a finished command's session from a response topic that other commands may share.
async fn stop_collecting(broker: &BrokerHandle, client: String, topic: String) {
    if let Ok(request) = serde_json::from_value(json!({"topic": topic})) {
        // After a failure, the next read of the session tries again.
        let _outcome = unsubscribe(broker.clone(), PathParams(client), Body(request)).await;
    }
}

/// The broker's ID of a command's device, and the path of the command in its queue.
fn place_of(namespace: &Namespace, command: &FollowedCommand) -> (String, String) {
    let client = namespace.client_id(&command.clientid);
    let path = format!(
        "/clients/{}/mqueue_messages/{}",
        encoded(&client),
        command.id
    );
    (client, path)
}

/// The present state of the command with this ID, whose session is on this node.
async fn follow(
    broker: &BrokerHandle,
    namespace: &Namespace,
    id: &str,
) -> Result<FollowedCommand, Problem> {
    let serial = serial_of(id).ok_or_else(no_command)?;
    let mut pauses = RECEIPT_PAUSES_MS.into_iter();
    loop {
        let (mut command, is_expired) = read_session(broker, namespace, serial).await?;
        if command.state != CommandState::Queued {
            return Ok(command);
        }
        let (client, path) = place_of(namespace, &command);
        let local = || async {
            let state = queue::state_of(broker, &client, &command.id).await?;
            Ok(json!({"state": state}))
        };
        let answer = ask_owner(broker, &client, local, (&Method::GET, &path), &Value::Null).await?;
        let state = answer.and_then(|it| QueueState::deserialize(&it["state"]).ok());
        command.state = match state {
            Some(QueueState::Queued) => CommandState::Queued,
            Some(QueueState::Sent) => CommandState::Sent,
            Some(QueueState::Expired) => CommandState::Expired,
            Some(QueueState::Absent) | None => match pauses.next() {
                Some(pause) => {
                    tokio::time::sleep(Duration::from_millis(pause)).await;
                    continue;
                }
                None if is_expired => CommandState::Expired,
                None => CommandState::Dropped,
            },
        };
        return Ok(command);
    }
}

declare!(show_command: access = Administrator, scope = Publish, cluster = OwnerOf(|id| serial_of(id).map(own_session_of)), admits_tenants = true);
/// Show the state of a command that was sent with `expiry` or `wait: false`, and its reply
///
/// The state is kept for a day after the expiry. A key with scopes needs `connections` as well as `publish`.
#[utoipa::path(get, path = "/request/{id}", tag = "Publish", params(("id" = String, Path,)), responses((status = 200, description = "The command", body = FollowedCommand)))]
pub(crate) async fn show_command(
    context: Context,
    namespace: Namespace,
    PathParams(id): PathParams,
) -> Result<Json<FollowedCommand>, Problem> {
    check_scope(&context)?;
    follow(&context.broker, &namespace, &id).await.map(Json)
}

declare!(withdraw_command: access = Administrator, scope = Publish, cluster = OwnerOf(|id| serial_of(id).map(own_session_of)), audited = Commands, admits_tenants = true);
/// Withdraw a command from its device's queue
///
/// The error is `NOT_QUEUED` unless the command is queued or already withdrawn. A key with scopes needs `connections` as well as `publish`.
#[utoipa::path(delete, path = "/request/{id}", tag = "Publish", params(("id" = String, Path,)), responses((status = 204, description = "The device will not get it")))]
pub(crate) async fn withdraw_command(
    context: Context,
    namespace: Namespace,
    PathParams(id): PathParams,
) -> Result<StatusCode, Problem> {
    check_scope(&context)?;
    let broker = &context.broker;
    let mut command = follow(broker, &namespace, &id).await?;
    if command.state == CommandState::Queued {
        let (client, path) = place_of(&namespace, &command);
        let local = || async {
            queue::withdraw(broker, &client, &command.id).await?;
            Ok(Value::Null)
        };
        let request = (&Method::DELETE, path.as_str());
        let answer = ask_owner(broker, &client, local, request, &Value::Null).await?;
        if answer.is_some() {
            // Reading a withdrawn command ends its subscription to a shared response topic.
            let _outcome = follow(broker, &namespace, &id).await;
            return Ok(StatusCode::NO_CONTENT);
        }
        command = follow(broker, &namespace, &id).await?;
    }
    if command.state == CommandState::Withdrawn {
        return Ok(StatusCode::NO_CONTENT);
    }
    let message = format!(
        "it can't be withdrawn in the state {}",
        json!(command.state)
    );
    Err(Problem::new(ErrorCode::NotQueued, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_description_is_stable() {
        let text = r#"{"clientid":"d","topic":"a","created_at":1,"expire_at":2,"reply":{"topic":"b","correlation_data":"00000000000000ab","field":["id",7]}}"#;
        let description: Description = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&description).unwrap(), text);
        let serial = Serial::new(0xab);
        assert_eq!(Receipt::topic(serial), "$command/00000000000000ab");
        assert_eq!(Receipt::Delivered.payload("d"), "delivered d");
        assert_eq!(Receipt::Withdrawn.payload("d"), "withdrawn d");
    }
}
