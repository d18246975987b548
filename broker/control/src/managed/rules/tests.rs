//! What is kept of rules, and what becomes of them.

use broker_access::{Actions, Effect, Pattern};
use store_rocks::Book;

use super::*;

fn rule(topic: &str) -> BookRule {
    BookRule {
        effect: Effect::Allow,
        who: Box::default(),
        actions: Actions::ALL,
        topic: Pattern::parse(topic).expect("valid"),
    }
}

fn set(whose: Whose, lists: &[(&str, &[&str])], known: Known) -> RulesChange {
    let lists = lists.iter().map(|(name, topics)| {
        let rules = topics.iter().map(|topic| rule(topic));
        (whose, (*name).into(), rules.collect())
    });
    RulesChange::Set(lists.collect(), known)
}

/// All rules as lines.
fn lines(rules: &ManagedRules) -> Vec<String> {
    let mut lines = Vec::new();
    for whose in [Whose::Client, Whose::User, Whose::All] {
        let lists = match whose {
            Whose::All => vec![(Box::default(), rules.rulebook().rules(whose, "").to_vec())],
            Whose::Client | Whose::User => rules.list(whose, None, 100).expect("readable"),
        };
        for (name, list) in lists {
            assert_eq!(rules.rulebook().rules(whose, &name), list, "as in memory");
            lines.extend(list.iter().map(|rule| rule.line(whose, &name)));
        }
    }
    lines
}

#[test]
fn rules_are_there_again_after_a_start() {
    let folder = tempfile::tempdir().expect("there is a place");
    let rules = ManagedRules::open(folder.path()).expect("a new one");
    for change in [
        set(
            Whose::User,
            &[("bob", &["a"]), ("alice", &["b/#", "qos"])],
            Known::Refuse,
        ),
        set(
            Whose::User,
            &[("bob", &["c"]), ("bob", &["d"])],
            Known::Extend,
        ),
        set(
            Whose::User,
            &[("alice", &["${username}/+"]), ("carol", &[])],
            Known::Replace,
        ),
        set(
            Whose::Client,
            &[("c 1", &["a b"]), ("c,2", &["x"])],
            Known::Refuse,
        ),
        set(Whose::All, &[("", &["all"])], Known::Replace),
        RulesChange::Remove(Whose::Client, "c,2".into()),
    ] {
        assert!(rules.change(change).expect("written").is_some());
    }
    let again = RulesChange::Remove(Whose::Client, "c,2".into());
    assert!(rules.change(again).expect("nothing to write").is_none());
    let refused = rules.change(set(
        Whose::User,
        &[("new", &["a"]), ("bob", &["a"])],
        Known::Refuse,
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
    let rules = ManagedRules::open(folder.path()).expect("as it was written");
    assert_eq!(lines(&rules), expected);
    let rest = rules.list(Whose::User, Some("alice"), 1).expect("readable");
    assert_eq!((rest.len(), &*rest[0].0), (1, "bob"));
    let cleared = rules.change(RulesChange::Clear).expect("written");
    assert_eq!(cleared.map(|it| (it.added, it.removed)), Some((0, 6)));
    drop(rules);
    let rules = ManagedRules::open(folder.path()).expect("as it was written");
    assert_eq!(lines(&rules), [""; 0]);
}

#[test]
fn what_could_not_be_read_again_is_refused() {
    let folder = tempfile::tempdir().expect("there is a place");
    let rules = ManagedRules::open(folder.path()).expect("a new one");
    let change = set(Whose::User, &[("alice", &["a\nallow all"])], Known::Replace);
    assert!(matches!(rules.change(change), Err(RulesError::Io(_))));
    assert_eq!(lines(&rules), [""; 0]);
    drop(rules);
    for (key, text, told) in [
        ("ualice", "nonsense", "`alice` are damaged"),
        ("", "99", "has an unsupported format version"),
    ] {
        let book = Book::open(folder.path(), CACHE_BYTES).expect("free");
        let entry = (key.as_bytes(), Some(text.as_bytes()));
        book.change([entry]).expect("written");
        drop(book);
        let error = ManagedRules::open(folder.path()).expect_err(text);
        assert!(error.to_string().ends_with(told), "{error}");
    }
}

#[test]
fn it_is_told_how_many_rules_a_change_is_about_before_and_after() {
    let folder = tempfile::tempdir().expect("there is a place");
    let rules = ManagedRules::open(folder.path()).expect("a new one");
    let lists = |lists: &[(Whose, &[&str])], known| {
        let lists = lists.iter().map(|(whose, topics)| {
            let rules = topics.iter().map(|topic| rule(topic));
            (*whose, "a".into(), rules.collect())
        });
        RulesChange::Set(lists.collect(), known)
    };
    let (client, user) = (Whose::Client, Whose::User);
    for (change, added, removed) in [
        (
            lists(
                &[(client, &["1", "2"]), (user, &["1", "2", "3", "4"])],
                Known::Refuse,
            ),
            6,
            0,
        ),
        (lists(&[(client, &["1", "2"])], Known::Replace), 0, 0),
        (
            lists(
                &[(client, &["2"]), (user, &["0", "1", "3", "5", "4"])],
                Known::Replace,
            ),
            2,
            2,
        ),
        // One that goes to the front may decide from then on.
        (
            lists(&[(user, &["4", "0", "1", "3", "5"])], Known::Replace),
            1,
            1,
        ),
        (lists(&[(client, &["2", "3"])], Known::Extend), 2, 0),
        (lists(&[(user, &[])], Known::Replace), 0, 5),
    ] {
        let before = lines(&rules);
        let expected = RulesDifference { added, removed };
        assert_eq!(rules.try_out(change.clone()).expect("possible"), expected);
        assert_eq!(lines(&rules), before);
        assert_eq!(rules.change(change).expect("written"), Some(expected));
    }
    let many = lists(&[(client, &["x"; 99])], Known::Extend);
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
    let rules = ManagedRules::default();
    let change = set(Whose::All, &[("", &["a"])], Known::Replace);
    assert!(matches!(rules.change(change), Err(RulesError::Io(_))));
    assert!(
        rules
            .list(Whose::User, None, 1)
            .is_ok_and(|none| none.is_empty())
    );
}
