//! The LDAP backend against a mock server. The end-to-end tests use real servers.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "speaks LDAP over loopback, and fails if it can't"
)]

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use broker_access::{
    Answer, Attributes, LdapSettings, LdapTemplate, Purpose, QueryTemplate, Request, TemplateValues,
};
use broker_backends::{Backend, BackendRequest, BackendSettings, LdapServer, Service, TlsMode};
use broker_net::{Login, Trust};
use bytes::BytesMut;
use ldap3_proto::LdapCodec;
use ldap3_proto::proto::{
    LdapBindCred, LdapBindResponse, LdapExtendedResponse, LdapMsg, LdapOp, LdapPartialAttribute,
    LdapResult, LdapResultCode, LdapSearchResultEntry, LdapSearchResultReference,
};
use tokio_util::codec::{Decoder as _, Encoder as _};

/// Maps a request to the response bytes and whether the connection stays open.
type Handler = dyn Fn(&LdapMsg) -> (Vec<u8>, bool) + Send + Sync;

fn encoded(messages: &[LdapMsg]) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    for message in messages {
        LdapCodec::default()
            .encode(message.clone(), &mut bytes)
            .unwrap();
    }
    bytes.to_vec()
}

fn result(code: LdapResultCode) -> LdapResult {
    LdapResult {
        code,
        matcheddn: String::new(),
        message: String::new(),
        referral: Vec::new(),
    }
}

fn entry(name: &str) -> LdapOp {
    LdapOp::SearchResultEntry(LdapSearchResultEntry {
        dn: format!("uid={name}"),
        attributes: vec![
            LdapPartialAttribute {
                atype: "uid".to_owned(),
                vals: vec![vec![0xff], name.into()],
            },
            LdapPartialAttribute {
                atype: "isSuperuser".to_owned(),
                vals: vec!["TRUE".into()],
            },
        ],
    })
}

/// The responses of a correct server that has the service account and the user `alice`.
fn correct_responses(message: &LdapMsg) -> Vec<LdapMsg> {
    let reply = |op| LdapMsg::new(message.msgid, op);
    let done = |code| reply(LdapOp::SearchResultDone(result(code)));
    match &message.op {
        LdapOp::BindRequest(bind) => {
            let known = [("cn=skein", "secret"), ("uid=alice", "open sesame")];
            let is_known = known.iter().any(|(name, password)| {
                bind.dn == *name && bind.cred == LdapBindCred::Simple((*password).to_owned())
            });
            let code = if is_known {
                LdapResultCode::Success
            } else {
                LdapResultCode::InvalidCredentials
            };
            let res = result(code);
            let saslcreds = None;
            vec![reply(LdapOp::BindResponse(LdapBindResponse {
                res,
                saslcreds,
            }))]
        }
        LdapOp::SearchRequest(search) => {
            let filter = format!("{:?}", search.filter);
            let referral = LdapSearchResultReference {
                uris: vec!["ldap://elsewhere".to_owned()],
            };
            let mut output = vec![reply(LdapOp::SearchResultReference(referral))];
            if filter.contains("\"alice\"") {
                output.push(reply(entry("alice")));
            } else if filter.contains("\"*\"") {
                output.extend([reply(entry("alice")), reply(entry("bob"))]);
            }
            output.push(done(LdapResultCode::Success));
            output
        }
        _ => Vec::new(),
    }
}

/// Serves until the test process ends.
fn mock_server(handler: impl Fn(&LdapMsg) -> (Vec<u8>, bool) + Send + Sync + 'static) -> u16 {
    let handler: Arc<Handler> = Arc::new(handler);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let (stream, handler) = (stream.unwrap(), Arc::clone(&handler));
            std::thread::spawn(move || serve_connection(stream, &*handler));
        }
    });
    port
}

fn serve_connection(mut stream: TcpStream, handler: &Handler) {
    let (mut codec, mut unread) = (LdapCodec::default(), BytesMut::new());
    let mut bytes = [0; 4096];
    while let Ok(count @ 1..) = stream.read(&mut bytes) {
        unread.extend_from_slice(&bytes[..count]);
        while let Ok(Some(message)) = codec.decode(&mut unread) {
            let (output, stays_open) = handler(&message);
            if stream.write_all(&output).is_err() || !stays_open {
                return;
            }
        }
    }
}

