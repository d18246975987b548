//! Why something was denied, in words.

use broker_access::{Ground, Progress, Rule, Whose};
use shard_engine::{Act, Asker, ClientAttributes, Credentials, Denial, Hindrance, Wish};
use wire_mqtt::ReasonCode;

use super::DenialEvent;
use crate::Judges;
use crate::judges::wall_time;

/// Bytes of a name, a topic or a reason that are told. More: the rest is cut off, or a few clients would fill memory and push
/// what is known of all others out.
const TEXT_BYTES_MAX: usize = 1024;

/// The beginning of a text that a client may have chosen.
fn cut(text: &str) -> Box<str> {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].into()
}

/// What a client calls itself. Where that may be a token instead, only what is proved is a name, and all else a secret.
fn name(judges: &Judges, username: Option<&str>, is_user: bool) -> Box<str> {
    let is_told = is_user || !judges.chain.takes_tokens_for_names();
    cut(username.filter(|_| is_told).unwrap_or_default())
}

/// What a shard has denied. Why is found out now: a moment ago it may have been another rule.
pub(super) fn denied(judges: &Judges, denial: &Denial) -> DenialEvent {
    let Denial {
        asker, act, reason, ..
    } = denial;
    let (action, wish) = match act {
        Act::Connect => ("connect", None),
        Act::Keep(wish) => ("keep", Some(wish)),
        Act::Stay => ("stay", None),
        Act::Will(wish) => ("will", Some(wish)),
        Act::Wish(wish @ Wish::Publish { .. }) => ("publish", Some(wish)),
        Act::Wish(wish @ Wish::Subscribe { .. }) => ("subscribe", Some(wish)),
    };
    let why = why(judges, denial, wish);
    let topic = match wish {
        Some(Wish::Publish { topic, .. } | Wish::Subscribe { filter: topic, .. }) => &**topic,
        None => "",
    };
    let attributes = asker.grant.as_ref().map(|grant| grant.attributes.clone());
    DenialEvent {
        at: wall_time(),
        action,
        client: cut(asker.client.as_str()),
        username: name(judges, asker.username.as_deref(), asker.is_user),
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

/// What stands against a client, or against its `wish`.
fn why(judges: &Judges, denial: &Denial, wish: Option<&Wish>) -> String {
    let (asker, reason) = (&denial.asker, denial.reason);
    let why = match (denial.hindrance, wish) {
        (Hindrance::Access, None) => return outside(judges, asker, reason),
        (Hindrance::Access, Some(wish)) => return forbidden(judges, asker, wish),
        (Hindrance::Door, _) => closed(reason),
        (Hindrance::Expiry, _) => {
            "what let it in has ended: its token (`exp`), or what a server has said of it (`expire_at`)"
        }
        (Hindrance::Flapping, _) => "it has come and gone too often (`flapping_detect`)",
        (Hindrance::Limit, _) => limit(&denial.act, reason),
        (Hindrance::Load, _) => "the broker or its disk can't keep up (`overload_protection`)",
        (Hindrance::Method, _) => {
            "it names an authentication method, and nobody asks clients there who they are"
        }
        (Hindrance::Name, _) => "it has proved to be somebody else than before",
        (Hindrance::Pace, _) => {
            "it connects too often, or others from its address do (`max_conn_rate_per_client`, `max_conn_rate_per_address` of its listener)"
        }
        (Hindrance::Place, _) => {
            "its name can't stand in a topic, or is not proved, or it lacks an attribute (`mountpoint`, `auto_subscribe`, `rewrite`)"
        }
        (Hindrance::Topic, _) if reason == ReasonCode::NotAuthorized => {
            "topics below `$SYS/` are the broker's, also where `rewrite` leads to them"
        }
        (Hindrance::Topic, _) => {
            "it is too long or has too many levels (`mqtt.max_topic_levels`), or `rewrite` or `$delayed/` makes no topic of it"
        }
    };
    why.to_owned()
}

/// Why a listener has closed a connection before its client said anything.
fn closed(reason: ReasonCode) -> &'static str {
    if reason == ReasonCode::ConnectionRateExceeded {
        "too many clients come to its listener at once (`max_conn_rate`)"
    } else if reason == ReasonCode::QuotaExceeded {
        "its listener has as many connections as it may have (`max_connections`)"
    } else {
        "its address may not connect (`access_rules`)"
    }
}

/// Of what there is as much as there may be.
const fn limit(act: &Act, reason: ReasonCode) -> &'static str {
    match (act, reason) {
        (Act::Connect, ReasonCode::ConnectionRateExceeded) => {
            "too many clients of its zone come at once (`zones.NAME.limits.max_conn_rate`)"
        }
        (Act::Connect, _) => {
            "its zone has as many clients as it may have (`zones.NAME.limits.max_connections`)"
        }
        _ => {
            "it has as many subscriptions as it may have, or its tenant or zone has (`max_subscriptions`)"
        }
    }
}

