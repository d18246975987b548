//! Lets only one node replace a version of a resource.
//!
//! Each node checks `If-Match` against its own copy, which may not have another node's write yet. So it first claims the version
//! at the arbiter: the node with the lowest ID that is up. A claim is a GET of the resource with a header.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Mutex;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use broker_control::{BrokerHandle, FromNode, locked};
use tokio::time::Instant;

use super::call::{FAN_OUT_TIMEOUT, Target};
use super::is_node_only;
use crate::auth::Caller;
use crate::request::{EntityTag, IfMatch, Problem};

/// The header with the claiming node's ID and, unless it releases its claim, the tag.
const CLAIM: &str = "skein-claim";

/// How long a claim lasts, which is ample time for the write to reach all nodes.
const CLAIM_TIME: Duration = Duration::from_secs(10);

/// Claims that the arbiter keeps. Full: the oldest is dropped.
const CLAIMS_MAX: usize = 4096;

/// The latest claim of each resource, the oldest first.
#[derive(Default)]
pub(crate) struct Claims(Mutex<VecDeque<Claim>>);

struct Claim {
    path: String,
    node: String,
    tag: String,
    since: Instant,
}

impl Claims {
    /// Claims the version `tag` of the resource at `path` for this node. `None` releases the claim.
    pub(crate) async fn claim(
        &self,
        broker: &BrokerHandle,
        caller: Option<&Caller>,
        path: &str,
        tag: Option<&EntityTag>,
    ) -> Result<(), Problem> {
        let (targets, tag) = (Target::all(broker), tag.map_or("", EntityTag::as_str));
        if targets.len() == 1 || is_node_only() {
            return Ok(());
        }
        let own = &targets[0];
        let up = targets.iter().filter(|target| target.is_up);
        let arbiter = up.min_by_key(|target| &target.key).unwrap_or(own);
        let is_granted = if arbiter.key == own.key {
            self.decide(path, &own.key, tag, Instant::now())
        } else {
            let request = Request::get(path).header(CLAIM, format!("{} {tag}", own.key));
            let request = request.body(Body::empty());
            let request = request.map_err(|error| Problem::bad_request(error.to_string()))?;
            let sent = arbiter.send_remote(broker, request, caller, FAN_OUT_TIMEOUT);
            let response = sent.await.map_err(|reason| {
                arbiter.fail(reason);
                Problem::unavailable("the node did not answer")
            })?;
            response.status() != StatusCode::PRECONDITION_FAILED
        };
        is_granted.then_some(()).ok_or_else(IfMatch::stale)
    }

    /// The arbiter's answer, if the request is another node's claim.
    pub(crate) fn answer(&self, request: &Request) -> Option<StatusCode> {
        request.extensions().get::<FromNode>()?;
        let (node, tag) = claim_in(request.headers())?;
        let is_granted = self.decide(request.uri().path(), node, tag, Instant::now());
        Some(if is_granted {
            StatusCode::NO_CONTENT
        } else {
            StatusCode::PRECONDITION_FAILED
        })
    }

    /// Records a claim, unless another node has claimed the same version. An empty `tag` releases the node's claim.
    fn decide(&self, path: &str, node: &str, tag: &str, now: Instant) -> bool {
        let mut claims = locked(&self.0);
        claims.retain(|claim| now < claim.since + CLAIM_TIME);
        if tag.is_empty() {
            claims.retain(|claim| claim.path != path || claim.node != node);
            return true;
        }
        let is_rival = |claim: &Claim| claim.path == path && claim.tag == tag && claim.node != node;
        if claims.iter().any(is_rival) {
            return false;
        }
        claims.retain(|claim| claim.path != path);
        if claims.len() == CLAIMS_MAX {
            claims.pop_front();
        }
        claims.push_back(Claim {
            path: path.to_owned(),
            node: node.to_owned(),
            tag: tag.to_owned(),
            since: now,
        });
        true
    }
}

/// The node and the tag of a claim.
fn claim_in(headers: &HeaderMap) -> Option<(&str, &str)> {
    let text = headers.get(CLAIM)?.to_str().ok()?;
    Some(text.split_once(' ').unwrap_or((text, "")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_belongs_to_one_node_until_it_is_released_replaced_or_expired() {
        let (claims, now) = (Claims::default(), Instant::now());
        assert!(claims.decide("/a", "n1", "v1", now) && claims.decide("/a", "n1", "v1", now));
        assert!(claims.decide("/b", "n2", "v1", now) && claims.decide("/a", "n2", "", now));
        assert!(!claims.decide("/a", "n2", "v1", now));
        assert!(claims.decide("/a", "n1", "", now) && claims.decide("/a", "n2", "v1", now));
        assert!(claims.decide("/a", "n3", "v2", now) && claims.decide("/a", "n1", "v1", now));
        assert!(!claims.decide("/a", "n2", "v1", now + CLAIM_TIME / 2));
        assert!(claims.decide("/a", "n2", "v1", now + CLAIM_TIME));
    }
}
