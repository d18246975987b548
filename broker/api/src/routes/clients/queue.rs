//! Single messages in a client's queue: their IDs, their expiry, and withdrawing them.

use core::ops::ControlFlow;
use core::time::Duration;
use std::sync::Arc;

use axum::Json;
use axum::http::StatusCode;
use broker_control::BrokerHandle;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use shard_engine::limits::ADMIN_ROWS_MAX;
use shard_engine::{
    AdminQuery, AdminReply, ClientView, MessageView, Withdrawal, WithdrawalOutcome,
};
use utoipa::ToSchema;
use wire_message::{Message, PublisherId};

use super::messages::{Cursor, read_page};
use crate::auth::Namespace;
use crate::request::{ErrorCode, PathParams, Problem, time};

/// Queues that one request searches for expired messages. Full: the others count them as queued.
const SEARCHED_QUEUES_MAX: usize = 100;

/// The time for that search.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);

/// Attempts to withdraw a message while its queue is being read. Full: the request gets 503.
const ATTEMPTS_MAX: usize = 20;
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The ID of a message in a queue. Only that of the API's own messages is the one that rules see.
pub(super) fn message_id(view: &MessageView) -> Option<String> {
    let message = view.message.as_deref()?;
    let publisher = message.publisher();
    if let Some(id) = message.as_ref().id()
        && publisher == PublisherId::BROKER
    {
        return Some(format!("{id:032X}"));
    }
    // A message that is not stored keeps its address while it waits.
    let address = core::ptr::from_ref(message).addr() as u64;
    let address = address.rotate_left(32) ^ message.received_at().as_nanos();
    let number = view.stored_as.map_or(address, |(_, number)| number.0);
    // The number itself would show a tenant how many messages the others have.
    let hash = digest(&SHA256, &publisher.message_id(number).to_be_bytes());
    Some(hex::encode_upper(&hash.as_ref()[..16]))
}

/// Whether a queued message will be dropped instead of sent. It stays in the queue until its turn.
pub(super) fn is_expired(view: &MessageView) -> bool {
    view.until.is_some_and(|until| until <= time::now())
}

/// Passes the pages of a client's in-flight or queued messages to `visit`, until that breaks.
async fn scan<T>(
    broker: &BrokerHandle,
    client: &str,
    are_sent: bool,
    mut visit: impl FnMut(Vec<MessageView>) -> ControlFlow<T>,
) -> Result<Option<T>, Problem> {
    let mut next = Some(Cursor::default());
    while let Some(from) = next {
        let (_, rows, after) = read_page(broker, client, from, ADMIN_ROWS_MAX, are_sent).await?;
        if let ControlFlow::Break(result) = visit(rows) {
            return Ok(Some(result));
        }
        next = after;
    }
    Ok(None)
}

/// Visits the queued messages of a client on this node in their order, until `each` breaks.
pub(crate) async fn visit(
    broker: &BrokerHandle,
    client: &str,
    mut each: impl FnMut(&Message) -> ControlFlow<()>,
) -> Result<(), Problem> {
    let page = |rows: Vec<MessageView>| {
        let mut messages = rows.into_iter().filter_map(|it| it.message);
        messages.try_for_each(|it| each(&it))
    };
    scan(broker, client, false, page).await.map(drop)
}

/// Subtracts the expired messages from the lengths of queues. The search of a queue ends with a page that has none.
pub(super) async fn discount_expired(broker: &BrokerHandle, views: &mut [ClientView]) {
    let all = async {
        let mut searched = 0;
        for view in views {
            if view.queued == 0 || searched == SEARCHED_QUEUES_MAX {
                continue;
            }
            searched += 1;
            let queued = &mut view.queued;
            let page = |rows: Vec<MessageView>| {
                let expired = rows.iter().filter(|it| is_expired(it)).count();
                *queued = queued.saturating_sub(expired as u64);
                if expired == 0 {
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            };
            _ = scan(broker, view.client.as_str(), false, page).await;
        }
    };
    // Clients stay visible while the disk hangs.
    _ = tokio::time::timeout(SEARCH_TIMEOUT, all).await;
}

async fn find(
    broker: &BrokerHandle,
    client: &str,
    id: &str,
    are_sent: bool,
) -> Result<Option<MessageView>, Problem> {
    let page = |rows: Vec<MessageView>| {
        let has_id =
            |view: &MessageView| message_id(view).is_some_and(|it| it.eq_ignore_ascii_case(id));
        let found = rows.into_iter().find(has_id);
        found.map_or(ControlFlow::Continue(()), ControlFlow::Break)
    };
    scan(broker, client, are_sent, page).await
}

/// Where a message is in a session
#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum QueueState {
    Queued,
    Sent,
    Expired,
    Absent,
}

