//! Tests of admission, rule precedence and cache invalidation.

use shard_engine::Grant;
use wire_message::{ClientId, Qos, Seed};

use super::*;
use crate::acl::fixtures::{principal, publish};
use crate::acl::{Condition, Names, parse_rules, rules_of_file};
use crate::backend::{
    Answer, OnTimeout, Purpose, QueryTemplate, Request, RequestSettings, RequestTemplate,
};

const T0: UnixMillis = UnixMillis(0);

fn with_rules(rules: Vec<AclRule>) -> Policy {
    Policy::new(PolicySettings {
        sources: vec![Source::Rules(RuleSet::new(rules))],
        ..PolicySettings::default()
    })
}

fn test_client<'a>(address: &str, username: Option<&'a str>) -> Principal<'a> {
    Principal {
        address: address.parse().expect("valid"),
        ..principal(username, true)
    }
}

/// Columns: anonymous access, whether a chain is configured, address, user name, credentials,
/// decision.
const ADMISSIONS: &str = "
    Loopback no  127.0.0.1   -    Nothing   Accept
    Loopback no  127.8.9.1   u    Password  Accept
    Loopback no  ::1         -    Nothing   Accept
    Loopback no  192.0.2.1   -    Nothing   Refuse(NotAuthorized)
    Loopback no  192.0.2.1   u    Password  Refuse(NotAuthorized)
    Loopback no  2001:db8::1 -    Nothing   Refuse(NotAuthorized)
    Loopback no  192.0.2.1   u    Transport Accept
    Loopback no  192.0.2.1   u    Both      Accept
    Anywhere no  192.0.2.1   -    Nothing   Accept
    Nowhere  no  127.0.0.1   -    Nothing   Refuse(NotAuthorized)
    Nowhere  yes 127.0.0.1   -    Nothing   Refuse(NotAuthorized)
    Nowhere  yes 127.0.0.1   u    Nothing   Defer
    Nowhere  yes 127.0.0.1   -    Password  Defer
    Nowhere  yes 127.0.0.1   u    Transport Accept
    Nowhere  yes 127.0.0.1   -    Transport Accept
    Nowhere  yes 127.0.0.1   u    Both      Defer
    Nowhere  no  127.0.0.1   u    Both      Accept
    Anywhere yes 192.0.2.1   -    Nothing   Accept
    Anywhere yes 192.0.2.1   u    Password  Defer
";

#[test]
fn admission_depends_on_settings_address_and_credentials() {
    let modes = [Anonymous::Anywhere, Anonymous::Loopback, Anonymous::Nowhere];
    let kinds = [
        CredentialKind::Both,
        CredentialKind::Nothing,
        CredentialKind::Password,
        CredentialKind::Transport,
    ];
    for line in ADMISSIONS.lines().filter(|line| !line.is_empty()) {
        let words: Vec<_> = line.split_whitespace().collect();
        let [
            anonymous,
            authenticated,
            address,
            username,
            credentials,
            expected,
        ] = words[..]
        else {
            panic!("six words: {line}");
        };
        let named = |name: &str, value: &dyn core::fmt::Debug| format!("{value:?}") == name;
        let anonymous = modes.into_iter().find(|value| named(anonymous, value));
        let credentials = kinds.into_iter().find(|value| named(credentials, value));
        let policy = Policy::new(PolicySettings {
            anonymous: anonymous.expect("a setting"),
            authenticated: authenticated == "yes",
            ..PolicySettings::default()
        });
        let principal = test_client(address, (username != "-").then_some(username));
        let decision = policy.authenticate(&principal, credentials.expect("a credential kind"), T0);
        assert_eq!(format!("{decision:?}"), expected, "{line}");
    }
}

