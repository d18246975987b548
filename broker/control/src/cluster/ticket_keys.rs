//! Exchanges session ticket keys with the other nodes.
//!
//! A request and its response each hold the sender's whole keyring. The keys stay out of the configuration log, which is
//! stored and backed up.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::SystemTime;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::DefaultBodyLimit;
use axum::routing::post;
use broker_consensus::{TICK, next_tick};
use cluster_link::NodeId;
use futures_util::future::join_all;
use hyper::{Request, StatusCode};
use shard_tls::TicketKeyring;
use tokio::time::{sleep_until, timeout};

use super::rpc::Rpc;
use super::view::MemberState;

const ROUTE: &str = "/node/ticket-keys";

/// How often the keyring and the members are checked for changes.
const POLL_INTERVAL: Duration = TICK.saturating_mul(2);

/// How long a hung node can delay the next round.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Spawns the task that sends requests, and adds the route that answers them.
pub(super) fn start(rpc: &Arc<Rpc>, keys: TicketKeyring, routes: Router) -> Router {
    tokio::spawn(run(Arc::clone(rpc), keys.clone()));
    let handle = move |body: Bytes| async move {
        match keys.merge(&body, SystemTime::now()) {
            Ok(()) => Ok(Bytes::from_owner(keys.encode_for_peer())),
            Err(error) => Err((StatusCode::BAD_REQUEST, error.to_string())),
        }
    };
    let limit = DefaultBodyLimit::max(TicketKeyring::ENCODED_BYTES_MAX);
    routes.route(ROUTE, post(handle).layer(limit))
}

/// Exchanges keys with each node that comes up, and with all nodes when the keyring changes.
async fn run(rpc: Arc<Rpc>, keys: TicketKeyring) {
    let (mut sent, mut answered) = (keys.encode_for_peer(), BTreeSet::new());
    loop {
        let members = rpc.nodes.view().members.into_iter();
        let up = members.filter(|member| member.state == MemberState::Up);
        let up: BTreeSet<_> = up.map(|member| member.id).collect();
        let current = keys.encode_for_peer();
        let is_unchanged = current == sent;
        answered.retain(|node| is_unchanged && up.contains(node));
        sent = current;
        let pending = up.difference(&answered).copied();
        let exchanges = pending.map(|node| timeout(EXCHANGE_TIMEOUT, exchange(&rpc, &keys, node)));
        let results = join_all(exchanges).await;
        answered.extend(results.into_iter().flatten().flatten());
        sleep_until(next_tick(POLL_INTERVAL)).await;
    }
}

/// Returns `node` if it has answered, with or without keys.
async fn exchange(rpc: &Arc<Rpc>, keys: &TicketKeyring, node: NodeId) -> Option<NodeId> {
    let body = Body::from(Bytes::from_owner(keys.encode_for_peer()));
    let request = Request::post(ROUTE).body(body).ok()?;
    let response = rpc.send(node, request).await.ok()?.into_body();
    let body = to_bytes(response, TicketKeyring::ENCODED_BYTES_MAX)
        .await
        .ok()?;
    // A release without this route answers with an error. Once upgraded, that node starts an exchange itself.
    _ = keys.merge(&body, SystemTime::now());
    Some(node)
}
