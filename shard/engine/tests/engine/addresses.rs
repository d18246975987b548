//! Connection migration and address-based access rules.

use core::net::IpAddr;
use std::time::Duration;

use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, ControlOutput, CredentialKind, Permission,
    Principal, TransportInfo,
};
use store_model::UnixMillis;
use wire_message::Qos;
use wire_mqtt::{Connect, Packet, ReasonCode, Version};

use super::clients::{EXTERNAL_ACL, acl_answer, settings_with_access};
use super::harness::Broker;

const LOOPBACK: &str = "127.0.0.1:4001";
const REMOTE: &str = "10.0.0.1:4000";
const BANNED: &str = "10.0.0.66:4000";

/// Bans [`BANNED`], and restricts `home` to loopback clients.
#[derive(Debug)]
struct AddressPolicy;

impl AclRules for AddressPolicy {
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        let (AclAction::Publish { topic, .. } | AclAction::Subscribe { filter: topic, .. }) =
            action;
        if topic.starts_with("home") && !principal.address.is_loopback() {
            Permission::Deny
        } else {
            Permission::Allow
        }
    }
}

impl Access for AddressPolicy {
    fn authenticate(
        &self,
        principal: &Principal<'_>,
        _credential: CredentialKind,
        now: UnixMillis,
    ) -> AuthDecision {
        let refused = self.disconnect_reason(principal, now);
        refused.map_or(AuthDecision::Accept, AuthDecision::Refuse)
    }

    fn disconnect_reason(&self, principal: &Principal<'_>, _now: UnixMillis) -> Option<ReasonCode> {
        let is_banned = principal.address == IpAddr::from([10, 0, 0, 66]);
        is_banned.then_some(ReasonCode::Banned)
    }

    fn permits_all(&self) -> bool {
        false
    }
}

fn broker(access: impl Access + 'static) -> Broker {
    Broker::with(settings_with_access(access), 1)
}

#[test]
fn migration_to_a_banned_address_disconnects() {
    let mut broker = broker(AddressPolicy);
    let client = broker.client(Version::V5, "c");
    broker.migrate(client, REMOTE);
    assert!(!broker.is_closed(client));
    broker.migrate(client, BANNED);
    let response = broker.take(client).concat();
    assert!(
        response.contains("AdministrativeAction") && broker.is_closed(client),
        "{response}"
    );
}

#[test]
fn migration_suspends_subscriptions_that_the_new_address_may_not_have() {
    let mut broker = broker(AddressPolicy);
    let client = broker.subscriber("c", "home/door", Qos::AtMostOnce);
    broker.subscribe(client, "street", Qos::AtMostOnce);
    broker.migrate(client, LOOPBACK);
    assert_eq!(broker.engines[0].gauges().subscriptions, 2);
    broker.migrate(client, REMOTE);
    assert_eq!(broker.allowed_subscriptions(), 1);
    let other = broker.client(Version::V5, "d");
    broker.publish(other, "home/door", "open", Qos::AtMostOnce);
    broker.publish(other, "street", "quiet", Qos::AtMostOnce);
    let messages = broker.messages(client);
    assert_eq!(messages, [("street".to_owned(), "quiet".to_owned())]);
    assert!(!broker.is_closed(client));
}

/// The browser is local, but the page that uses it is not.
#[test]
fn a_foreign_origin_does_not_count_as_loopback() {
    let mut broker = broker(AddressPolicy);
    for (is_foreign, response) in [(false, "NoMatchingSubscribers"), (true, "NotAuthorized")] {
        let client = broker.open(0);
        let transport_info = TransportInfo {
            is_foreign,
            ..TransportInfo::default()
        };
        broker.set_transport_info(client, transport_info);
        broker.send(client, &Packet::Connect(Connect::new(Version::V5, "c")));
        broker.take(client);
        broker.publish(client, "home/door", "open", Qos::AtLeastOnce);
        let answer = broker.take(client).concat();
        assert!(answer.contains(response), "{answer}");
    }
    assert_eq!(broker.denials[0].principal.peer.to_string(), "0.0.0.0:4000");
}

#[test]
fn a_cached_acl_decision_applies_to_one_address() {
    let mut broker = broker(EXTERNAL_ACL);
    let client = broker.client(Version::V5, "c");
    // Returns the address in the authorization request, if there is one.
    let publish = |broker: &mut Broker| {
        broker.publish(client, "t", "x", Qos::AtLeastOnce);
        let Some(ControlOutput::Authorize {
            connection,
            principal: requester,
            ..
        }) = broker.control.pop()
        else {
            return None;
        };
        let answer = acl_answer(connection, vec![Permission::Allow], Duration::from_secs(10));
        broker.control_input(0, answer);
        Some(requester.peer.ip().to_string())
    };
    assert_eq!(publish(&mut broker).as_deref(), Some("127.0.0.1"));
    broker.migrate(client, LOOPBACK);
    assert_eq!(publish(&mut broker), None);
    broker.migrate(client, REMOTE);
    assert_eq!(publish(&mut broker).as_deref(), Some("10.0.0.1"));
    assert_eq!(publish(&mut broker), None);
}
