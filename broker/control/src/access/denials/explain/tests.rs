//! Tests of the explanations of denials.

use std::sync::Arc;

use broker_access::{
    Authenticator, Bans, Chain, Effect, Policy, PolicySettings, RuleSet, Source, TokenKey,
    TokenSettings, Tokens, rules_of_file,
};
use shard_engine::{CredentialKind, Grant};
use wire_message::{ClientId, Qos, Seed};

use super::*;
use crate::access::authenticate::tests::credentials;

fn principal(client: &str) -> OwnedPrincipal {
    OwnedPrincipal {
        client: ClientId::new(client),
        username: Some("eve".into()),
        is_user: true,
        peer: ([192, 0, 2, 1], 5).into(),
        listener: "tcp:default".into(),
        zone: "".into(),
        grant: None,
    }
}

fn publish(topic: &str) -> AclRequest {
    AclRequest::Publish {
        topic: topic.into(),
        qos: Qos::AtMostOnce,
        retain: false,
    }
}

fn access() -> AccessChain {
    let rules = rules_of_file(
        "acl",
        "# ours\nallow all publish a\ndeny user eve publish b/#",
    );
    let bans = Bans::parse("client ~bot-.*", Seed(1)).expect("valid");
    AccessChain {
        policy: Arc::new(Policy::new(PolicySettings {
            bans,
            sources: vec![Source::Rules(RuleSet::new(rules.expect("valid")))],
            no_match: Effect::Deny,
            ..PolicySettings::default()
        })),
        ..AccessChain::default()
    }
}

fn explain(
    client: &str,
    action: DeniedAction,
    deny_reason: DenyReason,
    reason: ReasonCode,
) -> String {
    let denial = Denial {
        detail: Box::default(),
        principal: principal(client),
        action,
        deny_reason,
        reason,
    };
    let event = shard_event(&access(), &denial);
    assert_eq!(
        (&*event.client, &*event.username, event.times),
        (client, "eve", 1)
    );
    format!("{} {}: {}", event.action, event.topic, event.why)
}

#[test]
fn a_denial_names_the_rule_and_its_line() {
    let (access, no) = (DenyReason::Access, ReasonCode::NotAuthorized);
    for (action, expected) in [
        (
            DeniedAction::Request(publish("b/1")),
            "publish b/1: acl line 3: `deny user eve publish b/#`",
        ),
        (
            DeniedAction::Will(publish("c")),
            "will c: no rule allows it (`authorization.no_match`)",
        ),
        (
            DeniedAction::Keep(publish("b")),
            "keep b: acl line 3: `deny user eve publish b/#`",
        ),
    ] {
        assert_eq!(explain("c", action, access, no), expected);
    }
    let banned = explain("bot-7", DeniedAction::Stay, access, ReasonCode::Banned);
    assert_eq!(banned, "stay : the ban `client ~bot-.*`");
    let unknown = explain("c", DeniedAction::Connect, access, no);
    assert!(
        unknown.starts_with("connect : anonymous clients are not allowed"),
        "{unknown}"
    );
    let flapping = explain(
        "c",
        DeniedAction::Connect,
        DenyReason::Flapping,
        ReasonCode::Banned,
    );
    assert!(flapping.contains("flapping_detect"), "{flapping}");
}

#[test]
fn a_denial_by_a_limit_names_its_setting() {
    let subscribe = DeniedAction::Request(AclRequest::Subscribe {
        filter: "a".into(),
        qos: Qos::AtMostOnce,
    });
    let (many, fast) = (
        ReasonCode::QuotaExceeded,
        ReasonCode::ConnectionRateExceeded,
    );
    let (no, busy) = (ReasonCode::NotAuthorized, ReasonCode::ServerBusy);
    for (deny_reason, reason, expected) in [
        (DenyReason::Listener, many, "`max_connections`"),
        (DenyReason::Listener, fast, "`max_conn_rate`"),
        (DenyReason::Listener, no, "`access_rules`"),
        (DenyReason::ConnectRate, fast, "max_conn_rate_per_client"),
        (DenyReason::Limit, many, "max_connections"),
        (DenyReason::Limit, fast, "max_conn_rate"),
        (DenyReason::Load, busy, "overload_protection"),
    ] {
        let why = explain("c", DeniedAction::Connect, deny_reason, reason);
        assert!(why.contains(expected), "{why}");
    }
    let why = explain("c", subscribe, DenyReason::Limit, many);
    assert!(why.contains("max_subscriptions"), "{why}");
}

