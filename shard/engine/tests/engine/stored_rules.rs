//! Loading a client's stored ACL rules at CONNECT, and changes that race with it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, ConnectionKey, ControlInput, ControlOutput,
    CredentialKind, Grant, LoadedRules, Permission, Principal, RuleChanges, StoredRules,
};
use store_model::UnixMillis;
use wire_message::{ClientId, Qos};
use wire_mqtt::{Connect, ReasonCode, Version};

use super::clients::settings_with_access;
use super::grants::accept_authentication;
use super::harness::Broker;

/// A client's stored rules are the permission for all its actions. Version 1 changes them to a denial, and
/// authenticates user names.
#[derive(Debug)]
struct Table {
    version: u32,
    oldest: u32,
}

impl AclRules for Table {
    fn permit(&self, principal: &Principal<'_>, _: &AclAction<'_>) -> Permission {
        let copy = || principal.grant?.stored_rules.clone();
        let rules = self.updated(principal).or_else(copy).expect("loaded");
        *rules.downcast_ref().expect("a permission")
    }
}

impl Access for Table {
    fn authenticate(
        &self,
        principal: &Principal<'_>,
        _: CredentialKind,
        _: UnixMillis,
    ) -> AuthDecision {
        if self.version > 0 && principal.username.is_some() {
            AuthDecision::Defer
        } else {
            AuthDecision::Accept
        }
    }

    fn disconnect_reason(&self, _: &Principal<'_>, _: UnixMillis) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        false
    }

    fn rule_changes(&self) -> Option<&dyn RuleChanges> {
        Some(self)
    }
}

impl RuleChanges for Table {
    fn version(&self) -> u32 {
        self.version
    }

    fn oldest_version(&self) -> u32 {
        self.oldest
    }

    fn has_stored_rules(&self) -> bool {
        true
    }

    fn updated(&self, _: &Principal<'_>) -> Option<StoredRules> {
        (self.oldest < self.version).then(|| Arc::new(Permission::Deny) as StoredRules)
    }
}

fn broker() -> Broker {
    Broker::with(
        settings_with_access(Table {
            version: 0,
            oldest: 0,
        }),
        1,
    )
}

/// Installs version 1, and waits until the shard has applied it.
fn install(broker: &mut Broker, oldest: u32) {
    broker.control_input(
        0,
        ControlInput::Access(Arc::new(Table { version: 1, oldest })),
    );
    broker.advance(Duration::from_millis(100));
    assert!(matches!(
        broker.control.pop(),
        Some(ControlOutput::RulesApplied(1))
    ));
}

fn request(broker: &mut Broker) -> ConnectionKey {
    let Some(ControlOutput::LoadRules { connection, .. }) = broker.control.pop() else {
        unreachable!("the shard requests the rules");
    };
    connection
}

fn reply(broker: &mut Broker, version: u32, permission: Permission) {
    let (key, rules) = (request(broker), Some(Arc::new(permission) as StoredRules));
    broker.control_and_settle(ControlInput::LoadedRules(
        key,
        Some(LoadedRules { version, rules }),
    ));
}

#[test]
fn a_change_during_the_read_applies_to_the_client() {
    for is_trimmed_meanwhile in [false, true] {
        let mut broker = broker();
        let client = broker.connect(&Connect::new(Version::V5, "c"));
        install(&mut broker, u32::from(is_trimmed_meanwhile));
        reply(&mut broker, 0, Permission::Allow);
        if is_trimmed_meanwhile {
            assert!(broker.take(client).is_empty());
            reply(&mut broker, 1, Permission::Deny);
        }
        assert!(broker.take(client)[0].contains("Success"));
        install(&mut broker, 1);
        assert_eq!(
            broker.subscribe(client, "a", Qos::AtMostOnce),
            [ReasonCode::NotAuthorized]
        );
    }
}

#[test]
fn a_client_that_is_renamed_after_the_read_gets_the_rules_of_its_new_name() {
    let mut broker = broker();
    let client = broker.connect(&Connect {
        username: Some("claimed"),
        ..Connect::new(Version::V5, "c")
    });
    install(&mut broker, 1);
    reply(&mut broker, 1, Permission::Allow);
    let grant = Grant {
        is_user: true,
        username: Some("actual".into()),
        ..Grant::default()
    };
    accept_authentication(&mut broker, grant);
    assert!(matches!(
        broker.control.last(),
        Some(ControlOutput::LoadRules { username: Some(name), .. }) if &**name == "actual"
    ));
    reply(&mut broker, 1, Permission::Deny);
    assert!(broker.take(client)[0].contains("Success"));
    assert_eq!(
        broker.subscribe(client, "a", Qos::AtMostOnce),
        [ReasonCode::NotAuthorized]
    );
}

