//! Grants from external authentication: identity, attributes, tenant limits and expiry.

use std::sync::Arc;
use std::time::Duration;

use regex::Regex;
use shard_engine::{
    AutoSubscription, ClientAttributes, ClientFilter, ControlInput, ControlOutput, DenyReason,
    ExternalAccess, Grant, ListenerSettings, MqttSettings, RewriteAction, RewriteRule, Settings,
    Tenant, TenantSettings, Zone,
};
use shard_session::Rate;
use shard_topics::RetainHandling;
use store_model::UnixMillis;
use wire_message::{Expiry, Instant, MessageRef, Provenance, PublisherId, Qos, TopicFilter};
use wire_mqtt::{Connect, ReasonCode, Version};

use super::acl::{change, denying};
use super::admin_queries::clients;
use super::clients::{mounted_at, topic};
use super::harness::{Broker, Client};

/// Accepts the pending authentication request.
pub(crate) fn accept_authentication(broker: &mut Broker, grant: Grant) {
    let Some(ControlOutput::Authenticate { connection, .. }) = broker.control.pop() else {
        unreachable!("expected a request to the control plane");
    };
    broker.control_and_settle(ControlInput::Authenticated {
        connection,
        verdict: Ok(grant),
        detail: None,
    });
}

pub(crate) fn with_password(client: &str) -> Connect<'_> {
    Connect {
        username: Some("token"),
        password: Some(b"x"),
        ..Connect::new(Version::V5, client)
    }
}

#[test]
fn a_ban_during_authentication_refuses_the_client() {
    let mut broker = Broker::with(denying(&[]), 1);
    let client = broker.connect(&with_password("mallory"));
    change(&mut broker, &["x"]);
    accept_authentication(&mut broker, Grant::default());
    assert!(broker.take(client)[0].contains("Banned") && broker.is_closed(client));
}

#[test]
fn the_connect_timeout_excludes_authentication() {
    let mut broker = Broker::with(denying(&["x"]), 1);
    let silent = broker.open(0);
    let client = broker.connect(&with_password("c"));
    broker.advance(Duration::from_mins(1));
    assert!(broker.is_closed(silent) && !broker.is_closed(client));
    accept_authentication(&mut broker, Grant::default());
    assert!(broker.take(client)[0].contains("Success"));
}

#[test]
fn a_grant_can_give_the_client_another_id() {
    let mut broker = Broker::with(denying(&["x"]), 3);
    let original = broker.id_on(0, "asked-");
    for shard in 0..3 {
        let assigned = broker.id_on(shard, "given-");
        let before = broker.client(Version::V5, &assigned);
        let client = broker.connect(&with_password(&original));
        let grant = Grant {
            client_id: Some(assigned.into()),
            superuser: true,
            ..Grant::default()
        };
        accept_authentication(&mut broker, grant);
        assert!(broker.control.is_empty(), "nobody is asked again");
        let connack = broker.take(client).remove(0);
        assert!(connack.contains("Success"), "{connack}");
        assert!(broker.is_closed(before), "it has the session of that id");
        // The rest of the grant survives the handover.
        broker.publish(client, "x", "m", Qos::AtLeastOnce);
        assert!(!broker.take(client)[0].contains("NotAuthorized"));
    }
}

#[test]
fn an_assigned_client_id_bypasses_no_ban() {
    let mut broker = Broker::with(denying(&["x"]), 3);
    let original = broker.id_on(0, "asked-");
    let client = broker.connect(&with_password(&original));
    let with_id = |id: &str| Grant {
        client_id: Some(id.into()),
        ..Grant::default()
    };
    accept_authentication(&mut broker, with_id("mallory"));
    assert!(broker.take(client)[0].contains("Banned") && broker.is_closed(client));
    // The original ID is banned during authentication.
    let mut broker = Broker::with(denying(&[]), 1);
    let client = broker.connect(&with_password("mallory"));
    change(&mut broker, &["x"]);
    accept_authentication(&mut broker, with_id("c"));
    assert!(broker.take(client)[0].contains("Banned") && broker.is_closed(client));
}

