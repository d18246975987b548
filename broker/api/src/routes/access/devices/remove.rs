//! Removing devices, with all that the broker keeps under their IDs.
//!
//! Users are deleted last, and only if every node has done its part. So a repeated request finds the devices that are left.

mod selection;

use std::collections::BTreeSet;
use std::io;

use axum::Json;
use broker_access::RuleScope;
use broker_control::{
    BrokerHandle, OnExisting, Removal, RulesChange, SessionCounts, Sessions, UserChange, wall_time,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::{IntoParams, ToSchema};
use wire_message::{ClientId, Seed, TopicFilter};

use self::selection::Selection;
use super::revoke::BANS;
use crate::auth::{Namespace, Scope};
use crate::cluster;
use crate::request::{
    AuditNames, Audited, Body, EntityTag, ErrorCode, IfMatch, Parameters, Problem, run_blocking,
};
use crate::routes::access::acl::unreadable;
use crate::routes::access::users::{read_error, write_error, write_users};
use crate::routes::context::Context;
use crate::routes::messages::retained::{Sweep, sweep};

/// Number of names in a response. Full: the others are only counted.
const NAMES_MAX: usize = 20;

/// The devices to remove: exactly one of `ids`, `prefix` and `tenant`
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DeviceRemoval {
    /// Up to 10000 device IDs, enrolled or not. With `tenants.isolate`, each is `tenant:NAME:ID`, unless the request is within a tenant
    ids: Option<Vec<String>>,
    /// All enrolled devices whose ID starts with this text
    prefix: Option<String>,
    /// All enrolled devices of this tenant. With `tenants.isolate`, all its sessions and built-in users
    tenant: Option<String>,
    /// Also delete the retained messages that match this topic filter. It must contain `${clientid}`, which stands for each device's ID,
    /// unless a whole isolated tenant is removed.
    /// With `tenants.isolate`, it is relative to the tenant's topics. Default: none, or all of an isolated tenant
    retained: Option<String>,
    /// Also remove and ban those of `ids` that are unknown
    #[serde(default)]
    ban_unknown: bool,
}

/// Options of a removal
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct RemovalOptions {
    /// Only report what would be removed
    #[serde(default)]
    pub(crate) dry_run: bool,
}

/// What was removed, or would be
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct RemovedDevices {
    /// Number of selected devices, or of an isolated tenant's built-in users
    devices: usize,
    /// The first 20 of them
    names: Vec<String>,
    /// The given IDs without a user, session, last-seen record, ACL rule or ban. They are skipped, unless `ban_unknown` is set
    unknown: Vec<String>,
    /// Devices that have a secret or password in the built-in database
    credentials: usize,
    /// Sessions, each with its subscriptions and will
    sessions: usize,
    /// Those whose client is connected
    connected: usize,
    /// Their queued and in-flight messages
    queued_messages: u64,
    /// Delayed messages that they have published, or whose topic has their ID as a level, before that of any other enrolled device
    delayed_messages: usize,
    /// Built-in ACL rules
    acl_rules: usize,
    retained_messages: u64,
}

impl DeviceRemoval {
    /// The same selection with the broker's IDs.
    fn within(mut self, namespace: &Namespace) -> Result<Self, Problem> {
        if namespace.tenant().is_some() && self.tenant.is_some() {
            let message = "within a tenant, select devices by `ids` or `prefix`";
            return Err(Problem::bad_request(message));
        }
        let names = self.ids.iter_mut().flatten().chain(&mut self.prefix);
        for name in names.filter(|it| !it.is_empty()) {
            *name = namespace.client_id(name);
        }
        Ok(self)
    }
}

impl RemovedDevices {
    pub(crate) const fn is_empty(&self) -> bool {
        self.devices + self.sessions + self.delayed_messages == 0 && self.retained_messages == 0
    }
}

impl Audited for DeviceRemoval {
    fn audit(&self, names: &mut AuditNames) {
        for (kind, value) in [
            ("prefix", &self.prefix),
            ("tenant", &self.tenant),
            ("retained", &self.retained),
        ] {
            if let Some(value) = value {
                names.add(&format!("{kind}:{value}"));
            }
        }
        self.ids.iter().for_each(|ids| ids.audit(names));
    }
}

declare!(remove_devices: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true, precondition = Handler, admits_tenants = true);
/// Remove devices by ID, prefix or tenant
///
/// Deletes their credentials, sessions with queues and wills, delayed messages, built-in ACL rules and last-seen records on all nodes, and the retained
/// messages under `retained`. Their IDs stay banned, so that their certificates are refused. A key also needs the scope `connections`.
/// With the `ETag` of a dry run as `If-Match`, it removes exactly the devices of that preview, or nothing.
/// If the request fails or is interrupted, repeat it.
#[utoipa::path(post, path = "/devices/remove/bulk", tag = "Devices", params(RemovalOptions), request_body = DeviceRemoval, responses((status = 200, body = RemovedDevices)))]
pub(crate) async fn remove_devices(
    context: Context,
    namespace: Namespace,
    if_match: IfMatch,
    options: Result<Parameters<RemovalOptions>, Problem>,
    body: Result<Body<DeviceRemoval>, Problem>,
) -> Result<(EntityTag, Json<RemovedDevices>), Problem> {
    if !context.caller.scopes.contains(Scope::Connections) {
        let message = "removing devices also needs the scope `connections`";
        return Err(Problem::new(ErrorCode::ApiKeyNotAllow, message));
    }
    let (Parameters(RemovalOptions { dry_run }), Body(request)) = (options?, body?);
    let request = request.within(&namespace)?;
    let selection = Selection::new(&context.broker, &request).await?;
    let retained = Retained::new(request.retained.clone(), &selection)?;
    let mut remover = Remover::new(context.clone(), &request, dry_run);
    if if_match.is_present() {
        let mut preview = Remover::new(context, &request, true);
        preview.remove(selection.clone(), &Retained::None).await?;
        if_match.check(&preview.tag(&request))?;
        remover.confirmed = Some(preview.selected);
    }
    let result = remover.remove(selection, &retained).await;
    cluster::report(remover.removal.failed_nodes());
    result?;
    if !dry_run && !remover.removal.is_complete() {
        let message = "the devices are banned, but their removal is incomplete, because a node failed or a partition was unavailable or moving; repeat it";
        return Err(Problem::unavailable(message));
    }
    let report = &mut remover.report;
    for id in report.names.iter_mut().chain(&mut report.unknown) {
        *id = namespace.own_id(id).unwrap_or_default().to_owned();
    }
    Ok((remover.tag(&request), Json(remover.report)))
}

/// Removes an isolated tenant's sessions, messages, devices and users. It bans nothing: the caller keeps the clients out.
pub(crate) async fn remove_all_of_tenant(
    context: &Context,
    tenant: &str,
    is_dry_run: bool,
) -> Result<RemovedDevices, Problem> {
    let request = DeviceRemoval {
        ids: None,
        prefix: None,
        tenant: Some(tenant.to_owned()),
        retained: None,
        ban_unknown: false,
    };
    let selection = Selection::new(&context.broker, &request).await?;
    let retained = Retained::new(None, &selection)?;
    let mut remover = Remover::new(context.clone(), &request, is_dry_run);
    remover.bans = false;
    let result = remover.remove(selection, &retained).await;
    cluster::report(remover.removal.failed_nodes());
    result?;
    if !is_dry_run && !remover.removal.is_complete() {
        let message = "the tenant's clients are refused, but its removal is incomplete, because a node failed or a partition was unavailable or moving; repeat it";
        return Err(Problem::unavailable(message));
    }
    Ok(remover.report)
}

/// Discards the will of a device, as far as its node can be reached.
pub(crate) async fn discard_will(broker: &BrokerHandle, id: &str) -> Result<(), Problem> {
    let (mut removal, sessions) = (Removal::new(broker), Sessions::Ids(vec![id.into()]));
    let discarded = removal.discard_wills(&sessions).await;
    discarded.map_err(|error| failed(&error))
}

/// Deletes the session, the will, the delayed messages and the last-seen record of a device, as far as their nodes can be reached.
pub(crate) async fn end_session(broker: &BrokerHandle, id: &str) -> Result<(), Problem> {
    let mut removal = Removal::new(broker);
    let ended = removal.end(&Sessions::Ids(vec![id.into()])).await;
    cluster::report(removal.failed_nodes());
    ended.map_err(|error| failed(&error))
}

fn failed(error: &io::Error) -> Problem {
    Problem::unavailable(format!("the removal has stopped: {error}"))
}

/// The retained messages to delete.
enum Retained {
    None,
    /// A filter within an isolated tenant.
    Matching(TopicFilter),
    /// A filter with placeholders.
    PerDevice(String),
}

impl Retained {
    fn new(filter: Option<String>, selection: &Selection) -> Result<Self, Problem> {
        let tenant = selection.isolated_tenant();
        let Some(text) = filter.or_else(|| tenant.map(|_| "#".to_owned())) else {
            return Ok(Self::None);
        };
        if Self::filter(&text, None, "id")?.as_str().contains("${") {
            let message =
                "`retained` can have only the placeholders for the client ID and the user name";
            return Err(Problem::bad_request(message));
        }
        match (text.contains("${"), tenant) {
            (true, None) => Ok(Self::PerDevice(text)),
            (true, Some(_)) => {
                let message = "`retained` can have no placeholder for an isolated tenant";
                Err(Problem::bad_request(message))
            }
            (false, None) => {
                let message = "`retained` needs the placeholder for the client ID, or it would also delete the messages of other devices";
                Err(Problem::bad_request(message))
            }
            (false, Some(_)) => Self::filter(&text, tenant, "").map(Self::Matching),
        }
    }

    /// The filter for a device, within the topics of its isolated tenant.
    ///
    /// A valid device ID is one topic level without wildcards, so it can't widen the filter.
    fn filter(template: &str, tenant: Option<&str>, id: &str) -> Result<TopicFilter, Problem> {
        let text = template.replace("${username}", "${clientid}");
        let mount = tenant.map_or_default(|it| format!("tenants/{it}/"));
        let text = format!("{mount}{}", text.replace("${clientid}", id));
        let filter = TopicFilter::try_from(text.as_str());
        filter.map_err(|error| Problem::bad_request(format!("`retained`: {error}")))
    }
}

/// One request: it counts all that it finds, and removes it unless it is a dry run.
struct Remover {
    context: Context,
    removal: Removal,
    is_dry_run: bool,
    bans: bool,
    bans_unknown: bool,
    /// The hash of each selected name.
    selected: BTreeSet<u64>,
    /// Those of a confirmed preview. A device that is enrolled during the removal is not among them, and stays.
    confirmed: Option<BTreeSet<u64>>,
    report: RemovedDevices,
}

impl Remover {
    fn new(context: Context, request: &DeviceRemoval, is_dry_run: bool) -> Self {
        Self {
            removal: Removal::new(&context.broker),
            context,
            is_dry_run,
            bans: true,
            bans_unknown: request.ban_unknown,
            selected: BTreeSet::new(),
            confirmed: None,
            report: RemovedDevices::default(),
        }
    }

    /// Identifies the request, and the devices that it has selected.
    fn tag(&self, request: &DeviceRemoval) -> EntityTag {
        let devices = self.selected.iter().fold(0_u64, |all, hash| all ^ hash);
        EntityTag::of(json!([request, devices]))
    }

    /// Whether to remove this device.
    fn select(&mut self, name: &str) -> bool {
        let hash = Seed(0).hash(name.as_bytes());
        let is_selected = self.confirmed.as_ref().is_none_or(|it| it.contains(&hash));
        self.selected.extend(is_selected.then_some(hash));
        is_selected
    }

    async fn remove(
        &mut self,
        mut selection: Selection,
        retained: &Retained,
    ) -> Result<(), Problem> {
        let (broker, is_isolated) = (self.context.broker.clone(), selection.is_isolated);
        let tenant = selection.isolated_tenant().map(Box::from);
        let is_by_id = tenant.is_none();
        if let Some(tenant) = tenant {
            self.remove_sessions(&Sessions::Tenant(tenant), &[]).await?;
        }
        while let Some(mut names) = selection.next_batch(&broker).await? {
            // An ID that is not enrolled is only a client ID: other clients can have it as their user name.
            let mut users = self.stored_users(names.clone()).await?;
            let unknown = self.unknown(&names, &users).await?;
            self.report
                .unknown
                .extend(unknown.iter().map(ToString::to_string));
            names.retain(|name| self.bans_unknown || !unknown.contains(name));
            names.retain(|name| self.select(name));
            users.retain(|name| self.select(name));
            if names.is_empty() {
                continue;
            }
            self.report.devices += names.len();
            let listed = names.iter().take(NAMES_MAX - self.report.names.len());
            self.report.names.extend(listed.map(ToString::to_string));
            if is_by_id {
                self.remove_sessions(&Sessions::Ids(names.clone()), &users)
                    .await?;
            } else {
                self.remove_last_seen(&names).await?;
            }
            if let Retained::PerDevice(template) = retained {
                let filters = names.iter().map(|id| {
                    let own = ClientId::within_tenant(id).filter(|_| is_isolated);
                    let tenant = own.and_then(|_| id.split(':').nth(1));
                    Retained::filter(template, tenant, own.unwrap_or(id))
                });
                let filters: Result<Vec<_>, _> = filters.collect();
                self.remove_retained(&filters?).await?;
            }
            self.remove_rules(RuleScope::User, users.clone()).await?;
            // Tenants can have the same client ID, and then share its rules.
            if !is_isolated {
                self.remove_rules(RuleScope::Client, names).await?;
            }
            self.remove_users(users).await?;
        }
        if let Retained::Matching(filter) = retained {
            self.remove_retained(core::slice::from_ref(filter)).await?;
        }
        Ok(())
    }

    /// Those of `names` of which no node has a trace. `users` are the enrolled ones.
    async fn unknown(
        &mut self,
        names: &[Box<str>],
        users: &[Box<str>],
    ) -> Result<BTreeSet<Box<str>>, Problem> {
        let broker = &self.context.broker;
        let (bans, rules) = (broker.bans(), broker.access_chain().await.dynamic.rules);
        let mut ids = names.to_vec();
        ids.retain(|id| !users.contains(id));
        let ids = run_blocking(move || {
            // An ID that is banned already can be left from an interrupted removal.
            let is_banned = |id: &str| {
                BANS.iter()
                    .any(|by| bans.find(*by, id, wall_time()).is_some())
            };
            let lacks_rules = |id: &str| {
                rules
                    .find(RuleScope::Client, id)
                    .is_ok_and(|it| it.is_empty())
            };
            ids.retain(|id| !is_banned(id) && lacks_rules(id));
            Ok(ids)
        })
        .await?;
        if ids.is_empty() {
            return Ok(BTreeSet::new());
        }
        let counts = self.removal.count(&Sessions::Ids(ids)).await;
        Ok(counts.map_err(|error| failed(&error))?.unknown)
    }

    async fn remove_sessions(
        &mut self,
        sessions: &Sessions,
        users: &[Box<str>],
    ) -> Result<(), Problem> {
        let steps = async {
            let counts = self.removal.count(sessions).await?;
            if !self.is_dry_run {
                if self.bans {
                    let author = &self.context.caller.name;
                    self.removal.ban(sessions, users, author).await?;
                }
                self.removal.end(sessions).await?;
            }
            io::Result::<SessionCounts>::Ok(counts)
        };
        let counts = steps.await.map_err(|error| failed(&error))?;
        self.report.sessions += counts.sessions;
        self.report.connected += counts.connected;
        self.report.queued_messages += counts.messages;
        self.report.delayed_messages += counts.delayed;
        Ok(())
    }

    /// Removes the last-seen records of those of a tenant's users that are devices. They outlast the sessions.
    async fn remove_last_seen(&mut self, users: &[Box<str>]) -> Result<(), Problem> {
        let mut devices = users.to_vec();
        devices.retain(|name| ClientId::within_tenant(name).is_some());
        if self.is_dry_run || devices.is_empty() {
            return Ok(());
        }
        let ended = self.removal.end(&Sessions::Ids(devices)).await;
        ended.map_err(|error| failed(&error))
    }

    async fn remove_retained(&mut self, filters: &[TopicFilter]) -> Result<(), Problem> {
        let action = if self.is_dry_run {
            Sweep::Count
        } else {
            Sweep::Delete
        };
        for filter in filters {
            self.report.retained_messages += sweep(&self.context.broker, filter, action).await?;
        }
        if !self.is_dry_run {
            self.removal.flush().await.map_err(|error| failed(&error))?;
        }
        Ok(())
    }

    async fn remove_rules(
        &mut self,
        scope: RuleScope,
        names: Vec<Box<str>>,
    ) -> Result<(), Problem> {
        let broker = &self.context.broker;
        // Also if no ACL source uses them now.
        let store = broker.access_chain().await.dynamic.rules;
        let (count, emptied) = run_blocking(move || {
            let (mut count, mut emptied) = (0, Vec::new());
            for name in names {
                let rules = store.find(scope, &name).map_err(|it| unreadable(&it))?;
                count += rules.len();
                emptied.extend((!rules.is_empty()).then(|| (scope, name, Vec::new())));
            }
            Ok((count, emptied))
        })
        .await?;
        self.report.acl_rules += count;
        if self.may_finish() && !emptied.is_empty() {
            let change = RulesChange::Set(emptied, OnExisting::Replace);
            broker.change_rules(change).await?;
        }
        Ok(())
    }

    /// Those of `names` that are in the built-in database.
    async fn stored_users(&self, names: Vec<Box<str>>) -> Result<Vec<Box<str>>, Problem> {
        let users = self.context.broker.stored_users();
        run_blocking(move || {
            let mut found = Vec::new();
            for name in names {
                let user = users.find(&name).map_err(|error| read_error(&error))?;
                found.extend(user.map(|_| name));
            }
            Ok(found)
        })
        .await
    }

    async fn remove_users(&mut self, names: Vec<Box<str>>) -> Result<(), Problem> {
        self.report.credentials += names.len();
        if self.may_finish() && !names.is_empty() {
            let users = self.context.broker.stored_users();
            let changes: Vec<_> = names.into_iter().map(UserChange::Remove).collect();
            let write = move || users.change(&changes).map_err(|it| write_error(&it));
            write_users(&self.context.broker, write).await?;
        }
        Ok(())
    }

    const fn may_finish(&self) -> bool {
        !self.is_dry_run && self.removal.is_complete()
    }
}
