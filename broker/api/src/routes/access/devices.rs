//! Listing enrolled devices. A device is a built-in user that is bound to its client ID, and a revocation is a ban.

pub(crate) mod enrol;
pub(crate) mod import;
pub(crate) mod remove;
pub(crate) mod repeat;
pub(crate) mod revoke;

use core::time::Duration;
use std::io;

use axum::Json;
use broker_access::{BannedBy, User};
use broker_config::value::Interval;
use broker_control::{BrokerHandle, UserStore, wall_time};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::users::read_error;
use crate::auth::Namespace;
use crate::cluster;
use crate::request::{
    PageMeta, PageSpec, Parameters, PathParams, Problem, rows_after, run_blocking, time,
};
use crate::routes::clients::presence::PresenceView;

/// Users that one request examines. Full: the page ends early, with a cursor.
const SCAN_MAX: usize = 5000;

/// Maximum page size. A larger one is rejected.
const LIMIT_MAX: usize = 1000;

/// An enrolled device
#[derive(Serialize, ToSchema)]
pub(crate) struct Device {
    clientid: Box<str>,
    state: DeviceState,
    revoked_at: Option<String>,
    /// Null if no node has seen it, and it has no session
    presence: Option<PresenceView>,
    #[serde(skip)]
    offline_for: Option<Duration>,
}

/// The state of a device. `unknown`: no record of it was found, but a node did not answer
#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DeviceState {
    Online,
    Offline,
    NeverConnected,
    Revoked,
    Unknown,
}

/// Filters and pagination for devices
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct DevicesQuery {
    /// `cursor` of the previous page
    cursor: Option<String>,
    /// Rows per page: 100 by default, at most 1000
    limit: Option<usize>,
    /// Only devices whose ID starts with this text
    prefix: Option<String>,
    /// Only devices in this state
    #[param(inline)]
    state: Option<DeviceState>,
    /// Only devices that have been offline for at least this long, such as `1h`
    missing: Option<String>,
}

/// A page of devices
#[derive(Serialize, ToSchema)]
pub(crate) struct DevicesPage {
    data: Vec<Device>,
    meta: PageMeta,
}

declare!(list_devices: access = Viewer, scope = AccessControl, cluster = Local, admits_tenants = true);
/// List enrolled devices, ordered by ID
///
/// A request examines at most 5000 users, so a page can be short or empty although another follows. Follow `cursor` until it is missing.
#[utoipa::path(get, path = "/devices", tag = "Devices", params(DevicesQuery), responses((status = 200, body = DevicesPage)))]
pub(crate) async fn list_devices(
    broker: BrokerHandle,
    namespace: Namespace,
    Parameters(query): Parameters<DevicesQuery>,
) -> Result<Json<DevicesPage>, Problem> {
    let limit = query.limit.unwrap_or(100);
    if !(1..=LIMIT_MAX).contains(&limit) {
        let message = format!("`limit` is not between 1 and {LIMIT_MAX}");
        return Err(Problem::bad_request(message));
    }
    let missing = query
        .missing
        .as_deref()
        .map(str::parse::<Interval>)
        .transpose();
    let missing = missing.map_err(|why| Problem::bad_request(format!("`missing` {why}")))?;
    let users = broker.stored_users();
    let [prefix, from] =
        [query.prefix, query.cursor].map(|it| namespace.client_id(&it.unwrap_or_default()));
    let paging = PageSpec {
        from: Box::from(&*from),
        skip: 0,
        limit,
        page: None,
    };
    // A filter needs the state of the devices, for which the nodes are asked only once.
    let is_filtered = query.state.is_some() || missing.is_some();
    let wanted = if is_filtered { SCAN_MAX } else { limit + 1 };
    let read = move |after: &str, limit| users_with_prefix(&users, &prefix, after, limit);
    let (ids, next) = run_blocking(move || scan(&from, wanted, read)).await?;
    let mut next = next.and_then(|it| namespace.own_id(&it).map(Box::<str>::from));
    let mut data = describe(&broker, &namespace, ids).await?;
    data.retain(|device| {
        query.state.is_none_or(|state| state == device.state)
            && missing.is_none_or(|least| device.offline_for >= Some(least.0))
    });
    if data.len() > limit {
        data.truncate(limit);
        next = data.last().map(|device| device.clientid.clone());
    }
    let meta = paging.meta(next);
    Ok(Json(DevicesPage { data, meta }))
}

declare!(show_device: access = Viewer, scope = AccessControl, cluster = Local, admits_tenants = true);
/// Show an enrolled device
#[utoipa::path(get, path = "/devices/{clientid}", tag = "Devices", params(("clientid" = String, Path,)), responses((status = 200, body = Device)))]
pub(crate) async fn show_device(
    broker: BrokerHandle,
    namespace: Namespace,
    PathParams(id): PathParams,
) -> Result<Json<Device>, Problem> {
    let id = namespace.client_id(&id);
    require_device(&broker, &id).await?;
    let device = describe(&broker, &namespace, vec![id.into()]).await?.pop();
    device.map(Json).ok_or_else(no_device)
}

