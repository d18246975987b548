//! Testing credentials and the ACL, for a hypothetical or a connected client.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::Json;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{
    Access as _, AclRequest, AdminQuery, AdminReply, CredentialKind, Credentials, Grant,
    OwnedPrincipal, PageRequest, Permission,
};
use utoipa::{IntoParams, ToSchema};
use wire_message::{ClientId, FilterRef, FilterTarget, TopicRef};
use wire_mqtt::Version;

use super::candidate::test_permit;
use crate::request::{AuditNames, Audited, Body, Parameters, Problem, run_blocking};
use crate::routes::clients::subscriptions::{parse_qos, without_share_prefix};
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
    /// The hypothetical client. Its user name counts as authenticated whenever an authenticator is
    /// enabled.
    async fn into_principal(self, broker: &BrokerHandle) -> Result<OwnedPrincipal, Problem> {
        let mut client = principal(
            broker,
            &self.clientid,
            self.username,
            self.peerhost,
            self.listener,
        )?;
        let access = broker.access_chain().await;
        client.is_user = client.username.is_some() && access.policy.authenticates_usernames();
        run_blocking(move || {
            let rules = &access.dynamic.rules;
            let loaded = rules.load(client.client.as_str(), client.username.as_deref());
            client.grant = Some(Arc::new(Grant {
                stored_rules: loaded
                    .map_err(|error| super::acl::unreadable(&error))?
                    .rules,
                ..Grant::default()
            }));
            Ok(client)
        })
        .await
    }

    fn is_plain_subscription(&self) -> bool {
        matches!(self.action, AclAction::Subscribe)
            && matches!(FilterTarget::parse(&self.topic), Ok(FilterTarget::Plain(_)))
    }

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
                // The ACL sees the filter of a shared subscription without its prefix.
                let filter = without_share_prefix(topic);
                FilterRef::new(filter).map_err(|error| invalid(error.to_string()))?;
                let filter = filter.into();
                Ok(AclRequest::Subscribe { filter, qos })
            }
        }
    }
}

declare!(check_acl: access = Viewer, scope = AccessControl, cluster = Local);
/// Test whether the ACL lets a client publish or subscribe
///
/// External sources are not queried. What authentication would add (superuser, attributes, the rules in a token) is not considered.
#[utoipa::path(get, path = "/authorization/check", tag = "Access", params(AclQuery), responses((status = 200, body = AclVerdict)))]
pub(crate) async fn check_acl(
    broker: BrokerHandle,
    Parameters(query): Parameters<AclQuery>,
) -> Result<Json<AclVerdict>, Problem> {
    let request = query.acl_request()?;
    let is_plain = query.is_plain_subscription();
    let client = query.into_principal(&broker).await?;
    let (permission, reason) = test_locally(&broker, &client, &request, is_plain).await;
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
    let is_plain = query.is_plain_subscription();
    let client = found.unwrap_or(query.into_principal(&broker).await?);
    let mut verdict = test_locally(&broker, &client, &request, is_plain).await;
    if verdict.0 == Permission::Undecided {
        let permit = test_permit()?;
        let access = broker.access_chain().await;
        verdict = run_blocking(move || {
            let verdict = access.test_sources(&client, &request);
            drop(permit);
            Ok(verdict)
        })
        .await?;
    }
    Ok(Json(LiveAclVerdict {
        result: result_name(verdict.0),
        reason: verdict.1,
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
    let password = non_empty(test.password);
    let credentials = Credentials {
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
    };
    let access = broker.access_chain().await;
    let is_isolated = broker.is_set_to("tenants.isolate", "true");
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
        zone: listeners::setting(&broker.config(), &listener, "zone")
            .unwrap_or_default()
            .into(),
        listener: listener.into(),
        grant: None,
    })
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
