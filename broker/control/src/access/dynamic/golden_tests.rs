//! Golden samples of the keys and values in the change logs of users, bans and ACL rules.

use broker_access::{BannedBy, DynamicRule, RuleList, RuleScope, User, parse_rules};
use scripts_golden::{Samples, assert_every_variant};
use store_model::UnixMillis;

use super::*;

const NOW: UnixMillis = UnixMillis(1_700_000_000_000);

const USERS: [(&str, &str); 5] = [
    (
        "meter-9",
        "$sha256$prefix$generated.device.imported.00000000000000000000000000000000$1c850360bdaf4e4e66077b47fc620807719fff9f7ec76cac5ae453e40de6482f",
    ),
    (
        "meter-8",
        "$argon2id$v=19$m=19456,t=2,p=1$aW1wb3J0ZWQuZGV2aWNlhrRo69iFi0MEApW08+a0SA$1sXVgDojoQcbyEhGbK12smxgwMllHPBepuXRRHhEc+w",
    ),
    (
        "meter-7",
        "$sha256$prefix$generated.device.00$abababababababababababababababababababababababababababababababab",
    ),
    ("admin", "$plain$a:b:superuser"),
    (
        "gerät",
        "$2b$04$abcdefghijklmnopqrstuujydOTSfIH/d5oUHpsygqV5X9xJLQc6e",
    ),
];

const RULES: &str = "\
allow client meter-7 publish qos 1 retain true site/${clientid}/+
deny user alice subscribe $SYS/#, eq #
allow zone ~\"field\" publish site/#
";

fn ban(by: BannedBy) -> Ban {
    let who = match by {
        BannedBy::ClientId | BannedBy::Username => "mallory",
        BannedBy::ClientIdPattern | BannedBy::UsernamePattern => "bot-.*",
        BannedBy::Address => "192.0.2.1",
        BannedBy::Network => "192.0.2.0/24",
    };
    Ban {
        by,
        who: who.into(),
        until: by.is_pattern().then_some(UnixMillis(4_000_000_000_000)),
        since: NOW,
        author: "admin".into(),
        reason: "floods".into(),
    }
}

fn revocation(device: &str) -> Ban {
    Ban {
        who: device.into(),
        reason: Ban::DEVICE_REVOKED.into(),
        ..ban(BannedBy::ClientId)
    }
}

/// The ban of a device that is revoked later.
fn covered_ban() -> Ban {
    Ban {
        who: "meter-9".into(),
        until: Some(UnixMillis(4_000_000_000_000)),
        ..ban(BannedBy::ClientId)
    }
}

fn rules() -> Vec<RuleList> {
    let lines = parse_rules(RULES).unwrap();
    let lists: Vec<_> = lines
        .iter()
        .flat_map(|it| DynamicRule::of(it).unwrap())
        .collect();
    assert_every_variant!(
        lists.iter().map(|it| it.0),
        RuleScope::Client,
        RuleScope::User,
        RuleScope::All
    );
    lists
}

#[test]
fn replicated_records_match_their_samples() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "access_records");
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [source, reader] = folders
        .each_ref()
        .map(|it| DynamicAccess::open(it.path()).unwrap());
    let users = USERS.map(|(name, text)| UserChange::Set(name.into(), User::new(text).unwrap()));
    source.users.change(&users).unwrap();
    source.bans.add(BannedBy::ALL.map(ban).into(), NOW).unwrap();
    source.bans.add(vec![covered_ban()], NOW).unwrap();
    let revocations = ["meter-7", "meter-9"].map(revocation);
    source.bans.add(revocations.into(), NOW).unwrap();
    source
        .rules
        .change(RulesChange::Set(rules(), OnExisting::Refuse), &|| {})
        .unwrap();
    for (kind, map) in source.maps().unwrap().into_iter().enumerate() {
        let (position, changes) = map.changes_since(0, &[]).unwrap();
        assert!(!changes.is_empty(), "no sample of change log {kind}");
        for change in &changes {
            let name = format!("{kind}/{}", change.key.escape_ascii()).replace(' ', "\\x20");
            samples.pin_text(
                &name,
                &change.text.as_ref().unwrap().escape_ascii().to_string(),
            );
        }
        let (log, own) = (map.log(), reader.maps().unwrap()[kind].log());
        reader
            .merge(
                kind,
                RemoteChanges {
                    log,
                    position,
                    own,
                    changes,
                },
            )
            .unwrap();
    }
    for (name, text) in USERS {
        assert_eq!(reader.users.find(name).unwrap(), User::new(text).ok());
    }
    let device = reader.users.find("meter-7").unwrap().unwrap();
    assert!(device.password.is_for_device());
    for name in ["meter-8", "meter-9"] {
        let imported = reader.users.find(name).unwrap().unwrap().password;
        assert!(imported.is_for_device() && imported.verify(b"factory"));
    }
    assert_eq!(
        reader.bans.page(0, 100, NOW).0,
        source.bans.page(0, 100, NOW).0
    );
    let device = [(BannedBy::ClientId, "meter-9".into())];
    assert!(reader.bans.lift_revocations(&device, NOW).unwrap());
    assert!(reader.bans.page(0, 100, NOW).0.contains(&covered_ban()));
    for (scope, name, list) in rules() {
        assert_eq!(reader.rules.find(scope, &name).unwrap()[..], list);
    }
}
