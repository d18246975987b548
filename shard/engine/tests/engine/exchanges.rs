//! Authentication in several steps: the control side and the client talk through the shard.
#![expect(
    clippy::panic,
    clippy::wildcard_enum_match_arm,
    reason = "a test fails by panicking"
)]

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, AuthState, AuthenticationStep, Certificate,
    ConnectionKey, ControlInput, ControlOutput, CredentialKind, DenyReason, ExternalAccess, Grant,
    Input, ListenerId, ListenerSettings, MqttSettings, Permission, Principal, Settings,
    TransportInfo, Zone,
};
use store_model::UnixMillis;
use wire_message::Qos;
use wire_mqtt::{Auth, AuthProperties, Connect, Packet, ReasonCode, Version};

use super::clients::{EXTERNAL_AUTHENTICATION, acl_answer, settings_with_access};
use super::harness::{Broker, Client};

const METHOD: &str = "M";

fn settings() -> Settings {
    settings_with_access(EXTERNAL_AUTHENTICATION)
}

fn connect(client: &str) -> Connect<'_> {
    let mut connect = Connect::new(Version::V5, client);
    connect.properties.authentication_method = Some(METHOD);
    connect.properties.authentication_data = Some(b"first");
    connect
}

fn auth<'a>(reason: ReasonCode, method: &'a str, data: &'a [u8]) -> Packet<'a> {
    Packet::Auth(Auth {
        reason,
        properties: AuthProperties {
            authentication_method: Some(method),
            authentication_data: Some(data),
            ..AuthProperties::default()
        },
    })
}

/// The client's step that the control side is to judge.
fn asked(broker: &mut Broker) -> (ConnectionKey, AuthenticationStep) {
    let Some(ControlOutput::Authenticate {
        connection,
        credentials,
    }) = broker.control.pop()
    else {
        panic!("the control side is asked");
    };
    (connection, credentials.step.expect("it has several"))
}

fn say(broker: &mut Broker, input: ControlInput) {
    broker.tell_first(input);
}

fn challenge(broker: &mut Broker, connection: ConnectionKey, memory: u32) {
    let challenge = ControlInput::Challenge {
        connection,
        data: b"more"[..].into(),
        memory: AuthState(Arc::new(memory)),
    };
    say(broker, challenge);
}

fn grant(broker: &mut Broker, connection: ConnectionKey, name: &str) {
    let username = Some(name.into());
    let grant = Grant {
        username,
        ..Grant::default()
    };
    let_in(broker, connection, grant);
}

fn let_in(broker: &mut Broker, connection: ConnectionKey, grant: Grant) {
    let verdict = Ok(Grant {
        method: Some(METHOD.into()),
        answer: Some(b"last"[..].into()),
        ..grant
    });
    let answer = ControlInput::Authenticated {
        connection,
        verdict,
    };
    say(broker, answer);
}

/// Reason, method and data of the only packet that came.
fn heard(broker: &mut Broker, client: Client) -> (ReasonCode, Option<String>, Option<Vec<u8>>) {
    let mut heard = Vec::new();
    broker.take_with(client, |packet| {
        let (reason, method, data) = match packet {
            Packet::Auth(Auth { reason, properties }) => (
                *reason,
                properties.authentication_method,
                properties.authentication_data,
            ),
            Packet::Connack(connack) => (
                connack.reason,
                connack.properties.authentication_method,
                connack.properties.authentication_data,
            ),
            Packet::Disconnect(disconnect) => (disconnect.reason, None, None),
            other => panic!("{other:?}"),
        };
        let method = method.map(ToOwned::to_owned);
        heard.push((reason, method, data.map(<[u8]>::to_vec)));
    });
    assert_eq!(heard.len(), 1, "{heard:?}");
    heard.remove(0)
}

fn with_method(reason: ReasonCode, data: &str) -> (ReasonCode, Option<String>, Option<Vec<u8>>) {
    (reason, Some(METHOD.to_owned()), Some(data.into()))
}

