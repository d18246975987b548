//! Unsaved changes of authenticators and ACL sources, and testing their connections.

use std::collections::BTreeMap;

use axum::Json;
use broker_backends::Backend;
use broker_config::scrubbed;
use broker_control::{AccessChain, ConfigChange};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::{Semaphore, SemaphorePermit};
use utoipa::ToSchema;

use super::{Entries, List, shape};
use crate::request::{Audited, Body, ErrorCode, Problem, run_blocking};
use crate::routes::context::Context;
use crate::routes::node::configs::guard;

/// Permits for concurrent tests and previews, each of which may hold a thread. None left: the request gets 503.
static TESTS: Semaphore = Semaphore::const_new(4);

/// An unsaved change of one authenticator or ACL source
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AccessEdit {
    /// The entry to change; without it, one is added
    id: Option<String>,
    /// Its new settings, under flat keys. `******` keeps a secret
    settings: Option<BTreeMap<String, Value>>,
    /// Its new position: `front`, `rear`, `before:ID` or `after:ID`
    position: Option<String>,
    /// Delete it
    #[serde(default)]
    delete: bool,
}

impl Audited for AccessEdit {}

/// The result of a connection test
#[derive(Serialize, ToSchema)]
pub(crate) struct BackendProbe {
    /// `connected`, `failed`, or `local` if the settings are valid and name no server
    result: &'static str,
    /// The error of the server or of the connection
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

impl AccessEdit {
    /// Returns the edited list, and the ID of the entry.
    pub(super) fn apply(self, list: List, context: &Context) -> Result<(Entries, String), Problem> {
        let mut entries = list.entries(&context.auth.live);
        let id = match (self.id, self.settings) {
            (None, None) => return Err(Problem::bad_request("give `id`, `settings` or both")),
            (None, Some(settings)) => {
                let id = entries.add(settings)?;
                if list == List::Sources {
                    entries.move_to(&id, "front")?;
                }
                id
            }
            (Some(id), None) => {
                entries.position(&id)?;
                id
            }
            (Some(id), Some(settings)) => {
                entries.replace(&id, settings)?;
                id
            }
        };
        if let Some(position) = self.position {
            entries.move_to(&id, &position)?;
        }
        if self.delete {
            entries.remove(&id)?;
        }
        Ok((entries, id))
    }

    /// Returns the chain of a gateway after this edit, which replaces or deletes all of it.
    pub(super) fn into_gateway_chain(self) -> Result<Value, Problem> {
        match (self.settings, self.delete) {
            (_, true) => Ok(Value::Array(Vec::new())),
            (Some(settings), false) => {
                let mut entry =
                    shape::nested(List::Authenticators, settings.into_iter().collect())?;
                shape::add_defaults(List::Authenticators, &mut entry);
                Ok(Value::Array(vec![entry]))
            }
            (None, false) => Err(Problem::bad_request("give `settings` or `delete`")),
        }
    }
}

pub(super) fn test_permit() -> Result<SemaphorePermit<'static>, Problem> {
    TESTS
        .try_acquire()
        .map_err(|_| Problem::unavailable("too many tests are running; try again"))
}

/// Builds the authenticators and ACL sources that these configuration values would give, if the
/// caller would be allowed to save them. Null resets a key.
pub(super) async fn load(
    context: &Context,
    values: Vec<(String, Value)>,
) -> Result<AccessChain, Problem> {
    let mut change = ConfigChange::default();
    for (key, value) in values {
        guard::check(context, &key, &value, ErrorCode::BadRequest)?;
        let text = (!value.is_null()).then(|| value.to_string());
        change.values.insert(key, text);
    }
    let candidate = context.broker.candidate_access(change).await;
    candidate.map_err(Problem::bad_request)
}

/// Tests the backend connection of the edited entry, even if it is disabled.
async fn probe(
    list: List,
    context: &Context,
    edit: AccessEdit,
) -> Result<Json<BackendProbe>, Problem> {
    let permit = test_permit()?;
    let (mut entries, id) = edit.apply(list, context)?;
    let position = entries.position(&id)?;
    if let Some(enable) = entries.all[position].1.get_mut("enable") {
        *enable = Value::Bool(true);
    }
    let entries = entries.into_value();
    // Saved settings are not written again, because the environment may have set them.
    let is_saved = entries == list.entries(&context.auth.live).into_value();
    let values = if is_saved {
        Vec::new()
    } else {
        vec![(list.key().to_owned(), entries)]
    };
    let access = load(context, values).await?;
    run_blocking(move || {
        let backend = access
            .backends
            .named(&format!("{}[{position}]", list.key()));
        let (result, reason) = match backend.map(Backend::probe) {
            None => ("local", None),
            Some(Ok(())) => ("connected", None),
            Some(Err(reason)) => ("failed", Some(scrubbed(&reason))),
        };
        drop((access, permit));
        Ok(Json(BackendProbe { result, reason }))
    })
    .await
}

declare!(probe_authenticator: access = Administrator, scope = AccessControl, cluster = Local, is_long_running = true);
/// Test the connection of an authenticator, without saving it
#[utoipa::path(post, path = "/authentication/probe", tag = "Access", request_body = AccessEdit, responses((status = 200, body = BackendProbe)))]
pub(crate) async fn probe_authenticator(
    context: Context,
    Body(edit): Body<AccessEdit>,
) -> Result<Json<BackendProbe>, Problem> {
    probe(List::Authenticators, &context, edit).await
}

declare!(probe_acl_source: access = Administrator, scope = AccessControl, cluster = Local, is_long_running = true);
/// Test the connection of an ACL source, without saving it
#[utoipa::path(post, path = "/authorization/probe", tag = "Access", request_body = AccessEdit, responses((status = 200, body = BackendProbe)))]
pub(crate) async fn probe_acl_source(
    context: Context,
    Body(edit): Body<AccessEdit>,
) -> Result<Json<BackendProbe>, Problem> {
    probe(List::Sources, &context, edit).await
}
