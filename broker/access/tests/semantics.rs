//! Checks rule semantics against brute-force reference implementations.

use std::sync::Arc;

use broker_access::{AclRule, Actions, Condition, Effect, Names, Pattern, RuleSet};
use proptest::prelude::*;
use shard_engine::{AclAction, Certificate, Grant, Principal};
use wire_message::{FilterRef, Qos, TopicRef};

fn rule(
    effect: Effect,
    conditions: Vec<Condition>,
    actions: Actions,
    topics: Vec<Pattern>,
) -> AclRule {
    AclRule {
        effect,
        conditions,
        actions,
        topics,
        origin: None,
    }
}

fn test_client<'a>(client: &'a str, username: Option<&'a str>) -> Principal<'a> {
    Principal {
        client,
        username,
        is_user: true,
        address: [10, 0, 0, 1].into(),
        listener: "tcp:default",
        zone: "",
        grant: None,
    }
}

/// Every topic of up to four levels. One level name starts with `$`, and one occurs in no rule.
fn all_topics() -> Vec<String> {
    let names = ["a", "b", "other", "$s"];
    let mut topics: Vec<String> = names.map(str::to_owned).to_vec();
    let mut last = topics.clone();
    for _ in 0..3 {
        let longer = last
            .iter()
            .flat_map(|topic| names.map(|name| format!("{topic}/{name}")));
        last = longer.collect();
        topics.extend(last.iter().cloned());
    }
    topics
}

fn filter() -> impl Strategy<Value = String> {
    let level = prop::sample::select(vec!["a", "b", "$s", "+", "+"]);
    let levels = prop::collection::vec(level, 0..3);
    (levels, any::<bool>()).prop_map(|(mut levels, rest)| {
        if rest || levels.is_empty() {
            levels.push("#");
        }
        levels.join("/")
    })
}

/// Client-chosen names, including injection attempts.
fn name() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec!["a", "b", "+", "#", "a/b", "", "$s", "${username}"])
}

fn pattern() -> impl Strategy<Value = Pattern> {
    let levels = vec![
        "a",
        "b",
        "$s",
        "+",
        "${clientid}",
        "${username}",
        "a${clientid}",
        "${client_attrs.t}",
        "${cert_common_name}",
        "${zone}",
        "${peerhost}",
    ];
    let levels = prop::collection::vec(prop::sample::select(levels), 1..4);
    let filter = (levels, any::<bool>()).prop_map(|(mut levels, rest)| {
        if rest {
            levels.push("#");
        }
        Pattern::parse(&levels.join("/")).expect("valid")
    });
    let exactly = prop::sample::select(vec!["a", "a/b", "#", "a/#", "+/b"]);
    prop_oneof![8 => filter, 1 => exactly.prop_map(|text| Pattern::Exactly(text.into()))]
}

fn names() -> impl Strategy<Value = Names> {
    let exact = prop::collection::vec(name(), 1..3);
    (exact, prop::option::of(Just("a|b.*"))).prop_map(|(exact, pattern)| {
        let mut names = Names::default();
        for name in exact {
            names.push(name);
        }
        if let Some(pattern) = pattern {
            names.push_pattern(pattern).expect("valid");
        }
        names
    })
}

fn condition() -> impl Strategy<Value = Condition> {
    let network = prop::sample::select(vec!["10.0.0.0/8", "10.0.0.2/32"]);
    prop_oneof![
        names().prop_map(Condition::User),
        names().prop_map(Condition::Client),
        names().prop_map(Condition::Zone),
        names().prop_map(|texts| Condition::Attribute("t".into(), texts)),
        network.prop_map(|text| Condition::Address(vec![text.parse().expect("valid")])),
        Just(Condition::Anonymous),
    ]
}

fn any_rule() -> impl Strategy<Value = AclRule> {
    let effect = prop::sample::select(vec![Effect::Allow, Effect::Deny]);
    let actions = (1..4_u8, 1..8_u8, prop::option::of(any::<bool>()));
    let actions = actions.prop_map(|(which, qos, retain)| Actions {
        publish: which & 1 != 0,
        subscribe: which & 2 != 0,
        qos,
        retain,
    });
    let conditions = prop::collection::vec(condition(), 0..3);
    let topics = prop::collection::vec(pattern(), 0..3);
    (effect, conditions, actions, topics)
        .prop_map(|(effect, conditions, actions, topics)| rule(effect, conditions, actions, topics))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn allow_rules_match_subsets_and_deny_rules_overlaps(requested in filter(), rule_filter in filter()) {
        let (f, p) = (FilterRef::new(&requested).expect("valid"), FilterRef::new(&rule_filter).expect("valid"));
        let topics = all_topics();
        let topics: Vec<_> = topics.iter().map(|text| TopicRef::new(text).expect("valid")).collect();
        let received = || topics.iter().filter(|topic| f.matches(**topic));
        let whole = received().all(|topic| p.matches(*topic));
        let part = received().any(|topic| p.matches(*topic));
        let action = AclAction::Subscribe { filter: &requested, qos: Qos::AtMostOnce };
        for (effect, expected) in [(Effect::Allow, whole), (Effect::Deny, part)] {
            let topic = Pattern::parse(&rule_filter).expect("valid");
            let rule = rule(effect, Vec::new(), Actions::ALL, vec![topic]);
            prop_assert_eq!(rule.matches(&test_client("c", None), &action), expected, "{:?}", effect);
        }
    }

    #[test]
    fn the_index_agrees_with_a_linear_scan(
        rules in prop::collection::vec(any_rule(), 0..12),
        client in name(),
        username in prop::option::of(name()),
        is_user in any::<bool>(),
        attribute in prop::collection::vec(name(), 1..4),
        certificate in prop::option::of(name()),
        zone in name(),
        topic in prop::sample::select(all_topics()),
        requested in filter(),
        qos in 0..3_u8,
        retain in any::<bool>(),
    ) {
        let mut grant = Grant::default();
        // An empty value leaves the attribute unset.
        grant.attributes.set_list("t", &attribute);
        grant.certificate = certificate.map(|name| {
            let (common_name, subject) = (name.into(), name.into());
            Arc::new(Certificate { common_name, subject, ..Certificate::default() })
        });
        let principal = Principal { is_user, zone, grant: Some(&grant), ..test_client(client, username) };
        let qos = Qos::from_bits(qos).expect("valid");
        let actions = [
            AclAction::Publish { topic: &topic, qos, retain },
            AclAction::Subscribe { filter: &topic, qos },
            AclAction::Subscribe { filter: &requested, qos },
        ];
        let set = RuleSet::new(rules.clone());
        for action in actions {
            let naive = rules.iter().position(|rule| rule.matches(&principal, &action));
            let found = set.decide(&principal, &action).map(|(index, _)| index);
            prop_assert_eq!(found, naive, "{:?} {:?}", principal, action);
        }
    }
}

