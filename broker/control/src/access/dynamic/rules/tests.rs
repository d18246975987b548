//! What is kept of rules, and what becomes of them.

use broker_access::{Actions, Effect, Pattern};
use store_rocks::Book;

use super::*;

fn rule(topic: &str) -> DynamicRule {
    DynamicRule {
        effect: Effect::Allow,
        who: Box::default(),
        actions: Actions::ALL,
        topic: Pattern::parse(topic).expect("valid"),
    }
}

fn set(scope: RuleScope, lists: &[(&str, &[&str])], known: OnExisting) -> RulesChange {
    let lists = lists.iter().map(|(name, topics)| {
        let rules = topics.iter().map(|topic| rule(topic));
        (scope, (*name).into(), rules.collect())
    });
    RulesChange::Set(lists.collect(), known)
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
fn rules_are_there_again_after_a_start() {
    let folder = tempfile::tempdir().expect("there is a place");
    let rules = RuleStore::open(folder.path()).expect("a new one");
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
    assert!(matches!(refused, Err(RulesError::Known(name)) if &*name == "bob"));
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
    let rules = RuleStore::open(folder.path()).expect("as it was written");
    assert_eq!(lines(&rules), expected);
    let rest = rules
        .list(RuleScope::User, Some("alice"), 1)
        .expect("readable");
    assert_eq!((rest.len(), &*rest[0].0), (1, "bob"));
    let cleared = rules.change(RulesChange::Clear).expect("written");
    assert_eq!(cleared.map(|it| (it.added, it.removed)), Some((0, 6)));
    drop(rules);
    let rules = RuleStore::open(folder.path()).expect("as it was written");
    assert_eq!(lines(&rules), [""; 0]);
}

#[test]
fn what_could_not_be_read_again_is_refused() {
    let folder = tempfile::tempdir().expect("there is a place");
    let rules = RuleStore::open(folder.path()).expect("a new one");
    let change = set(
        RuleScope::User,
        &[("alice", &["a\nallow all"])],
        OnExisting::Replace,
    );
    assert!(matches!(rules.change(change), Err(RulesError::Io(_))));
    assert_eq!(lines(&rules), [""; 0]);
    drop(rules);
    for (key, text, told) in [
        ("ualice", "nonsense", "`alice` are damaged"),
        ("", "99", "has an unsupported format version"),
    ] {
        let table = Book::open(folder.path(), CACHE_BYTES).expect("free");
        let entry = (key.as_bytes(), Some(text.as_bytes()));
        table.change([entry]).expect("written");
        drop(table);
        let error = RuleStore::open(folder.path()).expect_err(text);
        assert!(error.to_string().ends_with(told), "{error}");
    }
}

#[test]
fn it_is_told_how_many_rules_a_change_is_about_before_and_after() {
    let folder = tempfile::tempdir().expect("there is a place");
    let rules = RuleStore::open(folder.path()).expect("a new one");
    let lists = |lists: &[(RuleScope, &[&str])], known| {
        let lists = lists.iter().map(|(scope, topics)| {
            let rules = topics.iter().map(|topic| rule(topic));
            (*scope, "a".into(), rules.collect())
        });
        RulesChange::Set(lists.collect(), known)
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
        // One that goes to the front may decide from then on.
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
        assert_eq!(rules.try_out(change.clone()).expect("possible"), expected);
        assert_eq!(lines(&rules), before);
        assert_eq!(rules.change(change).expect("written"), Some(expected));
    }
    let many = lists(&[(client, &["x"; 99])], OnExisting::Extend);
    for problem in [rules.try_out(many.clone()).err(), rules.change(many).err()] {
        let told = problem.map(|problem| problem.to_string());
        assert_eq!(
            told.as_deref(),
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
