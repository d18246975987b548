//! What others have said about rights, while rules change.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    Access, AclAction, AclRules, AdminQuery, AuthDecision, ControlInput, ControlOutput,
    ControlRequestId, CredentialKind, Permission, Principal,
};
use store_model::UnixMillis;
use wire_message::Qos;
use wire_mqtt::{ReasonCode, Version};

use super::clients::{acl_answer, settings_with_access};
use super::harness::Broker;

/// Rules that say the same about everything. Their last change was about what begins with a word.
#[derive(Debug)]
pub(crate) struct Edition {
    number: u64,
    changed: &'static str,
    says: Permission,
}

impl Edition {
    /// Leaves everything to others.
    pub(crate) const fn new(number: u64, changed: &'static str) -> Self {
        Self {
            number,
            changed,
            says: Permission::Undecided,
        }
    }

    /// Denies everything.
    pub(crate) const fn strict(number: u64, changed: &'static str) -> Self {
        Self {
            says: Permission::Deny,
            ..Self::new(number, changed)
        }
    }
}

impl AclRules for Edition {
    fn permit(&self, _who: &Principal<'_>, _intent: &AclAction<'_>) -> Permission {
        self.says
    }
}

impl Access for Edition {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Accept
    }

    fn disconnect_reason(&self, _who: &Principal<'_>, _now: UnixMillis) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        false
    }

    fn acl_version(&self) -> u64 {
        self.number
    }

    fn is_still_valid(&self, edition: u64, who: &Principal<'_>, intent: &AclAction<'_>) -> bool {
        let (AclAction::Publish { topic, .. } | AclAction::Subscribe { filter: topic, .. }) =
            intent;
        edition + 1 == self.number && !format!("{}/{topic}", who.client).starts_with(self.changed)
    }
}

#[test]
fn a_change_of_rules_has_only_that_asked_again_that_it_is_about() {
    let mut broker = Broker::with(settings_with_access(Edition::new(1, "")), 1);
    let clients = ["c", "d"].map(|name| broker.client(Version::V5, name));
    // About which client and topic the control side was asked.
    let asked = |broker: &mut Broker| {
        let mut asked = Vec::new();
        for (name, client) in ["c", "d"].into_iter().zip(clients) {
            for topic in ["a", "b"] {
                broker.publish(client, topic, "x", Qos::AtLeastOnce);
                if let Some(ControlOutput::Authorize { connection, .. }) = broker.control.pop() {
                    asked.push(format!("{name}/{topic}"));
                    let answer =
                        acl_answer(connection, vec![Permission::Allow], Duration::from_mins(1));
                    broker.tell_first(answer);
                }
            }
        }
        asked
    };
    let everything = ["c/a", "c/b", "d/a", "d/b"];
    assert_eq!(asked(&mut broker), everything);
    for (access, expected) in [
        (Edition::new(1, ""), &[][..]),
        (Edition::new(2, "c/b"), &["c/b"]),
        (Edition::new(3, "d"), &["d/a", "d/b"]),
        // One that nobody has seen lies between.
        (Edition::new(5, "x"), &everything),
        (Edition::new(4, "x"), &everything),
        (Edition::new(0, "x"), &everything),
    ] {
        let what = format!("{access:?}");
        broker.control_input(0, ControlInput::Access(Arc::new(access)));
        assert_eq!(asked(&mut broker), expected, "{what}");
        assert_eq!(asked(&mut broker), [""; 0], "{what}: it is remembered");
    }
    let (question, inquiry) = (ControlRequestId(1), AdminQuery::ClearAclCache(None));
    let forget = ControlInput::Query {
        id: question,
        query: inquiry,
    };
    broker.control_input(0, forget);
    assert!(matches!(
        broker.control.pop(),
        Some(ControlOutput::Reply { .. })
    ));
    assert_eq!(asked(&mut broker), everything);
}
