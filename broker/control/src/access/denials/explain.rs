//! Why something was denied, in words.

use broker_access::{AclRule, DecisionReason, Progress, RuleScope};
use shard_engine::{
    AclRequest, ClientAttributes, Credentials, Denial, DeniedAction, DenyReason, OwnedPrincipal,
};
use wire_mqtt::ReasonCode;

use super::DenialEvent;
use crate::access::chain::AccessChain;
use crate::clock::wall_time;

/// Bytes of a name, a topic or a reason that are told. More: the rest is cut off, or a few clients would fill memory and push
/// what is known of all others out.
const TEXT_BYTES_MAX: usize = 1024;

/// The beginning of a text that a client may have chosen.
fn cut(text: &str) -> Box<str> {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].into()
}

/// What a client calls itself. Where that may be a token instead, only what is proved is a name, and all else a secret.
fn name(access: &AccessChain, username: Option<&str>, is_user: bool) -> Box<str> {
    let is_told = is_user || !access.chain.takes_tokens_for_names();
    cut(username.filter(|_| is_told).unwrap_or_default())
}

/// What a shard has denied. Why is found out now: a moment ago it may have been another rule.
pub(super) fn denied(access: &AccessChain, denial: &Denial) -> DenialEvent {
    let Denial {
        asker, act, reason, ..
    } = denial;
    let (action, request) = match act {
        DeniedAction::Connect => ("connect", None),
        DeniedAction::Keep(request) => ("keep", Some(request)),
        DeniedAction::Stay => ("stay", None),
        DeniedAction::Will(request) => ("will", Some(request)),
        DeniedAction::Wish(request @ AclRequest::Publish { .. }) => ("publish", Some(request)),
        DeniedAction::Wish(request @ AclRequest::Subscribe { .. }) => ("subscribe", Some(request)),
    };
    let why = why(access, denial, request);
    let topic = match request {
        Some(AclRequest::Publish { topic, .. } | AclRequest::Subscribe { filter: topic, .. }) => {
            &**topic
        }
        None => "",
    };
    let attributes = asker.grant.as_ref().map(|grant| grant.attributes.clone());
    DenialEvent {
        at: wall_time(),
        action,
        client: cut(asker.client.as_str()),
        username: name(access, asker.username.as_deref(), asker.is_user),
        address: Some(asker.peer.ip().to_canonical()),
        listener: asker.listener.clone(),
        attributes: attributes.unwrap_or_default(),
        topic: cut(topic),
        reason_code: reason.byte(),
        why: cut(&why),
        times: 1,
        topics: usize::from(!topic.is_empty()),
    }
}

/// What stands against a client, or against its `request`.
fn why(access: &AccessChain, denial: &Denial, request: Option<&AclRequest>) -> String {
    let (asker, reason) = (&denial.asker, denial.reason);
    let why = match (denial.deny_reason, request) {
        (DenyReason::Access, None) => return outside(access, asker, reason),
        (DenyReason::Access, Some(request)) => return forbidden(access, asker, request),
        (DenyReason::Door, _) => closed(reason),
        (DenyReason::Expiry, _) => {
            "its credentials have expired: the token's `exp`, or the backend's `expire_at`"
        }
        (DenyReason::Flapping, _) => "it disconnected too often (`flapping_detect`)",
        (DenyReason::Limit, _) => limit(&denial.act, reason),
        (DenyReason::Load, _) => "the broker or its disk is overloaded (`overload_protection`)",
        (DenyReason::Method, _) => {
            "it requested an authentication method, but its listener has no authentication"
        }
        (DenyReason::Name, _) => "it re-authenticated as a different user",
        (DenyReason::Pace, _) => {
            "the connection rate limit for the client or its address is exceeded (`max_conn_rate_per_client`, `max_conn_rate_per_address` \
             of its listener)"
        }
        (DenyReason::Place, _) => {
            "its name is not valid in a topic or is not authenticated, or it lacks an attribute (`mountpoint`, `auto_subscribe`, `rewrite`)"
        }
        (DenyReason::Tenant, _) => {
            "it has no tenant, its tenant's name has one of `/+#:`, or its client ID is too long or reserved (`tenants.isolate`)"
        }
        (DenyReason::Topic, _) if reason == ReasonCode::NotAuthorized => {
            "topics below `$SYS/` are reserved for the broker, also as the result of `rewrite`"
        }
        (DenyReason::Topic, _) => {
            "the topic is too long or has too many levels (`mqtt.max_topic_levels`), or is invalid after `rewrite` or `$delayed/`"
        }
    };
    why.to_owned()
}

/// Why a listener has closed a connection before its client said anything.
fn closed(reason: ReasonCode) -> &'static str {
    if reason == ReasonCode::ConnectionRateExceeded {
        "its listener's connection rate limit is exceeded (`max_conn_rate`)"
    } else if reason == ReasonCode::QuotaExceeded {
        "its listener's connection limit is reached (`max_connections`)"
    } else {
        "its address is denied (`access_rules`)"
    }
}

