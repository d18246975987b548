//! TLS and WebSocket clients against test servers, without sockets.
#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

#[allow(unreachable_pub, reason = "the tests of the binary use it, too")]
pub(crate) mod peer;

use std::time::Duration;

use loadgen_plan::{Options, Target, TlsVersion, TransportChoices, scenario};
use tempfile::TempDir;
use wire_framing::WebSocketSettings;

use super::*;
use peer::{Identity, Peer, ServerTransport};

struct World {
    transport: Transport,
    server: ServerTransport,
    /// Fragment size of received data.
    step: usize,
}

impl World {
    fn new(choices: TransportChoices, server: ServerTransport) -> Self {
        let plan = plan(choices);
        Self {
            transport: Transport::new(&plan, RunId(7)).unwrap(),
            server,
            step: usize::MAX,
        }
    }

    /// Runs a handshake to completion or failure.
    fn connect(&mut self, client: u32) -> Result<Peer, String> {
        let (client, mut peer) = (ClientNumber(client), Peer::new(&self.server));
        self.transport.open(client, Instant::ZERO)?;
        let mut progress = Progress::Same;
        while progress != Progress::Opened {
            let mut answer = Vec::new();
            let sent = core::mem::take(&mut self.transport.wire);
            assert!(!sent.is_empty(), "the client waits for what never comes");
            let refused = peer.receive(&sent, &mut answer).is_err();
            assert!(refused || !answer.is_empty(), "the server waits for ever");
            progress = self.arrive(client, &answer)?;
        }
        self.transport.count_opened(client, Instant::from_secs(1));
        Ok(peer)
    }

    /// Passes `bytes` to the client in fragments.
    fn arrive(&mut self, client: ClientNumber, bytes: &[u8]) -> Result<Progress, String> {
        let mut buffer = vec![0; 64 * 1024];
        let mut progress = Progress::Same;
        for piece in bytes.chunks(self.step.min(32 * 1024)) {
            let partial = self.transport.restore_partial(client, &mut buffer);
            buffer[partial..partial + piece.len()].copy_from_slice(piece);
            let end = partial + piece.len();
            match self.transport.receive(client, &mut buffer[..end])? {
                Progress::Same => {}
                other @ (Progress::Opened | Progress::Over) => progress = other,
            }
        }
        Ok(progress)
    }

    /// Full and resumed handshakes since the last time.
    fn handshakes(&mut self) -> (u64, u64) {
        let mut tally = Tally::default();
        self.transport.fill(&mut tally);
        let of = &tally.connections;
        assert_eq!(tally.handshake.len(), of.tls_full + of.tls_resumed);
        (of.tls_full, of.tls_resumed)
    }
}

fn plan(choices: TransportChoices) -> Plan {
    let options = Options {
        target: Target {
            brokers: vec!["127.0.0.1:8883".parse().unwrap()],
            names: vec!["localhost".to_owned()],
            transport: choices.resolve().unwrap(),
            ..Target::default()
        },
        ..Options::default()
    };
    scenario::idle(&options, 3, Duration::ZERO, false).unwrap()
}

pub(crate) fn trusting(identity: &Identity) -> TransportChoices {
    TransportChoices {
        cafile: Some(identity.certificate.clone()),
        ..TransportChoices::default()
    }
}

#[test]
fn packets_pass_through_every_transport_however_they_are_cut() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    // More than fits into a record, and into one read.
    let large = (0..100_000_u32).map(|at| at.to_le_bytes()[0]);
    let large = large.collect::<Vec<_>>();
    for (tls, ws) in [(true, false), (false, true), (true, true)] {
        for step in [3, 1000, usize::MAX] {
            let choices = TransportChoices {
                ws: Some(ws),
                ..if tls {
                    trusting(&identity)
                } else {
                    TransportChoices::default()
                }
            };
            let server = ServerTransport {
                tls: tls.then(|| identity.serve(None)),
                web_socket: ws.then(WebSocketSettings::default),
            };
            let mut world = World::new(choices, server);
            world.step = step;
            let client = ClientNumber(2);
            let mut peer = world.connect(client.0).unwrap();
            for packets in [&b"ping"[..], &large] {
                world.transport.send(client, packets);
                let (sent, mut answer) = (core::mem::take(&mut world.transport.wire), Vec::new());
                assert_eq!(peer.receive(&sent, &mut answer).unwrap(), packets);
                peer.send(packets, &mut answer);
                // The client sends while it holds a partial record.
                let (first, second) = answer.split_at(answer.len() / 2);
                assert_eq!(world.arrive(client, first), Ok(Progress::Same));
                world.transport.send(client, b"between");
                let sent = core::mem::take(&mut world.transport.wire);
                assert_eq!(peer.receive(&sent, &mut Vec::new()).unwrap(), b"between");
                assert_eq!(world.arrive(client, second), Ok(Progress::Same));
                assert_eq!(core::mem::take(&mut world.transport.plain), packets);
            }
        }
    }
}