#[test]
fn a_client_says_as_much_as_is_wanted() {
    for shards in [1, 3] {
        let mut broker = Broker::with(settings(), shards);
        let id = (0..99).map(|number| format!("c{number}"));
        let id = { id }
            .find(|id| broker.home(id) == 0)
            .expect("one lives there");
        let client = broker.connect(&connect(&id));
        let mut said = "first";
        for memory in [7, 8] {
            let (connection, step) = asked(&mut broker);
            assert_eq!((&*step.method, &*step.data), (METHOD, said.as_bytes()));
            assert!(broker.is_paused(client) && broker.take(client).is_empty());
            let remembered = step.memory.and_then(|it| it.0.downcast::<u32>().ok());
            assert_eq!(remembered.map(|it| *it), (memory == 8).then_some(7));
            challenge(&mut broker, connection, memory);
            let expected = with_method(ReasonCode::ContinueAuthentication, "more");
            assert_eq!(heard(&mut broker, client), expected);
            said = "next";
            broker.send(
                client,
                &auth(ReasonCode::ContinueAuthentication, METHOD, b"next"),
            );
        }
        let (connection, _) = asked(&mut broker);
        grant(&mut broker, connection, "alice");
        assert_eq!(
            heard(&mut broker, client),
            with_method(ReasonCode::Success, "last")
        );
        broker.subscribe(client, "t", Qos::AtMostOnce);
        broker.publish(client, "t", "x", Qos::AtMostOnce);
        assert_eq!(broker.messages(client), [("t".to_owned(), "x".to_owned())]);
    }
}

#[test]
fn who_says_nothing_more_is_late() {
    let mut broker = Broker::with(settings(), 1);
    let client = broker.connect(&connect("c"));
    let (connection, _) = asked(&mut broker);
    broker.pass(Duration::from_mins(1));
    assert!(!broker.is_closed(client), "it waits for us");
    challenge(&mut broker, connection, 7);
    broker.pass(Duration::from_mins(1));
    assert!(broker.is_closed(client), "we wait for it");
}

#[test]
fn a_client_that_is_refused_on_the_way_is_told() {
    let mut broker = Broker::with(settings(), 1);
    let client = broker.connect(&connect("c"));
    let (connection, _) = asked(&mut broker);
    challenge(&mut broker, connection, 7);
    heard(&mut broker, client);
    broker.send(
        client,
        &auth(ReasonCode::ContinueAuthentication, METHOD, b"next"),
    );
    let (connection, _) = asked(&mut broker);
    let verdict = Err(ReasonCode::BadUserNameOrPassword);
    let refusal = ControlInput::Authenticated {
        connection,
        verdict,
    };
    say(&mut broker, refusal);
    assert_eq!(
        heard(&mut broker, client).0,
        ReasonCode::BadUserNameOrPassword
    );
    assert!(broker.is_closed(client));
}

#[test]
fn only_steps_of_the_same_method_follow() {
    let (go_on, anew) = (
        ReasonCode::ContinueAuthentication,
        ReasonCode::ReAuthenticate,
    );
    let other = connect("c");
    for (packet, is_told) in [
        (auth(go_on, "N", b"x"), true),
        (auth(anew, METHOD, b"x"), true),
        (Packet::Connect(other), false),
        (Packet::Pingreq, false),
    ] {
        let mut broker = Broker::with(settings(), 1);
        let client = broker.connect(&connect("c"));
        let (connection, _) = asked(&mut broker);
        challenge(&mut broker, connection, 7);
        heard(&mut broker, client);
        broker.send(client, &packet);
        assert!(
            broker.is_closed(client) && broker.control.is_empty(),
            "{packet:?}"
        );
        let told = broker.take(client);
        assert_eq!(told.len(), usize::from(is_told), "{told:?}");
    }
}

/// A client that has proved to be `alice` in one step.
fn connected(broker: &mut Broker) -> Client {
    let client = broker.connect(&connect("c"));
    let (connection, _) = asked(broker);
    grant(broker, connection, "alice");
    heard(broker, client);
    client
}

#[test]
fn a_connected_client_can_prove_itself_anew() {
    let mut broker = Broker::with(settings(), 1);
    let client = connected(&mut broker);
    broker.subscribe(client, "t", Qos::AtMostOnce);
    for _ in 0..2 {
        broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
        let (connection, step) = asked(&mut broker);
        assert_eq!((&*step.data, step.memory), (&b"again"[..], None));
        challenge(&mut broker, connection, 7);
        heard(&mut broker, client);
        // Everything goes on as before, in the meantime and afterwards.
        for payload in ["1", "2"] {
            broker.publish(client, "t", payload, Qos::AtMostOnce);
            assert_eq!(
                broker.messages(client),
                [("t".to_owned(), payload.to_owned())]
            );
        }
        broker.send(
            client,
            &auth(ReasonCode::ContinueAuthentication, METHOD, b"next"),
        );
        let (connection, step) = asked(&mut broker);
        assert!(step.memory.is_some());
        grant(&mut broker, connection, "alice");
        assert_eq!(
            heard(&mut broker, client),
            with_method(ReasonCode::Success, "last")
        );
    }
}

