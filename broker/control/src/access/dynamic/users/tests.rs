//! What is kept of users, and what becomes of them.

use store_rocks::Book;

use super::*;

fn set(name: &str, password: &str) -> UserChange {
    let user = User::new(&format!("$plain${password}")).expect("valid");
    UserChange::Set(name.into(), user)
}

fn remove(name: &str) -> UserChange {
    UserChange::Remove(name.into())
}

fn names(users: &UserStore) -> String {
    let all = users.list(None, 100).expect("readable");
    assert_eq!(all.len(), users.len());
    all.iter()
        .map(|(name, _)| &**name)
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn users_are_there_again_after_a_start() {
    let folder = tempfile::tempdir().expect("there is a place");
    let users = UserStore::open(folder.path()).expect("a new one");
    let all = ["bob", "alice", "-carol", "da:ve:"].map(|name| set(name, "x"));
    users.change(&all).expect("written");
    // Twice, and the last one counts.
    let again = [
        remove("bob"),
        set("alice", "y"),
        set("erin", "x"),
        remove("erin"),
    ];
    users.change(&again).expect("written");
    users.change(&[remove("nobody")]).expect("written");
    assert_eq!(names(&users), "-carol alice da:ve:");
    drop(users);
    let users = UserStore::open(folder.path()).expect("as it was written");
    assert_eq!(names(&users), "-carol alice da:ve:");
    let find = |name| users.find(name).expect("readable");
    assert!(find("alice").is_some_and(|user| user.password.is(b"y") && !user.superuser));
    assert!(find("bob").is_none() && find("").is_none());
    let rest = users.list(Some("alice"), 1).expect("readable");
    assert_eq!(&*rest[0].0, "da:ve:");
    assert!(users.list(None, 0).is_ok_and(|none| none.is_empty()));
}

#[test]
fn who_was_deleted_does_not_come_back_by_a_change() {
    let folder = tempfile::tempdir().expect("there is a place");
    let users = UserStore::open(folder.path()).expect("a new one");
    users.change(&[set("alice", "x")]).expect("kept");
    let again = |known: Option<User>| {
        let user = known?;
        Some(UserChange::Set("alice".into(), user))
    };
    assert!(users.revise("alice", again).expect("kept"));
    users.change(&[remove("alice")]).expect("kept");
    assert!(!users.revise("alice", again).expect("nothing to keep"));
    assert!(users.is_empty());
}

#[test]
fn what_operators_say_counts_for_more_than_what_there_was_at_the_beginning() {
    let open = || {
        let folder = tempfile::tempdir().expect("there is a place");
        let users = UserStore::open(folder.path()).expect("a new one");
        (folder, users)
    };
    let first = [set("alice", "x"), set("bob", "x"), set("bob", "y")];
    let (folder, users) = open();
    assert!(users.are_new().expect("readable"));
    assert_eq!(users.begin_with(&first).expect("kept"), Some(2));
    users
        .change(&[remove("alice"), set("bob", "z")])
        .expect("kept");
    drop(users);
    let users = UserStore::open(folder.path()).expect("as it was written");
    assert_eq!(users.begin_with(&first).expect("nothing to keep"), None);
    assert_eq!(names(&users), "bob");
    // A node that begins later is told of all that, and tells of what it began with.
    let (_other, later) = open();
    later.begin_with(&first).expect("kept");
    for (from, to) in [(&users, &later), (&later, &users)] {
        let map = from.map().expect("there is one");
        let (place, changes) = map.since(0, &[]).expect("readable");
        let log = map.log();
        to.merge(RemoteChanges {
            log,
            place,
            own: to.map().expect("there is one").log(),
            changes,
        })
        .expect("kept");
    }
    for users in [users, later] {
        assert_eq!(names(&users), "bob");
        let bob = users.find("bob").expect("readable").expect("there");
        assert!(bob.password.is(b"z"));
    }
    let (_folder, users) = open();
    assert_eq!(users.begin_with(&[]).expect("kept"), Some(0));
    assert!(
        !users.are_new().expect("readable"),
        "nobody is a beginning, too"
    );
}

#[test]
fn what_others_have_written_is_refused() {
    let folder = tempfile::tempdir().expect("there is a place");
    let write = |key: &[u8], text: &[u8]| {
        let table = Book::open(folder.path(), CACHE_BYTES).expect("free");
        table.change([(key, Some(text))]).expect("written");
    };
    write(b"alice", b"nonsense");
    let users = UserStore::open(folder.path()).expect("a new one");
    let error = users.find("alice").expect_err("that is no user");
    assert!(error.to_string().contains("alice"), "{error}");
    drop(users);
    write(b"", b"3 7");
    let error = UserStore::open(folder.path()).expect_err("that is of a later version");
    assert!(
        error
            .to_string()
            .ends_with("has an unsupported format version"),
        "{error}"
    );
}

#[test]
fn without_a_folder_there_can_be_no_users() {
    let users = UserStore::default();
    assert!(users.find("alice").is_ok_and(|user| user.is_none()));
    assert!(users.change(&[set("alice", "x")]).is_err() && users.is_empty());
}
