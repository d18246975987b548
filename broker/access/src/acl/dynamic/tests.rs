//! Tests of the dynamic ACL's precedence, history and formatting.

use proptest::prelude::*;
use serde_json::json;
use shard_engine::{Access, AclRules as _, Grant, Permission};

use super::*;
use crate::acl::fixtures::{principal, publish};
use crate::acl::pattern::Pattern;
use crate::acl::record::condition;
use crate::acl::rule::{Actions, Effect};
use crate::acl::rule_set::RuleSet;
use crate::acl::syntax::parse_rules;
use crate::policy::{Policy, PolicySettings, Source};

/// Replaces the lists of the clients and users that `lines` name.
fn changed(acl: &DynamicAcl, lines: &str) -> DynamicAcl {
    let mut all = Vec::<RuleList>::new();
    for rule in parse_rules(lines).expect("valid") {
        for list in DynamicRule::of(&rule).expect("a valid dynamic rule") {
            let mut known = all.iter_mut();
            match known.find(|known| (known.0, &known.1) == (list.0, &list.1)) {
                Some(known) => known.2.extend(list.2),
                None => all.push(list),
            }
        }
    }
    let changes = all.into_iter().map(|(scope, name, rules)| {
        let before = acl.history(scope, &name).map(|it| Arc::clone(&it.current));
        ListChange {
            scope,
            name: name.into(),
            before: Some(before.unwrap_or_default()),
            after: Arc::new(rules.into()),
        }
    });
    acl.changed(&changes.collect::<Vec<_>>())
}

fn test_client<'a>(client: &'a str, username: Option<&'a str>, is_user: bool) -> Principal<'a> {
    Principal {
        client,
        ..principal(username, is_user)
    }
}

#[test]
fn scopes_are_evaluated_as_client_then_user_then_all() {
    let lines = "allow client c publish a\ndeny user u publish a,b\nallow all publish a,b,${clientid}/x\ndeny client c publish a";
    let acl = changed(&DynamicAcl::default(), lines);
    let (allow, deny) = (Some(Effect::Allow), Some(Effect::Deny));
    for (principal, topic, expected) in [
        (test_client("c", Some("u"), true), "a", allow),
        (test_client("c", Some("u"), true), "b", deny),
        (test_client("d", Some("u"), true), "a", deny),
        (test_client("d", Some("u"), false), "a", allow),
        (test_client("d", None, false), "d/x", allow),
        (test_client("u", Some("c"), true), "b", allow),
        (test_client("", Some(""), true), "b", allow),
        (test_client("d", None, false), "c/x", None),
    ] {
        let mut decided = None;
        let action = publish(topic);
        let allocated = allocation_counter::measure(|| decided = acl.decide(&principal, &action));
        assert_eq!(
            decided.map(|(_, rule)| rule.effect),
            expected,
            "{principal:?} {topic}"
        );
        assert_eq!(allocated.count_total, 0);
    }
    assert_eq!(
        [RuleScope::Client, RuleScope::User, RuleScope::All].map(|scope| acl.count(scope)),
        [1; 3]
    );
}

#[test]
fn expressions_count_for_the_memory_that_they_take() {
    let record =
        json!({"permission": "allow", "action": "all", "topic": "a", "clientid_re": "[a-z]{8}"});
    let rule = DynamicRule::of_record(&record).expect("valid");
    assert!((2..=50).contains(&rule.weight()));
}

#[test]
fn a_copy_takes_over_when_its_change_is_trimmed() {
    let first = changed(&DynamicAcl::default(), "allow user u publish a");
    let grant = Grant {
        stored_rules: first.updated(&test_client("c", Some("u"), false)),
        ..Grant::default()
    };
    let client = |is_user| Principal {
        grant: Some(&grant),
        ..test_client("c", Some("u"), is_user)
    };
    let effect = |acl: &DynamicAcl, is_user| {
        acl.decide(&client(is_user), &publish("a"))
            .map(|it| it.1.effect)
    };
    let trimmed = first.trimmed(1);
    assert_eq!((trimmed.weight(), trimmed.count(RuleScope::User)), (0, 1));
    assert_eq!(effect(&trimmed, true), Some(Effect::Allow));
    assert_eq!(effect(&trimmed, false), None, "the name is not verified");
    assert_eq!(effect(&trimmed.cleared(), true), None);
    assert!(first.updated(&client(true)).is_none() && trimmed.updated(&client(true)).is_none());
    assert!(!trimmed.is_unchanged_since(0, &client(true), &publish("b")));

    let second = changed(&first, "deny user u publish a").trimmed(1);
    assert_eq!(effect(&second, true), Some(Effect::Deny));
    assert!(second.updated(&client(true)).is_some());
    assert!(!second.is_unchanged_since(1, &client(true), &publish("a")));
}