#[test]
fn a_client_resumes_only_its_own_session() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    for (version, resumption) in [
        (TlsVersion::V12, true),
        (TlsVersion::V13, true),
        (TlsVersion::V12, false),
        (TlsVersion::V13, false),
    ] {
        let choices = TransportChoices {
            tls_version: Some(version),
            tls_resumption: Some(resumption),
            ..trusting(&identity)
        };
        let server = ServerTransport {
            tls: Some(identity.serve(None)),
            web_socket: None,
        };
        let mut world = World::new(choices, server);
        let connect = |world: &mut World, client: u32| {
            let mut peer = world.connect(client).unwrap();
            // Session tickets may follow the handshake.
            let (sent, mut answer) = (core::mem::take(&mut world.transport.wire), Vec::new());
            peer.receive(&sent, &mut answer).unwrap();
            world.arrive(ClientNumber(client), &answer).unwrap();
            world.transport.forget(ClientNumber(client));
        };
        connect(&mut world, 0);
        connect(&mut world, 1);
        assert_eq!(world.handshakes(), (2, 0), "{version:?}");
        for _ in 0..3 {
            connect(&mut world, 0);
        }
        let again = if resumption { (0, 3) } else { (3, 0) };
        assert_eq!(world.handshakes(), again, "{version:?}");
    }
}

#[test]
fn handshake_errors_are_explained() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    let other = Identity::new(folder.path(), "elsewhere");
    let fails = |choices, server: &Identity| {
        let server = ServerTransport {
            tls: Some(server.serve(None)),
            web_socket: None,
        };
        World::new(choices, server).connect(0).err()
    };
    let untrusted = fails(trusting(&other), &identity).unwrap();
    assert!(
        untrusted.ends_with("specify its CA with --cafile"),
        "{untrusted}"
    );
    let misnamed = fails(trusting(&other), &other).unwrap();
    assert!(
        misnamed.contains("not valid for name \"localhost\""),
        "{misnamed}"
    );
    let insecure = TransportChoices {
        insecure: Some(true),
        ..TransportChoices::default()
    };
    assert_eq!(fails(insecure, &other), None);
}

#[test]
fn a_server_may_demand_a_certificate() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    let device = Identity::new(folder.path(), "device");
    let server = ServerTransport {
        tls: Some(identity.serve(Some(&device))),
        web_socket: None,
    };
    let shown = TransportChoices {
        cert: Some(device.certificate.clone()),
        key: Some(device.key),
        ..trusting(&identity)
    };
    let refusal = |choices| {
        let mut world = World::new(choices, server.clone());
        let mut peer = world.connect(0).unwrap();
        // In TLS 1.3, the client's handshake completes before the server verifies its certificate.
        let (sent, mut answer) = (core::mem::take(&mut world.transport.wire), Vec::new());
        let _ = peer.receive(&sent, &mut answer);
        world.arrive(ClientNumber(0), &answer).err()
    };
    assert_eq!(refusal(shown), None);
    let reason = "TLS: the broker requires a client certificate: use --cert and --key";
    assert_eq!(refusal(trusting(&identity)).as_deref(), Some(reason));
}

#[test]
fn a_refused_upgrade_reports_its_status() {
    let choices = TransportChoices {
        ws: Some(true),
        path: Some("/elsewhere".to_owned()),
        ..TransportChoices::default()
    };
    let server = ServerTransport {
        tls: None,
        web_socket: Some(WebSocketSettings::default()),
    };
    let reason = World::new(choices, server).connect(0).err();
    let expected = "WebSocket: server refused the upgrade with status 404";
    assert_eq!(reason.as_deref(), Some(expected));
}

#[test]
fn a_non_tls_response_is_explained() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    let mut world = World::new(trusting(&identity), ServerTransport::default());
    let client = ClientNumber(0);
    world.transport.open(client, Instant::ZERO).unwrap();
    let answer = world.arrive(client, b"HTTP/1.1 400 Bad Request\r\n\r\n");
    assert_eq!(
        answer,
        Err("TLS: the server's response is not TLS".to_owned())
    );
}

#[test]
fn a_file_that_is_not_there_is_named() {
    let choices = TransportChoices {
        cafile: Some("/nowhere/ca.pem".into()),
        ..TransportChoices::default()
    };
    let error = Transport::new(&plan(choices), RunId(7)).err().unwrap();
    let text = error.to_string();
    assert!(text.starts_with("read CA file /nowhere/ca.pem: "), "{text}");
}
