//! Tests of the ACL rule store: persistence, validation and dry runs.

use broker_access::{Actions, DynamicRule, Effect, Pattern};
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
    let listed = rules.for_each(|scope, name, list| {
        lines.extend(list.iter().map(|rule| rule.line(scope, name)));
        Ok(())
    });
    listed.expect("readable");
    lines
}

/// Makes a change on a broker without sessions.
fn apply(store: &RuleStore, change: RulesChange) -> Result<Option<RulesDifference>, RulesError> {
    store.change(change, &|| store.set_applied(store.dynamic_acl().version()))
}

fn dry_run(store: &RuleStore, change: RulesChange) -> Result<RulesDifference, RulesError> {
    let RulesChange::Set(lists, on_existing) = change else {
        unreachable!("the tests pass lists")
    };
    let mut texts = RuleTexts::default();
    for (scope, name, rules) in lists {
        texts.push(scope, &name, &rules)?;
    }
    store.dry_run(texts, on_existing)
}

/// Gives each client a rule that weighs as much as a thousand typical ones.
fn heavy(clients: core::ops::Range<usize>, on_existing: OnExisting) -> RulesChange {
    let (mut texts, topic) = (
        RuleTexts::default(),
        Pattern::Exactly("/".repeat(6055).into()),
    );
    let rules = [DynamicRule { topic, ..rule("a") }];
    assert_eq!(rules[0].weight(), 1000);
    for name in clients.map(|number| format!("{number:03}")) {
        texts.push(RuleScope::Client, &name, &rules).expect("short");
    }
    RulesChange::Import(texts, on_existing)
}

#[test]
fn an_import_is_validated_whole_and_has_no_limit_in_total() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let rules = RuleStore::open(folder.path()).expect("a new store opens");
    apply(&rules, heavy(99..100, OnExisting::Refuse)).expect("written");
    assert!(matches!(
        apply(&rules, heavy(0..100, OnExisting::Refuse)),
        Err(RulesError::Exists(_))
    ));
    assert_eq!(lines(&rules).len(), 1);
    apply(&rules, heavy(0..500, OnExisting::Replace)).expect("written");
    let more = set(RuleScope::User, &[("u", &["a"])], OnExisting::Refuse);
    apply(&rules, more).expect("there is no limit");
    assert!(rules.dynamic_acl().weight() < 32_000);
    assert_eq!(rules.dynamic_acl().count(RuleScope::Client), 500);
    apply(&rules, RulesChange::Clear).expect("written");
    assert!(lines(&rules).is_empty() && !rules.dynamic_acl().has_stored_rules());
}

#[test]
fn a_copy_is_shared_and_never_ahead_of_the_shards() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let rules = RuleStore::open(folder.path()).expect("a new store opens");
    let change = |topic| set(RuleScope::User, &[("u", &[topic])], OnExisting::Replace);
    let load = |client| {
        let copy = rules.load(client, Some("u")).expect("readable").rules?;
        copy.downcast_ref::<ClientRules>()?.user.clone()
    };
    apply(&rules, change("applied")).expect("written");
    let without_shards = |change| RuleStore::change(&rules, change, &|| {}).expect("written");
    without_shards(change("pending"));
    without_shards(heavy(0..50, OnExisting::Refuse));
    let [one, other] = ["c", "d"].map(|client| load(client).expect("the user has rules"));
    assert!(Arc::ptr_eq(&one, &other));
    assert_eq!(one[..], [rule("applied")]);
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
        assert!(apply(&rules, change).expect("written").is_some());
    }
    let again = RulesChange::Remove(RuleScope::Client, "c,2".into());
    assert!(apply(&rules, again).expect("nothing to write").is_none());
    let refused = apply(
        &rules,
        set(
            RuleScope::User,
            &[("new", &["a"]), ("bob", &["a"])],
            OnExisting::Refuse,
        ),
    );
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
        .names(RuleScope::User, "", Some("alice"), 1)
        .expect("readable");
    assert_eq!((rest.len(), &*rest[0]), (1, "bob"));
    let cleared = apply(&rules, RulesChange::Clear).expect("written");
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
    assert!(matches!(apply(&rules, change), Err(RulesError::Io(_))));
    assert_eq!(lines(&rules), [""; 0]);
    let entry = (&b"ualice"[..], Some(&b"nonsense"[..]));
    let map = rules.map().expect("it has a directory");
    map.change([entry], &mut |_| FORMAT.to_vec())
        .expect("written");
    drop(rules);
    let rules = RuleStore::open(folder.path()).expect("only one user is affected");
    let error = rules.load("c", Some("alice")).expect_err("damaged");
    assert!(
        error.to_string().ends_with("`alice` are damaged"),
        "{error}"
    );
    assert!(rules.load("c", Some("bob")).is_ok());
    apply(&rules, RulesChange::Remove(RuleScope::User, "alice".into())).expect("written");
    assert!(rules.load("c", Some("alice")).is_ok());
    drop(rules);
    for (key, text, message) in [
        ("x", "nonsense", "are damaged"),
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
        assert_eq!(dry_run(&rules, change.clone()).expect("possible"), expected);
        assert_eq!(lines(&rules), before);
        assert_eq!(apply(&rules, change).expect("written"), Some(expected));
    }
    let many = lists(&[(client, &["x"; 99])], OnExisting::Extend);
    for problem in [
        dry_run(&rules, many.clone()).err(),
        apply(&rules, many).err(),
    ] {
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
    assert!(matches!(apply(&rules, change), Err(RulesError::Io(_))));
    assert!(
        rules
            .names(RuleScope::User, "", None, 1)
            .is_ok_and(|none| none.is_empty())
    );
}

#[test]
fn only_the_rules_of_a_client_id_leave_other_clients_unaffected() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let rules = RuleStore::open(folder.path()).expect("a new store opens");
    for (scope, name) in [
        (RuleScope::All, ""),
        (RuleScope::User, "n"),
        (RuleScope::Client, "n"),
    ] {
        let added = set(scope, &[(name, &["a"])], OnExisting::Refuse);
        for change in [added, RulesChange::Remove(scope, name.into())] {
            apply(&rules, change).expect("written");
            let (_, affected) = rules.take_changes();
            assert_eq!(affected.has_others, scope != RuleScope::Client);
            assert!(affected.has_others || affected.names[0].as_str() == name);
        }
    }
}
