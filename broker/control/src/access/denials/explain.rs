//! Human-readable explanations of denials.

use broker_access::{AclRule, DecisionReason, Progress, RuleScope, needs_rule};
use shard_engine::{
    AclRequest, ClientAttributes, CredentialKind, Credentials, Denial, DeniedAction, DenyReason,
    OwnedPrincipal,
};
use wire_mqtt::ReasonCode;

use super::DenialEvent;
use crate::access::authenticate::is_too_long;
use crate::access::chain::AccessChain;
use crate::clock::wall_time;

/// Maximum length of a name, topic or reason in an event. Longer ones are truncated, so that a few clients cannot fill memory
/// and evict the events of all others.
const TEXT_BYTES_MAX: usize = 1024;

/// Why a client with a valid certificate and no password is refused.
const UNUSED_CERTIFICATE: &str = "its certificate is valid, but its listener takes no identity from it: \
    set `peer_cert_as_username = cn`, and `peer_cert_as_clientid = cn` to bind the client ID";

/// Truncates client-controlled text at a character boundary.
fn truncate(text: &str) -> Box<str> {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].into()
}

/// The user name to report. If that field may carry a token, it is treated as a secret unless it is authenticated.
fn reportable_username(access: &AccessChain, username: Option<&str>, is_user: bool) -> Box<str> {
    let is_safe = is_user || !access.chain.accepts_token_in_username();
    truncate(username.filter(|_| is_safe).unwrap_or_default())
}

/// The event for a shard's denial. It is explained with the current rules, which may have changed since the denial.
pub(super) fn shard_event(access: &AccessChain, denial: &Denial) -> DenialEvent {
    let Denial {
        principal,
        action,
        reason,
        ..
    } = denial;
    let (action, request) = match action {
        DeniedAction::Connect => ("connect", None),
        DeniedAction::Keep(request) => ("keep", Some(request)),
        DeniedAction::Stay => ("stay", None),
        DeniedAction::Will(request) => ("will", Some(request)),
        DeniedAction::Request(request @ AclRequest::Publish { .. }) => ("publish", Some(request)),
        DeniedAction::Request(request @ AclRequest::Subscribe { .. }) => {
            ("subscribe", Some(request))
        }
    };
    let why = explain(access, denial, request);
    let topic = match request {
        Some(AclRequest::Publish { topic, .. } | AclRequest::Subscribe { filter: topic, .. }) => {
            &**topic
        }
        None => "",
    };
    let attributes = principal
        .grant
        .as_ref()
        .map(|grant| grant.attributes.clone());
    DenialEvent {
        at: wall_time(),
        action,
        client: truncate(principal.client.as_str()),
        username: reportable_username(access, principal.username.as_deref(), principal.is_user),
        address: Some(principal.peer.ip().to_canonical()),
        listener: principal.listener.clone(),
        attributes: attributes.unwrap_or_default(),
        topic: truncate(topic),
        reason_code: reason.byte(),
        cause: if let DenyReason::Refusal(cause) = denial.deny_reason {
            Some(cause)
        } else {
            None
        },
        why: truncate(&why),
        times: 1,
        topics: usize::from(!topic.is_empty()),
    }
}