/// Lets nobody publish who is known as a user, and leaves all others to others.
#[derive(Debug)]
struct NotUsers;

impl AclRules for NotUsers {
    fn permit(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> Permission {
        match intent {
            AclAction::Subscribe { .. } => Permission::Allow,
            AclAction::Publish { .. } if who.is_user => Permission::Deny,
            AclAction::Publish { .. } => Permission::Undecided,
        }
    }
}

impl Access for NotUsers {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Defer
    }

    fn disconnect_reason(&self, _who: &Principal<'_>, _now: UnixMillis) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        false
    }
}

#[test]
fn rules_about_who_a_client_is_now_count_more_than_what_was_said_of_it_before() {
    let mut broker = Broker::with(settings_with_access(NotUsers), 1);
    let client = broker.connect(&connect("c"));
    let (connection, _) = asked(&mut broker);
    let_in(&mut broker, connection, Grant::default());
    heard(&mut broker, client);
    broker.subscribe(client, "t", Qos::AtMostOnce);
    for is_asked in [true, false, false] {
        broker.publish(client, "t", "x", Qos::AtMostOnce);
        let question = broker.control.pop();
        assert_eq!(question.is_some(), is_asked, "{question:?}");
        if let Some(ControlOutput::Authorize { connection, .. }) = question {
            let answer = acl_answer(connection, vec![Permission::Allow], Duration::from_mins(1));
            say(&mut broker, answer);
        }
        assert_eq!(broker.messages(client).len(), 1);
    }
    broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
    let (connection, _) = asked(&mut broker);
    let user = Grant {
        is_user: true,
        ..Grant::default()
    };
    let_in(&mut broker, connection, user);
    heard(&mut broker, client);
    broker.publish(client, "t", "x", Qos::AtMostOnce);
    assert!(broker.messages(client).is_empty());
}

#[test]
fn nobody_becomes_somebody_else() {
    let mut broker = Broker::with(settings(), 1);
    let client = connected(&mut broker);
    broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
    let (connection, _) = asked(&mut broker);
    grant(&mut broker, connection, "mallory");
    assert_eq!(heard(&mut broker, client).0, ReasonCode::NotAuthorized);
    assert!(broker.is_closed(client));
    let told = broker.denials.iter().map(|denial| denial.deny_reason);
    assert!(told.eq([DenyReason::Name]), "{:?}", broker.denials);
}

#[test]
fn nobody_goes_on_under_a_name_by_proving_something_else() {
    let mut broker = Broker::with(settings(), 1);
    let client = connected(&mut broker);
    broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
    let (connection, _) = asked(&mut broker);
    // Its client id, for one.
    let_in(&mut broker, connection, Grant::default());
    assert_eq!(heard(&mut broker, client).0, ReasonCode::NotAuthorized);
    assert!(broker.is_closed(client));
}

#[test]
fn what_the_transport_has_proved_outlasts_what_is_proved_anew() {
    let access = ExternalAccess {
        connecting: true,
        acting: true,
    };
    let mut broker = Broker::with(settings_with_access(access), 1);
    let client = broker.connect(&connect("c"));
    let (connection, _) = asked(&mut broker);
    let known = Grant {
        is_user: true,
        ..Grant::default()
    };
    let_in(&mut broker, connection, known);
    broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
    let (connection, _) = asked(&mut broker);
    let_in(&mut broker, connection, Grant::default());
    broker.publish(client, "t", "x", Qos::AtMostOnce);
    let Some(ControlOutput::Authorize {
        principal: asker, ..
    }) = broker.control.pop()
    else {
        panic!("the control side is asked");
    };
    assert!(asker.is_user);
}

