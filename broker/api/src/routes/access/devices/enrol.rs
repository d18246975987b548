//! Enrolling devices, and adding the authenticator that they need.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use broker_access::{Password, User, UserKey, is_valid_username};
use broker_config::value::CertificateName;
use broker_control::{BrokerHandle, UserChange, UserStore, random_bytes, wall_time};
use serde::{Deserialize, Serialize};
use serde_json::json;
use shard_engine::limits::ACTIVITY_ID_BYTES_MAX;
use utoipa::ToSchema;

use super::repeat::Secrets;
use super::revoke::{BANS, revoked_at};
use crate::auth::Namespace;
use crate::request::{AuditNames, Audited, Body, ErrorCode, Problem, run_blocking};
use crate::routes::access::List;
use crate::routes::access::users::{AUTHENTICATOR, read_error, write_error, write_users};
use crate::routes::context::Context;
use crate::routes::node::configs;

/// Maximum number of devices per request. A larger request is refused.
const DEVICES_MAX: usize = 10_000;

/// The devices to enrol
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Enrolment {
    /// Each becomes a client ID, a user name and usually a topic level. In a tenant, the user name is `tenant:NAME:ID`
    ids: Vec<String>,
    /// Give existing devices and users of these names a new secret, and lift their revocation. Without it, they fail the request
    #[serde(default)]
    replace: bool,
}

/// The new devices, in the order of the request
#[derive(Serialize, ToSchema)]
pub(crate) struct EnrolledDevices {
    data: Vec<DeviceCredentials>,
    /// Whether the built-in database was added to `authentication`. By default, anonymous clients are refused from then on
    authenticator_added: bool,
    /// Listeners with `peer_cert_as_username` but without `peer_cert_as_clientid`, where a certificate works with any client ID
    unbound_listeners: Vec<String>,
}

/// What a device sends in CONNECT
#[derive(Serialize, ToSchema)]
pub(crate) struct DeviceCredentials {
    clientid: String,
    username: String,
    /// 128 random bits, as 32 hexadecimal digits
    password: String,
}

impl Audited for Enrolment {
    fn audit(&self, names: &mut AuditNames) {
        self.ids.audit(names);
    }
}

declare!(enrol_devices: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true, admits_tenants = true);
/// Enrol up to 10000 devices, atomically
///
/// Each becomes a user of the built-in database that is bound to the client ID of the same name. Only this response contains the secrets.
/// The built-in database is added to `authentication` if it is missing.
#[utoipa::path(post, path = "/devices", tag = "Devices", params(("Idempotency-Key" = Option<String>, Header, nullable = false, description = "A random text. For at least an hour, the same request with the same key and credentials gets the same secrets, from any node")), request_body = Enrolment, responses((status = 201, body = EnrolledDevices)))]
pub(crate) async fn enrol_devices(
    context: Context,
    namespace: Namespace,
    headers: HeaderMap,
    Body(Enrolment { ids, replace }): Body<Enrolment>,
) -> Result<Response, Problem> {
    let names: Vec<_> = ids.iter().map(|id| namespace.client_id(id)).collect();
    let checked = check_ids(&ids).and_then(|()| check_ids(&names));
    checked.map_err(Problem::bad_request)?;
    let secrets = Secrets::new(&headers, &json!([names, replace]))?;
    let broker = &context.broker;
    let mut unbound = Vec::new();
    if namespace.tenant().is_none() {
        check_tenants(broker)?;
        unbound = unbound_listeners(broker);
    } else if broker.user_keys().await == [UserKey::ClientId] {
        let message =
            "a tenant's devices need the built-in database with `user_id_type = username`";
        return Err(Problem::bad_request(message));
    }
    let mut bans = Vec::new();
    for by in BANS {
        let revoked = names
            .iter()
            .filter(|id| revoked_at(broker, by, id).is_some());
        bans.extend(revoked.map(|id| (by, Box::<str>::from(id.as_str()))));
    }
    if let Some((_, id)) = bans.first().filter(|_| !replace) {
        let message = format!("the device `{id}` is revoked or removed; `replace` enrols it again");
        return Err(Problem::new(ErrorCode::AlreadyExists, message));
    }
    let authenticator_added = ensure_authenticator(&context).await?;
    let users = broker.stored_users();
    let data: Vec<_> = write_users(broker, move || {
        let passwords = store(&users, &names, replace, secrets.as_ref())?;
        let all = ids.into_iter().zip(names).zip(passwords);
        let data = all.map(|((clientid, username), password)| DeviceCredentials {
            clientid,
            username,
            password,
        });
        Ok(data.collect())
    })
    .await?;
    broker.lift_revocations(bans, wall_time()).await?;
    let enrolled = EnrolledDevices {
        data,
        authenticator_added,
        unbound_listeners: unbound,
    };
    let headers = [(header::CACHE_CONTROL, "no-store")];
    Ok((StatusCode::CREATED, headers, Json(enrolled)).into_response())
}

