//! Nodes that are to find each other.

use axum::Json;
use axum::extract::State;
use broker_control::{Desk, JoinError, Joined};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::{About, Names};
use crate::input::Body;
use crate::problem::{ErrorCode, Problem};

/// The address of another node
#[derive(Deserialize, ToSchema)]
pub(crate) struct Whereabouts {
    /// Host name or address, with the port of its `cluster.bind`
    #[schema(example = "10.0.0.2:7946")]
    address: String,
}

impl About for Whereabouts {
    fn name(&self, names: &mut Names) {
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

/// Join this node to another node and its cluster
///
/// Responds when the other node is up. Both need the same cluster key and cluster name.
#[utoipa::path(post, path = "/cluster/join", tag = "Nodes", request_body = Whereabouts, responses((status = 200, body = JoinedNode)))]
pub(crate) async fn join_cluster(
    State(desk): State<Desk>,
    Body(wanted): Body<Whereabouts>,
) -> Result<Json<JoinedNode>, Problem> {
    let joined = desk.join_node(&wanted.address).await?;
    Ok(Json(joined.into()))
}
