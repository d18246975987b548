//! The effect that a change of access control would have on connected clients.

mod logins;
mod publishers;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Json;
use broker_access::Policy;
use broker_config::{Changes, GatewayKind, is_at_or_below};
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shard_engine::{
    Access, AccessView, AdminQuery, AdminReply, AuthDecision, CredentialKind, ListCursor,
    OwnedPrincipal, PageRequest, Permission, Principal,
};
use tokio::time::Instant;
use utoipa::ToSchema;
use wire_message::{ClientId, ShardId};

use self::logins::{Authenticators, Login};
use self::publishers::{PublishImpact, Publishers};
use super::List;
use super::acl::OwnRules;
use super::candidate::{self, AccessEdit};
use crate::auth::Scope;
use crate::request::{Audited, ErrorCode, PatternBody, Problem, run_blocking, time};
use crate::routes::context::Context;

/// Time limit for examining the clients of a node, and for sampling their publishes. The shards that are unfinished by then are counted as incomplete.
const SCAN_TIMEOUT: Duration = Duration::from_secs(2);

/// An unsaved change of access control
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AccessChange {
    authenticator: Option<AccessEdit>,
    /// The name of a gateway, whose own chain `authenticator` replaces or deletes. Needs the scope `system`
    gateway: Option<String>,
    source: Option<AccessEdit>,
    /// `allow` or `deny`
    no_match: Option<String>,
    /// Replaces the built-in rules of these clients or users, or those for all clients
    #[serde(default)]
    rules: Vec<OwnRules>,
    /// Delete all built-in rules instead
    #[serde(default)]
    clear_rules: bool,
    /// Configuration values as in `PUT /configs`. Needs the scope `system`
    values: Option<BTreeMap<String, Value>>,
}

impl Audited for AccessChange {}

impl AccessChange {
    /// Takes the changes of the configuration, by key.
    fn take_values(&mut self, context: &Context) -> Result<Vec<(String, Value)>, Problem> {
        let needs_system = self.gateway.is_some() || self.values.is_some();
        if needs_system && !context.caller.scopes.contains(Scope::System) {
            let message = "`gateway` and `values` need the scope `system`";
            return Err(Problem::new(ErrorCode::ApiKeyNotAllow, message));
        }
        let mut values = Vec::new();
        for (key, value) in self.values.take().unwrap_or_default() {
            values.push((Changes::key(&key).unwrap_or(key), value));
        }
        if let Some(name) = &self.gateway
            && let Some(edit) = self.authenticator.take()
        {
            values.push((chain_key(name), edit.into_gateway_chain()?));
        }
        for (list, edit) in [
            (List::Authenticators, self.authenticator.take()),
            (List::Sources, self.source.take()),
        ] {
            if let Some(edit) = edit {
                let (entries, _) = edit.apply(list, context)?;
                values.push((list.key().to_owned(), entries.into_value()));
            }
        }
        if let Some(no_match) = self.no_match.take() {
            values.push(("authorization.no_match".to_owned(), Value::String(no_match)));
        }
        Ok(values)
    }
}

fn chain_key(gateway: &str) -> String {
    format!("gateway.{gateway}.authentication")
}

/// Whether a chain refuses every client without credentials. A server or a `cinfo` check might accept one.
fn needs_credentials(chain: &Value) -> bool {
    let is_strict = |entry: &Value| {
        let has_users = matches!(
            entry["backend"].as_str(),
            Some("built_in_database" | "file")
        );
        entry["mechanism"] == "jwt" || has_users && entry["mechanism"] != "cinfo"
    };
    chain
        .as_array()
        .is_some_and(|all| all.iter().all(is_strict))
}

/// The effect of a change on connected clients
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct AccessImpact {
    /// Connected clients that were examined
    clients: u64,
    /// Their subscriptions, except automatic ones
    subscriptions: u64,
    /// Subscriptions that would be denied, and deliver nothing
    revoked_subscriptions: u64,
    /// Clients that would lose a subscription, or are among `denied_publishers`
    affected_clients: u64,
    /// Subscriptions about which an external source or a hook would decide
    undecided_subscriptions: u64,
    /// Estimated number of clients that would be refused when they reconnect, as anonymous or as unknown users
    refused_clients: u64,
    /// Clients that a new or changed authenticator would check when they reconnect. Passwords are not kept, so the result is unknown
    unverified_clients: u64,
    /// Shards that were not examined completely. Unless it is 0, the counts are lower bounds
    incomplete_shards: u64,
    #[serde(flatten)]
    publishes: PublishImpact,
}

