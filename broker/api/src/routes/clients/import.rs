//! Importing an offline session from another broker.

use core::hash::BuildHasher as _;
use std::collections::BTreeMap;
use std::hash::RandomState;
use std::sync::Arc;

use axum::{Extension, Json};
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::limits::{ADMIN_WORK_MAX, FILTERS_PER_TURN_MAX};
use shard_engine::{AdminQuery, AdminReply, CopyOutcome, PublishRequest, SessionCopy};
use store_model::{ClientSession, UnixMillis};
use tokio::sync::Mutex;
use utoipa::ToSchema;
use wire_message::{ClientId, check_lenient_text, check_text};

use super::subscribe::SubscribeRequest;
use super::{find, stored};
use crate::request::{Audited, Body, PathParams, Problem, time};
use crate::routes::context::Context;
use crate::routes::messages::publish::{
    Message, TopicLimits, check_import_scope, check_length, publish_requests,
};

/// How far the other broker's clock may be ahead. A later disconnect time is refused.
const CLOCK_SKEW_MS_MAX: u64 = 3_600_000;

/// Payload bytes of one command to a shard, which its last message may exceed. Full: another command follows.
const CHUNK_BYTES_MAX: usize = 4 << 20;

/// Serializes the imports of each client, which would otherwise both add the same missing message.
#[derive(Clone, Default)]
pub(crate) struct ImportLocks {
    locks: Arc<[Mutex<()>; 32]>,
    hasher: RandomState,
}

/// An offline session from another broker. Its topics and filters include the mount point, and are not rewritten
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SessionImport {
    username: Option<String>,
    mountpoint: Option<String>,
    /// The zone whose limits apply until the client connects
    zone: Option<String>,
    /// Session expiry interval in seconds, counted from `disconnected_at`; 4294967295: never expires
    expiry_interval: u32,
    /// Identifies this copy of the session: send the same time when you repeat the request. Another time replaces a copy that no client has resumed
    disconnected_at: String,
    /// At most 4096
    #[serde(default)]
    subscriptions: Vec<SubscribeRequest>,
    /// The whole queue, in delivery order
    #[serde(default)]
    messages: Vec<Message>,
}

impl Audited for SessionImport {}

/// The result of an import of a session
#[derive(Serialize, ToSchema)]
pub(crate) struct SessionImported {
    /// `created`; `updated`: the same copy was here; `kept`: the client has a session of its own, which is unchanged; or `expired`
    result: &'static str,
    messages_added: usize,
    /// The last messages, which exceed the queue's limits or came after the client's return
    messages_refused: usize,
    /// Filters that are invalid, disabled or beyond a limit
    subscriptions_refused: Vec<Box<str>>,
}

declare!(import_session: access = Administrator, scope = Connections, cluster = Import);
/// Import an offline session with its subscriptions and queued messages
///
/// It is durable and replicated when the response is sent. No rule runs, and the ACL applies when the client resumes it. A repeated request adds only
/// the messages that the queue lacks, compared by topic and payload. Also needs the scope `publish`.
#[utoipa::path(put, path = "/clients/{clientid}/session", tag = "Clients", params(("clientid" = String, Path,)), request_body = SessionImport, responses((status = 200, body = SessionImported)))]
pub(crate) async fn import_session(
    context: Context,
    Extension(ImportLocks { locks, hasher }): Extension<ImportLocks>,
    PathParams(client): PathParams,
    Body(body): Body<SessionImport>,
) -> Result<Json<SessionImported>, Problem> {
    check_import_scope(&context)?;
    let broker = &context.broker;
    let mut copy = body.validate(&client, broker.is_emqx_compatible())?;
    let messages = publish_requests(body.messages, TopicLimits::new(broker).for_queue())?;
    let mut messages: Vec<_> = messages.into_iter().map(Arc::new).collect();
    let [hash, ..] = hasher.hash_one(&client).to_le_bytes();
    let _guard = locks[usize::from(hash) % locks.len()].lock().await;
    let (outcome, subscriptions_refused) = send(broker, &copy, &messages).await?;
    let (result, mut added) = match outcome {
        CopyOutcome::Created(added) => ("created", added),
        CopyOutcome::Updated(added) => ("updated", added),
        CopyOutcome::Expired => return Ok(unchanged("expired")),
        CopyOutcome::Kept | CopyOutcome::Elsewhere | CopyOutcome::Busy | CopyOutcome::NoStore => {
            return Ok(unchanged("kept"));
        }
    };
    if matches!(outcome, CopyOutcome::Updated(_)) {
        messages = missing(broker, &client, messages).await?;
        // A client that has connected meanwhile may have consumed what seems to be missing.
        if !find(broker, &client).await?.is_imported {
            return Ok(unchanged("kept"));
        }
    }
    copy.is_append = true;
    while added < messages.len()
        && let (CopyOutcome::Updated(more @ 1..), _) =
            send(broker, &copy, &messages[added..]).await?
    {
        added += more;
    }
    // A deposed leader answers without a commit, but has unloaded the session by then.
    find(broker, &client).await.map_err(|_| busy())?;
    Ok(Json(SessionImported {
        result,
        messages_added: added,
        messages_refused: messages.len() - added,
        subscriptions_refused,
    }))
}