#[test]
fn bans_come_first() {
    let policy = Policy::new(PolicySettings {
        anonymous: Anonymous::Anywhere,
        open_listeners: vec!["tcp:default".into()],
        bans: Bans::parse("user u", Seed(1)).expect("valid"),
        ..PolicySettings::default()
    });
    let principal = test_client("127.0.0.1", Some("u"));
    let banned = AuthDecision::Refuse(ReasonCode::Banned);
    assert_eq!(
        policy.authenticate(&principal, CredentialKind::Transport, T0),
        banned
    );
    assert_eq!(
        policy.disconnect_reason(&principal, T0),
        Some(ReasonCode::Banned)
    );
}

#[test]
fn a_ban_on_anonymous_clients_applies_after_authentication() {
    let policy = Policy::new(PolicySettings {
        anonymous: Anonymous::Anywhere,
        authenticated: true,
        bans: Bans::parse("anonymous from 192.0.2.0/24", Seed(1)).expect("valid"),
        ..PolicySettings::default()
    });
    let banned = AuthDecision::Refuse(ReasonCode::Banned);
    for (username, credentials, decision) in [
        (Some("u"), CredentialKind::Password, AuthDecision::Defer),
        (None, CredentialKind::Password, AuthDecision::Defer),
        (None, CredentialKind::Nothing, banned),
    ] {
        for (is_user, is_banned) in [(false, true), (true, username.is_none())] {
            let principal = Principal {
                is_user,
                ..test_client("192.0.2.1", username)
            };
            assert_eq!(
                policy.authenticate(&principal, credentials, T0),
                decision,
                "{principal:?}"
            );
            let reason = policy.disconnect_reason(&principal, T0);
            assert_eq!(
                reason == Some(ReasonCode::Banned),
                is_banned,
                "{principal:?}"
            );
        }
    }
}

#[test]
fn client_rules_stay_enforced_after_their_authenticator_is_removed() {
    let policy = |has_client_rules| {
        Policy::new(PolicySettings {
            has_client_rules,
            ..PolicySettings::default()
        })
    };
    assert!(policy(false).after(&policy(false)).permits_all());
    let later = policy(false).after(&policy(true)).after(&policy(false));
    let after = policy(false)
        .after(&later)
        .with_dynamic_acl(DynamicAcl::default());
    assert!(!later.permits_all() && !after.permits_all());
}

#[test]
fn a_transition_admits_only_clients_that_both_policies_admit() {
    let policy = |anonymous, authenticated| {
        Arc::new(Policy::new(PolicySettings {
            anonymous,
            authenticated,
            ..PolicySettings::default()
        }))
    };
    let open = policy(Anonymous::Anywhere, false);
    let closed = policy(Anonymous::Nowhere, true);
    let refused = AuthDecision::Refuse(ReasonCode::NotAuthorized);
    for (username, credentials, expected) in [
        (None, CredentialKind::Nothing, refused),
        (Some("u"), CredentialKind::Password, AuthDecision::Defer),
        (None, CredentialKind::Transport, AuthDecision::Accept),
    ] {
        let principal = test_client("192.0.2.1", username);
        for (before, after) in [(&open, &closed), (&closed, &open)] {
            let (before, after) = (Arc::clone(before), Arc::clone(after));
            let transition = PolicyTransition { before, after };
            assert_eq!(
                transition.authenticate(&principal, credentials, T0),
                expected
            );
        }
    }
}