/// Compares two policies, client by client.
struct Comparison {
    before: Arc<dyn Access>,
    after: Arc<dyn Access>,
    /// The authenticators before and after the change.
    authenticators: Arc<[Authenticators; 2]>,
    /// The changes of the configuration, by key.
    values: Vec<(String, Value)>,
    deadline: Instant,
    impact: AccessImpact,
    /// The clients that would lose a subscription. The deadline bounds them.
    affected: BTreeSet<ClientId>,
}

impl Comparison {
    /// Examines the connected clients, and meanwhile samples publishes.
    async fn run(mut self, broker: &BrokerHandle) -> AccessImpact {
        let (before, after) = (Arc::clone(&self.before), Arc::clone(&self.after));
        let sample = Publishers::sample(broker, &*before, &*after, self.deadline);
        let scan = async {
            for shard in broker.shards() {
                let is_complete = self.scan(broker, shard).await;
                self.impact.incomplete_shards += u64::from(!is_complete);
            }
        };
        let (publishers, ()) = tokio::join!(sample, scan);
        if publishers.is_none() {
            self.impact.incomplete_shards = broker.shards().count() as u64;
        }
        let publishers = publishers.unwrap_or_default();
        AccessImpact {
            affected_clients: self.affected.union(&publishers.denied).count() as u64,
            publishes: publishers.into_impact(),
            ..self.impact
        }
    }

    /// Examines the clients of a shard, and returns whether it has seen all of them.
    async fn scan(&mut self, broker: &BrokerHandle, shard: ShardId) -> bool {
        let mut from = ListCursor::default();
        // A client can span pages, and must be counted once.
        let mut previous = None;
        while Instant::now() < self.deadline {
            let query = AdminQuery::Access(PageRequest {
                from,
                skip: 0,
                rows_max: usize::MAX,
                filter: None,
            });
            let Some(AdminReply::Access(page)) = broker.query_shard(shard, query).await else {
                return false;
            };
            let mut unknown = Vec::new();
            for row in page.rows {
                if previous.as_ref() != Some(&row.principal.client) {
                    self.impact.clients += 1;
                    match self.admission(&row.principal.principal()) {
                        Login::Refused => self.impact.refused_clients += 1,
                        Login::Unchanged => {}
                        Login::Unknown => unknown.push(row.principal.clone()),
                    }
                }
                if self.count_subscriptions(&row) {
                    self.affected.insert(row.principal.client.clone());
                }
                previous = Some(row.principal.client);
            }
            if !unknown.is_empty() && self.look_up(unknown).await.is_err() {
                return false;
            }
            let Some(next) = page.next else {
                return true;
            };
            from = next;
        }
        false
    }

    /// Counts clients by what the authenticators know about their names.
    async fn look_up(&mut self, clients: Vec<OwnedPrincipal>) -> Result<(), Problem> {
        let authenticators = Arc::clone(&self.authenticators);
        let logins = run_blocking(move || {
            let [before, after] = &*authenticators;
            let logins = clients
                .iter()
                .map(|it| before.predict(after, &it.principal()));
            Ok(logins.collect::<Vec<_>>())
        });
        for login in logins.await? {
            match login {
                Login::Refused => self.impact.refused_clients += 1,
                Login::Unchanged => {}
                Login::Unknown => self.impact.unverified_clients += 1,
            }
        }
        Ok(())
    }

    /// Predicts a client's next login from the policy, without the authenticators.
    fn admission(&self, client: &Principal<'_>) -> Login {
        if self.values.is_empty() {
            return Login::Unchanged;
        }
        // A connection does not record which credentials it presented.
        let has_certificate = client.grant.is_some_and(|it| it.certificate.is_some());
        let kind = match (has_certificate, client.username.is_some()) {
            (true, true) => CredentialKind::Both,
            (true, false) => CredentialKind::Transport,
            (false, true) => CredentialKind::Password,
            (false, false) => CredentialKind::Nothing,
        };
        let now = time::now();
        let before = self.before.authenticate(client, kind, now);
        let after = self.after.authenticate(client, kind, now);
        let chain = self.changed_chain(client.listener);
        let is_refused = match after {
            AuthDecision::Accept => return Login::Unchanged,
            _ if after == before && chain.is_none() => return Login::Unchanged,
            AuthDecision::Refuse(_) => after != before,
            // A gateway's own chain gets the anonymous clients too.
            AuthDecision::Defer => {
                after != before
                    && matches!(kind, CredentialKind::Nothing)
                    && self.after.has_own_chain(client.listener)
                    && chain.is_some_and(needs_credentials)
            }
        };
        if is_refused {
            Login::Refused
        } else {
            Login::Unknown
        }
    }

