//! Testing credentials and the ACL, for a hypothetical or a connected client.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::Json;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{
    Access, AclProbe, AclRequest, AdminQuery, AdminReply, ClientView, CredentialKind, Credentials,
    OwnedPrincipal, PageRequest, Permission,
};
use utoipa::{IntoParams, ToSchema};
use wire_message::{ClientId, FilterRef, TopicRef};
use wire_mqtt::{ReasonCode, Version};

use super::candidate::test_permit;
use crate::request::{AuditNames, Audited, Body, Parameters, Problem, run_blocking};
use crate::routes::clients::subscriptions::parse_qos;
use crate::routes::node::listeners;

/// A client and its request.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct AclQuery {
    #[serde(default)]
    clientid: String,
    username: Option<String>,
    /// The client's address; default: 127.0.0.1
    peerhost: Option<String>,
    /// Default: `tcp:default`
    listener: Option<String>,
    #[param(inline)]
    action: AclAction,
    /// The topic, or the topic filter of a subscription
    topic: String,
    #[serde(default)]
    #[param(minimum = 0, maximum = 2)]
    qos: u8,
    #[serde(default)]
    retain: bool,
}

#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum AclAction {
    Publish,
    Subscribe,
}

/// The decision of the ACL
#[derive(Serialize, ToSchema)]
pub(crate) struct AclVerdict {
    /// `allow`, `deny`, or `ask` if an external source would be queried
    result: &'static str,
    /// The rule or source that decides
    reason: String,
}

/// The decision of the ACL, including external sources
#[derive(Serialize, ToSchema)]
pub(crate) struct LiveAclVerdict {
    /// `allow`, `deny`, or `ask` if a plugin or ExHook server would decide
    result: &'static str,
    /// The rule or source that decides
    reason: String,
    /// Whether the identity is that of a client connected to this node
    connected: bool,
}

/// Credentials to test
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LoginTest {
    #[serde(default)]
    clientid: String,
    username: Option<String>,
    password: Option<String>,
    /// The client's address; default: 127.0.0.1
    peerhost: Option<String>,
    /// Default: `tcp:default`
    listener: Option<String>,
}

impl Audited for LoginTest {
    fn audit(&self, names: &mut AuditNames) {
        // The user name may be a token.
        names.add(&self.clientid);
    }
}

/// The decision of the authenticator chain
#[derive(Serialize, ToSchema)]
pub(crate) struct LoginVerdict {
    /// `allow`, `deny`, or `ask` if a plugin or ExHook server would decide
    result: &'static str,
    /// `accepted`, `anonymous`, `anonymous_refused`, `banned`, `hooks`, `refused`, `unavailable` or `unknown_client`
    code: &'static str,
    /// The reason in words
    reason: String,
    /// ID of the authenticator that decides
    authenticator: Option<String>,
    is_superuser: bool,
}

impl AclQuery {
    /// The client as it would be after a login with the right password, or why it can't connect.
    async fn into_principal(
        self,
        broker: &BrokerHandle,
    ) -> Result<Result<OwnedPrincipal, String>, Problem> {
        let mut client = principal(
            broker,
            &self.clientid,
            self.username,
            self.peerhost,
            self.listener,
        )?;
        let access = broker.access_chain().await;
        let is_isolated = broker.isolates_tenants();
        run_blocking(move || {
            let credentials = credentials(client.clone(), None);
            let mut grant = match access.assume_login(&credentials, is_isolated) {
                Ok(grant) => grant,
                Err(why) => return Ok(Err(why)),
            };
            let rules = &access.dynamic.rules;
            let loaded = rules.load(client.client.as_str(), client.username.as_deref());
            grant.stored_rules = loaded.map_err(|it| super::acl::unreadable(&it))?.rules;
            client.is_user = grant.is_user;
            client.grant = Some(Arc::new(grant));
            Ok(Ok(client))
        })
        .await
    }

    /// The request as the client would send it.
    fn acl_request(&self) -> Result<AclRequest, Problem> {
        let (topic, qos, retain) = (self.topic.as_str(), parse_qos(self.qos)?, self.retain);
        let invalid = |why: String| Problem::bad_request(format!("`topic`: {why}"));
        match self.action {
            AclAction::Publish => {
                TopicRef::new(topic).map_err(|error| invalid(error.to_string()))?;
                let topic = topic.into();
                Ok(AclRequest::Publish { topic, qos, retain })
            }
            AclAction::Subscribe => {
                FilterRef::new(topic).map_err(|error| invalid(error.to_string()))?;
                let filter = topic.into();
                Ok(AclRequest::Subscribe { filter, qos })
            }
        }
    }
}

