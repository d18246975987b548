//! Revoking a device. A client with a certificate needs no user, so only bans keep it out.

use axum::http::StatusCode;
use broker_access::BannedBy;
use broker_control::{Ban, BrokerHandle, wall_time};
use shard_engine::AdminQuery;
use store_model::UnixMillis;

use super::{enrol, require_device};
use crate::auth::Namespace;
use crate::request::{PathParams, Problem, apply_on_owner, run_blocking};
use crate::routes::access::users::write_error;
use crate::routes::context::Context;

/// The bans of a revoked device. A certificate can supply either name.
pub(super) const BANS: [BannedBy; 2] = [BannedBy::Username, BannedBy::ClientId];

declare!(revoke_device: access = Administrator, scope = AccessControl, cluster = Broadcast(First), admits_tenants = true);
/// Revoke a device
///
/// Its secret is destroyed, its client ID and user name are banned, and its session ends on every node. It stays in the list of devices.
#[utoipa::path(post, path = "/devices/{clientid}/revoke", tag = "Devices", params(("clientid" = String, Path,)), responses((status = 204, description = "Revoked")))]
pub(crate) async fn revoke_device(
    context: Context,
    namespace: Namespace,
    PathParams(id): PathParams,
) -> Result<StatusCode, Problem> {
    let (broker, id) = (&context.broker, namespace.client_id(&id));
    require_device(broker, &id).await?;
    // Every node gets this request, and may have the changes by replication already.
    let is_revoked = BANS.iter().all(|by| revoked_at(broker, *by, &id).is_some());
    let mut banned = Ok(());
    if !is_revoked {
        let (users, (_, change)) = (broker.stored_users(), enrol::generate(&id, None)?);
        // Without the table's lease, so that another node's stalled disk does not delay the ban. No row is read.
        run_blocking(move || users.change(&[change]).map_err(|error| write_error(&error))).await?;
        let since = wall_time();
        let bans = BANS.map(|by| Ban {
            by,
            who: id.as_str().into(),
            until: None,
            since,
            author: (*context.caller.name).into(),
            reason: Ban::DEVICE_REVOKED.into(),
        });
        banned = broker.ban(bans.into(), since).await;
    }
    apply_on_owner(broker, || AdminQuery::End(id.as_str().into())).await?;
    banned.map_err(|error| {
        let message = format!("the device has lost its secret, but is not banned, and stays connected to another node until `skein clients kick`: {error}");
        Problem::new(Problem::from(error).code, message)
    })?;
    Ok(StatusCode::NO_CONTENT)
}

/// The time of a device's revocation ban of this kind, if it has one.
pub(super) fn revoked_at(broker: &BrokerHandle, by: BannedBy, id: &str) -> Option<UnixMillis> {
    let ban = broker.bans().find(by, id, wall_time());
    ban.filter(Ban::is_revocation).map(|ban| ban.since)
}
