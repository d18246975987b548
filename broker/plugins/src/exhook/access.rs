//! `client.authenticate` and `client.authorize`.

use std::sync::Arc;

use broker_control::{Decision, HookOutcome};
use shard_engine::{AclRequest, Certificate, Credentials, OwnedPrincipal};
use shard_rules::Client;

use super::proto::{Fields, client_info, with_field_1};
use super::{Point, Server};
use crate::FailedAction;
use crate::plugins::Node;

/// A request without its field `result`, which each server gets from the one before.
pub(crate) struct AccessRequest {
    point: Point,
    fields: Fields,
    result_number: u32,
}

fn info(
    node: &Node,
    client: &Client<'_>,
    port: Option<u16>,
    certificate: Option<&Certificate>,
) -> Fields {
    let info = client_info(node, client).integer(6, port.unwrap_or(0));
    match certificate {
        Some(it) => info.bytes(11, &*it.common_name).bytes(12, &*it.subject),
        None => info,
    }
}

pub(crate) fn authentication(
    node: &Node,
    credentials: &Credentials,
    port: Option<u16>,
) -> AccessRequest {
    let client = Client {
        id: credentials.client.as_str(),
        username: credentials.username.as_deref(),
        peer: Some(credentials.peer),
        attributes: &[],
    };
    // The field is a string, and a server refuses a request in which it is not UTF-8.
    let password = String::from_utf8_lossy(credentials.password.as_deref().unwrap_or_default());
    let info = info(node, &client, port, credentials.certificate.as_deref());
    AccessRequest {
        point: Point::Authenticate,
        fields: with_field_1(info.bytes(4, &*password)),
        result_number: 2,
    }
}

pub(crate) fn authorization(
    node: &Node,
    (principal, port): (&OwnedPrincipal, Option<u16>),
    acl_request: &AclRequest,
) -> AccessRequest {
    let client = Client {
        id: principal.principal().client,
        username: principal.username.as_deref(),
        peer: Some(principal.peer),
        attributes: &[],
    };
    let fields = with_field_1(info(
        node,
        &client,
        port,
        principal.principal().certificate(),
    ))
    .integer(2, matches!(acl_request, AclRequest::Subscribe { .. }))
    .bytes(3, acl_request.intent().topic());
    AccessRequest {
        point: Point::Authorize,
        fields,
        result_number: 4,
    }
}

impl AccessRequest {
    /// Calls the servers in order. The last result applies. A failure that is ignored does not make a refusal final.
    pub(crate) async fn decide(
        self,
        servers: &[Arc<Server>],
        mut result: bool,
    ) -> Option<Decision> {
        let mut decision = None;
        for server in servers {
            let request = self.fields.clone().integer(self.result_number, result);
            let call = server.call_with_result((self.point, None), request, |response| {
                Ok(response.bool_result)
            });
            let (outcome, is_last) = match call.await {
                Ok(Some((true, is_last))) => (HookOutcome::Allow, is_last),
                Ok(Some((false, is_last))) => (HookOutcome::Deny, is_last),
                Err(_) if server.settings.failed_action == FailedAction::Deny => {
                    (HookOutcome::Failed, true)
                }
                Err(_) if !result && decision.is_none() => (HookOutcome::Failed, false),
                Ok(None) | Err(_) => continue,
            };
            result = outcome == HookOutcome::Allow;
            let by = format!("the ExHook server `{}`", server.settings.name);
            decision = Some(Decision { by, outcome });
            if is_last {
                break;
            }
        }
        decision
    }
}
