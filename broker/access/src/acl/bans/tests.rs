//! Tests of ban parsing and matching.

use super::*;

fn test_client<'a>(client: &'a str, username: Option<&'a str>, address: &str) -> Principal<'a> {
    Principal {
        client,
        username,
        is_user: true,
        address: address.parse().expect("valid"),
        listener: "tcp:default",
        zone: "",
        grant: None,
    }
}

#[test]
fn bans_match_their_clients_until_they_expire() {
    let text = "user mallory\nclient ~bot-.* until 1970-01-01T00:01:00Z\n\
                # a network, and one user in it\nfrom 198.51.100.0/24 user eve,mel\n\
                from 192.0.2.1,2001:db8::7 client ~c.*\nuser mallory until 1970-01-01T00:00:00Z";
    let bans = Bans::parse(text, Seed(1)).expect("valid");
    assert_eq!(bans.len(), 5);
    for (client, username, address, now, banned) in [
        ("c", Some("mallory"), "::1", 0, true),
        ("mallory", None, "::1", 0, false),
        ("bot-1", None, "::1", 59_999, true),
        ("bot-1", None, "::1", 60_000, false),
        ("robot-1", None, "::1", 0, false),
        ("c", Some("eve"), "198.51.100.7", 0, true),
        ("c", Some("eve"), "198.51.101.7", 0, false),
        ("c", Some("bob"), "198.51.100.7", 0, false),
        ("c", None, "192.0.2.1", 0, true),
        ("c", None, "2001:db8::7", 0, true),
        ("d", None, "2001:db8::7", 0, false),
        ("c", None, "192.0.2.2", 0, false),
    ] {
        let principal = test_client(client, username, address);
        assert_eq!(
            bans.is_banned(&principal, UnixMillis(now)),
            banned,
            "{principal:?}"
        );
    }
}

#[test]
fn an_unverified_name_does_not_evade_a_ban_on_anonymous_clients() {
    let text = "anonymous from 203.0.113.0/24\nuser eve";
    let bans = Bans::parse(text, Seed(1)).expect("valid");
    for (username, is_user, address, banned) in [
        (None, false, "203.0.113.7", true),
        (Some("bob"), false, "203.0.113.7", true),
        (Some("bob"), true, "203.0.113.7", false),
        (Some("bob"), false, "192.0.2.1", false),
        (Some("eve"), false, "192.0.2.1", true),
    ] {
        let principal = Principal {
            is_user,
            ..test_client("c", username, address)
        };
        assert_eq!(
            bans.is_banned(&principal, UnixMillis(0)),
            banned,
            "{principal:?}"
        );
        let is_named = username == Some("eve");
        assert_eq!(
            bans.is_banned_before_authentication(&principal, UnixMillis(0)),
            is_named,
            "{principal:?}"
        );
    }
}

#[test]
fn bans_can_be_added_one_by_one() {
    let mut bans = BanIndex::default();
    for (by, text) in [
        (BannedBy::ClientId, "~x"),
        (BannedBy::ClientIdPattern, "bot-.*"),
        (BannedBy::Username, "mallory"),
        (BannedBy::UsernamePattern, "m.l"),
        (BannedBy::Address, "::ffff:192.0.2.1"),
        (BannedBy::Network, "198.51.100.0/24"),
        (BannedBy::Network, "::ffff:203.0.113.0/120"),
    ] {
        assert_eq!(BannedBy::named(by.name()), Some(by));
        bans.add(by, &text.into(), Some(UnixMillis(5))).expect(text);
    }
    for (client, username, address, banned) in [
        ("~x", None, "::1", true),
        ("x", None, "::1", false),
        ("bot-1", None, "::1", true),
        ("c", Some("mallory"), "::1", true),
        ("c", Some("mel"), "::1", true),
        ("c", None, "192.0.2.1", true),
        ("c", None, "198.51.100.7", true),
        ("c", None, "203.0.113.7", true),
        ("c", Some("melanie"), "192.0.2.2", false),
    ] {
        let principal = test_client(client, username, address);
        assert_eq!(
            bans.is_banned(&principal, UnixMillis(4)),
            banned,
            "{principal:?}"
        );
        assert!(!bans.is_banned(&principal, UnixMillis(5)), "expired");
    }
    for (by, text) in [
        (BannedBy::ClientIdPattern, "("),
        (BannedBy::Address, "198.51.100.0/24"),
        (BannedBy::Network, "everywhere"),
    ] {
        assert!(bans.add(by, &text.into(), None).is_err(), "{text}");
    }
}

#[test]
fn a_network_stays_banned_until_each_spelling_is_removed() {
    let mut bans = BanIndex::default();
    let spellings = ["10.0.0.0/8", "10.1.1.1/8"].map(Arc::from);
    for who in &spellings {
        bans.add(BannedBy::Network, who, None).expect("valid");
    }
    for who in &spellings {
        assert!(bans.is_banned(&test_client("c", None, "10.2.3.4"), UnixMillis(0)));
        bans.remove(BannedBy::Network, who);
    }
    assert!(bans.is_empty());
}

#[test]
fn every_invalid_line_is_reported() {
    let text = "all\nuser x until tomorrow\nclient\nuser x y\nuser x until";
    let errors = Bans::parse(text, Seed(1)).expect_err("invalid");
    let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
    assert_eq!(
        errors,
        [
            "line 1: `all` can't be banned",
            "line 2: `tomorrow` is not a time such as 2027-01-31T12:00:00Z",
            "line 3: something is missing after `client`",
            "line 4: expected the end of the line, found `y`",
            "line 5: something is missing after `until`",
        ]
    );
}
