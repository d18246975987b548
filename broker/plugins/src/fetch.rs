//! Fetching a package from the other nodes of a cluster.

use core::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use broker_control::{BrokerHandle, MemberState, NodeId};
use http::Request;
use tokio::time::timeout;

use crate::checksum;
use crate::limits::PACKAGE_BYTES_MAX;

/// Where a node serves its packages to its peers, each under its checksum.
pub const PACKAGES_PATH: &str = "/api/v5/plugin_packages";

/// How long one node may take for a package.
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);

/// The package from the first node that has it.
pub(crate) async fn fetch(broker: &BrokerHandle, sha256: &str) -> Option<Bytes> {
    let mut members = broker.cluster()?.members;
    members.retain(|member| member.state != MemberState::Gone);
    members.sort_by_key(|member| member.state != MemberState::Up);
    for member in members {
        if let Ok(Some(archive)) =
            timeout(FETCH_TIMEOUT, fetch_from(broker, member.id, sha256)).await
        {
            return Some(archive);
        }
    }
    None
}

async fn fetch_from(broker: &BrokerHandle, node: NodeId, sha256: &str) -> Option<Bytes> {
    let request = Request::get(format!("{PACKAGES_PATH}/{sha256}"));
    let request = request.body(Body::empty()).ok()?;
    let body = broker.send_to_node(node, request).await.ok()?.into_body();
    let archive = to_bytes(body, PACKAGE_BYTES_MAX).await.ok()?;
    (checksum(&archive) == sha256).then_some(archive)
}
