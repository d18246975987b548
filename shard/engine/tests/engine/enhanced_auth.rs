//! MQTT 5 enhanced authentication and re-authentication.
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

/// Takes the pending authentication request.
fn take_step(broker: &mut Broker) -> (ConnectionKey, AuthenticationStep) {
    let Some(ControlOutput::Authenticate {
        connection,
        credentials,
    }) = broker.control.pop()
    else {
        panic!("expected a request to the control plane");
    };
    (connection, credentials.step.expect("it has several"))
}

fn challenge(broker: &mut Broker, connection: ConnectionKey, auth_state: u32) {
    let challenge = ControlInput::Challenge {
        connection,
        data: b"more"[..].into(),
        auth_state: AuthState(Arc::new(auth_state)),
    };
    broker.control_and_settle(challenge);
}

fn grant(broker: &mut Broker, connection: ConnectionKey, name: &str) {
    let username = Some(name.into());
    let grant = Grant {
        username,
        ..Grant::default()
    };
    accept(broker, connection, grant);
}

fn accept(broker: &mut Broker, connection: ConnectionKey, grant: Grant) {
    let verdict = Ok(Grant {
        method: Some(METHOD.into()),
        answer: Some(b"last"[..].into()),
        ..grant
    });
    let answer = ControlInput::Authenticated {
        connection,
        verdict,
        detail: None,
    };
    broker.control_and_settle(answer);
}

/// The reason code, method and data of the only received packet.
fn reply(broker: &mut Broker, client: Client) -> (ReasonCode, Option<String>, Option<Vec<u8>>) {
    let mut reply = Vec::new();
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
        reply.push((reason, method, data.map(<[u8]>::to_vec)));
    });
    assert_eq!(reply.len(), 1, "{reply:?}");
    reply.remove(0)
}

fn with_method(reason: ReasonCode, data: &str) -> (ReasonCode, Option<String>, Option<Vec<u8>>) {
    (reason, Some(METHOD.to_owned()), Some(data.into()))
}

#[test]
fn authentication_takes_several_steps() {
    for shards in [1, 3] {
        let mut broker = Broker::with(settings(), shards);
        let id = broker.id_on(0, "c");
        let client = broker.connect(&connect(&id));
        let mut data = "first";
        for auth_state in [7, 8] {
            let (connection, step) = take_step(&mut broker);
            assert_eq!((&*step.method, &*step.data), (METHOD, data.as_bytes()));
            assert!(broker.is_paused(client) && broker.take(client).is_empty());
            let remembered = step.auth_state.and_then(|it| it.0.downcast::<u32>().ok());
            assert_eq!(remembered.map(|it| *it), (auth_state == 8).then_some(7));
            challenge(&mut broker, connection, auth_state);
            let expected = with_method(ReasonCode::ContinueAuthentication, "more");
            assert_eq!(reply(&mut broker, client), expected);
            data = "next";
            broker.send(
                client,
                &auth(ReasonCode::ContinueAuthentication, METHOD, b"next"),
            );
        }
        let (connection, _) = take_step(&mut broker);
        grant(&mut broker, connection, "alice");
        assert_eq!(
            reply(&mut broker, client),
            with_method(ReasonCode::Success, "last")
        );
        broker.subscribe(client, "t", Qos::AtMostOnce);
        broker.publish(client, "t", "x", Qos::AtMostOnce);
        assert_eq!(broker.messages(client), [("t".to_owned(), "x".to_owned())]);
    }
}

#[test]
fn an_unanswered_challenge_times_out() {
    let mut broker = Broker::with(settings(), 1);
    let client = broker.connect(&connect("c"));
    let (connection, _) = take_step(&mut broker);
    broker.advance(Duration::from_mins(1));
    assert!(!broker.is_closed(client), "it waits for us");
    challenge(&mut broker, connection, 7);
    broker.advance(Duration::from_mins(1));
    assert!(broker.is_closed(client), "we wait for it");
}

#[test]
fn a_failed_step_is_refused_with_connack() {
    let mut broker = Broker::with(settings(), 1);
    let client = broker.connect(&connect("c"));
    let (connection, _) = take_step(&mut broker);
    challenge(&mut broker, connection, 7);
    reply(&mut broker, client);
    broker.send(
        client,
        &auth(ReasonCode::ContinueAuthentication, METHOD, b"next"),
    );
    let (connection, _) = take_step(&mut broker);
    let verdict = Err(ReasonCode::BadUserNameOrPassword);
    let refusal = ControlInput::Authenticated {
        connection,
        verdict,
        detail: None,
    };
    broker.control_and_settle(refusal);
    assert_eq!(
        reply(&mut broker, client).0,
        ReasonCode::BadUserNameOrPassword
    );
    assert!(broker.is_closed(client));
}