/// Stores the devices, unless the request is a repetition, and returns their secrets. Blocks on the user database.
fn store(
    users: &UserStore,
    names: &[String],
    replace: bool,
    secrets: Option<&Secrets>,
) -> Result<Vec<String>, Problem> {
    let _turn = secrets.map(|_| Secrets::wait_for_turn());
    if let Some(secrets) = secrets {
        let recalled = names.iter().map(|name| {
            let user = users.find(name).map_err(|error| read_error(&error))?;
            Ok(user.and_then(|it| secrets.recall(&it.password)))
        });
        if let Some(passwords) = recalled.collect::<Result<Option<Vec<_>>, Problem>>()? {
            return Ok(passwords);
        }
    }
    let generated = names.iter().map(|name| generate(name, secrets));
    let (passwords, changes): (Vec<_>, Vec<_>) = generated.collect::<Result<_, Problem>>()?;
    let existing = if replace {
        users.change(&changes).map(|()| None)
    } else {
        users.create(&changes)
    };
    if let Some(id) = existing.map_err(|error| write_error(&error))? {
        let message = format!(
            "the device or user `{id}` already exists; choose other IDs (`--first` continues the numbering), or use `replace`, after which its old secret no longer works"
        );
        return Err(Problem::new(ErrorCode::AlreadyExists, message));
    }
    Ok(passwords)
}

/// Makes a new secret for a device.
pub(super) fn generate(
    id: &str,
    secrets: Option<&Secrets>,
) -> Result<(String, UserChange), Problem> {
    let random = || random_bytes::<16>().map_err(|error| Problem::unavailable(error.to_string()));
    let salt = random()?;
    let secret = secrets.map_or_else(random, |it| Ok(it.derive(&salt)))?;
    let generated = Password::generate_for_device(&secret, &salt);
    let (password, hash) = generated.map_err(|error| Problem::unavailable(error.to_string()))?;
    let user = User {
        password: hash,
        superuser: false,
    };
    Ok((password, UserChange::Set(id.into(), user)))
}

pub(super) fn check_ids(ids: &[String]) -> Result<(), String> {
    if !(1..=DEVICES_MAX).contains(&ids.len()) {
        return Err(format!("`ids` must have 1 to {DEVICES_MAX} device IDs"));
    }
    let mut seen = BTreeSet::new();
    for id in ids {
        check_id(id)?;
        if !seen.insert(id) {
            return Err(format!(
                "the device ID `{}` occurs twice",
                id.escape_debug()
            ));
        }
    }
    Ok(())
}

pub(super) fn check_id(id: &str) -> Result<(), String> {
    let shown = id[..id.floor_char_boundary(ACTIVITY_ID_BYTES_MAX)].escape_debug();
    Err(
        if !is_valid_username(id) || id.len() > ACTIVITY_ID_BYTES_MAX {
            format!(
                "the device ID `{shown}` must have 1 to {ACTIVITY_ID_BYTES_MAX} bytes, without control characters"
            )
        } else if id.contains(['/', '+', '#']) || id.starts_with('$') {
            format!(
                "the device ID `{shown}` must be usable as a topic level: no `/`, `+`, `#` or leading `$`"
            )
        } else if id.trim() != id {
            format!("the device ID `{shown}` starts or ends with a space")
        } else if id == "." || id == ".." {
            format!("the device ID `{shown}` can't be part of a URL")
        } else {
            return Ok(());
        },
    )
}

pub(super) fn check_tenants(broker: &BrokerHandle) -> Result<(), Problem> {
    if broker.isolates_tenants() {
        let message = "with `tenants.isolate`, a device must be enrolled in a `tenant`, and can't be imported";
        return Err(Problem::bad_request(message));
    }
    Ok(())
}

/// Appends the built-in database to `authentication` if it is missing, and returns whether it was.
pub(crate) async fn ensure_authenticator(context: &Context) -> Result<bool, Problem> {
    let (live, list) = (&context.auth.live, List::Authenticators);
    let _editing = live.edit().await;
    let mut entries = list.entries(live);
    let is_listed = entries.position(AUTHENTICATOR).is_ok();
    let is_in_use = context.broker.users().await.is_some();
    if is_listed && is_in_use {
        return Ok(false);
    }
    // Enrolling must not admit users that the operator has locked out, or has restricted to SCRAM. A tenant changes no setting.
    let (users, is_confined) = (
        context.broker.stored_users(),
        context.caller.tenant.is_some(),
    );
    if is_listed || is_in_use || is_confined || run_blocking(move || Ok(!users.is_empty())).await? {
        let message = "devices need an enabled `password_based` authenticator with `backend = built_in_database`; add or enable it yourself, because it also admits the other built-in users";
        return Err(Problem::bad_request(message));
    }
    let entry = json!({"mechanism": "password_based", "backend": "built_in_database"});
    entries.all.push((AUTHENTICATOR.to_owned(), entry));
    let value = Some(entries.into_value().to_string());
    configs::set(context, BTreeMap::from([(list.key().to_owned(), value)])).await?;
    Ok(true)
}

/// The MQTT listeners that take the user name from a certificate, but not the client ID.
pub(crate) fn unbound_listeners(broker: &BrokerHandle) -> Vec<String> {
    let config = broker.latest_config();
    let unbound = config.listeners.0.iter().filter(|it| {
        it.gateway.is_none()
            && it.config.peer_cert_as_username != CertificateName::Disabled
            && it.config.peer_cert_as_clientid == CertificateName::Disabled
    });
    unbound.map(ToString::to_string).collect()
}
