//! What rules mean, against definitions that take their time.

use std::sync::Arc;

use broker_access::{AclRule, Actions, Condition, Effect, Names, Pattern, RuleSet};
use proptest::prelude::*;
use shard_engine::{AclAction, Certificate, Grant, Principal};
use wire_message::{FilterRef, Qos, TopicRef};

fn rule(effect: Effect, who: Vec<Condition>, actions: Actions, topics: Vec<Pattern>) -> AclRule {
    AclRule {
        effect,
        who,
        actions,
        topics,
        origin: None,
    }
}

fn who<'a>(client: &'a str, username: Option<&'a str>) -> Principal<'a> {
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

/// Every topic of up to four levels of these names; one is hidden from wildcards, and one no rule names.
fn universe() -> Vec<String> {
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

/// Names as clients may choose them, to mean more than themselves too.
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

fn some_rule() -> impl Strategy<Value = AclRule> {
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
        .prop_map(|(effect, who, actions, topics)| rule(effect, who, actions, topics))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    /// An allowing rule fits a subscription that can receive nothing else; a denying rule one that can
    /// receive anything of it.
    #[test]
    fn subscriptions_stand_for_the_topics_they_match(wanted in filter(), ruled in filter()) {
        let (f, p) = (FilterRef::new(&wanted).expect("valid"), FilterRef::new(&ruled).expect("valid"));
        let topics = universe();
        let topics: Vec<_> = topics.iter().map(|text| TopicRef::new(text).expect("valid")).collect();
        let received = || topics.iter().filter(|topic| f.matches(**topic));
        let whole = received().all(|topic| p.matches(*topic));
        let part = received().any(|topic| p.matches(*topic));
        let intent = AclAction::Subscribe { filter: &wanted, qos: Qos::AtMostOnce };
        for (effect, expected) in [(Effect::Allow, whole), (Effect::Deny, part)] {
            let topic = Pattern::parse(&ruled).expect("valid");
            let rule = rule(effect, Vec::new(), Actions::ALL, vec![topic]);
            prop_assert_eq!(rule.fits(&who("c", None), &intent), expected, "{:?}", effect);
        }
    }

    /// The index finds the rule that trying each in turn would find.
    #[test]
    fn the_first_rule_that_fits_decides(
        rules in prop::collection::vec(some_rule(), 0..12),
        client in name(),
        username in prop::option::of(name()),
        is_user in any::<bool>(),
        attribute in name(),
        certificate in prop::option::of(name()),
        zone in name(),
        topic in prop::sample::select(universe()),
        wanted in filter(),
        qos in 0..3_u8,
        retain in any::<bool>(),
    ) {
        let mut grant = Grant::default();
        // There is none without a text.
        grant.attributes.set("t", attribute);
        grant.certificate = certificate.map(|name| {
            let (common_name, subject) = (name.into(), name.into());
            Arc::new(Certificate { common_name, subject, ..Certificate::default() })
        });
        let who = Principal { is_user, zone, grant: Some(&grant), ..who(client, username) };
        let qos = Qos::from_bits(qos).expect("valid");
        let intents = [
            AclAction::Publish { topic: &topic, qos, retain },
            AclAction::Subscribe { filter: &topic, qos },
            AclAction::Subscribe { filter: &wanted, qos },
        ];
        let set = RuleSet::new(rules.clone());
        for intent in intents {
            let naive = rules.iter().position(|rule| rule.fits(&who, &intent));
            let found = set.decide(&who, &intent).map(|(place, _)| place);
            prop_assert_eq!(found, naive, "{:?} {:?}", who, intent);
        }
    }
}

/// What a client may publish to by a rule that names something of it, if anything.
#[test]
fn topics_name_what_is_known_of_a_client() {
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
    for (place, zone, grant, value) in [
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
        let who = Principal {
            zone,
            grant,
            ..who("c", None)
        };
        let rules = |effect: &str| {
            let text =
                format!("{effect} all publish up/${{{place}}}/x\nallow all publish up/other/x");
            RuleSet::new(broker_access::parse_rules(&text).expect("valid"))
        };
        let said = |effect, name: &str| {
            let topic = &format!("up/{name}/x");
            let (qos, retain) = (Qos::AtMostOnce, false);
            let intent = AclAction::Publish { topic, qos, retain };
            rules(effect).decide(&who, &intent)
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
            assert_eq!(said("allow", name), expected, "{place} of {who:?}: {name}");
        }
        // Who has no such name, or one that would mean more than itself, is met by what denies.
        let expected = if value.is_some() {
            (1, Effect::Allow)
        } else {
            (0, Effect::Deny)
        };
        assert_eq!(said("deny", "other"), Some(expected), "{place} of {who:?}");
    }
}

/// Deciding allocates nothing, whatever is asked.
#[test]
fn a_decision_allocates_nothing() {
    let text = "deny user ~eve.* publish #\nallow all publish a/${peerhost}\nallow client c from 10.0.0.0/8 publish a/${clientid}/#\n\
                allow all subscribe a/+/c, eq #\ndeny all";
    let rules = RuleSet::new(broker_access::parse_rules(text).expect("valid"));
    let qos = Qos::AtLeastOnce;
    let retain = true;
    let publish = |topic| AclAction::Publish { topic, qos, retain };
    let subscribe = |filter| AclAction::Subscribe { filter, qos };
    let intents = [
        (publish("a/c/x"), Effect::Allow),
        (publish("a/d/x"), Effect::Deny),
        (subscribe("a/b/c"), Effect::Allow),
        (subscribe("a/+/c"), Effect::Allow),
        (subscribe("a/#"), Effect::Deny),
    ];
    let who = who("c", Some("bob"));
    // An expression makes its scratch memory when it is used first.
    _ = rules.decide(&who, &intents[0].0);
    for (intent, expected) in intents {
        let mut decided = None;
        let allocated = allocation_counter::measure(|| decided = rules.decide(&who, &intent));
        assert_eq!(allocated.count_total, 0, "{intent:?}");
        assert_eq!(
            decided.map(|(_, effect)| effect),
            Some(expected),
            "{intent:?}"
        );
    }
}