/// What stands against a client that its shard does not let in, or has sent away.
fn outside(judges: &Judges, asker: &Asker, reason: ReasonCode) -> String {
    if reason != ReasonCode::Banned && asker.peer.ip().is_unspecified() {
        return "it proves nothing, and is a web page from elsewhere in a browser on this machine (`websocket.check_origins` of its listener)"
            .to_owned();
    }
    if reason != ReasonCode::Banned {
        return "it proves nothing, and comes from where that is not enough (`authentication_settings.allow_anonymous`)"
            .to_owned();
    }
    let listed = judges.policy.bans().find(&asker.who(), wall_time());
    let managed = || judges.managed.bans.about(asker);
    match listed.map(ToOwned::to_owned).or_else(managed) {
        Some(ban) => format!("the ban `{ban}`"),
        None => "a ban of a network, or by regular expression".to_owned(),
    }
}

/// What stands against a client's wish.
pub(crate) fn forbidden(judges: &Judges, asker: &Asker, wish: &Wish) -> String {
    match judges.policy.ground(&asker.who(), &wish.intent()) {
        Ground::Backend(backend) => {
            let name = judges.backends.name(backend).unwrap_or("authorization");
            format!("what was answered to `{name}`, or behind it")
        }
        Ground::Book(whose, rule) => {
            let name = match whose {
                Whose::All => "",
                Whose::Client => asker.client.as_str(),
                Whose::User => asker.username.as_deref().unwrap_or_default(),
            };
            format!("built_in_database: `{}`", rule.line(whose, name))
        }
        Ground::NoMatch if judges.hooks.as_ref().is_some_and(|it| it.authorizes()) => {
            "no ACL rule matches, and no plugin or ExHook server allows it".to_owned()
        }
        Ground::NoMatch => "no rule allows it (`authorization.no_match`)".to_owned(),
        Ground::Own => "a rule that its authentication has brought".to_owned(),
        Ground::Rule(Rule { origin, .. }) => match origin {
            Some(origin) => format!("{} line {}: `{}`", origin.file, origin.line, origin.text),
            None => "a rule".to_owned(),
        },
    }
}

/// What has come of a client that had to prove itself; without progress: nobody has looked at what it brings, or nobody had
/// anything against that.
pub(crate) fn refused(
    judges: &Judges,
    credentials: &Credentials,
    progress: Option<&Progress>,
    reason: ReasonCode,
) -> DenialEvent {
    let why = if reason == ReasonCode::ServerBusy {
        "nobody had time to check it".to_owned()
    } else if reason == ReasonCode::ServerUnavailable {
        "who would know it does not answer".to_owned()
    } else if reason == ReasonCode::ConnectionRateExceeded && progress.is_some() {
        "too many wrong passwords came before (`authentication_settings.wrong_passwords`)"
            .to_owned()
    } else if reason == ReasonCode::ConnectionRateExceeded {
        "too many clients of its tenant come at once (`tenants.max_conn_rate`)".to_owned()
    } else if reason == ReasonCode::QuotaExceeded {
        "its tenant has as many clients as it may have (`tenants.max_connections`)".to_owned()
    } else if reason == ReasonCode::ImplementationSpecificError {
        "it was given another client id (`clientid_override`), which nobody can get over QUIC"
            .to_owned()
    } else if let Some(step) = &credentials.step {
        format!("it has not proved itself by {}", step.method)
    } else if progress.is_none() {
        "its user name or password is too long".to_owned()
    } else if let Some(name) = progress.and_then(|it| judges.chain.name_at(it)) {
        match progress.and_then(Progress::cause) {
            Some(cause) => format!("`{name}` refuses it: {cause}"),
            None => format!("`{name}` refuses it"),
        }
    } else {
        "no entry of `authentication` knows it".to_owned()
    };
    let is_connected = credentials.known.is_some();
    DenialEvent {
        at: wall_time(),
        action: if is_connected { "stay" } else { "connect" },
        client: cut(credentials.client.as_str()),
        username: name(
            judges,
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