#[test]
fn unreadable_rules_refuse_the_client() {
    let mut broker = broker();
    let client = broker.connect(&Connect::new(Version::V5, "c"));
    let key = request(&mut broker);
    broker.control_and_settle(ControlInput::LoadedRules(key, None));
    assert!(broker.take(client)[0].contains("ServerUnavailable"));
    assert!(broker.is_closed(client));
}

#[test]
fn a_named_client_is_rechecked_before_the_pass() {
    let mut broker = broker();
    for id in ["other", "named"] {
        let client = broker.connect(&Connect::new(Version::V5, id));
        reply(&mut broker, 0, Permission::Allow);
        broker.subscribe(client, "a", Qos::AtMostOnce);
    }
    broker.control_input(
        0,
        ControlInput::Access(Arc::new(Table {
            version: 1,
            oldest: 0,
        })),
    );
    broker.control_input(0, ControlInput::Recheck([ClientId::new("named")].into()));
    assert_eq!(broker.count(|it| it.client_revoked), 1);
    assert!(
        broker.control.is_empty(),
        "the change is not applied to all yet"
    );
    install(&mut broker, 0);
    assert_eq!(broker.count(|it| it.client_revoked), 2);
}

/// A versioned policy that denies everything to one client, and counts the clients that are rechecked.
#[derive(Debug)]
struct OneDenied {
    version: u32,
    denied: &'static str,
    rechecks: AtomicUsize,
}

impl OneDenied {
    const fn new(version: u32, denied: &'static str) -> Self {
        Self {
            version,
            denied,
            rechecks: AtomicUsize::new(0),
        }
    }

    /// Installs a version for the denied client, and returns the number of rechecks and the reported version.
    fn install(self, broker: &mut Broker) -> (usize, u32) {
        let (ids, policy) = ([ClientId::new(self.denied)], Arc::new(self));
        broker.control_input(
            0,
            ControlInput::ClientAccess(Arc::clone(&policy) as _, ids.into()),
        );
        broker.advance(Duration::from_millis(100));
        let Some(ControlOutput::RulesApplied(applied)) = broker.control.pop() else {
            unreachable!("the shard reports the version");
        };
        (policy.rechecks.load(Ordering::Relaxed), applied)
    }
}

impl AclRules for OneDenied {
    fn permit(&self, principal: &Principal<'_>, _: &AclAction<'_>) -> Permission {
        if principal.client == self.denied {
            Permission::Deny
        } else {
            Permission::Allow
        }
    }
}

impl Access for OneDenied {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Accept
    }

    fn disconnect_reason(&self, _: &Principal<'_>, _: UnixMillis) -> Option<ReasonCode> {
        self.rechecks.fetch_add(1, Ordering::Relaxed);
        None
    }

    fn permits_all(&self) -> bool {
        false
    }

    fn acl_version(&self) -> u64 {
        self.version.into()
    }

    fn is_still_valid(&self, version: u64, principal: &Principal<'_>, _: &AclAction<'_>) -> bool {
        version == self.acl_version() || principal.client != self.denied
    }

    fn rule_changes(&self) -> Option<&dyn RuleChanges> {
        Some(self)
    }
}

impl RuleChanges for OneDenied {
    fn version(&self) -> u32 {
        self.version
    }

    fn oldest_version(&self) -> u32 {
        0
    }

    fn has_stored_rules(&self) -> bool {
        false
    }

    fn updated(&self, _: &Principal<'_>) -> Option<StoredRules> {
        None
    }
}

#[test]
fn a_change_for_one_client_rechecks_no_other_unless_the_policy_was_unversioned() {
    for (version, rechecks) in [(1, 1), (0, 20)] {
        let mut broker = Broker::with(settings_with_access(OneDenied::new(version, "")), 1);
        for number in 0..20 {
            broker.subscriber(&number.to_string(), "a", Qos::AtMostOnce);
        }
        let (count, applied) = OneDenied::new(2, "7").install(&mut broker);
        // The pass visits the named client again.
        assert_eq!((count.min(20), applied), (rechecks, 2));
        assert_eq!(broker.count(|it| it.client_revoked), 1);
    }
}

#[test]
fn a_change_for_one_client_does_not_end_the_pass_of_an_earlier_change() {
    let mut broker = Broker::with(settings_with_access(OneDenied::new(1, "")), 1);
    for id in ["other", "named"] {
        broker.subscriber(id, "a", Qos::AtMostOnce);
    }
    let earlier = Arc::new(OneDenied::new(2, "named"));
    broker.control_input(0, ControlInput::Access(earlier));
    assert_eq!(OneDenied::new(3, "named").install(&mut broker), (3, 3));
    assert_eq!(broker.count(|it| it.client_revoked), 1);
}
