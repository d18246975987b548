//! Leaving a cluster, and removing a lost node.

use axum::http::StatusCode;
use broker_control::{BrokerHandle, DepartureError};

use crate::request::{ErrorCode, PathParams, Problem};

impl From<DepartureError> for Problem {
    fn from(error: DepartureError) -> Self {
        let code = match error {
            DepartureError::Standalone
            | DepartureError::Left
            | DepartureError::Own
            | DepartureError::LastCopy
            | DepartureError::Up => ErrorCode::BadRequest,
            DepartureError::NoMajority => ErrorCode::ServiceUnavailable,
            DepartureError::Unknown => ErrorCode::NotFound,
        };
        Self::new(code, error.to_string())
    }
}

declare!(leave_cluster: access = Administrator, scope = ClusterOperations, cluster = Local);
/// Leave the cluster and run standalone until the next restart
#[utoipa::path(post, path = "/cluster/leave", tag = "Nodes", responses((status = 204, description = "The node has left the cluster")))]
pub(crate) async fn leave_cluster(broker: BrokerHandle) -> Result<StatusCode, Problem> {
    broker.detach_from_cluster().await?;
    Ok(StatusCode::NO_CONTENT)
}

declare!(remove_node: access = Administrator, scope = ClusterOperations, cluster = Local);
/// Remove a dead node from the cluster, by name or ID
///
/// Its replicas are rebuilt elsewhere, and data that only it had is lost. If it comes back, it joins as a new member.
#[utoipa::path(delete, path = "/cluster/{node}/force_leave", tag = "Nodes", params(("node" = String, Path,)), responses((status = 204, description = "Removed \
 on this node; the others follow shortly")))]
pub(crate) async fn remove_node(
    broker: BrokerHandle,
    PathParams(name): PathParams,
) -> Result<StatusCode, Problem> {
    broker.remove_node(&name)?;
    Ok(StatusCode::NO_CONTENT)
}