#[test]
fn a_grant_can_set_the_user_name() {
    let mounted = mounted_at("${username}/");
    let settings = Settings {
        listeners: vec![mounted],
        ..denying(&["x"])
    };
    for (name, outcome) in [
        ("alice", "Success"),
        ("", "Success"),
        ("mallory", "Banned"),
        ("+", "NotAuthorized"),
    ] {
        let mut broker = Broker::with(settings.clone(), 1);
        let client = broker.connect(&with_password("c"));
        let grant = Grant {
            username: Some(name.into()),
            ..Grant::default()
        };
        accept_authentication(&mut broker, grant);
        let connack = broker.take(client).remove(0);
        assert!(connack.contains(outcome), "{name}: {connack}");
        if outcome == "Success" {
            broker.subscribe(client, "t", Qos::AtMostOnce);
            let text = format!("{name}/t");
            let message = MessageRef {
                topic: topic(&text),
                payload: b"x",
                properties: &[],
                qos: Qos::AtMostOnce,
                retain: false,
                expiry: Expiry::NEVER,
                received_at: broker.now,
                publisher: PublisherId(0),
                provenance: Provenance::NONE,
            };
            let message = ControlInput::Publish(Arc::new(message.to_message()));
            broker.control_input(0, message);
            broker.advance(Duration::from_millis(1));
            assert_eq!(broker.payloads(client), ["x"], "{name}");
        }
    }
}

fn automatic(filter: &str) -> AutoSubscription {
    AutoSubscription {
        filter: filter.into(),
        qos: Qos::AtMostOnce,
        retain_handling: RetainHandling::Never,
        retain_as_published: false,
        no_local: false,
    }
}

#[test]
fn an_unauthenticated_user_name_cannot_fill_a_placeholder() {
    let mounted = mounted_at("${username}/");
    let settings = |connecting| Settings {
        access: Arc::new(ExternalAccess {
            connecting,
            acting: false,
        }),
        ..Settings::default()
    };
    let with_placeholders = |connecting| {
        let mounted = Settings {
            listeners: vec![mounted.clone()],
            ..settings(connecting)
        };
        let subscribed = Settings {
            auto_subscribe: vec![automatic("inbox/${username}")],
            ..settings(connecting)
        };
        [mounted, subscribed]
    };
    for (username, is_user, is_accepted) in [
        (Some("alice"), true, true),
        (Some("alice"), false, false),
        (None, false, true),
    ] {
        for settings in with_placeholders(true) {
            let mut broker = Broker::with(settings, 1);
            let client = broker.connect(&Connect {
                username,
                ..Connect::new(Version::V5, "c")
            });
            let grant = Grant {
                is_user,
                ..Grant::default()
            };
            accept_authentication(&mut broker, grant);
            let connack = broker.take(client).remove(0);
            assert_eq!(connack.contains("Success"), is_accepted, "{connack}");
        }
    }
    // Without authentication, user names are trusted.
    for settings in with_placeholders(false) {
        let mut broker = Broker::with(settings, 1);
        let client = broker.connect(&Connect {
            username: Some("alice"),
            ..Connect::new(Version::V5, "c")
        });
        assert!(broker.take(client)[0].contains("Success"));
    }
}

#[test]
fn a_placeholder_value_cannot_escape_its_namespace() {
    let mounted = |mountpoint: &str| Settings {
        listeners: vec![mounted_at(mountpoint)],
        ..Settings::default()
    };
    let subscribed = |filter: &str| Settings {
        auto_subscribe: vec![automatic(filter)],
        ..Settings::default()
    };
    let rewritten = Settings {
        rewrite: vec![RewriteRule {
            action: RewriteAction::All,
            source: TopicFilter::try_from("#").expect("valid"),
            pattern: Regex::new("^(.*)$").expect("valid"),
            destination: "${clientid}/$1".into(),
        }],
        ..Settings::default()
    };
    let both = Settings {
        listeners: mounted("all/").listeners,
        ..subscribed("${clientid}/#")
    };
    for (settings, name, is_accepted) in [
        (mounted("${clientid}/"), "a", true),
        (mounted("${clientid}/"), "a/b", false),
        (mounted("${clientid}/"), "+", false),
        (mounted("${username}/"), "+", true),
        (mounted("${clientid}/"), "$SYS", false),
        (mounted("all/${clientid}/"), "$SYS", true),
        (mounted("all/"), "a/#", true),
        (subscribed("inbox/${clientid}"), "a/b", true),
        (subscribed("inbox/${clientid}"), "+", false),
        (subscribed("inbox/${clientid}"), "#", false),
        (subscribed("inbox/${clientid}"), "$SYS", true),
        (subscribed("${clientid}/#"), "a", true),
        (subscribed("${clientid}/#"), "$SYS", false),
        (subscribed("$share/g/${clientid}/#"), "$SYS", false),
        (both, "$SYS", true),
        (rewritten.clone(), "a", true),
        (rewritten, "$SYS", false),
    ] {
        let mut broker = Broker::with(settings, 1);
        let client = broker.connect(&Connect::new(Version::V5, name));
        let connack = broker.take(client).remove(0);
        assert_eq!(
            !connack.contains("NotAuthorized"),
            is_accepted,
            "{name}: {connack}"
        );
    }
}