    /// The new value of the authenticator chain that a listener uses, or of a section that contains it.
    fn changed_chain(&self, listener: &str) -> Option<&Value> {
        let has_own = self.before.has_own_chain(listener) || self.after.has_own_chain(listener);
        let own = GatewayKind::of_listener(listener).filter(|_| has_own);
        let own = own.map(|gateway| chain_key(gateway.name));
        let chain = own.as_deref().unwrap_or("authentication");
        let (_, value) = self
            .values
            .iter()
            .find(|(key, _)| is_at_or_below(chain, key))?;
        Some(value)
    }

    /// Rechecks a client's subscriptions against the new ACL, and returns whether any would be
    /// revoked.
    fn count_subscriptions(&mut self, row: &AccessView) -> bool {
        let (client, version) = (row.principal.principal(), self.before.acl_version());
        let revoked_before = self.impact.revoked_subscriptions;
        for (request, is_plain) in &row.subscriptions {
            self.impact.subscriptions += 1;
            let action = request.intent();
            let counter = match self.after.permit(&client, &action) {
                Permission::Allow => continue,
                Permission::Deny | Permission::Disconnect
                    if *is_plain && self.after.may_filter(&client, &action) =>
                {
                    continue;
                }
                Permission::Deny | Permission::Disconnect => &mut self.impact.revoked_subscriptions,
                Permission::Undecided => &mut self.impact.undecided_subscriptions,
            };
            *counter += u64::from(!self.after.is_still_valid(version, &client, &action));
        }
        self.impact.revoked_subscriptions > revoked_before
    }
}

declare!(preview_access: access = Administrator, scope = AccessControl, cluster = Gather(Preview));
/// Count the connected clients, subscriptions and publishers that a change would cut off
///
/// Nothing is saved, and no backend is asked about a client. Publishes are sampled for two seconds. Wills and offline sessions are not considered.
#[utoipa::path(post, path = "/authorization/preview", tag = "Access", request_body = AccessChange, responses((status = 200, body = AccessImpact)))]
pub(crate) async fn preview_access(
    context: Context,
    PatternBody(mut change): PatternBody<AccessChange>,
) -> Result<Json<AccessImpact>, Problem> {
    let _permit = candidate::test_permit()?;
    let values = change.take_values(&context)?;
    let lists: Result<Vec<_>, String> = change.rules.into_iter().map(OwnRules::into_list).collect();
    let lists = lists.map_err(Problem::bad_request)?;
    let before = context.broker.access_chain().await;
    let mut chain = candidate::load(&context, values.clone()).await?;
    // Large rule sets and user files are slow to build and to free.
    let after = run_blocking(move || {
        if change.clear_rules || !lists.is_empty() {
            let rules = if change.clear_rules {
                chain.dynamic.rules.dynamic_acl().cleared()
            } else {
                chain.dynamic.rules.preview(lists)?
            };
            chain.policy = Arc::new(chain.policy.with_dynamic_acl(rules));
        }
        Ok(chain)
    })
    .await?;
    let saved = List::Authenticators
        .entries(&context.auth.live)
        .into_value();
    let changed = values.iter().rfind(|(key, _)| key == "authentication");
    let changed = changed.map_or(&saved, |(_, entries)| entries).clone();
    let chains = [(before, saved), (after, changed)];
    let authenticators =
        Arc::new(chains.map(|(access, entries)| Authenticators { access, entries }));
    let policy = |Authenticators { access, .. }: &Authenticators| {
        access.with_hooks(Arc::<Policy>::clone(&access.policy))
    };
    let comparison = Comparison {
        before: policy(&authenticators[0]),
        after: policy(&authenticators[1]),
        authenticators: Arc::clone(&authenticators),
        values,
        deadline: Instant::now() + SCAN_TIMEOUT,
        impact: AccessImpact::default(),
        affected: BTreeSet::new(),
    };
    let impact = comparison.run(&context.broker).await;
    run_blocking(move || {
        drop(authenticators);
        Ok(Json(impact))
    })
    .await
}
