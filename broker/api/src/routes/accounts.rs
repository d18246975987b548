//! Logins, dashboard users and stored API keys.

pub(crate) mod api_keys;
pub(crate) mod login;
mod password;
pub(crate) mod setup;
pub(crate) mod sso;
pub(crate) mod users;

use std::collections::BTreeMap;

use serde::Serialize;

use self::password::authenticate;
use super::context::Context;
use super::node::configs;
use crate::auth::document_name;
use crate::request::Problem;

/// The configuration keys of the account collections.
pub(crate) const USERS: &str = "dashboard.users";
pub(crate) const KEYS: &str = "api.keys";

/// Maximum length of a description.
const DESCRIPTION_CHARACTERS_MAX: usize = 256;

pub(super) fn check_description(field: &str, text: &str) -> Result<(), Problem> {
    if text.chars().count() > DESCRIPTION_CHARACTERS_MAX {
        let message = format!("`{field}` has more than {DESCRIPTION_CHARACTERS_MAX} characters");
        return Err(Problem::bad_request(message));
    }
    Ok(())
}

/// Replaces the document `name` of `collection`, or deletes it.
async fn store(
    context: &Context,
    (collection, name): (&str, &str),
    document: Option<&(impl Serialize + Sync)>,
) -> Result<(), Problem> {
    let text = serde_json::json!(document).to_string();
    let key = format!("{collection}.{}", document_name(name));
    let values = BTreeMap::from([(key, Some(text))]);
    configs::change(context, values, false).await.map(drop)
}