pub(crate) fn attributes(pairs: &[(&str, &str)]) -> ClientAttributes {
    let mut attributes = ClientAttributes::default();
    for (name, text) in pairs {
        assert!(attributes.set(name, text));
    }
    attributes
}

#[test]
fn only_a_trusted_attribute_can_be_a_whole_mount_point() {
    let (whole, part) = ("${client_attrs.p}", "of/${client_attrs.p}/");
    for (mountpoint, values, is_trusted, mount) in [
        (whole, &["teams/acme/"][..], true, Some("teams/acme/")),
        (whole, &[], true, Some("")),
        (whole, &["teams/acme/"], false, None),
        (whole, &[], false, None),
        (whole, &["teams/+/"], true, None),
        (whole, &["$SYS/"], true, None),
        (whole, &["a", "b"], true, None),
        (part, &["a/b"], true, None),
        (part, &[], true, None),
    ] {
        let settings = Settings {
            listeners: vec![mounted_at(mountpoint)],
            ..denying(&["x"])
        };
        let mut broker = Broker::with(settings, 1);
        let client = broker.connect(&with_password("c"));
        let mut grant = Grant {
            trusted_attributes: is_trusted.then(|| "p".into()).into_iter().collect(),
            ..Grant::default()
        };
        assert!(match values {
            [] => true,
            [value] => grant.attributes.set("p", value),
            _ => grant.attributes.set_list("p", values),
        });
        accept_authentication(&mut broker, grant);
        let connack = broker.take(client).remove(0);
        let (views, _) = clients(&mut broker, &ClientFilter::default());
        let shown = views.first().map(|view| &*view.mountpoint);
        assert_eq!(shown, mount, "{mountpoint} {values:?}: {connack}");
    }
}

#[test]
fn an_attribute_can_fill_the_mount_point() {
    let mounted = mounted_at("of/${client_attrs.tenant}/");
    let settings = Settings {
        listeners: vec![mounted],
        ..denying(&["x"])
    };
    for (known, mount) in [
        (&[("tenant", "acme"), ("b", "c")][..], Some("of/acme/")),
        (&[("b", "c")], None),
        (&[("tenant", "a/b")], None),
        (&[("tenant", "+")], None),
    ] {
        let mut broker = Broker::with(settings.clone(), 1);
        let client = broker.connect(&with_password("c"));
        let grant = Grant {
            attributes: attributes(known),
            ..Grant::default()
        };
        accept_authentication(&mut broker, grant);
        let connack = broker.take(client).remove(0);
        assert_eq!(
            connack.contains("Success"),
            mount.is_some(),
            "{known:?}: {connack}"
        );
        let (views, _) = clients(&mut broker, &ClientFilter::default());
        let shown = views
            .first()
            .map(|view| (&*view.mountpoint, view.attributes.find("b")));
        assert_eq!(shown, mount.map(|mount| (mount, Some("c"))));
    }
}

/// Clients of one tenant.
fn members<const COUNT: usize>(
    broker: &mut Broker,
    tenant: &Arc<Tenant>,
    names: [&str; COUNT],
) -> [Client; COUNT] {
    names.map(|id| {
        let client = broker.connect(&with_password(id));
        let permit = tenant.admit(Instant::ZERO).expect("there is room");
        let grant = Grant {
            tenant: Some(Arc::new(permit)),
            ..Grant::default()
        };
        accept_authentication(broker, grant);
        broker.take(client);
        client
    })
}

#[test]
fn clients_of_a_tenant_share_the_number_of_their_subscriptions() {
    let tenant = Arc::new(Tenant::new(TenantSettings {
        subscriptions_max: 3,
        ..TenantSettings::default()
    }));
    let mut broker = Broker::with(denying(&["x"]), 1);
    let [one, other] = members(&mut broker, &tenant, ["a", "b"]);
    let (granted, full) = (ReasonCode::GrantedQos1, ReasonCode::QuotaExceeded);
    let subscribe = |broker: &mut Broker, client, filters: &[&str]| {
        let codes = filters.iter();
        let codes = codes.flat_map(|filter| broker.subscribe(client, filter, Qos::AtLeastOnce));
        codes.collect::<Vec<_>>()
    };
    assert_eq!(subscribe(&mut broker, one, &["1", "2"]), [granted; 2]);
    assert_eq!(subscribe(&mut broker, other, &["3", "4"]), [granted, full]);
    assert_eq!(subscribe(&mut broker, one, &["1", "4"]), [granted, full]);
    // A denied subscription keeps its slot. An UNSUBSCRIBE and a disconnect each free one.
    change(&mut broker, &["2"]);
    assert_eq!(subscribe(&mut broker, other, &["4"]), [full]);
    broker.unsubscribe(one, "2");
    assert_eq!(subscribe(&mut broker, other, &["4", "5"]), [granted, full]);
    broker.drop_connection(one);
    broker.settle();
    // Denials hold the client's grant, and with it the tenant permit.
    broker.denials.clear();
    assert_eq!(subscribe(&mut broker, other, &["5", "6"]), [granted, full]);
}

