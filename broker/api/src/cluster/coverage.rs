//! Whether "not found" is final: only if the node that leads the session's partition, and has loaded it, has said so.
//!
//! A node answers for the partitions that it serves both before and after it handles a request. It lists them in a header.

use std::collections::BTreeSet;

use axum::http::{HeaderMap, HeaderValue, StatusCode};
use broker_control::BrokerHandle;
use serde_json::json;

use super::call::NodeResponse;
use super::leader_wait::no_leader;
use crate::request::Problem;

/// The header with which a request between nodes asks for the served partitions, and in which the response lists them as JSON.
pub(super) const SERVED: &str = "skein-served-partitions";

/// A request extension: the request is sent to other nodes with [`SERVED`].
#[derive(Clone, Copy)]
pub(super) struct WantsServed;

/// The partitions for which a search still lacks the leader's answer.
pub(crate) struct Coverage {
    /// `None` while this node has no partition map.
    missing: Option<BTreeSet<u16>>,
    /// Why a node has not answered.
    failure: Option<String>,
}

impl Coverage {
    /// For a search that depends on no partition.
    pub(super) const COMPLETE: Self = Self {
        missing: Some(BTreeSet::new()),
        failure: None,
    };

    /// For a search for a client's session, or for any session.
    pub(crate) fn new(broker: &BrokerHandle, client: Option<&str>) -> Self {
        Self {
            missing: broker.partitions_of(client),
            failure: None,
        }
    }

    /// Fails with 503 unless the leaders of all its partitions have answered.
    pub(crate) fn check(&self) -> Result<(), Problem> {
        match &self.failure {
            _ if self.is_complete() => Ok(()),
            Some(reason) => Err(Problem::unavailable(format!("another node: {reason}"))),
            None => Err(no_leader()),
        }
    }

    fn is_complete(&self) -> bool {
        self.missing.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Runs this node's part of the search.
    pub(crate) async fn search_locally<T>(
        &mut self,
        broker: &BrokerHandle,
        search: impl Future<Output = T>,
    ) -> T {
        if self.is_complete() {
            return search.await;
        }
        let (found, served) = with_served(broker, search).await;
        self.add(&served);
        found
    }

    /// Records the partitions for which a node has answered.
    pub(super) fn add(&mut self, served: &BTreeSet<u16>) {
        if let Some(missing) = &mut self.missing {
            missing.retain(|partition| !served.contains(partition));
        }
    }

    /// Records why a node has not answered.
    pub(super) fn add_failure(&mut self, reason: String) {
        self.failure = Some(reason);
    }

    /// The response of the node that has the resource, or else the local 404 if that is final. Any other outcome is a 503.
    pub(super) fn choose(
        mut self,
        local: NodeResponse,
        others: impl IntoIterator<Item = NodeResponse>,
    ) -> Result<NodeResponse, Problem> {
        let mut best = local;
        for other in others {
            self.add(&other.served);
            if Certainty::of(other.status) > Certainty::of(best.status) {
                best = other;
            }
        }
        match Certainty::of(best.status) {
            Certainty::NotFound => self.check().map(|()| best),
            Certainty::Unavailable => Err(Problem::unavailable(best.reason())),
            Certainty::Refused | Certainty::Success => Ok(best),
        }
    }
}

/// How surely a response comes from the node that has the resource, in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Certainty {
    NotFound,
    /// A node that is stopping or overloaded fails even if it is not the owner.
    Unavailable,
    Refused,
    Success,
}

impl Certainty {
    pub(super) fn of(status: StatusCode) -> Self {
        match status {
            StatusCode::NOT_FOUND => Self::NotFound,
            StatusCode::SERVICE_UNAVAILABLE => Self::Unavailable,
            _ if status.is_success() => Self::Success,
            _ => Self::Refused,
        }
    }

    /// Whether the other nodes need not be asked.
    pub(super) fn is_conclusive(self) -> bool {
        self >= Self::Refused
    }
}

/// The result of `work`, and the partitions that this node has served both before and after it.
pub(super) async fn with_served<T>(
    broker: &BrokerHandle,
    work: impl Future<Output = T>,
) -> (T, BTreeSet<u16>) {
    let before = broker.served_partitions().await;
    let result = work.await;
    (result, &before & &broker.served_partitions().await)
}

/// Adds the header that [`read_served`] reads.
pub(super) fn write_served(served: &BTreeSet<u16>, headers: &mut HeaderMap) {
    let value = HeaderValue::try_from(json!(served).to_string());
    headers.insert(SERVED, value.expect("a list of numbers is printable ASCII"));
}

/// The partitions that a response lists. There are none without the header.
pub(super) fn read_served(headers: &HeaderMap) -> BTreeSet<u16> {
    let listed = headers.get(SERVED);
    let served = listed.and_then(|it| serde_json::from_slice(it.as_bytes()).ok());
    served.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// The status of a search in partition 7, given the local status, and the status and header of each other node.
    fn outcome(local: u16, others: &[(u16, Option<&'static str>)]) -> u16 {
        let response = |&(status, header): &(u16, Option<&'static str>)| {
            let mut headers = HeaderMap::new();
            if let Some(header) = header {
                headers.insert(SERVED, HeaderValue::from_static(header));
            }
            NodeResponse {
                status: StatusCode::from_u16(status).unwrap(),
                json: Value::Null,
                served: read_served(&headers),
            }
        };
        let coverage = Coverage {
            missing: Some(BTreeSet::from([7])),
            failure: None,
        };
        let chosen = coverage.choose(response(&(local, None)), others.iter().map(response));
        chosen.map_or_else(|it| it.status, |it| it.status).as_u16()
    }

    #[test]
    fn not_found_is_final_only_from_the_leader() {
        assert_eq!(outcome(404, &[]), 503);
        assert_eq!(outcome(404, &[(404, Some("[1]")), (404, Some("[]"))]), 503);
        assert_eq!(outcome(404, &[(404, Some("[1]")), (404, Some("[7]"))]), 404);
        assert_eq!(outcome(404, &[(404, Some("[1]")), (404, None)]), 503);
    }

    #[test]
    fn an_unavailable_node_does_not_hide_the_owner() {
        assert_eq!(outcome(404, &[(503, Some("[]")), (204, Some("[7]"))]), 204);
        assert_eq!(outcome(503, &[(409, Some("[7]"))]), 409);
        // A clean session can be on any node.
        assert_eq!(outcome(404, &[(503, Some("[]")), (404, Some("[7]"))]), 503);
    }

    #[test]
    fn the_header_matches_its_sample() {
        let mut headers = HeaderMap::new();
        write_served(&BTreeSet::from([0, 7]), &mut headers);
        assert_eq!(headers["skein-served-partitions"], "[0,7]");
    }
}
