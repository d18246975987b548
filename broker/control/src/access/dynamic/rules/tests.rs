//! Tests of the ACL rule store: persistence, validation and dry runs.

use broker_access::{Actions, Effect, Pattern};
use store_rocks::KvTable;

use super::*;

fn rule(topic: &str) -> DynamicRule {
    DynamicRule {
        effect: Effect::Allow,
        conditions: Box::default(),
        actions: Actions::ALL,
        topic: Pattern::parse(topic).expect("valid"),
    }
}

fn set(scope: RuleScope, lists: &[(&str, &[&str])], on_existing: OnExisting) -> RulesChange {
    let lists = lists.iter().map(|(name, topics)| {
        let rules = topics.iter().map(|topic| rule(topic));
        (scope, (*name).into(), rules.collect())
    });
    RulesChange::Set(lists.collect(), on_existing)
}

/// All rules as lines.
fn lines(rules: &RuleStore) -> Vec<String> {
    let mut lines = Vec::new();
    for scope in [RuleScope::Client, RuleScope::User, RuleScope::All] {
        let lists = match scope {
            RuleScope::All => vec![(
                Box::default(),
                rules.dynamic_acl().rules(scope, "").to_vec(),
            )],
            RuleScope::Client | RuleScope::User => rules.list(scope, None, 100).expect("readable"),
        };
        for (name, list) in lists {
            assert_eq!(
                rules.dynamic_acl().rules(scope, &name),
                list,
                "as in memory"
            );
            lines.extend(list.iter().map(|rule| rule.line(scope, &name)));
        }
    }
    lines
}

#[test]
fn rules_survive_a_restart() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let rules = RuleStore::open(folder.path()).expect("a new store opens");
    for change in [
        set(
            RuleScope::User,
            &[("bob", &["a"]), ("alice", &["b/#", "qos"])],
            OnExisting::Refuse,
        ),
        set(
            RuleScope::User,
            &[("bob", &["c"]), ("bob", &["d"])],
            OnExisting::Extend,
        ),
        set(
            RuleScope::User,
            &[("alice", &["${username}/+"]), ("carol", &[])],
            OnExisting::Replace,
        ),
        set(
            RuleScope::Client,
            &[("c 1", &["a b"]), ("c,2", &["x"])],
            OnExisting::Refuse,
        ),
        set(RuleScope::All, &[("", &["all"])], OnExisting::Replace),
        RulesChange::Remove(RuleScope::Client, "c,2".into()),
    ] {
        assert!(rules.change(change).expect("written").is_some());
    }
    let again = RulesChange::Remove(RuleScope::Client, "c,2".into());
    assert!(rules.change(again).expect("nothing to write").is_none());
    let refused = rules.change(set(
        RuleScope::User,
        &[("new", &["a"]), ("bob", &["a"])],
        OnExisting::Refuse,
    ));
    assert!(matches!(refused, Err(RulesError::Exists(name)) if &*name == "bob"));
    let expected = [
        "allow client \"c 1\" publish,subscribe \"a b\"",
        "allow user alice publish,subscribe ${username}/+",
        "allow user bob publish,subscribe a",
        "allow user bob publish,subscribe c",
        "allow user bob publish,subscribe d",
        "allow all publish,subscribe all",
    ];
    assert_eq!(lines(&rules), expected);
    drop(rules);
    let rules = RuleStore::open(folder.path()).expect("the stored data is valid");
    assert_eq!(lines(&rules), expected);
    let rest = rules
        .list(RuleScope::User, Some("alice"), 1)
        .expect("readable");
    assert_eq!((rest.len(), &*rest[0].0), (1, "bob"));
    let cleared = rules.change(RulesChange::Clear).expect("written");
    assert_eq!(cleared.map(|it| (it.added, it.removed)), Some((0, 6)));
    drop(rules);
    let rules = RuleStore::open(folder.path()).expect("the stored data is valid");
    assert_eq!(lines(&rules), [""; 0]);
}

#[test]
fn unparsable_rules_are_neither_stored_nor_loaded() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let rules = RuleStore::open(folder.path()).expect("a new store opens");
    let change = set(
        RuleScope::User,
        &[("alice", &["a\nallow all"])],
        OnExisting::Replace,
    );
    assert!(matches!(rules.change(change), Err(RulesError::Io(_))));
    assert_eq!(lines(&rules), [""; 0]);
    drop(rules);
    for (key, text, message) in [
        ("ualice", "nonsense", "`alice` are damaged"),
        ("", "99", "has an unsupported format version"),
    ] {
        let table = KvTable::open(folder.path(), CACHE_BYTES).expect("not in use");
        let entry = (key.as_bytes(), Some(text.as_bytes()));
        table.change([entry]).expect("written");
        drop(table);
        let error = RuleStore::open(folder.path()).expect_err(text);
        assert!(error.to_string().ends_with(message), "{error}");
    }
}

#[test]
fn a_dry_run_reports_the_same_difference_as_the_change() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let rules = RuleStore::open(folder.path()).expect("a new store opens");
    let lists = |lists: &[(RuleScope, &[&str])], on_existing| {
        let lists = lists.iter().map(|(scope, topics)| {
            let rules = topics.iter().map(|topic| rule(topic));
            (*scope, "a".into(), rules.collect())
        });
        RulesChange::Set(lists.collect(), on_existing)
    };
    let (client, user) = (RuleScope::Client, RuleScope::User);
    for (change, added, removed) in [
        (
            lists(
                &[(client, &["1", "2"]), (user, &["1", "2", "3", "4"])],
                OnExisting::Refuse,
            ),
            6,
            0,
        ),
        (lists(&[(client, &["1", "2"])], OnExisting::Replace), 0, 0),
        (
            lists(
                &[(client, &["2"]), (user, &["0", "1", "3", "5", "4"])],
                OnExisting::Replace,
            ),
            2,
            2,
        ),
        // Moving a rule to the front can change decisions.
        (
            lists(&[(user, &["4", "0", "1", "3", "5"])], OnExisting::Replace),
            1,
            1,
        ),
        (lists(&[(client, &["2", "3"])], OnExisting::Extend), 2, 0),
        (lists(&[(user, &[])], OnExisting::Replace), 0, 5),
    ] {
        let before = lines(&rules);
        let expected = RulesDifference { added, removed };
        assert_eq!(rules.dry_run(change.clone()).expect("possible"), expected);
        assert_eq!(lines(&rules), before);
        assert_eq!(rules.change(change).expect("written"), Some(expected));
    }
    let many = lists(&[(client, &["x"; 99])], OnExisting::Extend);
    for problem in [rules.dry_run(many.clone()).err(), rules.change(many).err()] {
        let message = problem.map(|problem| problem.to_string());
        assert_eq!(
            message.as_deref(),
            Some("the client `a` would have more than 100 rules")
        );
    }
}

#[test]
fn without_a_folder_there_can_be_no_rules() {
    let rules = RuleStore::default();
    let change = set(RuleScope::All, &[("", &["a"])], OnExisting::Replace);
    assert!(matches!(rules.change(change), Err(RulesError::Io(_))));
    assert!(
        rules
            .list(RuleScope::User, None, 1)
            .is_ok_and(|none| none.is_empty())
    );
}
