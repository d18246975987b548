//! Tests of the user store: persistence, updates and bootstrapping.

use store_rocks::KvTable;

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

#[tokio::test]
async fn only_deleted_and_demoted_users_are_revoked() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let users = UserStore::open(folder.path()).expect("a new store opens");
    let before = [
        set("deleted", "x"),
        set("demoted", "x:superuser"),
        set("promoted", "x"),
        set("root", "x:superuser"),
        set("rotated", "x"),
    ];
    users.change(&before).expect("written");
    let after = [
        remove("deleted"),
        set("demoted", "x"),
        set("promoted", "x:superuser"),
        set("root", "y:superuser"),
        set("rotated", "y"),
        remove("unknown"),
    ];
    users.change(&after).expect("written");
    let revoked = users.revocations.next_batch().await;
    let revoked: Vec<&str> = revoked.iter().map(|name| &**name).collect();
    assert_eq!(revoked, ["deleted", "demoted"]);
}

#[test]
fn users_survive_a_restart() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let users = UserStore::open(folder.path()).expect("a new store opens");
    let all = ["bob", "alice", "-carol", "da:ve:"].map(|name| set(name, "x"));
    users.change(&all).expect("written");
    // The last change to a name wins.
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
    let users = UserStore::open(folder.path()).expect("the stored data is valid");
    assert_eq!(names(&users), "-carol alice da:ve:");
    let find = |name| users.find(name).expect("readable");
    assert!(find("alice").is_some_and(|user| user.password.verify(b"y") && !user.superuser));
    assert!(find("bob").is_none() && find("").is_none());
    let rest = users.list(Some("alice"), 1).expect("readable");
    assert_eq!(&*rest[0].0, "da:ve:");
    assert!(users.list(None, 0).is_ok_and(|none| none.is_empty()));
}

#[test]
fn a_search_decodes_only_the_users_that_it_selects() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let users = UserStore::open(folder.path()).expect("a new store opens");
    let all = [
        set("ann", "x"),
        set("hanna", "x:superuser"),
        set("joanne", "x"),
    ];
    users.change(&all).expect("written");
    // Decoding this user fails.
    let damaged = [(&b"bob"[..], Some(&b"no hash"[..]))];
    let map = users.map().expect("it is open");
    map.change(damaged, &mut |delta| header(3, delta, &mut 0))
        .expect("written");
    let search = |after, limit, part, superuser| {
        let found = users.search(after, limit, |name, flag| {
            name.contains(part) && flag == superuser
        });
        let names = found.ok()?.into_iter().map(|(name, _)| name);
        Some(names.collect::<Vec<_>>().join(" "))
    };
    assert_eq!(search(None, 9, "ann", false).as_deref(), Some("ann joanne"));
    assert_eq!(search(None, 1, "ann", false).as_deref(), Some("ann"));
    assert_eq!(
        search(Some("ann"), 1, "ann", false).as_deref(),
        Some("joanne")
    );
    assert_eq!(search(None, 9, "", true).as_deref(), Some("hanna"));
    assert_eq!(search(None, 9, "bo", false), None);
}

#[test]
fn an_update_does_not_recreate_a_deleted_user() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let users = UserStore::open(folder.path()).expect("a new store opens");
    users.change(&[set("alice", "x")]).expect("stored");
    let again = |existing: Option<User>| {
        let user = existing?;
        Some(UserChange::Set("alice".into(), user))
    };
    assert!(users.update("alice", again).expect("stored"));
    users.change(&[remove("alice")]).expect("stored");
    assert!(!users.update("alice", again).expect("nothing to write"));
    assert!(users.is_empty());
}

#[test]
fn operator_changes_win_over_bootstrapped_users() {
    let open = || {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let users = UserStore::open(folder.path()).expect("a new store opens");
        (folder, users)
    };
    let first = [set("alice", "x"), set("bob", "x"), set("bob", "y")];
    let (folder, users) = open();
    assert!(users.is_uninitialized().expect("readable"));
    assert_eq!(users.bootstrap(&first).expect("stored"), Some(2));
    users
        .change(&[remove("alice"), set("bob", "z")])
        .expect("stored");
    drop(users);
    let users = UserStore::open(folder.path()).expect("the stored data is valid");
    assert_eq!(users.bootstrap(&first).expect("nothing to write"), None);
    assert_eq!(names(&users), "bob");
    // A node that is bootstrapped later replicates in both directions.
    let (_other, later) = open();
    later.bootstrap(&first).expect("stored");
    for (from, to) in [(&users, &later), (&later, &users)] {
        let map = from.map().expect("it exists");
        let (position, changes) = map.changes_since(0, &[]).expect("readable");
        let log = map.log();
        to.merge(RemoteChanges {
            log,
            position,
            own: to.map().expect("it exists").log(),
            changes,
        })
        .expect("stored");
    }
    for users in [users, later] {
        assert_eq!(names(&users), "bob");
        let bob = users.find("bob").expect("readable").expect("it exists");
        assert!(bob.password.verify(b"z"));
    }
    let (_folder, users) = open();
    assert_eq!(users.bootstrap(&[]).expect("stored"), Some(0));
    assert!(
        !users.is_uninitialized().expect("readable"),
        "an empty bootstrap also initializes the store"
    );
}

#[test]
fn damaged_data_and_unknown_formats_are_refused() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let write = |key: &[u8], text: &[u8]| {
        let table = KvTable::open(folder.path(), CACHE_BYTES).expect("not in use");
        table.change([(key, Some(text))]).expect("written");
    };
    write(b"alice", b"nonsense");
    let users = UserStore::open(folder.path()).expect("a new store opens");
    let error = users.find("alice").expect_err("the user is invalid");
    assert!(error.to_string().contains("alice"), "{error}");
    drop(users);
    write(b"", b"3 7");
    let error = UserStore::open(folder.path()).expect_err("the format is unknown");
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
