//! Evaluating the ACL for a hypothetical client.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};

use axum::Json;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{AclRequest, OwnedPrincipal, Permission};
use utoipa::{IntoParams, ToSchema};
use wire_message::{ClientId, FilterRef, TopicRef};

use crate::request::{Parameters, Problem};
use crate::routes::clients::subscriptions::{parse_qos, unshared};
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

impl AclQuery {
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
                let filter = unshared(topic);
                FilterRef::new(filter).map_err(|error| invalid(error.to_string()))?;
                let filter = filter.into();
                Ok(AclRequest::Subscribe { filter, qos })
            }
        }
    }
}

/// Test whether the ACL lets a client publish or subscribe
///
/// External sources are not queried. What authentication would add (superuser, attributes, the rules in a token) is not considered.
#[utoipa::path(get, path = "/authorization/check", tag = "Access", params(AclQuery), responses((status = 200, body = AclVerdict)))]
pub(crate) async fn check_acl(
    broker: BrokerHandle,
    Parameters(query): Parameters<AclQuery>,
) -> Result<Json<AclVerdict>, Problem> {
    let request = query.acl_request()?;
    let given = |text: Option<String>| text.filter(|text| !text.is_empty());
    let address = given(query.peerhost).map_or(Ok(Ipv4Addr::LOCALHOST.into()), |text| {
        text.parse::<IpAddr>()
    });
    let address = address.map_err(|_| Problem::bad_request("`peerhost` is not an IP address"))?;
    let listener = given(query.listener).unwrap_or_else(|| "tcp:default".to_owned());
    let client = OwnedPrincipal {
        client: ClientId::new(&query.clientid),
        username: given(query.username).map(Into::into),
        is_user: false,
        peer: SocketAddr::new(address, 0),
        zone: listeners::setting(&broker.config(), &listener, "zone")
            .unwrap_or_default()
            .into(),
        listener: listener.into(),
        grant: None,
    };
    let (permission, reason) = broker.test_access(client, &request).await;
    let result = match permission {
        Permission::Allow => "allow",
        Permission::Deny | Permission::Disconnect => "deny",
        Permission::Undecided => "ask",
    };
    Ok(Json(AclVerdict { result, reason }))
}