#[test]
fn own_rules_come_before_those_of_the_broker_and_superusers_before_both() {
    let set = |text: &str| RuleSet::new(parse_rules(text).expect("valid"));
    let client_rules = |text: &str, superuser| Grant {
        superuser,
        rules: Some(Arc::new(set(text))),
        ..Grant::default()
    };
    let (allow, deny) = (Permission::Allow, Permission::Deny);
    let table = [
        // The broker's rules, the client's grant, the expected permission.
        (None, None, allow),
        (Some("deny all"), None, deny),
        (Some("allow all publish t"), None, allow),
        (Some("allow all publish other"), None, deny),
        (
            Some("deny all"),
            Some(client_rules("allow all publish t", false)),
            allow,
        ),
        (
            Some("allow all"),
            Some(client_rules("deny all publish t", false)),
            deny,
        ),
        (
            None,
            Some(client_rules("allow all publish other", false)),
            deny,
        ),
        (
            Some("deny all"),
            Some(client_rules("deny all", true)),
            allow,
        ),
    ];
    for (rules, grant, expected) in table {
        let policy = Policy::new(PolicySettings {
            sources: rules.map(set).map(Source::Rules).into_iter().collect(),
            ..PolicySettings::default()
        });
        let principal = Principal {
            grant: grant.as_ref(),
            ..test_client("127.0.0.1", None)
        };
        assert_eq!(
            policy.permit(&principal, &publish("t")),
            expected,
            "{rules:?} {grant:?}"
        );
    }
}

#[test]
fn a_rule_is_identified_by_its_text_or_location() {
    let text = "# Rules.\nallow user ada   publish a/#\ndeny all publish a/#\n";
    let rules = rules_of_file("acl", text).expect("valid");
    let policy = with_rules(rules);
    let is_decided_by = |name: &str, username: &str, topic: &str| {
        policy.is_decided_by(name, &test_client("::1", Some(username)), &publish(topic))
    };
    for name in ["acl:2", "allow user ada publish a/#"] {
        assert!(is_decided_by(name, "ada", "a/b"), "{name}");
        assert!(!is_decided_by(name, "bob", "a/b") && !is_decided_by(name, "ada", "b"));
    }
    assert!(is_decided_by("acl:3", "bob", "a/b") && is_decided_by("no_match", "bob", "b"));
    assert!(!is_decided_by("acl", "bob", "a/b") && !is_decided_by("other:3", "bob", "a/b"));
    // Rules do not apply to a superuser.
    let grant = Grant {
        superuser: true,
        ..Grant::default()
    };
    let superuser = Principal {
        grant: Some(&grant),
        ..test_client("::1", Some("bob"))
    };
    let action = AclAction::Subscribe {
        filter: "b",
        qos: Qos::AtMostOnce,
    };
    assert!(!policy.is_decided_by("no_match", &superuser, &action));
}

#[test]
fn a_denial_can_disconnect() {
    let policy = Policy::new(PolicySettings {
        sources: vec![Source::Rules(RuleSet::new(Vec::new()))],
        deny_disconnects: true,
        ..PolicySettings::default()
    });
    let action = AclAction::Subscribe {
        filter: "t",
        qos: Qos::AtMostOnce,
    };
    let permission = policy.permit(&test_client("::1", None), &action);
    assert_eq!(permission, Permission::Disconnect);
}

#[test]
fn a_decision_reports_whether_a_rule_matched() {
    let rules = parse_rules("allow all publish a\n").expect("valid");
    let policy = with_rules(rules);
    let judge = |topic| policy.evaluate(&test_client("::1", None), &publish(topic));
    assert_eq!(judge("a"), (Permission::Allow, true));
    assert_eq!(judge("b"), (Permission::Deny, false));
}

#[test]
fn rules_ignore_an_unverified_user_name() {
    let text = "allow user u publish t\nallow all publish ${username}/x";
    let policy = with_rules(parse_rules(text).expect("valid"));
    for (is_user, expected) in [(true, Permission::Allow), (false, Permission::Deny)] {
        let principal = Principal {
            is_user,
            ..test_client("127.0.0.1", Some("u"))
        };
        for topic in ["t", "u/x"] {
            assert_eq!(
                policy.permit(&principal, &publish(topic)),
                expected,
                "{topic}"
            );
        }
    }
}

/// An HTTP authorization request with the topic in its path.
fn template() -> QueryTemplate {
    let settings = RequestSettings {
        url: "http://h/${topic}".to_owned(),
        ..RequestSettings::default()
    };
    let request = RequestTemplate::new(&settings, Purpose::Authorization);
    QueryTemplate::Http(request.expect("valid"))
}

