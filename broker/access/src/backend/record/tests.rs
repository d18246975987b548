//! Tests of reading rows as users and rules.

use super::*;
use crate::acl::RULES_MAX;

pub(crate) fn row(pairs: &[(&str, &str)]) -> Row {
    let pairs = pairs.iter();
    pairs
        .map(|(name, value)| ((*name).into(), (*value).to_owned()))
        .collect()
}

fn alice() -> ExactMatch {
    ExactMatch {
        client: "c".to_owned(),
        username: Some("alice".to_owned()),
        ..ExactMatch::default()
    }
}

#[test]
fn returned_names_must_match_exactly() {
    for (name, value, is_known) in [
        ("username", "alice", true),
        ("username", "ALICE", false),
        ("username", "alice ", false),
        ("clientid", "c", true),
        ("clientid", "C", false),
    ] {
        let found = [row(&[("password_hash", "$plain$x"), (name, value)])];
        let read = RowKind::User(HashSettings::default(), false).read(&found, &alice());
        assert_eq!(
            matches!(read, Ok(Answer::User(_))),
            is_known,
            "{name} {value}"
        );
        assert_eq!(
            matches!(read, Ok(Answer::Ignore)),
            !is_known,
            "{name} {value}"
        );
    }
}

#[test]
fn rows_are_rules_in_their_order() {
    let rows = [
        row(&[
            ("permission", "deny"),
            ("action", "publish"),
            ("topic", "a/x"),
            ("qos", "1, 2"),
            ("retain", "t"),
            ("ipaddress", "10.0.0.0/8"),
            ("listener_re", ""),
        ]),
        row(&[
            ("PERMISSION", "allow"),
            ("Action", "all"),
            ("topic", "a/#"),
            ("qos", ""),
            ("retain", "all"),
            ("ipaddress", "192.0.2.1"),
            ("username_re", "al.*"),
        ]),
    ];
    let Ok(Answer::Rules(rules)) = RowKind::Rules.read(&rows, &alice()) else {
        panic!("expected rules");
    };
    let [first, second] = rules.rules() else {
        panic!("expected two rules");
    };
    assert_eq!((first.effect, second.effect), (Effect::Deny, Effect::Allow));
    assert_eq!(
        (first.actions.qos, first.actions.retain),
        (0b110, Some(true))
    );
    assert_eq!((second.actions.qos, second.actions.retain), (0b111, None));
    assert!(first.conditions.len() == 1 && second.conditions.len() == 2);
    assert!(matches!(
        RowKind::Rules.read(&[], &alice()),
        Ok(Answer::Ignore)
    ));
}

#[test]
fn invalid_rule_rows_are_rejected() {
    let usual = [("permission", "allow"), ("action", "all"), ("topic", "a")];
    for (name, value) in [
        ("permission", "yes"),
        ("action", "write"),
        ("topic", "a/#/b"),
        ("qos", "3"),
        ("qos", "x"),
        ("retain", "maybe"),
        ("ipaddress", "localhost"),
        ("zone_re", "("),
        ("clientid", "c"),
    ] {
        let others = usual.into_iter().filter(|(other, _)| *other != name);
        let pairs: Vec<_> = others.chain([(name, value)]).collect();
        assert!(
            RowKind::Rules.read(&[row(&pairs)], &alice()).is_err(),
            "{name} = {value}"
        );
    }
    let many = vec![row(&usual); RULES_MAX + 1];
    assert_eq!(
        RowKind::Rules.read(&many, &alice()).err(),
        Some(ReplyError::TooMany)
    );
}

#[test]
fn bare_hashes_use_the_configured_function() {
    let settings = |function, salt| HashSettings {
        function,
        rounds: ("sha256", 4096),
        salt,
        ..HashSettings::default()
    };
    let sha = "2f9e53523b62abc141a2b4d6019d23cba835dbd0";
    let salted = "d897cc54e94fe33e4da398599cbdfbec";
    let rounds = "9e232173b33de1103c0af6da52900575568a079d1a79f5033ff53883174c9df0";
    for (settings, hash, is_right) in [
        (settings(Some("plain"), "none"), "correct horse", true),
        (settings(Some("sha1"), "none"), sha, true),
        (settings(Some("sha1"), "prefix"), sha, false),
        (settings(Some("md5"), "prefix"), salted, true),
        (settings(Some("pbkdf2"), "none"), rounds, true),
        // A self-describing hash overrides the settings.
        (
            settings(Some("sha1"), "prefix"),
            "$plain$correct horse",
            true,
        ),
        (settings(None, "none"), "$plain$correct horse", true),
    ] {
        let fields = row(&[("password_hash", hash), ("salt", "NaCl")]);
        let read = RowKind::User(settings, false).read(&[fields], &alice());
        let Ok(Answer::User(user)) = read else {
            panic!("{hash}: {read:?}");
        };
        assert_eq!(user.password.verify(b"correct horse"), is_right, "{hash}");
    }
    let bare = row(&[("password_hash", sha)]);
    let read = RowKind::User(settings(None, "none"), false).read(&[bare], &alice());
    assert_eq!(read.err(), Some(ReplyError::Hash(HashError::Kind)));
}

#[test]
fn a_query_that_checks_the_password_needs_no_hash() {
    let found = [row(&[("is_superuser", "true")])];
    let read =
        |is_verified| RowKind::User(HashSettings::default(), is_verified).read(&found, &alice());
    assert!(matches!(read(true), Ok(Answer::Allow(grant)) if grant.superuser));
    assert_eq!(read(false).err(), Some(ReplyError::HashMissing));
    let other = [row(&[("email", "x")])];
    let read = RowKind::User(HashSettings::default(), true).read(&other, &alice());
    assert_eq!(read.err(), Some(ReplyError::Column("email".to_owned())));
}

#[test]
fn salts_and_plain_passwords_may_contain_dollar_signs() {
    let settings = |function| HashSettings {
        function: Some(function),
        rounds: ("sha256", 7),
        salt: "prefix",
        ..HashSettings::default()
    };
    // Made with Python's hashlib.
    for (function, hash, password) in [
        (
            "sha256",
            "685792cb25e859df3d8f2ea5b1ed28292756d85f47bcb26df550c712835c9a7b",
            "open",
        ),
        (
            "pbkdf2",
            "b0b600da5ba70333bcfc755bbc11c4efa80cfe598e906ec46512a5117222194a",
            "open",
        ),
        ("plain", "$ecret", "$ecret"),
        ("plain", "$6$x", "$6$x"),
        ("plain", "{a}b", "{a}b"),
        ("plain", "SCRAM-1", "SCRAM-1"),
    ] {
        let stored = settings(function).password(hash, "$a$b$").expect(hash);
        assert!(stored.verify(password.as_bytes()), "{hash}");
        assert!(!stored.verify(b"shut"), "{hash}");
    }
}