#[test]
fn denials_without_a_rule_are_explained() {
    let publish = publish("$SYS/a");
    let (no, none) = (ReasonCode::NotAuthorized, ReasonCode::TopicNameInvalid);
    for (action, deny_reason, reason, expected) in [
        (DeniedAction::Stay, DenyReason::Expiry, no, "`expire_at`"),
        (DeniedAction::Stay, DenyReason::Name, no, "a different user"),
        (DeniedAction::Connect, DenyReason::Method, no, "method"),
        (
            DeniedAction::Will(publish.clone()),
            DenyReason::Topic,
            no,
            "reserved for the broker",
        ),
        (
            DeniedAction::Request(publish),
            DenyReason::Topic,
            none,
            "max_topic_levels",
        ),
    ] {
        let why = explain("c", action, deny_reason, reason);
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn a_non_local_websocket_origin_is_explained() {
    let page = OwnedPrincipal {
        peer: ([0, 0, 0, 0], 5).into(),
        ..principal("c")
    };
    let why = admission_reason(&access(), &page, ReasonCode::NotAuthorized);
    assert!(why.contains("`websocket.check_origins`"), "{why}");
}

#[test]
fn rules_that_came_with_the_client_are_named_as_such() {
    let own = rules_of_file("", "deny all publish a").expect("valid");
    let grant = Grant {
        rules: Some(Arc::new(RuleSet::new(own))),
        ..Grant::default()
    };
    let principal = OwnedPrincipal {
        grant: Some(Arc::new(grant)),
        ..principal("c")
    };
    let why = deciding_rule(&access(), &principal, &publish("a"));
    assert_eq!(why, "an ACL rule from its token or authentication backend");
}

#[test]
fn a_token_in_the_user_name_is_not_reported() {
    let settings = TokenSettings {
        in_username: true,
        claims: Vec::new(),
        acl_claim: "acl".into(),
        is_required: false,
        disconnect_after_expire: true,
        nbf_leeway: core::time::Duration::ZERO,
    };
    let key = TokenKey::secret(&[7; 32]).expect("long enough");
    let tokens = Authenticator::Tokens(Tokens::new(key, settings));
    let access = AccessChain {
        chain: Arc::new(Chain::from_iter([tokens])),
        ..access()
    };
    for (is_user, expected) in [(false, ""), (true, "eve")] {
        let denial = Denial {
            detail: Box::default(),
            principal: OwnedPrincipal {
                is_user,
                ..principal("c")
            },
            action: DeniedAction::Connect,
            deny_reason: DenyReason::Flapping,
            reason: ReasonCode::Banned,
        };
        assert_eq!(&*shard_event(&access, &denial).username, expected);
        let credentials = Credentials {
            username: Some("eve".into()),
            password: None,
            kind: CredentialKind::Nothing,
            is_name_verified: is_user,
            ..credentials("")
        };
        let event = authentication_event(&access, &credentials, None, ReasonCode::ServerBusy);
        assert_eq!(&*event.username, expected);
    }
}

/// Otherwise a few clients could evict the events of all others.
#[test]
fn long_texts_are_truncated() {
    let long = "\u{fc}".repeat(30_000);
    let rules = rules_of_file("acl", &format!("deny all publish {long}")).expect("valid");
    let policy = Policy::new(PolicySettings {
        sources: vec![Source::Rules(RuleSet::new(rules))],
        ..PolicySettings::default()
    });
    let access = AccessChain {
        policy: Arc::new(policy),
        ..AccessChain::default()
    };
    let denial = Denial {
        detail: Box::default(),
        principal: OwnedPrincipal {
            username: Some(long.as_str().into()),
            ..principal(&long)
        },
        action: DeniedAction::Request(publish(&long)),
        deny_reason: DenyReason::Access,
        reason: ReasonCode::NotAuthorized,
    };
    let event = shard_event(&access, &denial);
    for text in [event.client, event.username, event.topic, event.why] {
        assert!((1_000..=1024).contains(&text.len()), "{}", text.len());
    }
}
