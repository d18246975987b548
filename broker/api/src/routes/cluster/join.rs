//! Joining a cluster.

use axum::Json;
use broker_control::{BrokerHandle, JoinError, Joined};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::request::{AuditNames, Audited, Body, ErrorCode, Problem};

/// The address of another node
#[derive(Deserialize, ToSchema)]
#[schema(as = Whereabouts)]
pub(crate) struct NodeAddress {
    /// Host name or address, with the port of its `cluster.bind`
    #[schema(example = "10.0.0.2:7946")]
    address: String,
}

impl Audited for NodeAddress {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.address);
    }
}

/// A node that was joined
#[derive(Serialize, ToSchema)]
pub(crate) struct JoinedNode {
    /// Node name
    node: Box<str>,
    /// Node ID
    id: String,
    /// Node address
    address: String,
}

impl From<Joined> for JoinedNode {
    fn from(joined: Joined) -> Self {
        Self {
            node: joined.name,
            id: joined.id.to_string(),
            address: joined.address.to_string(),
        }
    }
}

impl From<JoinError> for Problem {
    fn from(error: JoinError) -> Self {
        Self::new(ErrorCode::BadRequest, error.to_string())
    }
}

declare!(join_cluster: access = Administrator, scope = ClusterOperations, cluster = Local);
/// Join this node to another node and its cluster
///
/// Responds when the other node is up. Both need the same cluster key and cluster name.
#[utoipa::path(post, path = "/cluster/join", tag = "Nodes", request_body = NodeAddress, responses((status = 200, body = JoinedNode)))]
pub(crate) async fn join_cluster(
    broker: BrokerHandle,
    Body(request): Body<NodeAddress>,
) -> Result<Json<JoinedNode>, Problem> {
    let joined = broker.join_node(&request.address).await?;
    Ok(Json(joined.into()))
}