fn backend(port: u16, tls_mode: TlsMode) -> Backend {
    let server = LdapServer {
        host: "127.0.0.1".to_owned(),
        port,
        login: Login {
            name: "cn=skein".to_owned(),
            password: "secret".to_owned().into(),
        },
        tls_mode,
    };
    let settings = BackendSettings {
        name: "test".into(),
        // A single worker, so that the test fails if a response kills it.
        pool_size: NonZeroUsize::MIN,
        timeout: Duration::from_secs(20),
        cache_max: 1,
        cache_ttl: Duration::ZERO,
        caches_denials: false,
        sql_query: None,
        service: Service::Ldap(server),
    };
    Backend::open(settings).unwrap()
}

fn request(username: &str, password: &str) -> Request {
    let form = LdapSettings {
        base: "dc=example".to_owned(),
        filter: "(&(objectClass=person)(uid=${username}))".to_owned(),
        binds: true,
        attributes: Attributes {
            name: "uid".into(),
            superuser: "isSuperuser".into(),
            ..Attributes::default()
        },
    };
    let template = LdapTemplate::new(&form, Purpose::Authentication).unwrap();
    let facts = TemplateValues {
        client: "c",
        username: Some(username),
        password: Some(password),
        peer: "192.0.2.1:5000".parse().unwrap(),
        acl_request: None,
        attributes: None,
        certificate: None,
        listener: "tcp:default",
        zone: "",
        mountpoint: "",
    };
    QueryTemplate::Ldap(template).fill(&facts).unwrap()
}

fn ask(backend: &Backend, username: &str, password: &str) -> String {
    let (sender, receiver): (_, Receiver<Option<Answer>>) = channel();
    backend.submit(BackendRequest {
        request: request(username, password),
        deadline: Instant::now() + Duration::from_mins(1),
        callback: Box::new(move |answer| sender.send(answer).unwrap()),
    });
    match receiver.recv().unwrap() {
        None => "silent".to_owned(),
        Some(Answer::Allow(grant)) => format!("allow {}", grant.superuser),
        Some(Answer::Unusable(_)) => "unusable".to_owned(),
        Some(answer) => format!("{answer:?}").to_lowercase(),
    }
}

#[test]
fn a_client_is_found_and_logs_in() {
    let port = mock_server(|message| (encoded(&correct_responses(message)), true));
    let backend = backend(port, TlsMode::Plain);
    for (username, password, answer) in [
        ("alice", "open sesame", "allow true"),
        ("alice", "sesame", "deny"),
        // The connection binds as the service account again.
        ("alice", "open sesame", "allow true"),
        ("nobody", "x", "ignore"),
        // Matches two entries.
        ("*", "x", "unusable"),
        ("alice", "open sesame", "allow true"),
    ] {
        assert_eq!(
            ask(&backend, username, password),
            answer,
            "{username} {password}"
        );
    }
}

#[test]
fn an_entry_without_a_dn_is_unusable() {
    let port = mock_server(|message| {
        let mut output = correct_responses(message);
        for message in &mut output {
            match &mut message.op {
                LdapOp::SearchResultEntry(entry) => entry.dn.clear(),
                LdapOp::BindResponse(output) => output.res.code = LdapResultCode::Success,
                _ => {}
            }
        }
        (encoded(&output), true)
    });
    let backend = backend(port, TlsMode::Plain);
    assert_eq!(ask(&backend, "alice", "x"), "unusable");
}

/// As with other backends, the `no_answer` setting then decides about the client.
#[test]
fn a_busy_server_counts_as_an_outage() {
    for (code, answer) in [
        (LdapResultCode::Busy, "silent"),
        (LdapResultCode::Unavailable, "silent"),
        (LdapResultCode::OperationsError, "unusable"),
    ] {
        let done = code.clone();
        let port = mock_server(move |message| {
            let output = match message.op {
                LdapOp::SearchRequest(_) => {
                    let done = LdapOp::SearchResultDone(result(done.clone()));
                    vec![LdapMsg::new(message.msgid, done)]
                }
                _ => correct_responses(message),
            };
            (encoded(&output), true)
        });
        let backend = backend(port, TlsMode::Plain);
        assert_eq!(ask(&backend, "alice", "open sesame"), answer, "{code:?}");
    }
}