impl SessionImport {
    /// Converts it for the engine, without its messages.
    fn validate(&self, client: &str, is_lenient: bool) -> Result<SessionCopy, Problem> {
        let check = if is_lenient {
            check_lenient_text
        } else {
            check_text
        };
        let text = |name: &str, text: &str| match check(text.as_bytes()) {
            Ok(_) => check_length(name, text).map(|()| Box::<str>::from(text)),
            Err(error) => Err(Problem::bad_request(format!("`{name}`: {error}"))),
        };
        if self.subscriptions.len() > FILTERS_PER_TURN_MAX {
            return Err(Problem::bad_request(format!(
                "`subscriptions` has more than {FILTERS_PER_TURN_MAX} values"
            )));
        }
        if self.expiry_interval == 0 {
            return Err(Problem::bad_request("`expiry_interval` must be at least 1"));
        }
        let subscriptions = self
            .subscriptions
            .iter()
            .map(|it| Ok((text("topic", &it.topic)?, it.options()?)));
        Ok(SessionCopy {
            client: ClientId::new(&text("clientid", client)?),
            record: ClientSession {
                username: self
                    .username
                    .as_deref()
                    .map(|it| text("username", it))
                    .transpose()?,
                mount: text("mountpoint", self.mountpoint.as_deref().unwrap_or_default())?,
                zone: text("zone", self.zone.as_deref().unwrap_or_default())?,
                expiry_s: self.expiry_interval,
                detached_at: Some(past_time("disconnected_at", &self.disconnected_at)?),
                ..ClientSession::imported()
            },
            subscriptions: subscriptions.collect::<Result<_, Problem>>()?,
            messages: Vec::new(),
            is_append: false,
        })
    }
}

fn past_time(name: &str, text: &str) -> Result<UnixMillis, Problem> {
    let parsed = time::parse(text).filter(|it| it.0 <= time::now().0 + CLOCK_SKEW_MS_MAX);
    parsed.ok_or_else(|| Problem::bad_request(format!("`{name}` is not a time in the past")))
}

/// Sends a copy with the first chunk of `messages` to its shard. The outcomes that are failures become errors.
async fn send(
    broker: &BrokerHandle,
    copy: &SessionCopy,
    messages: &[Arc<PublishRequest>],
) -> Result<(CopyOutcome, Vec<Box<str>>), Problem> {
    let (mut copy, mut bytes) = (copy.clone(), 0);
    for message in messages.iter().take(ADMIN_WORK_MAX) {
        copy.messages.push(Arc::clone(message));
        bytes += message.payload.len();
        if bytes >= CHUNK_BYTES_MAX {
            break;
        }
    }
    let copy = Arc::new(copy);
    for shard in broker.shards() {
        let query = AdminQuery::CopySession(Arc::clone(&copy));
        let Some(AdminReply::SessionCopied(outcome, refused)) =
            broker.query_shard(shard, query).await
        else {
            return Err(busy());
        };
        match outcome {
            CopyOutcome::Elsewhere => {}
            CopyOutcome::Busy => return Err(busy()),
            CopyOutcome::NoStore => {
                return Err(Problem::bad_request(
                    "importing a session needs persistence",
                ));
            }
            CopyOutcome::Created(_)
            | CopyOutcome::Updated(_)
            | CopyOutcome::Kept
            | CopyOutcome::Expired => return Ok((outcome, refused)),
        }
    }
    // With this status, the other nodes are asked.
    Err(Problem::not_found(
        "the session's partition has no reachable leader; repeat the request",
    ))
}

/// The messages that a session's queue lacks. Each queued one stands for one with the same topic and payload.
async fn missing(
    broker: &BrokerHandle,
    client: &str,
    mut messages: Vec<Arc<PublishRequest>>,
) -> Result<Vec<Arc<PublishRequest>>, Problem> {
    let hasher = RandomState::new();
    let hash = |topic: &str, payload: &[u8]| hasher.hash_one((topic, payload));
    let key = |it: &PublishRequest| hash(it.topic.as_str(), &it.payload);
    let mut queued: BTreeMap<u64, i64> = messages.iter().map(|it| (key(it), 0)).collect();
    let reader = stored::reader(broker, client).await?.ok_or_else(busy)?;
    reader
        .for_each(|it| {
            queued
                .entry(hash(it.topic().as_str(), it.payload()))
                .and_modify(|count| *count += 1);
        })
        .await?;
    messages.retain(|it| {
        let count = queued.entry(key(it)).or_default();
        *count -= 1;
        *count < 0
    });
    Ok(messages)
}

const fn unchanged(result: &'static str) -> Json<SessionImported> {
    Json(SessionImported {
        result,
        messages_added: 0,
        messages_refused: 0,
        subscriptions_refused: Vec::new(),
    })
}

fn busy() -> Problem {
    Problem::unavailable("the broker can't store this now; repeat the request")
}
