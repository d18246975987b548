//! A directory on loopback that answers, lies and hangs up. Real ones are in the end-to-end tests.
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
    Answer, Attributes, Facts, LdapForm, LdapTemplate, Purpose, QueryTemplate, Request,
};
use broker_backends::{
    Backend, BackendSettings, LdapServer, Login, Question, Secrecy, Service, Trust,
};
use bytes::BytesMut;
use ldap3_proto::LdapCodec;
use ldap3_proto::proto::{
    LdapBindCred, LdapBindResponse, LdapExtendedResponse, LdapMsg, LdapOp, LdapPartialAttribute,
    LdapResult, LdapResultCode, LdapSearchResultEntry, LdapSearchResultReference,
};
use tokio_util::codec::{Decoder as _, Encoder as _};

/// What a directory says to something, as bytes, and whether it goes on listening.
type Behaviour = dyn Fn(&LdapMsg) -> (Vec<u8>, bool) + Send + Sync;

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

/// What an honest one says, that knows `alice` and her password, and us.
fn honest(message: &LdapMsg) -> Vec<LdapMsg> {
    let say = |op| LdapMsg::new(message.msgid, op);
    let done = |code| say(LdapOp::SearchResultDone(result(code)));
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
            vec![say(LdapOp::BindResponse(LdapBindResponse {
                res,
                saslcreds,
            }))]
        }
        LdapOp::SearchRequest(search) => {
            let filter = format!("{:?}", search.filter);
            let elsewhere = LdapSearchResultReference {
                uris: vec!["ldap://elsewhere".to_owned()],
            };
            let mut said = vec![say(LdapOp::SearchResultReference(elsewhere))];
            if filter.contains("\"alice\"") {
                said.push(say(entry("alice")));
            } else if filter.contains("\"*\"") {
                said.extend([say(entry("alice")), say(entry("bob"))]);
            }
            said.push(done(LdapResultCode::Success));
            said
        }
        _ => Vec::new(),
    }
}

/// Serves until the test process ends.
fn directory(behaviour: impl Fn(&LdapMsg) -> (Vec<u8>, bool) + Send + Sync + 'static) -> u16 {
    let behaviour: Arc<Behaviour> = Arc::new(behaviour);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let (stream, behaviour) = (stream.unwrap(), Arc::clone(&behaviour));
            std::thread::spawn(move || converse(stream, &*behaviour));
        }
    });
    port
}

fn converse(mut stream: TcpStream, behaviour: &Behaviour) {
    let (mut codec, mut unread) = (LdapCodec::default(), BytesMut::new());
    let mut bytes = [0; 4096];
    while let Ok(count @ 1..) = stream.read(&mut bytes) {
        unread.extend_from_slice(&bytes[..count]);
        while let Ok(Some(message)) = codec.decode(&mut unread) {
            let (said, goes_on) = behaviour(&message);
            if stream.write_all(&said).is_err() || !goes_on {
                return;
            }
        }
    }
}

fn backend(port: u16, secrecy: Secrecy) -> Backend {
    let server = LdapServer {
        host: "127.0.0.1".to_owned(),
        port,
        login: Login {
            name: "cn=skein".to_owned(),
            password: "secret".to_owned().into(),
        },
        secrecy,
    };
    let settings = BackendSettings {
        name: "test".into(),
        // One, so that it has to survive whatever it is told.
        questions_max: NonZeroUsize::MIN,
        timeout: Duration::from_secs(20),
        cache_max: 1,
        cache_ttl: Duration::ZERO,
        remembers_denials: false,
        service: Service::Ldap(server),
    };
    Backend::open(settings).unwrap()
}