/// Also when the client's session lives on another shard, and when it proves itself anew.
#[test]
fn whoever_judges_a_client_is_told_what_its_certificate_says() {
    let certificate = Certificate {
        common_name: "gw-7".into(),
        subject: "CN=gw-7".into(),
        ..Certificate::default()
    };
    let certificate = Some(Arc::new(certificate));
    for shards in [1, 3] {
        let mut broker = Broker::with(settings(), shards);
        let name = (0..).map(|number| format!("c{number}"));
        let name = name
            .into_iter()
            .find(|name| broker.home(name) + 1 == shards);
        let name = name.expect("there are many");
        let client = broker.open(0);
        let introduction = TransportInfo {
            certificate: certificate.clone(),
            ..TransportInfo::default()
        };
        broker.introduce(client, introduction);
        broker.send(client, &Packet::Connect(connect(&name)));
        for is_anew in [false, true, true] {
            if is_anew {
                broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
            }
            let Some(ControlOutput::Authenticate {
                connection,
                credentials,
            }) = broker.control.pop()
            else {
                panic!("the control side is asked");
            };
            assert_eq!(credentials.certificate, certificate, "{shards} {is_anew}");
            assert_eq!(&*credentials.listener, "tcp:default");
            let answer = ControlInput::Authenticated {
                connection,
                verdict: Ok(Grant {
                    method: Some(METHOD.into()),
                    answer: Some(b"last"[..].into()),
                    ..Grant::default()
                }),
            };
            broker.input(shards - 1, Input::Control(Box::new(answer)));
            broker.settle();
            assert_eq!(heard(&mut broker, client).0, ReasonCode::Success);
        }
    }
}

#[test]
fn a_step_that_nobody_asked_for_ends_the_connection() {
    for packet in [
        auth(ReasonCode::ContinueAuthentication, METHOD, b"x"),
        auth(ReasonCode::ReAuthenticate, "N", b"x"),
    ] {
        let mut broker = Broker::with(settings(), 1);
        let client = connected(&mut broker);
        broker.send(client, &packet);
        assert_eq!(heard(&mut broker, client).0, ReasonCode::ProtocolError);
        assert!(broker.is_closed(client));
    }
}

#[test]
fn v5_4_12_1_2_failing_to_authenticate_anew_ends_the_connection() {
    for (reason, told) in [
        (ReasonCode::BadUserNameOrPassword, ReasonCode::NotAuthorized),
        (ReasonCode::ServerBusy, ReasonCode::ServerBusy),
    ] {
        let mut broker = Broker::with(settings(), 1);
        let client = connected(&mut broker);
        broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
        let (connection, _) = asked(&mut broker);
        let verdict = Err(reason);
        let refusal = ControlInput::Authenticated {
            connection,
            verdict,
        };
        say(&mut broker, refusal);
        assert_eq!(heard(&mut broker, client).0, told);
        assert!(broker.is_closed(client));
    }
}

/// Whether or not the client was asked who it is.
#[test]
fn rules_know_a_client_by_its_certificate_and_its_zone() {
    let certificate = Arc::new(Certificate {
        common_name: "gw-7".into(),
        subject: "CN=gw-7".into(),
        ..Certificate::default()
    });
    for connecting in [false, true] {
        let acting = true;
        let listener = ListenerSettings {
            zone_name: "field".into(),
            ..ListenerSettings::default()
        };
        let settings = Settings {
            access: Arc::new(ExternalAccess { connecting, acting }),
            listeners: vec![listener],
            zones: vec![MqttSettings::default()],
            ..Settings::default()
        };
        let mut broker = Broker::with(settings, 1);
        let client = broker.open(0);
        let introduction = TransportInfo {
            certificate: Some(Arc::clone(&certificate)),
            ..TransportInfo::default()
        };
        broker.introduce(client, introduction);
        broker.send(client, &Packet::Connect(Connect::new(Version::V5, "c")));
        if connecting {
            let Some(ControlOutput::Authenticate { connection, .. }) = broker.control.pop() else {
                panic!("the control side is asked who it is");
            };
            let_in(&mut broker, connection, Grant::default());
        }
        // Those who are there stay in their zone.
        let elsewhere = ListenerSettings {
            zone: Zone(1),
            zone_name: "yard".into(),
            ..ListenerSettings::default()
        };
        broker.engines[0].listen(ListenerId(0), elsewhere);
        broker.publish(client, "t", "x", Qos::AtMostOnce);
        let Some(ControlOutput::Authorize {
            principal: asker, ..
        }) = broker.control.pop()
        else {
            panic!("the control side is asked what it may do");
        };
        let who = asker.principal();
        assert_eq!(
            (who.certificate(), who.zone),
            (Some(&*certificate), "field")
        );
    }
}