fn with_backend(on_timeout: OnTimeout, deny_disconnects: bool) -> Policy {
    let rules = |text| Source::Rules(RuleSet::new(parse_rules(text).expect("valid")));
    Policy::new(PolicySettings {
        sources: vec![
            rules("allow all publish first\ndeny all publish never"),
            Source::Backend(BackendQuery {
                backend: BackendId(1),
                template: template(),
                on_timeout,
                config_text: Box::default(),
            }),
            rules("allow all publish behind"),
        ],
        deny_disconnects,
        ..PolicySettings::default()
    })
}

#[test]
fn attributes_send_every_admitted_client_to_the_control_plane() {
    let policy = Policy::new(PolicySettings {
        has_attributes: true,
        authenticated: true,
        ..PolicySettings::default()
    });
    let (ask, refused) = (
        AuthDecision::Defer,
        AuthDecision::Refuse(ReasonCode::NotAuthorized),
    );
    for (address, credentials, decision, is_exempt) in [
        ("::1", CredentialKind::Nothing, ask, true),
        ("192.0.2.1", CredentialKind::Transport, ask, true),
        ("::1", CredentialKind::Password, ask, false),
        ("192.0.2.1", CredentialKind::Nothing, refused, false),
    ] {
        let principal = test_client(address, None);
        assert_eq!(
            policy.authenticate(&principal, credentials, T0),
            decision,
            "{address} {credentials:?}"
        );
        assert_eq!(
            policy.is_exempt_from_authentication(&principal, credentials, T0),
            is_exempt,
            "{address} {credentials:?}"
        );
    }
}

#[test]
fn cached_decisions_survive_unrelated_rule_changes() {
    let policy = |text: &str, no_match| {
        let before = parse_rules("allow all publish first").expect("valid");
        let rules = parse_rules(text).expect("valid");
        let query = BackendQuery {
            backend: BackendId(0),
            template: template(),
            on_timeout: OnTimeout::Deny,
            config_text: "http".into(),
        };
        Policy::new(PolicySettings {
            sources: vec![
                Source::Rules(RuleSet::new(before)),
                Source::Backend(query),
                Source::Rules(RuleSet::new(rules)),
            ],
            no_match,
            ..PolicySettings::default()
        })
    };
    let principal = test_client("::1", Some("alice"));
    let keeps = |policy: &Policy, version, topic| {
        policy.is_still_valid(version, &principal, &publish(topic))
    };
    let first = policy("deny all publish a\nallow all publish b", Effect::Deny);
    // The first rule is narrowed to another user, and a third is added.
    let second = policy(
        "deny user bob publish a\nallow all publish b\nallow all publish c/#",
        Effect::Deny,
    );
    let second = second.after(&first);
    for (topic, expected) in [("a", false), ("b", true), ("c/1", false), ("d", true)] {
        assert_eq!(
            keeps(&second, first.acl_version(), topic),
            expected,
            "{topic}"
        );
    }
    assert!(
        keeps(&second, second.acl_version(), "a"),
        "nothing has changed since"
    );
    let third = policy(
        "deny user bob publish a\nallow all publish b\nallow all publish c/#\ndeny all publish d",
        Effect::Deny,
    );
    let third = third.after(&second);
    assert!(
        !keeps(&third, second.acl_version(), "d")
            && keeps(&third, second.acl_version(), "a")
            && !keeps(&third, first.acl_version(), "a")
            && keeps(&third, first.acl_version(), "e")
    );
    let fourth = policy("deny all", Effect::Allow).after(&third);
    assert!(
        !keeps(&fourth, third.acl_version(), "e"),
        "changing `no_match` invalidates everything"
    );
}

