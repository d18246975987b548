//! JSON requests to all other nodes, and the routes that answer them.

use core::time::Duration;
use std::io;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::routing::post;
use futures_util::future::join_all;
use hyper::Request;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::BrokerHandle;
use crate::admin::configuration::NodeFailure;
use crate::cluster::{MemberState, MemberView};

/// Size of another node's answer. Full: the node is reported as failed.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// The other nodes, for a series of requests. One that has failed is not asked again.
pub(super) struct Peers {
    broker: BrokerHandle,
    members: Vec<MemberView>,
    pub(super) failed: Vec<NodeFailure>,
}

impl Peers {
    pub(super) fn of(broker: &BrokerHandle) -> Self {
        let view = broker.cluster().filter(|view| !view.has_left);
        let mut members = view.map_or_default(|view| view.members);
        members.retain(MemberView::is_expected);
        Self {
            broker: broker.clone(),
            members,
            failed: Vec::new(),
        }
    }

    /// The answers of the nodes that succeed within `time`.
    pub(super) async fn ask<T: DeserializeOwned>(
        &mut self,
        path: &str,
        request: &(impl Serialize + Sync + ?Sized),
        time: Duration,
    ) -> Vec<T> {
        let body = Bytes::from(serde_json::to_vec(request).unwrap_or_default());
        let (members, mut pending) = (core::mem::take(&mut self.members), Vec::new());
        for member in &members {
            pending.push(timeout(time, self.ask_one(member, path, body.clone())));
        }
        let (results, mut answers) = (join_all(pending).await, Vec::new());
        for (member, result) in members.into_iter().zip(results) {
            let reason = match result {
                Ok(Ok(answer)) => {
                    answers.push(answer);
                    self.members.push(member);
                    continue;
                }
                Ok(Err(reason)) => reason,
                Err(_) => "it did not answer in time".to_owned(),
            };
            let node = member.name.to_string();
            self.failed.push(NodeFailure { node, reason });
        }
        answers
    }

    async fn ask_one<T: DeserializeOwned>(
        &self,
        member: &MemberView,
        path: &str,
        body: Bytes,
    ) -> Result<T, String> {
        if member.state == MemberState::Down {
            return Err("it is down".to_owned());
        }
        let request = Request::post(path)
            .body(Body::from(body))
            .map_err(|error| error.to_string())?;
        let response = self.broker.send_to_node(member.id, request).await;
        let body = response.map_err(|error| error.to_string())?.into_body();
        let bytes = to_bytes(body, ANSWER_BYTES_MAX).await;
        let answer = serde_json::from_slice(&bytes.map_err(|error| error.to_string())?);
        answer.map_err(|error| format!("its answer is invalid: {error}"))?
    }
}

/// The route on which this node answers [`Peers::ask`].
pub(super) fn route<R, T, F>(
    path: &str,
    answer: impl FnOnce(R) -> F + Clone + Send + Sync + 'static,
) -> Router
where
    R: DeserializeOwned + Send,
    T: Serialize,
    F: Future<Output = io::Result<T>> + Send,
{
    let handler = move |body: Bytes| async move {
        let result = match serde_json::from_slice(&body) {
            Ok(request) => answer(request).await,
            Err(error) => Err(error.into()),
        };
        serde_json::to_vec(&result.map_err(|error| error.to_string())).unwrap_or_default()
    };
    Router::new().route(path, post(handler))
}