fn no_device() -> Problem {
    Problem::not_found("no device with this ID is enrolled")
}

async fn require_device(broker: &BrokerHandle, id: &str) -> Result<(), Problem> {
    let (users, id) = (broker.stored_users(), id.to_owned());
    let user = run_blocking(move || users.find(&id).map_err(|error| read_error(&error))).await?;
    let device = user.filter(|user| user.password.is_for_device());
    device.map(drop).ok_or_else(no_device)
}

/// Device IDs, and the cursor if more may follow.
type Scanned = (Vec<Box<str>>, Option<Box<str>>);

/// Finds up to `wanted` devices among the next users that `read` returns after the name `after`.
fn scan(
    after: &str,
    wanted: usize,
    read: impl Fn(&str, usize) -> io::Result<Vec<(Box<str>, User)>>,
) -> Result<Scanned, Problem> {
    let users = rows_after(Some(after.into()), wanted, |after, limit| {
        read(after.unwrap_or_default(), limit).map_err(|error| read_error(&error))
    });
    let mut ids = Vec::new();
    for (index, user) in users.enumerate() {
        let (name, user) = user?;
        if user.password.is_for_device() {
            ids.push(name.clone());
        }
        if ids.len() == wanted || index + 1 == SCAN_MAX {
            return Ok((ids, Some(name)));
        }
    }
    Ok((ids, None))
}

/// Up to `limit` users whose name starts with `prefix`, after the name `after`.
fn users_with_prefix(
    users: &UserStore,
    prefix: &str,
    after: &str,
    limit: usize,
) -> io::Result<Vec<(Box<str>, User)>> {
    let mut found = Vec::new();
    if after < prefix {
        found.extend(users.find(prefix)?.map(|user| (Box::from(prefix), user)));
    }
    found.extend(users.list(Some(after.max(prefix)), limit - found.len())?);
    found.retain(|(name, _)| name.starts_with(prefix));
    Ok(found)
}

/// Adds what all nodes know about the devices.
async fn describe(
    broker: &BrokerHandle,
    namespace: &Namespace,
    ids: Vec<Box<str>>,
) -> Result<Vec<Device>, Problem> {
    let mut found = broker.presence(&ids).await.map_err(|error| {
        Problem::unavailable(format!("the state of the devices can't be read: {error}"))
    })?;
    let (is_complete, now) = (found.failed.is_empty(), wall_time().0);
    cluster::report(found.failed);
    let devices = ids.into_iter().map(|clientid| {
        let presence = found.presence.remove(&clientid);
        let session = found.sessions.remove(&clientid);
        let revoked_at = revoke::revoked_at(broker, BannedBy::ClientId, &clientid);
        let state = match &presence {
            _ if revoked_at.is_some() => DeviceState::Revoked,
            Some(presence) if presence.is_connected => DeviceState::Online,
            Some(_) => DeviceState::Offline,
            None if session.is_some() => DeviceState::Offline,
            None if is_complete => DeviceState::NeverConnected,
            None => DeviceState::Unknown,
        };
        let seen_at = presence.as_ref().map(|it| it.last.seen_at);
        let seen_at = seen_at.or_else(|| session.as_ref().map(|it| it.disconnected_at));
        Device {
            clientid: namespace.own_id(&clientid).unwrap_or_default().into(),
            state,
            revoked_at: revoked_at.map(time::text),
            offline_for: seen_at
                .filter(|_| state == DeviceState::Offline)
                .map(|at| Duration::from_millis(now.saturating_sub(at))),
            presence: presence.map(Into::into).or_else(|| session.map(Into::into)),
        }
    });
    Ok(devices.collect())
}

#[cfg(test)]
mod tests {
    use core::cell::Cell;

    use broker_access::Password;

    use super::*;

    #[test]
    fn a_scan_stops_when_it_has_enough_devices_or_has_examined_too_many_users() {
        let (_, device) = Password::generate_for_device(&[1; 16], &[2; 16]).unwrap();
        let other = Password::new("$plain$x").unwrap();
        // Every `step`th of `len` users is a device.
        for (len, step, expected) in [
            (100_000, 1, (51, Some("000051"), 51)),
            (100_000, 2, (51, Some("000102"), 153)),
            (100_000, 1000, (5, Some("005000"), 5581)),
            (60, 2, (30, None, 60)),
        ] {
            let rows_read = Cell::new(0);
            let user = |number: usize| User {
                password: if number.is_multiple_of(step) {
                    &device
                } else {
                    &other
                }
                .clone(),
                superuser: false,
            };
            let read = |after: &str, limit: usize| {
                let numbers = (after.parse::<usize>().unwrap_or(0) + 1..=len).take(limit);
                let users = numbers.map(|it| (Box::from(format!("{it:06}")), user(it)));
                let users: Vec<_> = users.collect();
                rows_read.set(rows_read.get() + users.len());
                Ok(users)
            };
            let (ids, next) = scan("", 51, read).unwrap();
            assert_eq!((ids.len(), next.as_deref(), rows_read.get()), expected);
        }
    }
}
