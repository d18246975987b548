//! Truth tables: who comes in, and whose rules count.

use shard_engine::Grant;
use wire_message::{ClientId, Qos, Seed};

use super::*;
use crate::acl::fixtures::{principal, publish};
use crate::acl::{Condition, Names, parse_rules, rules_of_file};
use crate::backend::{
    Answer, OnTimeout, Purpose, QueryTemplate, Request, RequestForm, RequestTemplate,
};

const T0: UnixMillis = UnixMillis(0);

fn with_rules(rules: Vec<AclRule>) -> Policy {
    Policy::new(PolicySettings {
        sources: vec![Source::Rules(RuleSet::new(rules))],
        ..PolicySettings::default()
    })
}

fn who<'a>(address: &str, username: Option<&'a str>) -> Principal<'a> {
    Principal {
        address: address.parse().expect("valid"),
        ..principal(username, true)
    }
}

/// Setting, whether there are authenticators, address, user name and proof; then what is said.
const WELCOMES: &str = "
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
    Nowhere  yes 127.0.0.1   u    Nothing   Ask
    Nowhere  yes 127.0.0.1   -    Password  Ask
    Nowhere  yes 127.0.0.1   u    Transport Accept
    Nowhere  yes 127.0.0.1   -    Transport Accept
    Nowhere  yes 127.0.0.1   u    Both      Ask
    Nowhere  no  127.0.0.1   u    Both      Accept
    Anywhere yes 192.0.2.1   -    Nothing   Accept
    Anywhere yes 192.0.2.1   u    Password  Ask
";