fn request(username: &str, password: &str) -> Request {
    let form = LdapForm {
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
    let facts = Facts {
        client: "c",
        username: Some(username),
        password: Some(password),
        peer: "192.0.2.1:5000".parse().unwrap(),
        wish: None,
        attributes: None,
        certificate: None,
        listener: "tcp:default",
        zone: "",
    };
    QueryTemplate::Ldap(template).fill(&facts).unwrap()
}

fn ask(backend: &Backend, username: &str, password: &str) -> String {
    let (tell, told): (_, Receiver<Option<Answer>>) = channel();
    backend.ask(Question {
        request: request(username, password),
        deadline: Instant::now() + Duration::from_mins(1),
        then: Box::new(move |answer| tell.send(answer).unwrap()),
    });
    match told.recv().unwrap() {
        None => "silent".to_owned(),
        Some(Answer::Allow(grant)) => format!("allow {}", grant.superuser),
        Some(Answer::Unusable) => "unusable".to_owned(),
        Some(answer) => format!("{answer:?}").to_lowercase(),
    }
}

#[test]
fn a_client_is_found_and_logs_in() {
    let port = directory(|message| (encoded(&honest(message)), true));
    let backend = backend(port, Secrecy::Plain);
    for (username, password, answer) in [
        ("alice", "open sesame", "allow true"),
        ("alice", "sesame", "deny"),
        // After her the connection speaks for us again.
        ("alice", "open sesame", "allow true"),
        ("nobody", "x", "ignore"),
        // Two are found.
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
fn an_entry_without_a_name_proves_nothing() {
    let port = directory(|message| {
        let mut said = honest(message);
        for message in &mut said {
            match &mut message.op {
                LdapOp::SearchResultEntry(entry) => entry.dn.clear(),
                LdapOp::BindResponse(said) => said.res.code = LdapResultCode::Success,
                _ => {}
            }
        }
        (encoded(&said), true)
    });
    let backend = backend(port, Secrecy::Plain);
    assert_eq!(ask(&backend, "alice", "x"), "unusable");
}

/// As with other servers, `no_answer` says what that means.
#[test]
fn who_has_no_time_is_silent() {
    for (code, answer) in [
        (LdapResultCode::Busy, "silent"),
        (LdapResultCode::Unavailable, "silent"),
        (LdapResultCode::OperationsError, "unusable"),
    ] {
        let done = code.clone();
        let port = directory(move |message| {
            let said = match message.op {
                LdapOp::SearchRequest(_) => {
                    let done = LdapOp::SearchResultDone(result(done.clone()));
                    vec![LdapMsg::new(message.msgid, done)]
                }
                _ => honest(message),
            };
            (encoded(&said), true)
        });
        let backend = backend(port, Secrecy::Plain);
        assert_eq!(ask(&backend, "alice", "open sesame"), answer, "{code:?}");
    }
}

/// What nobody should say; then it hangs up.
const LIES: [fn(&LdapMsg) -> Vec<u8>; 9] = [
    |_| vec![0x30, 0x00],
    |_| vec![0xff; 100],
    // A length that would take all memory there is.
    |_| {
        vec![
            0x30, 0x88, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1,
        ]
    },
    // One within the other, deeper than any stack.
    |_| {
        let header = |size: u32| [&[0x30, 0x84][..], &size.to_be_bytes()].concat();
        (0..30_000)
            .rev()
            .flat_map(|inner| header(inner * 6))
            .collect()
    },
    // More than a message may have.
    |_| [vec![0x30, 0x84, 0, 0xff, 0xff, 0xff], vec![0; 1 << 20]].concat(),
    |message| {
        let mut bytes = encoded(&honest(message));
        bytes.truncate(bytes.len() / 2);
        bytes.extend([0x31; 1000]);
        bytes
    },
    // To something else.
    |message| encoded(&[LdapMsg::new(message.msgid + 1, entry("alice"))]),
    |message| encoded(&[LdapMsg::new(message.msgid, LdapOp::UnbindRequest)]),
    |_| Vec::new(),
];

#[test]
fn no_answer_ends_more_than_its_connection() {
    for (number, lie) in LIES.into_iter().enumerate() {
        for lies_at_once in [true, false] {
            let lies = Arc::new(AtomicBool::new(true));
            let until = Arc::clone(&lies);
            let port = directory(move |message| {
                let is_search = matches!(message.op, LdapOp::SearchRequest(_));
                if until.load(Ordering::Relaxed) && (lies_at_once || is_search) {
                    (lie(message), false)
                } else {
                    (encoded(&honest(message)), true)
                }
            });
            let backend = backend(port, Secrecy::Plain);
            for _ in 0..2 {
                assert_eq!(ask(&backend, "alice", "open sesame"), "silent", "{number}");
            }
            lies.store(false, Ordering::Relaxed);
            assert_eq!(
                ask(&backend, "alice", "open sesame"),
                "allow true",
                "{number}"
            );
        }
    }
}

#[test]
fn who_finds_no_end_of_entries_is_not_listened_to() {
    let port = directory(|message| {
        let said = match &message.op {
            LdapOp::SearchRequest(_) => {
                let elsewhere = LdapSearchResultReference {
                    uris: vec!["ldap://elsewhere".to_owned()],
                };
                let more = LdapOp::SearchResultReference(elsewhere);
                encoded(&vec![LdapMsg::new(message.msgid, more); 10_000])
            }
            _ => encoded(&honest(message)),
        };
        (said, true)
    });
    assert_eq!(
        ask(&backend(port, Secrecy::Plain), "alice", "open sesame"),
        "unusable"
    );
}

/// What came before TLS could be anybody's word.
#[test]
fn nothing_counts_that_was_said_before_tls() {
    let port = directory(|message| {
        let res = result(LdapResultCode::Success);
        let yes = LdapExtendedResponse {
            res: res.clone(),
            name: None,
            value: None,
        };
        let bound = LdapBindResponse {
            res,
            saslcreds: None,
        };
        let said = encoded(&[
            LdapMsg::new(message.msgid, LdapOp::ExtendedResponse(yes)),
            LdapMsg::new(message.msgid + 1, LdapOp::BindResponse(bound)),
        ]);
        (said, true)
    });
    let backend = backend(port, Secrecy::StartTls(Trust::default()));
    assert_eq!(ask(&backend, "alice", "open sesame"), "silent");
}
