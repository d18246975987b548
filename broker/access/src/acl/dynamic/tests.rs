//! Tests of the dynamic ACL's precedence, limits, sharing and formatting.

use proptest::prelude::*;
use serde_json::json;
use shard_engine::{Access, AclRules as _, Permission};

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
    acl.changed(all).expect("within the limits")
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
    assert_eq!(acl.rules(RuleScope::Client, "c").len(), 2);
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
    let lists = |names: usize| {
        let rules = vec![rule.clone(); 100];
        (0..names).map(move |name| (RuleScope::User, name.to_string().into(), rules.clone()))
    };
    let acl = DynamicAcl::default();
    assert!(acl.changed(lists(100)).is_ok());
    assert_eq!(acl.changed(lists(4000)).err(), Some(DynamicAclError::Full));
}

#[test]
fn an_update_shares_unchanged_partitions() {
    let lines: Vec<_> = (0..1000)
        .map(|number| format!("allow client c{number} publish a"))
        .collect();
    let before = changed(&DynamicAcl::default(), &lines.join("\n"));
    let after = changed(&before, "deny client c7 publish a");
    let shared = |one: &DynamicAcl, other: &DynamicAcl| {
        let partitions = one.content.partitions.iter().zip(&other.content.partitions);
        partitions
            .filter(|(one, other)| Arc::ptr_eq(one, other))
            .count()
    };
    assert_eq!(shared(&before, &after), 255);
    let effect = |acl: &DynamicAcl| {
        acl.decide(&test_client("c7", None, false), &publish("a"))
            .map(|(_, rule)| rule.effect)
    };
    assert_eq!(
        (effect(&before), effect(&after)),
        (Some(Effect::Allow), Some(Effect::Deny))
    );
    let deleted = after
        .changed([(RuleScope::Client, "c7".into(), Vec::new())])
        .expect("within the limits");
    assert_eq!(
        (effect(&deleted), deleted.count(RuleScope::Client)),
        (None, 999)
    );
    assert_eq!(deleted.names().count(), 999);
}

#[test]
fn rules_have_bounds() {
    let rule = DynamicRule {
        effect: Effect::Allow,
        conditions: Box::default(),
        actions: Actions::ALL,
        topic: Pattern::Exactly("a".into()),
    };
    let lists = |names: usize, rules: usize| {
        let rules = vec![rule.clone(); rules];
        (0..names).map(move |name| (RuleScope::User, name.to_string().into(), rules.clone()))
    };
    let acl = DynamicAcl::default();
    assert_eq!(
        acl.changed(lists(1, 101)).err(),
        Some(DynamicAclError::ListFull("the user `0`".to_owned()))
    );
    let full = acl.changed(lists(5000, 100)).expect("within the limits");
    assert_eq!(
        full.changed(lists(1, 100))
            .map(|acl| acl.count(RuleScope::User))
            .ok(),
        Some(5000)
    );
    let more = (RuleScope::All, Box::default(), vec![rule.clone()]);
    assert_eq!(
        full.changed([more.clone()]).err(),
        Some(DynamicAclError::Full)
    );
    let long = DynamicRule {
        topic: Pattern::Exactly("a/".repeat(30_000).into()),
        ..rule.clone()
    };
    let lists_of = |count: usize| {
        let rules = vec![long.clone(); 10];
        (0..count).map(move |name| (RuleScope::Client, name.to_string().into(), rules.clone()))
    };
    assert!(acl.changed(lists_of(9)).is_ok());
    assert_eq!(acl.changed(lists_of(10)).err(), Some(DynamicAclError::Full));
    let less = full.changed(lists(1, 99)).expect("fewer than before");
    assert!(less.changed([more]).is_ok());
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
        // The change was reverted.
        (2, 0, c, "a", true),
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