#[test]
fn clients_of_a_tenant_share_its_rate() {
    let tenant = Arc::new(Tenant::new(TenantSettings {
        messages_rate: Some(Rate::per_second(1, 1)),
        ..TenantSettings::default()
    }));
    let mut broker = Broker::with(denying(&["x"]), 1);
    let members = members(&mut broker, &tenant, ["a", "b", "c"]);
    assert_eq!(tenant.connections(), 3);
    for client in members {
        broker.publish(client, "t", "x", Qos::AtLeastOnce);
    }
    let acknowledged = |broker: &mut Broker| members.map(|client| broker.take(client).len());
    assert_eq!(acknowledged(&mut broker), [1, 0, 0]);
    broker.advance(Duration::from_millis(1100));
    assert_eq!(acknowledged(&mut broker), [0, 1, 0]);
    broker.advance(Duration::from_secs(1));
    assert_eq!(acknowledged(&mut broker), [0, 0, 1]);
    for client in members {
        broker.drop_connection(client);
    }
    broker.settle();
    assert_eq!(tenant.connections(), 0);
}

/// One client also has a tenant, whose limits apply too.
#[test]
fn clients_of_a_zone_share_its_limits() {
    let limits = |connections_max, subscriptions_max| {
        Arc::new(Tenant::new(TenantSettings {
            connections_max,
            subscriptions_max,
            ..TenantSettings::default()
        }))
    };
    let (zone, tenant) = (limits(2, 3), limits(9, 2));
    let mqtt = MqttSettings {
        shared_limits: Some(Arc::clone(&zone)),
        ..MqttSettings::default()
    };
    let listener = ListenerSettings {
        zone: Zone(1),
        ..ListenerSettings::default()
    };
    let settings = Settings {
        listeners: vec![listener],
        zones: vec![mqtt],
        ..denying(&["x"])
    };
    let mut broker = Broker::with(settings, 1);
    let [member] = members(&mut broker, &tenant, ["a"]);
    let client = broker.client(Version::V5, "b");
    let refused = broker.connect(&Connect::new(Version::V5, "c"));
    assert!(broker.take(refused)[0].contains("QuotaExceeded") && broker.is_closed(refused));
    let reported = broker.denials.pop();
    assert!(reported.is_some_and(|denial| denial.deny_reason == DenyReason::Limit));
    let (granted, full) = (ReasonCode::GrantedQos1, ReasonCode::QuotaExceeded);
    for (client, filter, expected) in [
        (member, "1", granted),
        (member, "2", granted),
        (member, "3", full),
        (client, "3", granted),
        (client, "4", full),
    ] {
        assert_eq!(
            broker.subscribe(client, filter, Qos::AtLeastOnce),
            [expected],
            "{filter}"
        );
    }
    // Denials hold the client's permits.
    broker.denials.clear();
    // A takeover reuses the slot.
    broker.client(Version::V5, "b");
    assert_eq!((zone.connections(), tenant.connections()), (2, 1));
    broker.drop_connection(member);
    assert_eq!((zone.connections(), tenant.connections()), (1, 0));
}

#[test]
fn an_expired_grant_disconnects() {
    let mut broker = Broker::with(denying(&["no"]), 1);
    let mut connect = Connect::new(Version::V5, "c");
    connect.password = Some(b"token");
    let client = broker.connect(&connect);
    // The test clock starts at 1,000 seconds.
    let grant = Grant {
        is_user: true,
        superuser: true,
        expires_at: Some(UnixMillis(1_700_000_000_000 + 1_060_000)),
        ..Grant::default()
    };
    accept_authentication(&mut broker, grant);
    broker.publish(client, "no", "x", Qos::AtLeastOnce);
    assert!(
        broker
            .take(client)
            .iter()
            .all(|packet| !packet.contains("NotAuthorized"))
    );
    broker.advance(Duration::from_secs(59));
    assert!(!broker.is_closed(client));
    broker.advance(Duration::from_secs(2));
    assert!(broker.take(client)[0].contains("MaximumConnectTime"));
    assert!(broker.is_closed(client));
    let reported = broker.denials.iter().map(|denial| denial.deny_reason);
    assert!(reported.eq([DenyReason::Expiry]), "{:?}", broker.denials);
    assert_eq!(broker.engines[0].counters().client_grant_expired, 1);
    let found = super::real_clients::diagnostics(&mut broker, "c");
    assert_eq!(found[0].cause, shard_engine::Cause::CredentialsExpired);
}