declare!(check_acl: access = Viewer, scope = AccessControl, cluster = Local);
/// Test whether a client may publish or subscribe
///
/// The client is assumed to have the right password. Its user, the bans and the effective topic are considered. External sources are
/// not queried, and what a token, a certificate or an authentication backend would add is not considered.
#[utoipa::path(get, path = "/authorization/check", tag = "Access", params(AclQuery), responses((status = 200, body = AclVerdict)))]
pub(crate) async fn check_acl(
    broker: BrokerHandle,
    Parameters(query): Parameters<AclQuery>,
) -> Result<Json<AclVerdict>, Problem> {
    let request = query.acl_request()?;
    let client = query.into_principal(&broker).await?;
    let (permission, reason) = decide(&broker, client, request, Sources::Local).await?;
    let result = result_name(permission);
    Ok(Json(AclVerdict { result, reason }))
}

declare!(check_live_acl: access = Administrator, scope = AccessControl, cluster = Local);
/// Test the ACL, including external sources
///
/// If the client is connected to this node, its real identity replaces `username`, `peerhost` and `listener`.
#[utoipa::path(post, path = "/authorization/check", tag = "Access", params(AclQuery), responses((status = 200, body = LiveAclVerdict)))]
pub(crate) async fn check_live_acl(
    broker: BrokerHandle,
    Parameters(query): Parameters<AclQuery>,
) -> Result<Json<LiveAclVerdict>, Problem> {
    let request = query.acl_request()?;
    let found = connected_client(&broker, &query.clientid).await?;
    let connected = found.is_some();
    let client = match found {
        Some(client) => Ok(client),
        None => query.into_principal(&broker).await?,
    };
    let (permission, reason) = decide(&broker, client, request, Sources::All).await?;
    Ok(Json(LiveAclVerdict {
        result: result_name(permission),
        reason,
        connected,
    }))
}

declare!(check_login: access = Administrator, scope = AccessControl, cluster = Local);
/// Test credentials against the authenticator chain
///
/// Backends are queried. Certificates, SCRAM, connection limits and the back-off after failed logins are not considered.
#[utoipa::path(post, path = "/authentication/check", tag = "Access", request_body = LoginTest, responses((status = 200, body = LoginVerdict)))]
pub(crate) async fn check_login(
    broker: BrokerHandle,
    Body(test): Body<LoginTest>,
) -> Result<Json<LoginVerdict>, Problem> {
    let permit = test_permit()?;
    let client = principal(
        &broker,
        &test.clientid,
        test.username,
        test.peerhost,
        test.listener,
    )?;
    let credentials = credentials(client, non_empty(test.password));
    let access = broker.access_chain().await;
    let is_isolated = broker.isolates_tenants();
    run_blocking(move || {
        let outcome = access.test_login(&credentials, is_isolated);
        drop(permit);
        Ok(Json(LoginVerdict {
            result: match outcome.is_allowed {
                Some(true) => "allow",
                Some(false) => "deny",
                None => "ask",
            },
            code: outcome.code,
            reason: outcome.reason,
            authenticator: outcome.authenticator.map(String::from),
            is_superuser: outcome.is_superuser,
        }))
    })
    .await
}

/// Why the local ACL denies a subscription to the client of a session, if it is known to. `username` is that of an offline client.
pub(crate) async fn subscription_denial(
    broker: &BrokerHandle,
    view: &ClientView,
    username: Option<&str>,
    (filter, qos): (&str, u8),
) -> Result<Option<String>, Problem> {
    let access = broker.access_chain().await;
    if access.policy.permits_all() {
        return Ok(None);
    }
    let query = AclQuery {
        clientid: view.client.as_str().to_owned(),
        username: username.map(str::to_owned),
        peerhost: view.last_address.map(|it| it.to_string()),
        listener: None,
        action: AclAction::Subscribe,
        topic: filter.to_owned(),
        qos,
        retain: false,
    };
    let request = query.acl_request()?;
    let client = match connected_client(broker, &query.clientid).await? {
        Some(client) => Some(client),
        // Its next login may bring rules of its own.
        None if access.chain.can_return_rules() => None,
        None => query.into_principal(broker).await?.ok(),
    };
    let Some(client) = client else {
        return Ok(None);
    };
    let (permission, reason) = decide(broker, Ok(client), request, Sources::Local).await?;
    Ok(matches!(permission, Permission::Deny | Permission::Disconnect).then_some(reason))
}

/// The ACL sources that a test may query.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sources {
    Local,
    All,
}