#[test]
fn who_proves_nothing_comes_in_from_where_the_settings_say() {
    let settled = [Anonymous::Anywhere, Anonymous::Loopback, Anonymous::Nowhere];
    let proofs = [
        CredentialKind::Both,
        CredentialKind::Nothing,
        CredentialKind::Password,
        CredentialKind::Transport,
    ];
    for line in WELCOMES.lines().filter(|line| !line.is_empty()) {
        let words: Vec<_> = line.split_whitespace().collect();
        let [anonymous, authenticated, address, username, proof, expected] = words[..] else {
            panic!("six words: {line}");
        };
        let named = |name: &str, value: &dyn core::fmt::Debug| format!("{value:?}") == name;
        let anonymous = settled.into_iter().find(|value| named(anonymous, value));
        let proof = proofs.into_iter().find(|value| named(proof, value));
        let policy = Policy::new(PolicySettings {
            anonymous: anonymous.expect("a setting"),
            authenticated: authenticated == "yes",
            ..PolicySettings::default()
        });
        let who = who(address, (username != "-").then_some(username));
        let welcome = policy.welcome(&who, proof.expect("a proof"), T0);
        assert_eq!(format!("{welcome:?}"), expected, "{line}");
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
    let who = who("127.0.0.1", Some("u"));
    let banned = AuthDecision::Refuse(ReasonCode::Banned);
    assert_eq!(policy.welcome(&who, CredentialKind::Transport, T0), banned);
    assert_eq!(policy.expels(&who, T0), Some(ReasonCode::Banned));
}

#[test]
fn a_ban_of_anonymous_clients_waits_until_it_shows_who_is_one() {
    let policy = Policy::new(PolicySettings {
        anonymous: Anonymous::Anywhere,
        authenticated: true,
        bans: Bans::parse("anonymous from 192.0.2.0/24", Seed(1)).expect("valid"),
        ..PolicySettings::default()
    });
    let banned = AuthDecision::Refuse(ReasonCode::Banned);
    for (username, proof, word) in [
        (Some("u"), CredentialKind::Password, AuthDecision::Ask),
        (None, CredentialKind::Password, AuthDecision::Ask),
        (None, CredentialKind::Nothing, banned),
    ] {
        for (is_user, is_banned) in [(false, true), (true, username.is_none())] {
            let who = Principal {
                is_user,
                ..who("192.0.2.1", username)
            };
            assert_eq!(policy.welcome(&who, proof, T0), word, "{who:?}");
            let reason = policy.expels(&who, T0);
            assert_eq!(reason == Some(ReasonCode::Banned), is_banned, "{who:?}");
        }
    }
}

#[test]
fn who_has_brought_rules_is_bound_by_them_when_nobody_can_bring_any_more() {
    let policy = |own_rules| {
        Policy::new(PolicySettings {
            own_rules,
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
fn while_one_policy_follows_another_nobody_comes_in_by_either_alone() {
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
    for (username, proof, expected) in [
        (None, CredentialKind::Nothing, refused),
        (Some("u"), CredentialKind::Password, AuthDecision::Ask),
        (None, CredentialKind::Transport, AuthDecision::Accept),
    ] {
        let who = who("192.0.2.1", username);
        for (before, after) in [(&open, &closed), (&closed, &open)] {
            let (before, after) = (Arc::clone(before), Arc::clone(after));
            let transition = PolicyTransition { before, after };
            assert_eq!(transition.welcome(&who, proof, T0), expected);
        }
    }
}

#[test]
fn own_rules_come_before_those_of_the_broker_and_superusers_before_both() {
    let set = |text: &str| RuleSet::new(parse_rules(text).expect("valid"));
    let own = |text: &str, superuser| Grant {
        superuser,
        rules: Some(Arc::new(set(text))),
        ..Grant::default()
    };
    let (allow, deny) = (Permission::Allow, Permission::Deny);
    let table = [
        // The broker's rules, the client's grant, what holds.
        (None, None, allow),
        (Some("deny all"), None, deny),
        (Some("allow all publish t"), None, allow),
        (Some("allow all publish other"), None, deny),
        (
            Some("deny all"),
            Some(own("allow all publish t", false)),
            allow,
        ),
        (
            Some("allow all"),
            Some(own("deny all publish t", false)),
            deny,
        ),
        (None, Some(own("allow all publish other", false)), deny),
        (Some("deny all"), Some(own("deny all", true)), allow),
    ];
    for (rules, grant, expected) in table {
        let policy = Policy::new(PolicySettings {
            sources: rules.map(set).map(Source::Rules).into_iter().collect(),
            ..PolicySettings::default()
        });
        let who = Principal {
            grant: grant.as_ref(),
            ..who("127.0.0.1", None)
        };
        assert_eq!(
            policy.permit(&who, &publish("t")),
            expected,
            "{rules:?} {grant:?}"
        );
    }
}

#[test]
fn a_rule_is_called_by_its_text_or_its_place() {
    let text = "# Rules.\nallow user ada   publish a/#\ndeny all publish a/#\n";
    let rules = rules_of_file("acl", text).expect("valid");
    let policy = with_rules(rules);
    let rests_on = |name: &str, username: &str, topic: &str| {
        policy.rests_on(name, &who("::1", Some(username)), &publish(topic))
    };
    for name in ["acl:2", "allow user ada publish a/#"] {
        assert!(rests_on(name, "ada", "a/b"), "{name}");
        assert!(!rests_on(name, "bob", "a/b") && !rests_on(name, "ada", "b"));
    }
    assert!(rests_on("acl:3", "bob", "a/b") && rests_on("no_match", "bob", "b"));
    assert!(!rests_on("acl", "bob", "a/b") && !rests_on("other:3", "bob", "a/b"));
    // Who may do everything is not judged by rules.
    let grant = Grant {
        superuser: true,
        ..Grant::default()
    };
    let superuser = Principal {
        grant: Some(&grant),
        ..who("::1", Some("bob"))
    };
    let intent = AclAction::Subscribe {
        filter: "b",
        qos: Qos::AtMostOnce,
    };
    assert!(!policy.rests_on("no_match", &superuser, &intent));
}

#[test]
fn what_is_denied_can_cost_the_connection() {
    let policy = Policy::new(PolicySettings {
        sources: vec![Source::Rules(RuleSet::new(Vec::new()))],
        deny_disconnects: true,
        ..PolicySettings::default()
    });
    let intent = AclAction::Subscribe {
        filter: "t",
        qos: Qos::AtMostOnce,
    };
    let permission = policy.permit(&who("::1", None), &intent);
    assert_eq!(permission, Permission::Disconnect);
}

#[test]
fn whether_any_rule_was_about_something_is_told() {
    let rules = parse_rules("allow all publish a\n").expect("valid");
    let policy = with_rules(rules);
    let judge = |topic| policy.judge(&who("::1", None), &publish(topic));
    assert_eq!(judge("a"), (Permission::Allow, true));
    assert_eq!(judge("b"), (Permission::Deny, false));
}

#[test]
fn a_name_without_proof_is_nobody_to_a_rule() {
    let text = "allow user u publish t\nallow all publish ${username}/x";
    let policy = with_rules(parse_rules(text).expect("valid"));
    for (is_user, expected) in [(true, Permission::Allow), (false, Permission::Deny)] {
        let who = Principal {
            is_user,
            ..who("127.0.0.1", Some("u"))
        };
        for topic in ["t", "u/x"] {
            assert_eq!(policy.permit(&who, &publish(topic)), expected, "{topic}");
        }
    }
}

/// Rules, a backend, and rules behind it.
fn question() -> QueryTemplate {
    let form = RequestForm {
        url: "http://h/${topic}".to_owned(),
        ..RequestForm::default()
    };
    let request = RequestTemplate::new(&form, Purpose::Authorization);
    QueryTemplate::Http(request.expect("valid"))
}

fn with_backend(on_timeout: OnTimeout, deny_disconnects: bool) -> Policy {
    let rules = |text| Source::Rules(RuleSet::new(parse_rules(text).expect("valid")));
    Policy::new(PolicySettings {
        sources: vec![
            rules("allow all publish first\ndeny all publish never"),
            Source::Backend(BackendQuery {
                backend: BackendId(1),
                question: question(),
                on_timeout,
                written: Box::default(),
            }),
            rules("allow all publish behind"),
        ],
        deny_disconnects,
        ..PolicySettings::default()
    })
}

#[test]
fn whoever_comes_in_is_described_by_the_control_side_first() {
    let policy = Policy::new(PolicySettings {
        has_attributes: true,
        authenticated: true,
        ..PolicySettings::default()
    });
    let (ask, refused) = (
        AuthDecision::Ask,
        AuthDecision::Refuse(ReasonCode::NotAuthorized),
    );
    for (address, proof, word, is_known) in [
        ("::1", CredentialKind::Nothing, ask, true),
        ("192.0.2.1", CredentialKind::Transport, ask, true),
        ("::1", CredentialKind::Password, ask, false),
        ("192.0.2.1", CredentialKind::Nothing, refused, false),
    ] {
        let who = who(address, None);
        assert_eq!(policy.welcome(&who, proof, T0), word, "{address} {proof:?}");
        assert_eq!(
            policy.knows(&who, proof, T0),
            is_known,
            "{address} {proof:?}"
        );
    }
}

#[test]
fn what_a_backend_said_holds_where_no_changed_rule_is_about_it() {
    let policy = |text: &str, no_match| {
        let before = parse_rules("allow all publish first").expect("valid");
        let rules = parse_rules(text).expect("valid");
        let query = BackendQuery {
            backend: BackendId(0),
            question: question(),
            on_timeout: OnTimeout::Deny,
            written: "http".into(),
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
    let who = who("::1", Some("alice"));
    let keeps = |policy: &Policy, edition, topic| policy.keeps(edition, &who, &publish(topic));
    let first = policy("deny all publish a\nallow all publish b", Effect::Deny);
    // One rule is another, for others only; and one is new.
    let second = policy(
        "deny user bob publish a\nallow all publish b\nallow all publish c/#",
        Effect::Deny,
    );
    let second = second.after(&first);
    for (topic, expected) in [("a", false), ("b", true), ("c/1", false), ("d", true)] {
        assert_eq!(keeps(&second, first.edition(), topic), expected, "{topic}");
    }
    assert!(
        keeps(&second, second.edition(), "a"),
        "nothing has changed since"
    );
    let third = policy(
        "deny user bob publish a\nallow all publish b\nallow all publish c/#\ndeny all publish d",
        Effect::Deny,
    );
    let third = third.after(&second);
    assert!(
        !keeps(&third, second.edition(), "d")
            && keeps(&third, second.edition(), "a")
            && !keeps(&third, first.edition(), "a")
            && keeps(&third, first.edition(), "e")
    );
    let fourth = policy("deny all", Effect::Allow).after(&third);
    assert!(
        !keeps(&fourth, third.edition(), "e"),
        "that may concern everybody"
    );
}

/// The text of the rule is the same, and what it means is not.
#[test]
fn a_listener_that_has_left_a_zone_makes_other_rules_of_those_for_the_zone() {
    let policy = |listeners: &[&str]| {
        let mut rules = parse_rules("deny listener zone:a publish a").expect("valid");
        let mut names = Names::default();
        for name in listeners {
            names.push(name);
        }
        rules[0].who = vec![Condition::Listener(names)];
        with_rules(rules)
    };
    let first = policy(&["tcp:one", "tcp:default"]);
    let (same, other) = (policy(&["tcp:one", "tcp:default"]), policy(&["tcp:one"]));
    for (later, keeps) in [(same, true), (other, false)] {
        let later = later.after(&first);
        assert_eq!(
            later.keeps(first.edition(), &who("::1", None), &publish("a")),
            keeps
        );
    }
}

#[test]
fn a_backend_stands_in_line_with_rules() {
    let (allow, deny) = (Permission::Allow, Permission::Deny);
    let known = Some(Answer::Allow(Grant::default()));
    let asker = OwnedPrincipal {
        client: ClientId::new("c"),
        username: None,
        is_user: false,
        peer: "192.0.2.1:5000".parse().expect("valid"),
        listener: "tcp:default".into(),
        zone: "".into(),
        grant: None,
    };
    for (on_timeout, topic, answer, expected) in [
        (OnTimeout::Deny, "x", known, allow),
        (OnTimeout::Deny, "x", Some(Answer::Deny), deny),
        (OnTimeout::Deny, "x", Some(Answer::Ignore), deny),
        (OnTimeout::Deny, "x", None, deny),
        (OnTimeout::Deny, "behind", Some(Answer::Ignore), allow),
        (OnTimeout::Deny, "behind", Some(Answer::Deny), deny),
        (OnTimeout::Deny, "behind", None, deny),
        (OnTimeout::Ignore, "behind", None, allow),
        (OnTimeout::Ignore, "x", None, deny),
    ] {
        let policy = with_backend(on_timeout, false);
        let acl_request = AclRequest::Publish {
            topic: topic.into(),
            qos: Qos::AtMostOnce,
            retain: false,
        };
        let on_shard = policy.permit(&asker.who(), &acl_request.intent());
        assert_eq!(on_shard, Permission::Undecided);
        let mut progress = Progress::default();
        let right = policy.go_on(&asker, &acl_request, &mut progress);
        let AuthzStep::Ask(BackendId(1), Request::Http(request)) = right else {
            panic!("the backend has to be asked");
        };
        assert_eq!(request.url, format!("http://h/{topic}"));
        progress.hear(answer.clone());
        let right = policy.go_on(&asker, &acl_request, &mut progress);
        let is_expected = matches!(right, AuthzStep::Known(found) if found == expected);
        assert!(is_expected, "{on_timeout:?} {topic} {answer:?}: {right:?}");
    }
    let policy = with_backend(OnTimeout::Deny, true);
    for (topic, expected) in [("first", allow), ("never", Permission::Disconnect)] {
        assert_eq!(
            policy.permit(&asker.who(), &publish(topic)),
            expected,
            "before it"
        );
    }
    let mut progress = Progress::default();
    let acl_request = AclRequest::Subscribe {
        filter: "#".into(),
        qos: Qos::AtMostOnce,
    };
    policy.go_on(&asker, &acl_request, &mut progress);
    progress.hear(None);
    let right = policy.go_on(&asker, &acl_request, &mut progress);
    assert!(matches!(right, AuthzStep::Known(Permission::Disconnect)));
    // Whoever wants to be asked about elsewhere is not.
    let acl_request = AclRequest::Subscribe {
        filter: "..".into(),
        qos: Qos::AtMostOnce,
    };
    let right = policy.go_on(&asker, &acl_request, &mut Progress::default());
    assert!(matches!(right, AuthzStep::Known(Permission::Disconnect)));
}