/// Explains why the client, or its `request`, was denied.
fn explain(access: &AccessChain, denial: &Denial, request: Option<&AclRequest>) -> String {
    let (principal, reason) = (&denial.principal, denial.reason);
    let why = match (denial.deny_reason, request) {
        (DenyReason::Access, None) => return admission_reason(access, principal, reason),
        (DenyReason::Access, Some(_)) if reason == ReasonCode::ImplementationSpecificError => {
            "it could not be checked: an ACL source or a hook has failed, or all ACL sources are disabled"
        }
        (DenyReason::Access, Some(request)) => return deciding_rule(access, principal, request),
        (DenyReason::Listener, _) => listener_reason(reason),
        (DenyReason::Refusal(cause), _) => {
            let colon = if denial.detail.is_empty() { "" } else { ": " };
            return [cause.about(), colon, &denial.detail, ". ", cause.remedy()].concat();
        }
        (DenyReason::Expiry, _) => {
            "its credentials have expired: the token's `exp`, or the backend's `expire_at`"
        }
        (DenyReason::Flapping, _) => "it disconnected too often (`flapping_detect`)",
        (DenyReason::Limit, _) => limit_reason(&denial.action, reason),
        (DenyReason::Load, _) => "the broker or its disk is overloaded (`overload_protection`)",
        (DenyReason::Method, _) => {
            "it requested an authentication method, but its listener has no authentication"
        }
        (DenyReason::Name, _) => "it re-authenticated as a different user",
        (DenyReason::Owner, _) => {
            "the session of its client ID belongs to another user name; to hand the ID over, end that session"
        }
        (DenyReason::ConnectRate, _) => {
            "the connection rate limit for the client or its address is exceeded (`max_conn_rate_per_client`, `max_conn_rate_per_address` \
             of its listener)"
        }
        (DenyReason::Placeholder, _) => {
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

/// Explains why a listener closed a connection before CONNECT.
fn listener_reason(reason: ReasonCode) -> &'static str {
    if reason == ReasonCode::ConnectionRateExceeded {
        "its listener's connection rate limit is exceeded (`max_conn_rate`)"
    } else if reason == ReasonCode::QuotaExceeded {
        "its listener's connection limit is reached (`max_connections`)"
    } else {
        "its address is denied (`access_rules`)"
    }
}

/// Names the limit that was reached.
const fn limit_reason(action: &DeniedAction, reason: ReasonCode) -> &'static str {
    match (action, reason) {
        (DeniedAction::Connect, ReasonCode::ConnectionRateExceeded) => {
            "the connection rate limit of its tenant or zone is exceeded (`tenants.max_conn_rate`, `zones.NAME.limits.max_conn_rate`)"
        }
        (DeniedAction::Connect, ReasonCode::Banned) => "its tenant was removed",
        (DeniedAction::Connect, _) => {
            "a limit of its tenant or zone is reached (`tenants.max_connections`, `tenants.max_sessions`, `zones.NAME.limits.max_connections`)"
        }
        _ => {
            "the subscription limit of the client, its tenant or its zone is reached (`max_subscriptions`, `max_wildcard_subscriptions`)"
        }
    }
}

/// Explains why the policy refused or disconnected a client.
fn admission_reason(
    access: &AccessChain,
    principal: &OwnedPrincipal,
    reason: ReasonCode,
) -> String {
    if reason == ReasonCode::ServerUnavailable {
        return "this node is waiting for the cluster's settings (`cluster.join_wait`)".to_owned();
    }
    if reason != ReasonCode::Banned && principal.peer.ip().is_unspecified() {
        return "it is anonymous, and is a web page of a non-local origin in a browser on this machine (`websocket.check_origins` of its listener)"
            .to_owned();
    }
    if reason != ReasonCode::Banned && principal.principal().certificate().is_some() {
        return UNUSED_CERTIFICATE.to_owned();
    }
    if reason != ReasonCode::Banned {
        return "anonymous clients are not allowed from its address (`authentication_settings.allow_anonymous`)"
            .to_owned();
    }
    let listed = access
        .policy
        .bans()
        .find(&principal.principal(), wall_time());
    let dynamic = || access.dynamic.bans.describe_match(principal);
    match listed.map(ToOwned::to_owned).or_else(dynamic) {
        Some(ban) => format!("the ban `{ban}`"),
        None => "a ban of a network, or by regular expression".to_owned(),
    }
}

/// Names the rule or ACL source that decides `request`.
pub(crate) fn deciding_rule(
    access: &AccessChain,
    principal: &OwnedPrincipal,
    request: &AclRequest,
) -> String {
    match access
        .policy
        .reason(&principal.principal(), &request.intent())
    {
        DecisionReason::Backend(backend) => {
            let name = access.backends.name(backend).unwrap_or("authorization");
            format!("the decision of `{name}`, or of a later ACL source")
        }
        DecisionReason::Dynamic(scope, rule) => {
            let name = match scope {
                RuleScope::All => "",
                RuleScope::Client => principal.principal().client,
                RuleScope::User => principal.username.as_deref().unwrap_or_default(),
            };
            format!("built_in_database: `{}`", rule.line(scope, name))
        }
        DecisionReason::NoMatch if access.hooks.as_ref().is_some_and(|it| it.authorizes()) => {
            "no ACL rule matches, and no plugin or ExHook server allows it".to_owned()
        }
        DecisionReason::NoMatch if needs_rule(&principal.principal(), &request.intent()) => {
            "no rule allows it, and a remote client needs one to read `$SYS/`".to_owned()
        }
        DecisionReason::NoMatch => "no rule allows it (`authorization.no_match`)".to_owned(),
        DecisionReason::ClientRule => {
            "an ACL rule from its token or authentication backend".to_owned()
        }
        DecisionReason::Rule(AclRule { origin, .. }) => match origin {
            Some(origin) => format!("{} line {}: `{}`", origin.file, origin.line, origin.text),
            None => "a rule".to_owned(),
        },
    }
}

/// Explains what a backend answered, or why it did not.
fn unavailable_reason(access: &AccessChain, progress: Option<&Progress>) -> String {
    let name = progress.and_then(|it| access.chain.name_at(it));
    if let Some((name, cause)) = name.zip(progress.and_then(Progress::unusable_answer)) {
        return format!("`{name}` gives no usable response: {cause}");
    }
    match name.and_then(|name| access.backends.named(name)?.health().outage) {
        Some(outage) => format!("the authentication backend is not responding: {outage}"),
        None => "the authentication backend is not responding".to_owned(),
    }
}

/// The event for a failed authentication. `progress` is `None` if the chain did not run, or accepted the credentials.
pub(crate) fn authentication_event(
    access: &AccessChain,
    credentials: &Credentials,
    progress: Option<&Progress>,
    reason: ReasonCode,
) -> DenialEvent {
    let cause = progress.and_then(Progress::cause);
    let why = if reason == ReasonCode::ServerBusy {
        "authentication timed out, or its queue was full".to_owned()
    } else if reason == ReasonCode::ServerUnavailable
        && access.chain.is_disabled(&credentials.listener)
    {
        "all authenticators of its listener are disabled".to_owned()
    } else if reason == ReasonCode::ServerUnavailable
        && !progress.is_some_and(Progress::has_client_error)
    {
        unavailable_reason(access, progress)
    } else if reason == ReasonCode::ConnectionRateExceeded && progress.is_some() {
        "too many failed logins (`authentication_settings.wrong_passwords`)".to_owned()
    } else if reason == ReasonCode::ConnectionRateExceeded {
        "its tenant's connection rate limit is exceeded (`tenants.max_conn_rate`)".to_owned()
    } else if reason == ReasonCode::ImplementationSpecificError {
        "it was assigned another client ID (`clientid_override`), which is not supported over QUIC"
            .to_owned()
    } else if let Some(step) = &credentials.step {
        match cause {
            Some(cause) => format!("authentication with {} failed: {cause}", step.method),
            None => format!("authentication with {} failed", step.method),
        }
    } else if is_too_long(credentials) {
        "its user name or password is too long".to_owned()
    } else if progress.is_none() {
        "`cinfo` refuses it".to_owned()
    } else if let Some(name) = progress.and_then(|it| access.chain.name_at(it)) {
        match cause {
            Some(cause) => format!("`{name}` refuses it: {cause}"),
            None => format!("`{name}` refuses it"),
        }
    } else if credentials.certificate.is_some()
        && matches!(credentials.kind, CredentialKind::Nothing)
    {
        UNUSED_CERTIFICATE.to_owned()
    } else if let Some(cause) = cause {
        format!("no authenticator recognizes it: {cause}")
    } else {
        "no authenticator recognizes it".to_owned()
    };
    let is_connected = credentials.reauth_attributes.is_some();
    DenialEvent {
        at: wall_time(),
        action: if is_connected { "stay" } else { "connect" },
        client: truncate(credentials.client.as_str()),
        username: reportable_username(
            access,
            credentials.username.as_deref(),
            credentials.is_name_verified,
        ),
        address: Some(credentials.peer.ip().to_canonical()),
        listener: credentials.listener.clone(),
        attributes: ClientAttributes::default(),
        topic: Box::default(),
        reason_code: reason.byte(),
        cause: None,
        why: why.into(),
        times: 1,
        topics: 0,
    }
}

#[cfg(test)]
mod tests;