/// The state of a message in a session
#[derive(Serialize, ToSchema)]
pub(crate) struct QueuedMessageState {
    /// `sent`: not yet acknowledged. `absent`: acknowledged, removed or unknown
    state: QueueState,
}

/// The state of a message in a session on this node.
pub(crate) async fn state_of(
    broker: &BrokerHandle,
    client: &str,
    id: &str,
) -> Result<QueueState, Problem> {
    Ok(match find(broker, client, id, false).await? {
        Some(view) if is_expired(&view) => QueueState::Expired,
        Some(_) => QueueState::Queued,
        None if find(broker, client, id, true).await?.is_some() => QueueState::Sent,
        None => QueueState::Absent,
    })
}

/// Removes a message from a session on this node: every copy, since overlapping subscriptions can cause several.
pub(crate) async fn withdraw(broker: &BrokerHandle, client: &str, id: &str) -> Result<(), Problem> {
    let mut is_removed = false;
    for _ in 0..ATTEMPTS_MAX {
        // After a removal, this also shows that the node still leads the session's partition.
        let found = find(broker, client, id, false).await?;
        let found = found.filter(|view| !is_expired(view));
        let Some((message, stored_as)) = found.and_then(|it| Some((it.message?, it.stored_as)))
        else {
            return match find(broker, client, id, true).await? {
                Some(_) => Err(Problem::new(ErrorCode::NotQueued, "it is already sent")),
                None if is_removed => Ok(()),
                None => Err(no_message()),
            };
        };
        let wanted = Arc::new(Withdrawal {
            client: client.into(),
            message,
            stored_as,
        });
        let (shard, ..) = read_page(broker, client, Cursor::default(), 1, false).await?;
        match broker
            .query_shard(shard, AdminQuery::Withdraw(wanted))
            .await
        {
            Some(AdminReply::Withdrawn(WithdrawalOutcome::Removed)) => is_removed = true,
            Some(_) => tokio::time::sleep(RETRY_DELAY).await,
            None => break,
        }
    }
    let message = "the queue is busy, or the store is slow; repeat the request";
    Err(Problem::unavailable(message))
}

fn no_message() -> Problem {
    Problem::not_found("this client has no session, or no queued message with this ID")
}

declare!(show_queued: access = Viewer, scope = Connections, cluster = Owner, admits_tenants = true);
/// Show whether a message is still in a client's queue
#[utoipa::path(get, path = "/clients/{clientid}/mqueue_messages/{msgid}", tag = "Clients", params(("clientid" = String, Path,), ("msgid" = String, Path,)), responses((status = 200, description = "Its state", body = QueuedMessageState)))]
pub(crate) async fn show_queued(
    broker: BrokerHandle,
    namespace: Namespace,
    PathParams((client, id)): PathParams<(String, String)>,
) -> Result<Json<QueuedMessageState>, Problem> {
    let state = state_of(&broker, &namespace.client_id(&client), &id).await?;
    Ok(Json(QueuedMessageState { state }))
}

declare!(withdraw_queued: access = Administrator, scope = Connections, cluster = Owner, admits_tenants = true);
/// Withdraw a message from a client's queue
///
/// Other subscribers keep it. The error is `NOT_QUEUED` if it is in flight.
#[utoipa::path(delete, path = "/clients/{clientid}/mqueue_messages/{msgid}", tag = "Clients", params(("clientid" = String, Path,), ("msgid" = String, Path,)), responses((status = 204, description = "The client will not get it")))]
pub(crate) async fn withdraw_queued(
    broker: BrokerHandle,
    namespace: Namespace,
    PathParams((client, id)): PathParams<(String, String)>,
) -> Result<StatusCode, Problem> {
    match withdraw(&broker, &namespace.client_id(&client), &id).await {
        Ok(()) => Ok(StatusCode::NO_CONTENT),
        // In a cluster, the caller gets the 404 of a node without the session.
        Err(problem) if problem.status == StatusCode::NOT_FOUND => Err(no_message()),
        Err(problem) => Err(problem),
    }
}