/// The rule's text is unchanged, but its meaning is not.
#[test]
fn changing_the_listeners_of_a_zone_invalidates_cached_decisions() {
    let policy = |listeners: &[&str]| {
        let mut rules = parse_rules("deny listener zone:a publish a").expect("valid");
        let mut names = Names::default();
        for name in listeners {
            names.push(name);
        }
        rules[0].conditions = vec![Condition::Listener(names)];
        with_rules(rules)
    };
    let first = policy(&["tcp:one", "tcp:default"]);
    let (same, other) = (policy(&["tcp:one", "tcp:default"]), policy(&["tcp:one"]));
    for (later, keeps) in [(same, true), (other, false)] {
        let later = later.after(&first);
        assert_eq!(
            later.is_still_valid(
                first.acl_version(),
                &test_client("::1", None),
                &publish("a")
            ),
            keeps
        );
    }
}

#[test]
fn backends_and_rules_are_evaluated_in_order() {
    let (allow, deny) = (Permission::Allow, Permission::Deny);
    let allowed = Some(Answer::Allow(Grant::default()));
    let client = OwnedPrincipal {
        client: ClientId::new("c"),
        username: None,
        is_user: false,
        peer: "192.0.2.1:5000".parse().expect("valid"),
        listener: "tcp:default".into(),
        zone: "".into(),
        grant: None,
    };
    for (on_timeout, topic, answer, expected) in [
        (OnTimeout::Deny, "x", allowed, allow),
        (OnTimeout::Deny, "x", Some(Answer::Deny), deny),
        (OnTimeout::Deny, "x", Some(Answer::Ignore), deny),
        (OnTimeout::Deny, "x", None, deny),
        (OnTimeout::Deny, "behind", Some(Answer::Ignore), allow),
        (OnTimeout::Deny, "behind", Some(Answer::Deny), deny),
        (OnTimeout::Deny, "behind", None, deny),
        (
            OnTimeout::Ignore,
            "behind",
            Some(Answer::ClientError(404)),
            deny,
        ),
        (OnTimeout::Ignore, "behind", None, allow),
        (OnTimeout::Ignore, "x", None, deny),
    ] {
        let policy = with_backend(on_timeout, false);
        let acl_request = AclRequest::Publish {
            topic: topic.into(),
            qos: Qos::AtMostOnce,
            retain: false,
        };
        let on_shard = policy.permit(&client.principal(), &acl_request.intent());
        assert_eq!(on_shard, Permission::Undecided);
        let mut progress = Progress::default();
        let step = policy.advance(&client, &acl_request, &mut progress);
        let AuthzStep::Ask(BackendId(1), Request::Http(request)) = step else {
            panic!("expected a backend request");
        };
        assert_eq!(request.url, format!("http://h/{topic}"));
        progress.set_answer(answer.clone());
        let step = policy.advance(&client, &acl_request, &mut progress);
        let is_expected = matches!(step, AuthzStep::Done(found) if found == expected);
        assert!(is_expected, "{on_timeout:?} {topic} {answer:?}: {step:?}");
    }
    let policy = with_backend(OnTimeout::Deny, true);
    for (topic, expected) in [("first", allow), ("never", Permission::Disconnect)] {
        assert_eq!(
            policy.permit(&client.principal(), &publish(topic)),
            expected,
            "decided before the backend"
        );
    }
    let mut progress = Progress::default();
    let acl_request = AclRequest::Subscribe {
        filter: "#".into(),
        qos: Qos::AtMostOnce,
    };
    policy.advance(&client, &acl_request, &mut progress);
    progress.set_answer(None);
    let step = policy.advance(&client, &acl_request, &mut progress);
    assert!(matches!(step, AuthzStep::Done(Permission::Disconnect)));
    // Path traversal is denied without a request.
    let acl_request = AclRequest::Subscribe {
        filter: "..".into(),
        qos: Qos::AtMostOnce,
    };
    let step = policy.advance(&client, &acl_request, &mut Progress::default());
    assert!(matches!(step, AuthzStep::Done(Permission::Disconnect)));
}
