//! Who comes in with what the control side has said about a password, and for how long.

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
use wire_message::{Expiry, Instant, MessageRef, PublisherId, Qos, TopicFilter};
use wire_mqtt::{Connect, ReasonCode, Version};

use super::clients::{mounted_at, payloads, topic};
use super::harness::{Broker, Client};
use super::inquiries::clients;
use super::rights::{change, forbidding};

/// Says to the control side's oldest question that the client may connect.
pub(crate) fn answer(broker: &mut Broker, grant: Grant) {
    let Some(ControlOutput::Authenticate { connection, .. }) = broker.control.pop() else {
        unreachable!("the control side is asked");
    };
    broker.tell_first(ControlInput::Authenticated {
        connection,
        verdict: Ok(grant),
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
fn who_is_banned_while_his_password_is_checked_does_not_come_in() {
    let mut broker = Broker::with(forbidding(&[]), 1);
    let client = broker.connect(&with_password("mallory"));
    change(&mut broker, &["x"]);
    answer(&mut broker, Grant::default());
    assert!(broker.take(client)[0].contains("Banned") && broker.is_closed(client));
}

#[test]
fn who_waits_for_an_answer_to_his_password_is_not_late() {
    let mut broker = Broker::with(forbidding(&["x"]), 1);
    let silent = broker.open(0);
    let client = broker.connect(&with_password("c"));
    broker.pass(Duration::from_mins(1));
    assert!(broker.is_closed(silent) && !broker.is_closed(client));
    answer(&mut broker, Grant::default());
    assert!(broker.take(client)[0].contains("Success"));
}

/// A client id that begins so and whose session lives on that shard.
fn id_at(broker: &Broker, shard: usize, word: &str) -> String {
    let ids = (0..).map(|number| format!("{word}-{number}"));
    let mut there = ids.filter(|id| broker.home(id) == shard);
    there.next().expect("there are many")
}

#[test]
fn a_grant_can_give_the_client_another_id() {
    let mut broker = Broker::with(forbidding(&["x"]), 3);
    let asked = id_at(&broker, 0, "asked");
    for shard in 0..3 {
        let given = id_at(&broker, shard, "given");
        let before = broker.client(Version::V5, &given);
        let client = broker.connect(&with_password(&asked));
        let grant = Grant {
            client_id: Some(given.into()),
            superuser: true,
            ..Grant::default()
        };
        answer(&mut broker, grant);
        assert!(broker.control.is_empty(), "nobody is asked again");
        let connack = broker.take(client).remove(0);
        assert!(connack.contains("Success"), "{connack}");
        assert!(broker.is_closed(before), "it has the session of that id");
        // What came with the id came along.
        broker.publish(client, "x", "m", Qos::AtLeastOnce);
        assert!(!broker.take(client)[0].contains("NotAuthorized"));
    }
}

#[test]
fn another_id_is_no_way_around_a_ban() {
    let mut broker = Broker::with(forbidding(&["x"]), 3);
    let asked = id_at(&broker, 0, "asked");
    let client = broker.connect(&with_password(&asked));
    let called = |id: &str| Grant {
        client_id: Some(id.into()),
        ..Grant::default()
    };
    answer(&mut broker, called("mallory"));
    assert!(broker.take(client)[0].contains("Banned") && broker.is_closed(client));
    // Banned while he waits, and called otherwise then.
    let mut broker = Broker::with(forbidding(&[]), 1);
    let client = broker.connect(&with_password("mallory"));
    change(&mut broker, &["x"]);
    answer(&mut broker, called("c"));
    assert!(broker.take(client)[0].contains("Banned") && broker.is_closed(client));
}

#[test]
fn a_grant_can_name_the_client() {
    let mounted = mounted_at("${username}/");
    let settings = Settings {
        listeners: vec![mounted],
        ..forbidding(&["x"])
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
        answer(&mut broker, grant);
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
            };
            let message = ControlInput::Publish(Arc::new(message.to_message()));
            broker.control_input(0, message);
            broker.pass(Duration::from_millis(1));
            assert_eq!(payloads(&mut broker, client), ["x"], "{name}");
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
fn a_name_that_could_be_proved_and_is_not_has_no_place() {
    let mounted = mounted_at("${username}/");
    let settings = |connecting| Settings {
        access: Arc::new(ExternalAccess {
            connecting,
            acting: false,
        }),
        ..Settings::default()
    };
    let places = |connecting| {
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
    for (username, is_user, comes_in) in [
        (Some("alice"), true, true),
        (Some("alice"), false, false),
        (None, false, true),
    ] {
        for settings in places(true) {
            let mut broker = Broker::with(settings, 1);
            let client = broker.connect(&Connect {
                username,
                ..Connect::new(Version::V5, "c")
            });
            let grant = Grant {
                is_user,
                ..Grant::default()
            };
            answer(&mut broker, grant);
            let connack = broker.take(client).remove(0);
            assert_eq!(connack.contains("Success"), comes_in, "{connack}");
        }
    }
    // Where nobody can prove anything, all are who they say they are.
    for settings in places(false) {
        let mut broker = Broker::with(settings, 1);
        let client = broker.connect(&Connect {
            username: Some("alice"),
            ..Connect::new(Version::V5, "c")
        });
        assert!(broker.take(client)[0].contains("Success"));
    }
}

#[test]
fn no_name_leads_out_of_its_place() {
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
    for (settings, name, comes_in) in [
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
            comes_in,
            "{name}: {connack}"
        );
    }
}

fn attributes(pairs: &[(&str, &str)]) -> ClientAttributes {
    let mut attributes = ClientAttributes::default();
    for (name, text) in pairs {
        assert!(attributes.set(name, text));
    }
    attributes
}

#[test]
fn an_attribute_says_where_a_client_is() {
    let mounted = mounted_at("of/${client_attrs.tenant}/");
    let settings = Settings {
        listeners: vec![mounted],
        ..forbidding(&["x"])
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
        answer(&mut broker, grant);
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
        let seat = tenant.admit(Instant::ZERO).expect("there is room");
        let grant = Grant {
            tenant: Some(Arc::new(seat)),
            ..Grant::default()
        };
        answer(broker, grant);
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
    let mut broker = Broker::with(forbidding(&["x"]), 1);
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
    // One that ends by a rule makes room, and so does a client that goes.
    change(&mut broker, &["2"]);
    assert_eq!(subscribe(&mut broker, other, &["4", "5"]), [granted, full]);
    broker.lose(one);
    broker.settle();
    // What was denied is told with all that is known of the client.
    broker.denials.clear();
    assert_eq!(subscribe(&mut broker, other, &["5", "6"]), [granted, full]);
}

#[test]
fn clients_of_a_tenant_share_its_rate() {
    let tenant = Arc::new(Tenant::new(TenantSettings {
        messages_rate: Some(Rate::per_second(1, 1)),
        ..TenantSettings::default()
    }));
    let mut broker = Broker::with(forbidding(&["x"]), 1);
    let members = members(&mut broker, &tenant, ["a", "b", "c"]);
    assert_eq!(tenant.connections(), 3);
    for client in members {
        broker.publish(client, "t", "x", Qos::AtLeastOnce);
    }
    let acknowledged = |broker: &mut Broker| members.map(|client| broker.take(client).len());
    assert_eq!(acknowledged(&mut broker), [1, 0, 0]);
    broker.pass(Duration::from_millis(1100));
    assert_eq!(acknowledged(&mut broker), [0, 1, 0]);
    broker.pass(Duration::from_secs(1));
    assert_eq!(acknowledged(&mut broker), [0, 0, 1]);
    for client in members {
        broker.lose(client);
    }
    broker.settle();
    assert_eq!(tenant.connections(), 0);
}

/// Of a zone, and beside it of a tenant.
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
        ..forbidding(&["x"])
    };
    let mut broker = Broker::with(settings, 1);
    let [member] = members(&mut broker, &tenant, ["a"]);
    let client = broker.client(Version::V5, "b");
    let refused = broker.connect(&Connect::new(Version::V5, "c"));
    assert!(broker.take(refused)[0].contains("QuotaExceeded") && broker.is_closed(refused));
    let told = broker.denials.pop();
    assert!(told.is_some_and(|denial| denial.deny_reason == DenyReason::Limit));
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
    // Those who are told of it have what belongs to the client.
    broker.denials.clear();
    // Whoever comes back takes his own place.
    broker.client(Version::V5, "b");
    assert_eq!((zone.connections(), tenant.connections()), (2, 1));
    broker.lose(member);
    assert_eq!((zone.connections(), tenant.connections()), (1, 0));
}

#[test]
fn a_grant_holds_for_its_client_and_its_time() {
    let mut broker = Broker::with(forbidding(&["no"]), 1);
    let mut connect = Connect::new(Version::V5, "c");
    connect.password = Some(b"token");
    let client = broker.connect(&connect);
    // The clock of the tests: a thousand seconds after its zero it is now.
    let grant = Grant {
        is_user: true,
        superuser: true,
        expires_at: Some(UnixMillis(1_700_000_000_000 + 1_060_000)),
        ..Grant::default()
    };
    answer(&mut broker, grant);
    broker.publish(client, "no", "x", Qos::AtLeastOnce);
    assert!(
        broker
            .take(client)
            .iter()
            .all(|packet| !packet.contains("NotAuthorized"))
    );
    broker.pass(Duration::from_secs(59));
    assert!(!broker.is_closed(client));
    broker.pass(Duration::from_secs(2));
    assert!(broker.take(client)[0].contains("MaximumConnectTime"));
    assert!(broker.is_closed(client));
    let told = broker.denials.iter().map(|denial| denial.deny_reason);
    assert!(told.eq([DenyReason::Expiry]), "{:?}", broker.denials);
    assert_eq!(broker.engines[0].counters().client_grant_expired, 1);
}
