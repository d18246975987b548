//! Which devices a removal selects.

use std::sync::Arc;

use broker_access::{AttributeRules, BannedBy, UserKey};
use broker_control::{BrokerHandle, wall_time};
use wire_message::ClientId;

use super::DeviceRemoval;
use crate::auth::Namespace;
use crate::request::{Problem, run_blocking};
use crate::routes::access::devices::enrol::{check_ids, unbound_listeners};
use crate::routes::access::devices::users_with_prefix;
use crate::routes::access::users::read_error;

/// Users that are examined, and devices that are removed, in one step.
const BATCH: usize = 1000;

/// The validated selection, and how far it has been read.
#[derive(Clone)]
pub(super) struct Selection {
    selector: Selector,
    /// The setting `tenants.isolate`, with which devices are ordinary users.
    pub(super) is_isolated: bool,
    /// The last user that was examined.
    after: Option<Box<str>>,
}

#[derive(Clone)]
enum Selector {
    /// The IDs that are left.
    Ids(Vec<Box<str>>),
    Prefix(String),
    /// With the rules that give a user its tenant, if its name is enough for that.
    Tenant(String, Option<Arc<AttributeRules>>),
}

impl Selection {
    pub(super) async fn new(
        broker: &BrokerHandle,
        request: &DeviceRemoval,
    ) -> Result<Self, Problem> {
        let is_isolated = broker.isolates_tenants();
        let selector = match (&request.ids, &request.prefix, &request.tenant) {
            (Some(ids), None, None) => Selector::ids(broker, ids, is_isolated).await?,
            (None, Some(prefix), None)
                if is_isolated && ClientId::within_tenant(prefix).is_none() =>
            {
                return Err(needs_tenant());
            }
            (None, Some(prefix), None) if !prefix.is_empty() => Selector::Prefix(prefix.clone()),
            (None, None, Some(tenant)) => Selector::tenant(broker, tenant, is_isolated).await?,
            _ => {
                let message =
                    "give exactly one of `ids`, `prefix` and `tenant`, which must not be empty";
                return Err(Problem::bad_request(message));
            }
        };
        Ok(Self {
            selector,
            is_isolated,
            after: None,
        })
    }

    /// The tenant, if it is selected and has its own client IDs and topics.
    pub(super) fn isolated_tenant(&self) -> Option<&str> {
        match &self.selector {
            Selector::Tenant(tenant, _) if self.is_isolated => Some(tenant),
            Selector::Ids(_) | Selector::Prefix(_) | Selector::Tenant(..) => None,
        }
    }

    /// The next device IDs, or user names of an isolated tenant; `None` after the last.
    pub(super) async fn next_batch(
        &mut self,
        broker: &BrokerHandle,
    ) -> Result<Option<Vec<Box<str>>>, Problem> {
        let prefix = match &mut self.selector {
            Selector::Ids(ids) => {
                let batch: Vec<_> = ids.drain(..ids.len().min(BATCH)).collect();
                return Ok((!batch.is_empty()).then_some(batch));
            }
            Selector::Prefix(prefix) => prefix.clone(),
            Selector::Tenant(_, Some(_)) => String::new(),
            Selector::Tenant(tenant, None) => Namespace::new(Some(tenant.as_str())).client_id(""),
        };
        loop {
            let (users, prefix, after) =
                (broker.stored_users(), prefix.clone(), self.after.clone());
            let mut found = run_blocking(move || {
                let after = after.as_deref().unwrap_or_default();
                users_with_prefix(&users, &prefix, after, BATCH).map_err(|it| read_error(&it))
            })
            .await?;
            let Some((last, _)) = found.last() else {
                return Ok(None);
            };
            self.after = Some(last.clone());
            found.retain(|(name, user)| self.selects(name, user.password.is_for_device()));
            if !found.is_empty() {
                return Ok(Some(found.into_iter().map(|(name, _)| name).collect()));
            }
        }
    }

    /// Whether a user that has the selected prefix is selected.
    fn selects(&self, name: &str, is_device: bool) -> bool {
        let Selector::Tenant(tenant, Some(rules)) = &self.selector else {
            return is_device;
        };
        // A tenant chooses the IDs of its devices, so the rules must not assign them to another.
        if self.is_isolated && is_device && ClientId::within_tenant(name).is_some() {
            return name.split(':').nth(1) == Some(tenant.as_str());
        }
        (self.is_isolated || is_device) && rules.is_user_of_tenant(name, tenant)
    }
}

impl Selector {
    async fn ids(
        broker: &BrokerHandle,
        ids: &[String],
        is_isolated: bool,
    ) -> Result<Self, Problem> {
        check_ids(ids).map_err(Problem::bad_request)?;
        // A ban of a client's own ID would hit every tenant.
        if is_isolated && ids.iter().any(|id| ClientId::within_tenant(id).is_none()) {
            return Err(needs_tenant());
        }
        let ids: Vec<Box<str>> = ids.iter().map(|id| id.as_str().into()).collect();
        let (users, bans) = (broker.stored_users(), broker.bans());
        let unbound = unbound_listeners(broker).pop().filter(|_| !is_isolated);
        run_blocking(move || {
            for id in &ids {
                let user = users.find(id).map_err(|error| read_error(&error))?;
                if let Some(listener) = &unbound
                    && user.is_none()
                    && bans
                        .find(BannedBy::Username, id, wall_time())
                        .is_none_or(|ban| ban.until.is_some())
                {
                    let message = format!(
                        "`{id}` is not enrolled, so only its client ID would be banned, and on the listener `{listener}` a certificate works with any client ID; enrol it or ban its user name permanently first"
                    );
                    return Err(Problem::bad_request(message));
                }
                if user.is_some_and(|it| !it.password.is_for_device()) {
                    let message =
                        format!("`{id}` is an ordinary user, not a device; delete the user first");
                    return Err(Problem::bad_request(message));
                }
            }
            Ok(Self::Ids(ids))
        })
        .await
    }

    async fn tenant(
        broker: &BrokerHandle,
        tenant: &str,
        is_isolated: bool,
    ) -> Result<Self, Problem> {
        let is_invalid = |it: char| "/+#:".contains(it) || it.is_control();
        if tenant.is_empty() || tenant.contains(is_invalid) {
            let message =
                "`tenant` must be a name without `/`, `+`, `#`, `:` or control characters";
            return Err(Problem::bad_request(message));
        }
        let rules = broker.access_chain().await.attributes;
        let keys = broker.user_keys().await;
        let is_by_name = rules.is_tenant_from_username() && !keys.contains(&UserKey::ClientId);
        if !is_by_name && !is_isolated {
            let message = "a tenant's devices are known only with `tenants.isolate`, or if `tenants.attribute` is computed from the user name alone; select them by ID or prefix";
            return Err(Problem::bad_request(message));
        }
        Ok(Self::Tenant(tenant.to_owned(), is_by_name.then_some(rules)))
    }
}

fn needs_tenant() -> Problem {
    let message = "with `tenants.isolate`, select a tenant, or IDs of the form `tenant:NAME:ID`";
    Problem::bad_request(message)
}