/// The decision about a request as the client sends it, and its reason. `client` is an error if it can't connect.
async fn decide(
    broker: &BrokerHandle,
    client: Result<OwnedPrincipal, String>,
    request: AclRequest,
    sources: Sources,
) -> Result<(Permission, String), Problem> {
    let client = match client {
        Ok(client) => client,
        Err(why) => return Ok((Permission::Deny, format!("it can't connect: {why}"))),
    };
    let principal = client.clone();
    let query = AdminQuery::AclProbe(Box::new(AclProbe { principal, request }));
    let shard = broker.shards().next().ok_or_else(Problem::shard_timeout)?;
    let Some(AdminReply::AclProbe(effective)) = broker.query_shard(shard, query).await else {
        return Err(Problem::shard_timeout());
    };
    let (request, is_plain) = match effective {
        Ok(effective) => effective,
        Err(reason) => return Ok((Permission::Deny, refusal_text(reason).to_owned())),
    };
    let verdict = test_locally(broker, &client, &request, is_plain).await;
    if verdict.0 != Permission::Undecided || sources == Sources::Local {
        return Ok(verdict);
    }
    let permit = test_permit()?;
    let access = broker.access_chain().await;
    run_blocking(move || {
        let verdict = access.test_sources(&client, &request);
        drop(permit);
        Ok(verdict)
    })
    .await
}

/// Why a shard refuses a request before it asks the ACL.
fn refusal_text(reason: ReasonCode) -> &'static str {
    if reason == ReasonCode::Banned {
        "it is banned"
    } else if reason == ReasonCode::NotAuthorized {
        "the topic is reserved for the broker"
    } else {
        "the effective topic is invalid, or exceeds a limit"
    }
}

/// The decision without external sources, and its reason. A filtered subscription is allowed.
async fn test_locally(
    broker: &BrokerHandle,
    client: &OwnedPrincipal,
    request: &AclRequest,
    is_plain_subscription: bool,
) -> (Permission, String) {
    let (permission, reason) = broker.test_access(client, request).await;
    if is_plain_subscription && matches!(permission, Permission::Deny | Permission::Disconnect) {
        let access = broker.access_chain().await;
        let policy = access.with_hooks(access.policy.clone());
        if policy.may_filter(&client.principal(), &request.intent()) {
            return (Permission::Allow, format!("filtered at delivery: {reason}"));
        }
    }
    (permission, reason)
}

async fn connected_client(
    broker: &BrokerHandle,
    id: &str,
) -> Result<Option<OwnedPrincipal>, Problem> {
    for shard in broker.shards() {
        let query = AdminQuery::Access(PageRequest {
            rows_max: 1,
            filter: Some(id.into()),
            ..PageRequest::default()
        });
        let Some(AdminReply::Access(mut page)) = broker.query_shard(shard, query).await else {
            return Err(Problem::unavailable("a shard is not responding"));
        };
        if let Some(row) = page.rows.pop() {
            return Ok(Some(row.principal));
        }
    }
    Ok(None)
}

/// A hypothetical client before authentication.
fn principal(
    broker: &BrokerHandle,
    id: &str,
    username: Option<String>,
    address: Option<String>,
    listener: Option<String>,
) -> Result<OwnedPrincipal, Problem> {
    if id.len() > usize::from(u16::MAX) {
        return Err(Problem::bad_request("`clientid` is too long"));
    }
    let address = non_empty(address).map_or(Ok(Ipv4Addr::LOCALHOST.into()), |text| {
        text.parse::<IpAddr>()
    });
    let address = address.map_err(|_| Problem::bad_request("`peerhost` is not an IP address"))?;
    let listener = non_empty(listener).unwrap_or_else(|| "tcp:default".to_owned());
    Ok(OwnedPrincipal {
        client: ClientId::new(id),
        username: non_empty(username).map(Into::into),
        is_user: false,
        peer: SocketAddr::new(address, 0),
        zone: listeners::configured(&broker.latest_config(), &listener)
            .map_or("", |it| it.config.zone.as_str())
            .into(),
        listener: listener.into(),
        grant: None,
    })
}

/// What a hypothetical client presents in its CONNECT.
fn credentials(client: OwnedPrincipal, password: Option<String>) -> Credentials {
    Credentials {
        kind: if password.is_some() {
            CredentialKind::Password
        } else {
            CredentialKind::Nothing
        },
        client: client.client,
        username: client.username,
        password: password.map(|text| text.into_bytes().into_boxed_slice()),
        version: Version::V5,
        listener: client.listener,
        zone: client.zone,
        peer: client.peer,
        process: None,
        certificate: None,
        step: None,
        is_name_verified: false,
        reauth_attributes: None,
        user_properties: Box::default(),
    }
}

fn non_empty(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.is_empty())
}

const fn result_name(permission: Permission) -> &'static str {
    match permission {
        Permission::Allow => "allow",
        Permission::Deny | Permission::Disconnect => "deny",
        Permission::Undecided => "ask",
    }
}