/// Of what there is as much as there may be.
const fn limit(act: &DeniedAction, reason: ReasonCode) -> &'static str {
    match (act, reason) {
        (DeniedAction::Connect, ReasonCode::ConnectionRateExceeded) => {
            "its zone's connection rate limit is exceeded (`zones.NAME.limits.max_conn_rate`)"
        }
        (DeniedAction::Connect, _) => {
            "its zone's connection limit is reached (`zones.NAME.limits.max_connections`)"
        }
        _ => {
            "the subscription limit of the client, its tenant or its zone is reached (`max_subscriptions`, `max_wildcard_subscriptions`)"
        }
    }
}

/// What stands against a client that its shard does not let in, or has sent away.
fn outside(access: &AccessChain, asker: &OwnedPrincipal, reason: ReasonCode) -> String {
    if reason == ReasonCode::ServerUnavailable {
        return "this node is waiting for the cluster's settings (`cluster.join_wait`)".to_owned();
    }
    if reason != ReasonCode::Banned && asker.peer.ip().is_unspecified() {
        return "it is anonymous, and is a web page of a non-local origin in a browser on this machine (`websocket.check_origins` of its listener)"
            .to_owned();
    }
    if reason != ReasonCode::Banned {
        return "anonymous clients are not allowed from its address (`authentication_settings.allow_anonymous`)"
            .to_owned();
    }
    let listed = access.policy.bans().find(&asker.who(), wall_time());
    let dynamic = || access.dynamic.bans.about(asker);
    match listed.map(ToOwned::to_owned).or_else(dynamic) {
        Some(ban) => format!("the ban `{ban}`"),
        None => "a ban of a network, or by regular expression".to_owned(),
    }
}

/// What stands against a client's wish.
pub(crate) fn forbidden(
    access: &AccessChain,
    asker: &OwnedPrincipal,
    request: &AclRequest,
) -> String {
    match access.policy.reason(&asker.who(), &request.intent()) {
        DecisionReason::Backend(backend) => {
            let name = access.backends.name(backend).unwrap_or("authorization");
            format!("the decision of `{name}`, or of a later ACL source")
        }
        DecisionReason::Dynamic(scope, rule) => {
            let name = match scope {
                RuleScope::All => "",
                RuleScope::Client => asker.who().client,
                RuleScope::User => asker.username.as_deref().unwrap_or_default(),
            };
            format!("built_in_database: `{}`", rule.line(scope, name))
        }
        DecisionReason::NoMatch if access.hooks.as_ref().is_some_and(|it| it.authorizes()) => {
            "no ACL rule matches, and no plugin or ExHook server allows it".to_owned()
        }
        DecisionReason::NoMatch => "no rule allows it (`authorization.no_match`)".to_owned(),
        DecisionReason::Own => "an ACL rule from its token or authentication backend".to_owned(),
        DecisionReason::Rule(AclRule { origin, .. }) => match origin {
            Some(origin) => format!("{} line {}: `{}`", origin.file, origin.line, origin.text),
            None => "a rule".to_owned(),
        },
    }
}

/// What has come of a client that had to prove itself; without progress: nobody has looked at what it brings, or nobody had
/// anything against that.
pub(crate) fn refused(
    access: &AccessChain,
    credentials: &Credentials,
    progress: Option<&Progress>,
    reason: ReasonCode,
) -> DenialEvent {
    let why = if reason == ReasonCode::ServerBusy {
        "authentication timed out, or its queue was full".to_owned()
    } else if reason == ReasonCode::ServerUnavailable {
        "the authentication backend is not responding".to_owned()
    } else if reason == ReasonCode::ConnectionRateExceeded && progress.is_some() {
        "too many failed logins (`authentication_settings.wrong_passwords`)".to_owned()
    } else if reason == ReasonCode::ConnectionRateExceeded {
        "its tenant's connection rate limit is exceeded (`tenants.max_conn_rate`)".to_owned()
    } else if reason == ReasonCode::QuotaExceeded {
        "its tenant's connection limit is reached (`tenants.max_connections`)".to_owned()
    } else if reason == ReasonCode::ImplementationSpecificError {
        "it was assigned another client ID (`clientid_override`), which is not supported over QUIC"
            .to_owned()
    } else if let Some(step) = &credentials.step {
        format!("authentication with {} failed", step.method)
    } else if progress.is_none() {
        "its user name or password is too long".to_owned()
    } else if let Some(name) = progress.and_then(|it| access.chain.name_at(it)) {
        match progress.and_then(Progress::cause) {
            Some(cause) => format!("`{name}` refuses it: {cause}"),
            None => format!("`{name}` refuses it"),
        }
    } else {
        "no authenticator recognizes it".to_owned()
    };
    let is_connected = credentials.known.is_some();
    DenialEvent {
        at: wall_time(),
        action: if is_connected { "stay" } else { "connect" },
        client: cut(credentials.client.as_str()),
        username: name(
            access,
            credentials.username.as_deref(),
            credentials.is_named,
        ),
        address: Some(credentials.peer.ip().to_canonical()),
        listener: credentials.listener.clone(),
        attributes: ClientAttributes::default(),
        topic: Box::default(),
        reason_code: reason.byte(),
        why: why.into(),
        times: 1,
        topics: 0,
    }
}

#[cfg(test)]
mod tests;