/// A cached backend decision stays valid while the local sources give the same result.
#[test]
fn an_update_invalidates_only_affected_decisions() {
    let settings = PolicySettings {
        sources: vec![
            Source::Rules(RuleSet::new(
                parse_rules("allow all publish first").expect("valid"),
            )),
            Source::Dynamic,
        ],
        no_match: Effect::Deny,
        ..PolicySettings::default()
    };
    let policy = Policy::new(settings);
    let first = changed(&DynamicAcl::default(), "allow client c publish a");
    let second = changed(&first, "deny client c publish b");
    let third = changed(&second, "allow client c publish a\nallow all publish d");
    let policies = [first, second, third].map(|acl| policy.with_dynamic_acl(acl));
    let versions = policies.each_ref().map(Access::acl_version);
    assert!(policy.acl_version() < versions[0] && versions.is_sorted());
    let [c, other] = ["c", "x"].map(|client| test_client(client, None, false));
    for (at, since, principal, topic, expected) in [
        (1, 0, c, "a", false),
        (1, 0, c, "b", false),
        (1, 0, c, "d", true),
        (1, 0, other, "b", true),
        // The change was reverted, but the client may have acted on it.
        (2, 0, c, "a", false),
        (2, 1, c, "a", false),
        (2, 1, other, "d", false),
        (2, 2, other, "d", true),
    ] {
        let is_valid = policies[at].is_still_valid(versions[since], &principal, &publish(topic));
        assert_eq!(
            is_valid, expected,
            "{since} to {at}: {} {topic}",
            principal.client
        );
    }
    assert!(
        !policies[0].is_still_valid(versions[1], &c, &publish("x")),
        "a future version is not valid"
    );
    let allowed = |policy: &Policy, topic| policy.permit(&c, &publish(topic)) == Permission::Allow;
    assert!(allowed(&policies[0], "first") && allowed(&policies[0], "a") && !allowed(&policy, "a"));
}

#[test]
fn rules_that_need_an_acl_file_are_rejected() {
    for (line, expected) in [
        (
            "allow user a,~b publish a",
            "both names and regular expressions",
        ),
        ("allow user a client b publish a", "both names and"),
        ("allow from ::1 from ::2 publish a", "need an ACL file"),
        ("allow listener tcp:default publish a", "both names and"),
        ("allow attribute role ~a publish a", "attributes"),
        ("allow anonymous publish a", "anonymous"),
        ("allow user a publish", "has no topic"),
    ] {
        let rules = parse_rules(line).expect("valid");
        let problem = DynamicRule::of(&rules[0]).expect_err(line);
        assert!(problem.contains(expected), "{line}: {problem}");
    }
}

proptest! {
    #[test]
    fn a_rule_round_trips_through_file_syntax(
        name in "[a-z~\"\\\\, #+/]{1,8}", topic in "(eq |qos|~|\"|\\\\|,| |#|/|a|\\$\\{clientid\\}){1,6}",
        (publish, qos, retain, allow) in (any::<bool>(), 1..8_u8, any::<Option<bool>>(), any::<bool>()), scope in 0..3_usize,
        conditions in prop::sample::subsequence(vec![
            ("clientid_re", r#"a "\\d+", b"#), ("username_re", "x|~y"), ("ipaddr", "10.0.0.0/8,::1/128"), ("zone_re", ".*"), ("listener_re", "tcp:.*"),
        ], 0..=5),
    ) {
        let topic = Pattern::parse(&topic).unwrap_or_else(|_| Pattern::Exactly(topic.as_str().into()));
        let rule = DynamicRule {
            effect: if allow { Effect::Allow } else { Effect::Deny },
            conditions: conditions.into_iter().map(|(name, text)| condition(name, &text.into()).expect("valid")).collect(),
            actions: Actions { publish, subscribe: !publish, qos, retain: retain.filter(|_| publish) },
            topic,
        };
        let scope = [RuleScope::Client, RuleScope::User, RuleScope::All][scope];
        let name = if scope == RuleScope::All { "" } else { &name };
        let line = rule.line(scope, name);
        let read = parse_rules(&line).expect(&line);
        let lists = DynamicRule::of(&read[0]).expect(&line);
        prop_assert_eq!(lists, vec![(scope, name.into(), vec![rule])], "{}", line);
    }
}
