//! Imported users that are enrolled as devices, with the passwords that they already have.

use broker_access::{HashSettings, ImportedUser, User};
use broker_control::{BrokerHandle, random_bytes};

use super::enrol::{check_id, check_tenants};
use super::revoke::{BANS, revoked_at};
use crate::request::{ErrorCode, Problem};

/// Checks that an imported user can be a device.
///
/// # Errors
///
/// A message that names the user.
pub fn check_imported_device(user: &ImportedUser) -> Result<(), String> {
    let id = user.name();
    check_id(id)?;
    if user.is_superuser() {
        return Err(format!("the device `{id}` can't be a superuser"));
    }
    if !user.is_plain() {
        return Err(format!(
            "the device `{id}` needs a plain `password`; a `password_hash` can only be imported as a user"
        ));
    }
    Ok(())
}

/// Checks that the broker can enrol these IDs. An import lifts no revocation, because its file has the revoked password.
pub(crate) fn check_enrolment(broker: &BrokerHandle, ids: &[String]) -> Result<(), Problem> {
    check_tenants(broker)?;
    for by in BANS {
        if let Some(id) = ids.iter().find(|id| revoked_at(broker, by, id).is_some()) {
            let message = format!("the device `{id}` is revoked; remove it from the file");
            return Err(Problem::new(ErrorCode::AlreadyExists, message));
        }
    }
    Ok(())
}

/// Builds the stored user of a device. This blocks while the password is hashed.
pub(crate) fn device_user(password: &str, settings: HashSettings) -> Result<User, Problem> {
    let salt = random_bytes().map_err(|error| Problem::unavailable(error.to_string()))?;
    let password = settings.hash_for_device(password.as_bytes(), &salt);
    Ok(User {
        password: password.map_err(|error| Problem::bad_request(error.to_string()))?,
        superuser: false,
    })
}
