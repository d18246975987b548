//! Tests of the ban store: persistence, atomicity and limits.

use store_rocks::KvTable;

use super::*;

const NOW: UnixMillis = UnixMillis(1000);

fn ban(by: BannedBy, who: &str, until: Option<u64>) -> Ban {
    Ban {
        by,
        who: who.into(),
        until: until.map(UnixMillis),
        since: NOW,
        author: "ada".into(),
        reason: "\"loud\"\n".into(),
    }
}

#[test]
fn bans_survive_a_restart() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path();
    let bans = BanStore::open(path).expect("a new store opens");
    let mallory = ban(BannedBy::Username, "mallory", None);
    let bot = ban(BannedBy::ClientIdPattern, "bot-.*", Some(2000));
    for ban in [&mallory, &bot] {
        bans.add(vec![ban.clone()], NOW).expect("written");
    }
    assert!(matches!(
        bans.add(vec![ban(BannedBy::ClientIdPattern, "(", None)], NOW),
        Err(BanError::Invalid(_))
    ));
    drop(bans);
    let bans = BanStore::open(path).expect("the stored data is valid");
    assert_eq!(bans.page(0, 100, NOW).0, [bot, mallory.clone()]);
    assert_eq!(bans.page(0, 100, UnixMillis(2000)).0, [mallory]);
    assert!(
        bans.remove(&[(BannedBy::Username, "mallory".into())])
            .expect("written")
    );
    assert!(
        !bans
            .remove(&[(BannedBy::Username, "mallory".into())])
            .expect("written")
    );
    drop(bans);
    let bans = BanStore::open(path).expect("the stored data is valid");
    assert_eq!(bans.page(0, 100, NOW).0.len(), 1);
}

#[test]
fn a_ban_outlasts_a_revocation_in_either_order() {
    let revocation = Ban {
        author: "acme".into(),
        reason: Ban::DEVICE_REVOKED.into(),
        ..ban(BannedBy::ClientId, "x", None)
    };
    let (ids, later) = ([(BannedBy::ClientId, Box::from("x"))], UnixMillis(3000));
    for until in [None, Some(2000)] {
        let other = ban(BannedBy::ClientId, "x", until);
        for order in [[&other, &revocation], [&revocation, &other]] {
            let bans = BanStore::default();
            for added in order.into_iter().chain([&revocation]) {
                bans.add(vec![added.clone()], NOW).expect("written");
            }
            let found = bans.find(BannedBy::ClientId, "x", later);
            assert!(found.is_some_and(|it| it.is_revocation()));
            assert!(bans.lift_revocations(&ids, NOW).expect("written"));
            assert!(!bans.lift_revocations(&ids, NOW).expect("written"));
            let found = bans.find(BannedBy::ClientId, "x", NOW);
            assert_eq!(found.as_ref(), Some(&other));
        }
    }
}

#[test]
fn adding_bans_is_atomic() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let bans = BanStore::open(folder.path()).expect("a new store opens");
    let addresses = ["192.0.2.1", "here"].map(|who| ban(BannedBy::Address, who, None));
    let refused = bans.add(addresses.into(), NOW);
    let message = refused.expect_err("the address is invalid").to_string();
    assert!(message.starts_with("peerhost here: "), "{message}");
    assert!(bans.page(0, 100, NOW).0.is_empty());
    let named = |who: &str| ban(BannedBy::ClientId, who, None);
    let (first, second) = (named("a"), named("b"));
    let later = Ban {
        reason: "another".into(),
        ..first.clone()
    };
    let twice = vec![first, second.clone(), later.clone()];
    bans.add(twice, NOW).expect("written");
    drop(bans);
    let bans = BanStore::open(folder.path()).expect("the stored data is valid");
    assert_eq!(bans.page(0, 100, NOW).0, [later, second]);
    let full = (0..=10_000).map(|number| named(&number.to_string()));
    bans.add(full.collect(), NOW).expect("there is no limit");
    assert_eq!(bans.page(10_002, 5, NOW), (vec![named("b")], 10_003));
    bans.clear().expect("written");
    assert!(bans.index().is_empty());
}

#[test]
fn pattern_bans_are_limited() {
    let bans = BanStore::default();
    for number in 0..PATTERNS_MAX {
        let pattern = format!("bot{number}-.*");
        let ban = ban(BannedBy::ClientIdPattern, &pattern, Some(2000));
        bans.add(vec![ban], NOW).expect("within the limit");
    }
    let another = ban(BannedBy::UsernamePattern, "x.*", None);
    let refused = bans.add(vec![another.clone()], NOW);
    assert!(matches!(refused, Err(BanError::TooManyPatterns)));
    let name = ban(BannedBy::Username, "x", None);
    bans.add(vec![name], NOW)
        .expect("exact names do not count as patterns");
    let later = UnixMillis(2000);
    bans.add(vec![another], later)
        .expect("the other bans have expired");
}

#[test]
fn damaged_data_and_unknown_formats_are_refused() {
    for (key, text, message) in [
        ("username x", "nonsense", "a stored ban is damaged"),
        ("", "2", "has an unsupported format version"),
    ] {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let table = KvTable::open(folder.path(), CACHE_BYTES).expect("not in use");
        let entry = (key.as_bytes(), Some(text.as_bytes()));
        table.change([entry]).expect("written");
        drop(table);
        let error = BanStore::open(folder.path()).expect_err(message);
        assert!(error.to_string().ends_with(message), "{error}");
    }
}

#[test]
fn only_a_ban_of_a_client_id_leaves_other_clients_unaffected() {
    let bans = BanStore::default();
    for by in BannedBy::ALL {
        let who = if by == BannedBy::Network {
            "10.0.0.0/8"
        } else {
            "10.0.0.1"
        };
        bans.add(vec![ban(by, who, None)], NOW).expect("valid");
        let affected = bans.changed.take();
        assert_eq!(affected.has_others, by != BannedBy::ClientId);
        assert!(affected.has_others || affected.names[0].as_str() == who);
        assert!(bans.remove(&[(by, who.into())]).expect("removed"));
        assert!(!bans.changed.take().has_others);
    }
}
