//! Tests of the table of tenants.

use scripts_golden::Samples;
use shard_engine::Refused;
use tempfile::TempDir;
use wire_message::Instant;

use super::*;

fn defaults(limits: &[(&str, &str)]) -> TenantsConfig {
    let config = broker_config::load(None, core::iter::empty::<(String, String)>());
    let builtin = config.unwrap().config.tenants;
    builtin.overridden_by(&record(limits).limits).unwrap()
}

fn record(limits: &[(&str, &str)]) -> TenantRecord {
    let limits = limits.iter();
    TenantRecord {
        limits: limits.map(|it| (it.0.into(), it.1.into())).collect(),
        ..TenantRecord::default()
    }
}

fn open(folder: &TempDir) -> TenantStore {
    TenantStore::open(folder.path(), &defaults(&[("max_conn_rate", "1/s")])).unwrap()
}

/// Makes `acme` exceed its connection rate `count` times.
fn refuse(store: &TenantStore, count: u64) {
    let tenant = store.table().find_or_add("acme").unwrap();
    let attempts = core::iter::repeat_with(|| tenant.admit(Instant::from_secs(9)));
    let mut refusals = attempts.filter_map(Result::err);
    for _ in 0..count {
        assert_eq!(refusals.next(), Some(Refused::Rate));
    }
}

fn usage(store: &TenantStore) -> TenantUsage {
    store.usage(&["acme".into()]).remove(0)
}

fn refusals(usage: &TenantUsage) -> u64 {
    usage.totals().into_iter().sum()
}

fn replicate(from: &TenantStore, to: &TenantStore) {
    let (position, changes) = from.map.changes_since(0, &[]).unwrap();
    let remote = RemoteChanges {
        log: from.map.log(),
        position,
        own: to.map.log(),
        changes,
    };
    to.merge(remote).unwrap();
}

#[test]
fn nodes_that_restore_totals_of_different_ages_agree_on_the_largest() {
    let restored = |count: u64| {
        let folder = tempfile::tempdir().unwrap();
        let row = (
            "acme/lost".to_owned(),
            Some(format!("[{count},0,0,0,0,0,0]").into_bytes()),
        );
        open(&folder).write(&[row], || {}).unwrap();
        std::fs::write(folder.path().join("RESTORED"), "").unwrap();
        (open(&folder), folder)
    };
    let nodes = [5, 9, 1, 7, 3].map(restored);
    for (from, _) in &nodes {
        for (to, _) in &nodes {
            if !core::ptr::eq(from, to) {
                replicate(from, to);
            }
        }
    }
    assert_eq!(nodes.each_ref().map(|it| refusals(&usage(&it.0))), [9; 5]);
}

/// How many clients a tenant admits at once, up to nine.
fn capacity(store: &TenantStore, name: &str) -> usize {
    let tenant = store.table().find_or_add(name).unwrap();
    let permits = [0; 9].map(|_| tenant.admit(Instant::ZERO));
    permits.iter().flatten().count()
}

#[test]
fn own_limits_override_the_defaults_of_the_moment_on_every_node() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let open = |folder: &TempDir| TenantStore::open(folder.path(), &defaults(&[])).unwrap();
    let [one, other] = folders.each_ref().map(open);
    one.set("acme", &record(&[("max_connections", "2")]))
        .unwrap();
    one.set("globex", &record(&[("max_sessions", "5")]))
        .unwrap();
    replicate(&one, &other);
    drop(one);
    for store in [open(&folders[0]), other] {
        let capacities = || ["acme", "globex", "other"].map(|name| capacity(&store, name));
        assert_eq!(capacities(), [2, 9, 9]);
        store.set_defaults(&defaults(&[("max_connections", "4")]));
        assert_eq!(capacities(), [2, 4, 4]);
        assert_eq!(store.names(Some("acme"), 9), [Box::<str>::from("globex")]);
    }
}

#[test]
fn an_invalid_limit_is_named_and_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(&folder);
    for (limit, message) in [
        (("max_connections", "0"), "`limits.max_connections` must be"),
        (("bytes_rate", "fast"), "`limits.bytes_rate` must be"),
        (("max_sesions", "1"), "did you mean"),
        (("isolate", "false"), "unknown key `limits.isolate`"),
    ] {
        let error = store.set("acme", &record(&[limit])).unwrap_err();
        assert!(error.to_string().contains(message), "{error}");
    }
    assert_eq!((store.count(), store.record("acme")), (0, None));
}

#[test]
fn totals_count_once_across_nodes_and_restarts() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [one, other] = folders.each_ref().map(open);
    refuse(&one, 3);
    one.store_totals().unwrap();
    replicate(&one, &other);
    refuse(&one, 10);
    refuse(&other, 100);
    let mut both = usage(&other);
    assert_eq!(refusals(&both), 103, "the stored totals of a lost node");
    both.merge(usage(&one));
    assert_eq!(refusals(&both), 113);
    one.store_totals().unwrap();
    drop(one);
    let restarted = open(&folders[0]);
    refuse(&restarted, 1000);
    restarted.store_totals().unwrap();
    assert_eq!(refusals(&usage(&restarted)), 1013);
}

#[test]
fn a_removed_tenant_is_refused_and_begins_anew() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(&folder);
    refuse(&store, 3);
    store.store_totals().unwrap();
    refuse(&store, 2);
    let removed = TenantRecord {
        state: TenantState::Removed,
        ..TenantRecord::default()
    };
    store.set("acme", &removed).unwrap();
    store.store_totals().unwrap();
    drop(store);
    let store = open(&folder);
    assert!(store.is_removed("acme") && capacity(&store, "acme") == 0);
    assert!(!store.list_new() && store.count() == 0);
    store.set("acme", &TenantRecord::default()).unwrap();
    assert_eq!((store.count(), refusals(&usage(&store))), (1, 0));
}

#[test]
fn rows_match_their_samples() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "tenant_records");
    let folder = tempfile::tempdir().unwrap();
    let store = open(&folder);
    let acme = TenantRecord {
        description: "gold".into(),
        ..record(&[("max_connections", "2")])
    };
    store.set("acme", &acme).unwrap();
    refuse(&store, 3);
    store.store_totals().unwrap();
    let (_, changes) = store.map.changes_since(0, &[]).unwrap();
    let writer = format!("{:032x}", u128::from_be_bytes(store.map.log()));
    for change in changes {
        let key = String::from_utf8(change.key).unwrap();
        let text = String::from_utf8(change.text.unwrap()).unwrap();
        samples.pin_text(&key.replace(&writer, "WRITER"), &text);
    }
    let answer = serde_json::to_string(&usage(&store)).unwrap();
    samples.pin_text("usage", &answer.replace(&writer, "WRITER"));
}