/// Invalid responses, after each of which the server disconnects.
const INVALID_RESPONSES: [fn(&LdapMsg) -> Vec<u8>; 9] = [
    |_| vec![0x30, 0x00],
    |_| vec![0xff; 100],
    // A length that would exhaust memory.
    |_| {
        vec![
            0x30, 0x88, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1,
        ]
    },
    // Nesting that would overflow the stack.
    |_| {
        let header = |size: u32| [&[0x30, 0x84][..], &size.to_be_bytes()].concat();
        (0..30_000)
            .rev()
            .flat_map(|inner| header(inner * 6))
            .collect()
    },
    // An oversized message.
    |_| [vec![0x30, 0x84, 0, 0xff, 0xff, 0xff], vec![0; 1 << 20]].concat(),
    |message| {
        let mut bytes = encoded(&correct_responses(message));
        bytes.truncate(bytes.len() / 2);
        bytes.extend([0x31; 1000]);
        bytes
    },
    // A wrong message ID.
    |message| encoded(&[LdapMsg::new(message.msgid + 1, entry("alice"))]),
    |message| encoded(&[LdapMsg::new(message.msgid, LdapOp::UnbindRequest)]),
    |_| Vec::new(),
];

#[test]
fn an_invalid_response_ends_only_its_connection() {
    for (number, invalid_response) in INVALID_RESPONSES.into_iter().enumerate() {
        for fails_bind in [true, false] {
            let is_faulty = Arc::new(AtomicBool::new(true));
            let flag = Arc::clone(&is_faulty);
            let port = mock_server(move |message| {
                let is_search = matches!(message.op, LdapOp::SearchRequest(_));
                if flag.load(Ordering::Relaxed) && (fails_bind || is_search) {
                    (invalid_response(message), false)
                } else {
                    (encoded(&correct_responses(message)), true)
                }
            });
            let backend = backend(port, TlsMode::Plain);
            for _ in 0..2 {
                assert_eq!(ask(&backend, "alice", "open sesame"), "silent", "{number}");
            }
            is_faulty.store(false, Ordering::Relaxed);
            assert_eq!(
                ask(&backend, "alice", "open sesame"),
                "allow true",
                "{number}"
            );
        }
    }
}

#[test]
fn endless_referrals_are_cut_off() {
    let port = mock_server(|message| {
        let output = match &message.op {
            LdapOp::SearchRequest(_) => {
                let referral = LdapSearchResultReference {
                    uris: vec!["ldap://elsewhere".to_owned()],
                };
                let more = LdapOp::SearchResultReference(referral);
                encoded(&vec![LdapMsg::new(message.msgid, more); 10_000])
            }
            _ => encoded(&correct_responses(message)),
        };
        (output, true)
    });
    assert_eq!(
        ask(&backend(port, TlsMode::Plain), "alice", "open sesame"),
        "unusable"
    );
}

/// Plaintext after the STARTTLS response could come from a man in the middle.
#[test]
fn plaintext_after_starttls_is_rejected() {
    let port = mock_server(|message| {
        let res = result(LdapResultCode::Success);
        let accepted = LdapExtendedResponse {
            res: res.clone(),
            name: None,
            value: None,
        };
        let bound = LdapBindResponse {
            res,
            saslcreds: None,
        };
        let output = encoded(&[
            LdapMsg::new(message.msgid, LdapOp::ExtendedResponse(accepted)),
            LdapMsg::new(message.msgid + 1, LdapOp::BindResponse(bound)),
        ]);
        (output, true)
    });
    let backend = backend(port, TlsMode::StartTls(Trust::default()));
    assert_eq!(ask(&backend, "alice", "open sesame"), "silent");
}
