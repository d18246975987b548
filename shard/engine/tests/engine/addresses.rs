//! Clients whose addresses change while they are connected, and rules about addresses.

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

const HOME: &str = "127.0.0.1:4001";
const ABROAD: &str = "10.0.0.1:4000";
const BANNED: &str = "10.0.0.66:4000";

/// Nobody comes from [`BANNED`], and `home` is for clients on the same machine.
#[derive(Debug)]
struct Fenced;

impl AclRules for Fenced {
    fn permit(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> Permission {
        let (AclAction::Publish { topic, .. } | AclAction::Subscribe { filter: topic, .. }) =
            intent;
        if topic.starts_with("home") && !who.address.is_loopback() {
            Permission::Deny
        } else {
            Permission::Allow
        }
    }
}

impl Access for Fenced {
    fn authenticate(
        &self,
        who: &Principal<'_>,
        _proof: CredentialKind,
        now: UnixMillis,
    ) -> AuthDecision {
        let refused = self.disconnect_reason(who, now);
        refused.map_or(AuthDecision::Accept, AuthDecision::Refuse)
    }

    fn disconnect_reason(&self, who: &Principal<'_>, _now: UnixMillis) -> Option<ReasonCode> {
        let is_banned = who.address == IpAddr::from([10, 0, 0, 66]);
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
fn whoever_moves_to_a_banned_address_is_told_to_go() {
    let mut broker = broker(Fenced);
    let client = broker.client(Version::V5, "c");
    broker.relocate(client, ABROAD);
    assert!(!broker.is_closed(client));
    broker.relocate(client, BANNED);
    let told = broker.take(client).concat();
    assert!(
        told.contains("AdministrativeAction") && broker.is_closed(client),
        "{told}"
    );
}

#[test]
fn subscriptions_end_that_the_new_address_does_not_allow() {
    let mut broker = broker(Fenced);
    let client = broker.subscriber("c", "home/door", Qos::AtMostOnce);
    broker.subscribe(client, "street", Qos::AtMostOnce);
    broker.relocate(client, HOME);
    assert_eq!(broker.engines[0].gauges().subscriptions, 2);
    broker.relocate(client, ABROAD);
    assert_eq!(broker.engines[0].gauges().subscriptions, 1);
    let other = broker.client(Version::V5, "d");
    broker.publish(other, "home/door", "open", Qos::AtMostOnce);
    broker.publish(other, "street", "quiet", Qos::AtMostOnce);
    let messages = broker.messages(client);
    assert_eq!(messages, [("street".to_owned(), "quiet".to_owned())]);
    assert!(!broker.is_closed(client));
}

/// Its browser connects for it, and is here.
#[test]
fn a_page_from_elsewhere_is_not_on_this_machine() {
    let mut broker = broker(Fenced);
    for (is_foreign, told) in [(false, "NoMatchingSubscribers"), (true, "NotAuthorized")] {
        let client = broker.open(0);
        let introduction = TransportInfo {
            is_foreign,
            ..TransportInfo::default()
        };
        broker.introduce(client, introduction);
        broker.send(client, &Packet::Connect(Connect::new(Version::V5, "c")));
        broker.take(client);
        broker.publish(client, "home/door", "open", Qos::AtLeastOnce);
        let answer = broker.take(client).concat();
        assert!(answer.contains(told), "{answer}");
    }
    assert_eq!(broker.denials[0].principal.peer.to_string(), "0.0.0.0:4000");
}

#[test]
fn what_was_said_about_a_right_holds_for_the_address_that_it_was_said_about() {
    let mut broker = broker(EXTERNAL_ACL);
    let client = broker.client(Version::V5, "c");
    // The address that was asked about, if anybody was.
    let publish = |broker: &mut Broker| {
        broker.publish(client, "t", "x", Qos::AtLeastOnce);
        let Some(ControlOutput::Authorize {
            connection,
            principal: asker,
            ..
        }) = broker.control.pop()
        else {
            return None;
        };
        let answer = acl_answer(connection, vec![Permission::Allow], Duration::from_secs(10));
        broker.control_input(0, answer);
        Some(asker.peer.ip().to_string())
    };
    assert_eq!(publish(&mut broker).as_deref(), Some("127.0.0.1"));
    broker.relocate(client, HOME);
    assert_eq!(publish(&mut broker), None);
    broker.relocate(client, ABROAD);
    assert_eq!(publish(&mut broker).as_deref(), Some("10.0.0.1"));
    assert_eq!(publish(&mut broker), None);
}