#[test]
fn only_auth_with_the_same_method_may_follow_a_challenge() {
    let (proceed, restart) = (
        ReasonCode::ContinueAuthentication,
        ReasonCode::ReAuthenticate,
    );
    let other = connect("c");
    for (packet, gets_reply) in [
        (auth(proceed, "N", b"x"), true),
        (auth(restart, METHOD, b"x"), true),
        (Packet::Connect(other), false),
        (Packet::Pingreq, false),
    ] {
        let mut broker = Broker::with(settings(), 1);
        let client = broker.connect(&connect("c"));
        let (connection, _) = take_step(&mut broker);
        challenge(&mut broker, connection, 7);
        reply(&mut broker, client);
        broker.send(client, &packet);
        assert!(
            broker.is_closed(client) && broker.control.is_empty(),
            "{packet:?}"
        );
        let response = broker.take(client);
        assert_eq!(response.len(), usize::from(gets_reply), "{response:?}");
    }
}

/// A client authenticated as `alice`.
fn connected(broker: &mut Broker) -> Client {
    let client = broker.connect(&connect("c"));
    let (connection, _) = take_step(broker);
    grant(broker, connection, "alice");
    reply(broker, client);
    client
}

#[test]
fn a_connected_client_can_reauthenticate() {
    let mut broker = Broker::with(settings(), 1);
    let client = connected(&mut broker);
    broker.subscribe(client, "t", Qos::AtMostOnce);
    for _ in 0..2 {
        broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
        let (connection, step) = take_step(&mut broker);
        assert_eq!((&*step.data, step.auth_state), (&b"again"[..], None));
        challenge(&mut broker, connection, 7);
        reply(&mut broker, client);
        // Traffic continues during re-authentication.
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
        let (connection, step) = take_step(&mut broker);
        assert!(step.auth_state.is_some());
        grant(&mut broker, connection, "alice");
        assert_eq!(
            reply(&mut broker, client),
            with_method(ReasonCode::Success, "last")
        );
    }
}

/// Denies the publishes of authenticated users, and defers those of other clients.
#[derive(Debug)]
struct DenyUsers;

impl AclRules for DenyUsers {
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        match action {
            AclAction::Subscribe { .. } => Permission::Allow,
            AclAction::Publish { .. } if principal.is_user => Permission::Deny,
            AclAction::Publish { .. } => Permission::Undecided,
        }
    }
}

impl Access for DenyUsers {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Defer
    }

    fn disconnect_reason(
        &self,
        _principal: &Principal<'_>,
        _now: UnixMillis,
    ) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        false
    }
}

#[test]
fn local_rules_override_cached_decisions_after_reauthentication() {
    let mut broker = Broker::with(settings_with_access(DenyUsers), 1);
    let client = broker.connect(&connect("c"));
    let (connection, _) = take_step(&mut broker);
    accept(&mut broker, connection, Grant::default());
    reply(&mut broker, client);
    broker.subscribe(client, "t", Qos::AtMostOnce);
    for is_requested in [true, false, false] {
        broker.publish(client, "t", "x", Qos::AtMostOnce);
        let request = broker.control.pop();
        assert_eq!(request.is_some(), is_requested, "{request:?}");
        if let Some(ControlOutput::Authorize { connection, .. }) = request {
            let answer = acl_answer(connection, vec![Permission::Allow], Duration::from_mins(1));
            broker.control_and_settle(answer);
        }
        assert_eq!(broker.messages(client).len(), 1);
    }
    broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
    let (connection, _) = take_step(&mut broker);
    let user = Grant {
        is_user: true,
        ..Grant::default()
    };
    accept(&mut broker, connection, user);
    reply(&mut broker, client);
    broker.publish(client, "t", "x", Qos::AtMostOnce);
    assert!(broker.messages(client).is_empty());
}

#[test]
fn reauthentication_cannot_change_the_user_name() {
    let mut broker = Broker::with(settings(), 1);
    let client = connected(&mut broker);
    broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
    let (connection, _) = take_step(&mut broker);
    grant(&mut broker, connection, "mallory");
    assert_eq!(reply(&mut broker, client).0, ReasonCode::NotAuthorized);
    assert!(broker.is_closed(client));
    let response = broker.denials.iter().map(|denial| denial.deny_reason);
    assert!(response.eq([DenyReason::Name]), "{:?}", broker.denials);
}

#[test]
fn reauthentication_must_prove_the_user_name() {
    let mut broker = Broker::with(settings(), 1);
    let client = connected(&mut broker);
    broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
    let (connection, _) = take_step(&mut broker);
    // A grant without a user name, such as one for the client ID.
    accept(&mut broker, connection, Grant::default());
    assert_eq!(reply(&mut broker, client).0, ReasonCode::NotAuthorized);
    assert!(broker.is_closed(client));
}

