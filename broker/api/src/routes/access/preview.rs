//! The effect that a change of access control would have on connected clients.

use core::time::Duration;
use std::sync::Arc;

use axum::Json;
use broker_access::Policy;
use broker_control::{BrokerHandle, OnExisting, RulesChange};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shard_engine::{
    Access, AccessView, AdminQuery, AdminReply, AuthDecision, CredentialKind, ListCursor,
    PageRequest, Permission, Principal,
};
use tokio::time::Instant;
use utoipa::ToSchema;
use wire_message::ShardId;

use super::List;
use super::acl::OwnRules;
use super::candidate::{self, AccessEdit};
use crate::request::{Audited, Body, Problem, run_blocking, time};
use crate::routes::context::Context;

/// Time limit for examining the clients of a node. The shards that are unfinished by then are counted as incomplete.
const SCAN_TIMEOUT: Duration = Duration::from_secs(2);

/// An unsaved change of access control
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AccessChange {
    authenticator: Option<AccessEdit>,
    source: Option<AccessEdit>,
    /// `allow` or `deny`
    no_match: Option<String>,
    /// Replaces the built-in rules of these clients or users, or those for all clients
    #[serde(default)]
    rules: Vec<OwnRules>,
    /// Delete all built-in rules instead
    #[serde(default)]
    clear_rules: bool,
}

impl Audited for AccessChange {}

/// The effect of a change on connected clients
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct AccessImpact {
    /// Connected clients that were examined
    clients: u64,
    /// Their subscriptions, except automatic ones
    subscriptions: u64,
    /// Subscriptions that would be revoked
    revoked_subscriptions: u64,
    /// Clients that would lose at least one subscription
    affected_clients: u64,
    /// Subscriptions about which an external source or a hook would decide
    undecided_subscriptions: u64,
    /// Estimated number of clients that would be refused as anonymous when they reconnect
    refused_clients: u64,
    /// Clients that must pass the changed authenticators when they reconnect. Passwords are not kept, so the result is unknown
    unverified_clients: u64,
    /// Shards that were not examined completely. Unless it is 0, the counts are lower bounds
    incomplete_shards: u64,
}

/// Compares two policies, client by client.
struct Comparison {
    before: Arc<dyn Access>,
    after: Arc<dyn Access>,
    changes_authenticators: bool,
    deadline: Instant,
    impact: AccessImpact,
}

impl Comparison {
    /// Examines the clients of a shard, and returns whether it has seen all of them.
    async fn scan(&mut self, broker: &BrokerHandle, shard: ShardId) -> bool {
        let mut from = ListCursor::default();
        // A client can span pages, and must be counted once.
        let (mut previous, mut is_affected) = (None, false);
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
            for row in page.rows {
                if previous.as_ref() != Some(&row.principal.client) {
                    is_affected = false;
                    self.count_client(&row.principal.who());
                }
                if self.count_subscriptions(&row) && !is_affected {
                    is_affected = true;
                    self.impact.affected_clients += 1;
                }
                previous = Some(row.principal.client);
            }
            let Some(next) = page.next else {
                return true;
            };
            from = next;
        }
        false
    }

    fn count_client(&mut self, client: &Principal<'_>) {
        self.impact.clients += 1;
        if !self.changes_authenticators {
            return;
        }
        // A connection does not record which credentials it presented.
        let has_certificate = client.grant.is_some_and(|it| it.certificate.is_some());
        let proof = match (has_certificate, client.username.is_some()) {
            (true, true) => CredentialKind::Both,
            (true, false) => CredentialKind::Transport,
            (false, true) => CredentialKind::Password,
            (false, false) => CredentialKind::Nothing,
        };
        let now = time::now();
        let before = self.before.authenticate(client, proof, now);
        match self.after.authenticate(client, proof, now) {
            AuthDecision::Accept => {}
            after @ AuthDecision::Refuse(_) if after != before => self.impact.refused_clients += 1,
            AuthDecision::Defer | AuthDecision::Refuse(_) => self.impact.unverified_clients += 1,
        }
    }

    /// Decides as a shard does after a change, and returns whether any subscription would be revoked.
    fn count_subscriptions(&mut self, row: &AccessView) -> bool {
        let (client, version) = (row.principal.who(), self.before.acl_version());
        let revoked_before = self.impact.revoked_subscriptions;
        for request in &row.subscriptions {
            self.impact.subscriptions += 1;
            let action = request.intent();
            let counter = match self.after.permit(&client, &action) {
                Permission::Allow => continue,
                Permission::Deny | Permission::Disconnect => &mut self.impact.revoked_subscriptions,
                Permission::Undecided => &mut self.impact.undecided_subscriptions,
            };
            *counter += u64::from(!self.after.is_still_valid(version, &client, &action));
        }
        self.impact.revoked_subscriptions > revoked_before
    }
}

/// Count the connected clients and subscriptions that a change would cut off
///
/// Nothing is saved, and no backend is asked about a client. Publishing, wills and offline sessions are not considered.
#[utoipa::path(post, path = "/authorization/preview", tag = "Access", request_body = AccessChange, responses((status = 200, body = AccessImpact)))]
pub(crate) async fn preview_access(
    context: Context,
    Body(change): Body<AccessChange>,
) -> Result<Json<AccessImpact>, Problem> {
    let _permit = candidate::test_permit()?;
    let changes_authenticators = change.authenticator.is_some();
    let mut values = Vec::new();
    for (list, edit) in [
        (List::Authenticators, change.authenticator),
        (List::Sources, change.source),
    ] {
        if let Some(edit) = edit {
            values.push((list.key(), edit.apply(list, &context)?.0.into_value()));
        }
    }
    if let Some(no_match) = change.no_match {
        values.push(("authorization.no_match", Value::String(no_match)));
    }
    let rules = if change.clear_rules {
        Some(RulesChange::Clear)
    } else if change.rules.is_empty() {
        None
    } else {
        let lists: Result<Vec<_>, String> =
            change.rules.into_iter().map(OwnRules::into_list).collect();
        Some(RulesChange::Set(
            lists.map_err(Problem::bad_request)?,
            OnExisting::Replace,
        ))
    };
    let before = context.broker.access_chain().await;
    let mut chain = candidate::load(&context, values).await?;
    // Large rule sets and user files are slow to build and to free.
    let after = run_blocking(move || {
        if let Some(rules) = rules {
            let rules = chain.dynamic.rules.preview(rules)?;
            chain.policy = Arc::new(chain.policy.with_dynamic_acl(rules));
        }
        Ok(chain.with_hooks(Arc::<Policy>::clone(&chain.policy)))
    })
    .await?;
    let mut comparison = Comparison {
        before: before.with_hooks(Arc::<Policy>::clone(&before.policy)),
        after,
        changes_authenticators,
        deadline: Instant::now() + SCAN_TIMEOUT,
        impact: AccessImpact::default(),
    };
    for shard in context.broker.shards() {
        if !comparison.scan(&context.broker, shard).await {
            comparison.impact.incomplete_shards += 1;
        }
    }
    Ok(Json(comparison.impact))
}