#[test]
fn placeholders_match_only_safe_client_values() {
    let named = |common_name: &str| Grant {
        certificate: Some(Arc::new(Certificate {
            common_name: common_name.into(),
            subject: format!("CN={common_name},O=Example").into(),
            ..Certificate::default()
        })),
        ..Grant::default()
    };
    let grants = ["gw-7", "a+b", "#", "a/b", ""].map(named);
    let [gateway, plus, rest, slash, nameless] = grants.each_ref().map(Some);
    for (key, zone, grant, value) in [
        ("cert_common_name", "", gateway, Some("gw-7")),
        ("cert_common_name", "", plus, None),
        ("cert_common_name", "", rest, None),
        ("cert_common_name", "", slash, None),
        ("cert_common_name", "", nameless, None),
        ("cert_common_name", "", None, None),
        ("cert_subject", "", gateway, Some("CN=gw-7,O=Example")),
        ("cert_subject", "", slash, None),
        ("listener", "", None, Some("tcp:default")),
        ("peerhost", "", None, Some("10.0.0.1")),
        ("zone", "field", None, Some("field")),
        ("zone", "", None, None),
    ] {
        let principal = Principal {
            zone,
            grant,
            ..test_client("c", None)
        };
        let rules = |effect: &str| {
            let text =
                format!("{effect} all publish up/${{{key}}}/x\nallow all publish up/other/x");
            RuleSet::new(broker_access::parse_rules(&text).expect("valid"))
        };
        let decide = |effect, name: &str| {
            let topic = &format!("up/{name}/x");
            let (qos, retain) = (Qos::AtMostOnce, false);
            let action = AclAction::Publish { topic, qos, retain };
            rules(effect).decide(&principal, &action)
        };
        for name in [
            "gw-7",
            "a+b",
            "#",
            "a/b",
            "",
            "b",
            "field",
            "tcp:default",
            "10.0.0.1",
            "CN=gw-7,O=Example",
        ] {
            let expected = (value == Some(name)).then_some((0, Effect::Allow));
            assert_eq!(
                decide("allow", name),
                expected,
                "{key} of {principal:?}: {name}"
            );
        }
        // A deny rule matches if the value is missing or unsafe.
        let expected = if value.is_some() {
            (1, Effect::Allow)
        } else {
            (0, Effect::Deny)
        };
        assert_eq!(
            decide("deny", "other"),
            Some(expected),
            "{key} of {principal:?}"
        );
    }
}

#[test]
fn a_decision_allocates_nothing() {
    let text = "deny user ~eve.* publish #\nallow all publish a/${peerhost}\nallow client c from 10.0.0.0/8 publish a/${clientid}/#\n\
                allow all subscribe a/+/c, eq #\ndeny all";
    let rules = RuleSet::new(broker_access::parse_rules(text).expect("valid"));
    let qos = Qos::AtLeastOnce;
    let retain = true;
    let publish = |topic| AclAction::Publish { topic, qos, retain };
    let subscribe = |filter| AclAction::Subscribe { filter, qos };
    let actions = [
        (publish("a/c/x"), Effect::Allow),
        (publish("a/d/x"), Effect::Deny),
        (subscribe("a/b/c"), Effect::Allow),
        (subscribe("a/+/c"), Effect::Allow),
        (subscribe("a/#"), Effect::Deny),
    ];
    let principal = test_client("c", Some("bob"));
    // Warm up, so that one-time allocations are not counted.
    _ = rules.decide(&principal, &actions[0].0);
    for (action, expected) in actions {
        let mut decided = None;
        let allocated = allocation_counter::measure(|| decided = rules.decide(&principal, &action));
        assert_eq!(allocated.count_total, 0, "{action:?}");
        assert_eq!(
            decided.map(|(_, effect)| effect),
            Some(expected),
            "{action:?}"
        );
    }
}