#[test]
fn reauthentication_keeps_the_transport_identity() {
    let access = ExternalAccess {
        connecting: true,
        acting: true,
    };
    let mut broker = Broker::with(settings_with_access(access), 1);
    let client = broker.connect(&connect("c"));
    let (connection, _) = take_step(&mut broker);
    let known = Grant {
        is_user: true,
        ..Grant::default()
    };
    accept(&mut broker, connection, known);
    broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
    let (connection, _) = take_step(&mut broker);
    accept(&mut broker, connection, Grant::default());
    broker.publish(client, "t", "x", Qos::AtMostOnce);
    let Some(ControlOutput::Authorize {
        principal: requester,
        ..
    }) = broker.control.pop()
    else {
        panic!("expected a request to the control plane");
    };
    assert!(requester.is_user);
}

/// Also after a handover, and on re-authentication.
#[test]
fn authentication_requests_carry_the_certificate() {
    let certificate = Certificate {
        common_name: "gw-7".into(),
        subject: "CN=gw-7".into(),
        ..Certificate::default()
    };
    let certificate = Some(Arc::new(certificate));
    for shards in [1, 3] {
        let mut broker = Broker::with(settings(), shards);
        let name = broker.id_on(shards - 1, "c");
        let client = broker.open(0);
        let transport_info = TransportInfo {
            certificate: certificate.clone(),
            ..TransportInfo::default()
        };
        broker.set_transport_info(client, transport_info);
        broker.send(client, &Packet::Connect(connect(&name)));
        for is_reauthentication in [false, true, true] {
            if is_reauthentication {
                broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
            }
            let Some(ControlOutput::Authenticate {
                connection,
                credentials,
            }) = broker.control.pop()
            else {
                panic!("expected a request to the control plane");
            };
            assert_eq!(
                credentials.certificate, certificate,
                "{shards} {is_reauthentication}"
            );
            assert_eq!(&*credentials.listener, "tcp:default");
            let answer = ControlInput::Authenticated {
                connection,
                verdict: Ok(Grant {
                    method: Some(METHOD.into()),
                    answer: Some(b"last"[..].into()),
                    ..Grant::default()
                }),
                detail: None,
            };
            broker.input(shards - 1, Input::Control(Box::new(answer)));
            broker.settle();
            assert_eq!(reply(&mut broker, client).0, ReasonCode::Success);
        }
    }
}

#[test]
fn an_unexpected_auth_disconnects() {
    for packet in [
        auth(ReasonCode::ContinueAuthentication, METHOD, b"x"),
        auth(ReasonCode::ReAuthenticate, "N", b"x"),
    ] {
        let mut broker = Broker::with(settings(), 1);
        let client = connected(&mut broker);
        broker.send(client, &packet);
        assert_eq!(reply(&mut broker, client).0, ReasonCode::ProtocolError);
        assert!(broker.is_closed(client));
    }
}

#[test]
fn v5_4_12_1_2_failing_to_authenticate_anew_ends_the_connection() {
    for (reason, response) in [
        (ReasonCode::BadUserNameOrPassword, ReasonCode::NotAuthorized),
        (ReasonCode::ServerBusy, ReasonCode::ServerBusy),
    ] {
        let mut broker = Broker::with(settings(), 1);
        let client = connected(&mut broker);
        broker.send(client, &auth(ReasonCode::ReAuthenticate, METHOD, b"again"));
        let (connection, _) = take_step(&mut broker);
        let verdict = Err(reason);
        let refusal = ControlInput::Authenticated {
            connection,
            verdict,
            detail: None,
        };
        broker.control_and_settle(refusal);
        assert_eq!(reply(&mut broker, client).0, response);
        assert!(broker.is_closed(client));
    }
}

/// With and without external authentication.
#[test]
fn authorization_requests_carry_the_certificate_and_zone() {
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
        let transport_info = TransportInfo {
            certificate: Some(Arc::clone(&certificate)),
            ..TransportInfo::default()
        };
        broker.set_transport_info(client, transport_info);
        broker.send(client, &Packet::Connect(Connect::new(Version::V5, "c")));
        if connecting {
            let Some(ControlOutput::Authenticate { connection, .. }) = broker.control.pop() else {
                panic!("expected an authentication request");
            };
            accept(&mut broker, connection, Grant::default());
        }
        // Connected clients keep their zone.
        let elsewhere = ListenerSettings {
            zone: Zone(1),
            zone_name: "yard".into(),
            ..ListenerSettings::default()
        };
        broker.engines[0].listen(ListenerId(0), elsewhere);
        broker.publish(client, "t", "x", Qos::AtMostOnce);
        let Some(ControlOutput::Authorize {
            principal: requester,
            ..
        }) = broker.control.pop()
        else {
            panic!("expected an authorization request");
        };
        let principal = requester.principal();
        assert_eq!(
            (principal.certificate(), principal.zone),
            (Some(&*certificate), "field")
        );
    }
}
