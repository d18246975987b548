//! Servers on loopback that answer, hang, lie and go away.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "speaks HTTP over loopback, and fails if it can't"
)]

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use broker_access::{Answer, HttpRequest, Request};
use broker_backends::{Backend, BackendSettings, Question, Service, Site, Trust, TrustError};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};

const ALLOW: &str = r#"{"result": "allow"}"#;
const DENY: &str = r#"{"result": "deny"}"#;

/// What a server says to a request, head and body; `None`: nothing, ever.
type Behaviour = dyn Fn(&str) -> Option<String> + Send + Sync;

fn response(body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}")
}

/// Serves until the test process ends.
fn server(behaviour: impl Fn(&str) -> Option<String> + Send + Sync + 'static) -> SocketAddr {
    serve(Arc::new(behaviour), |stream| Box::new(stream))
}

trait Stream: Read + Write + Send {}
impl<T: Read + Write + Send> Stream for T {}

fn serve(
    behaviour: Arc<Behaviour>,
    wrap: impl Fn(TcpStream) -> Box<dyn Stream> + Send + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let (stream, behaviour) = (wrap(stream.unwrap()), Arc::clone(&behaviour));
            std::thread::spawn(move || converse(stream, &*behaviour));
        }
    });
    address
}

fn converse(stream: Box<dyn Stream>, behaviour: &Behaviour) {
    let mut stream = BufReader::new(stream);
    loop {
        let (mut text, mut length) = (String::new(), 0);
        loop {
            let begin = text.len();
            if !matches!(stream.read_line(&mut text), Ok(1..)) {
                return;
            }
            let line = text[begin..].to_lowercase();
            if let Some(value) = line.strip_prefix("content-length:") {
                length = value.trim().parse().unwrap();
            }
            if line == "\r\n" {
                break;
            }
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body).unwrap();
        text.push_str(&String::from_utf8(body).unwrap());
        let Some(answer) = behaviour(&text) else {
            loop {
                std::thread::park();
            }
        };
        if stream.get_mut().write_all(answer.as_bytes()).is_err() {
            return;
        }
    }
}

fn certified_by(trust: Trust) -> Service {
    Service::Http(Site {
        trust,
        ..Site::default()
    })
}

fn settings() -> BackendSettings {
    BackendSettings {
        name: "test".into(),
        questions_max: NonZeroUsize::new(4).unwrap(),
        timeout: Duration::from_secs(20),
        cache_max: 100,
        cache_ttl: Duration::ZERO,
        remembers_denials: false,
        service: Service::Http(Site::default()),
    }
}

/// Asks; the answer comes as a word, and how long it took.
fn ask(backend: &Backend, url: String, body: Option<&str>) -> Receiver<(&'static str, Duration)> {
    let request = HttpRequest {
        url,
        headers: vec![("x-who".into(), "c".to_owned())],
        body: body.map(ToOwned::to_owned),
    };
    put(backend, Request::Http(request))
}

fn put(backend: &Backend, request: Request) -> Receiver<(&'static str, Duration)> {
    let (tell, told) = channel();
    let begin = Instant::now();
    backend.ask(Question {
        request,
        deadline: begin + Duration::from_mins(1),
        then: Box::new(move |answer| {
            let answer = match answer {
                Some(Answer::Allow(_)) => "allow",
                Some(Answer::Deny) => "deny",
                Some(Answer::Ignore) => "ignore",
                Some(Answer::Keys(_)) => "keys",
                Some(Answer::Unusable) => "unusable",
                Some(Answer::Kept(..)) => "kept",
                Some(Answer::Rules(_) | Answer::User(_)) | None => "none",
            };
            tell.send((answer, begin.elapsed())).unwrap();
        }),
    });
    told
}

fn answer(backend: &Backend, url: String, body: Option<&str>) -> &'static str {
    ask(backend, url, body).recv().unwrap().0
}

#[test]
fn questions_arrive_as_they_are_and_answers_are_understood() {
    let (tell, told) = channel();
    let tell = Mutex::new(tell);
    let address = server(move |request| {
        tell.lock().unwrap().send(request.to_owned()).unwrap();
        Some(match request.split_whitespace().nth(1).unwrap() {
            "/deny" => response(DENY),
            "/gone" => "HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n".to_owned(),
            "/away" => "HTTP/1.1 302 Found\r\nlocation: /allow\r\ncontent-length: 0\r\n\r\n".into(),
            "/long" => response(&" ".repeat(70_000)),
            "/broken" => "What?\r\n\r\n".to_owned(),
            "/fault" => "HTTP/1.1 500 Oops\r\ncontent-length: 0\r\n\r\n".to_owned(),
            "/nonsense" => response("<html>"),
            "/busy" => "HTTP/1.1 503 Busy\r\ncontent-length: 0\r\n\r\n".to_owned(),
            _ => response(ALLOW),
        })
    });
    let backend = Backend::open(settings()).unwrap();
    let ask = |path: &str, body| answer(&backend, format!("http://{address}{path}"), body);
    assert_eq!(ask("/allow?a=1", Some("{\"user\":\"\u{fc}\"}")), "allow");
    let request = told.recv().unwrap();
    assert!(
        request.starts_with("POST /allow?a=1 HTTP/1.1\r\n"),
        "{request}"
    );
    assert!(
        request.ends_with("\r\n\r\n{\"user\":\"\u{fc}\"}"),
        "{request}"
    );
    assert!(request.contains("x-who: c\r\n"), "{request}");
    for (path, expected) in [
        ("/deny", "deny"),
        ("/gone", "ignore"),
        // Clients may be able to cause these, and must not get past it by that.
        ("/away", "unusable"),
        ("/fault", "unusable"),
        ("/nonsense", "unusable"),
        ("/long", "unusable"),
        ("/broken", "none"),
        ("/busy", "none"),
    ] {
        assert_eq!(ask(path, None), expected, "{path}");
        assert!(told.recv().unwrap().starts_with("GET /"));
    }
    let figures = backend.figures();
    assert_eq!((figures.answered, figures.failed), (3, 6));
}

/// The server closes each connection when its second request arrives.
#[test]
fn a_request_on_a_closed_connection_is_repeated_once() {
    let closing = |answered: usize| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&requests);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let stream = stream.unwrap();
                let (socket, counted) = (stream.try_clone().unwrap(), Arc::clone(&counted));
                let served = AtomicUsize::new(0);
                converse(Box::new(stream), &move |_: &str| {
                    counted.fetch_add(1, Ordering::Relaxed);
                    if served.fetch_add(1, Ordering::Relaxed) == answered {
                        socket.shutdown(std::net::Shutdown::Both).unwrap();
                    }
                    Some(response(ALLOW))
                });
            }
        });
        (format!("http://{address}/"), requests)
    };
    let backend = Backend::open(settings()).unwrap();
    let (url, requests) = closing(1);
    for body in [None, Some("{}"), None] {
        assert_eq!(answer(&backend, url.clone(), body), "allow");
    }
    assert_eq!(requests.load(Ordering::Relaxed), 5);
    let (url, requests) = closing(0);
    assert_eq!(answer(&backend, url, None), "none");
    assert_eq!(requests.load(Ordering::Relaxed), 2);
}

/// More than a URL may be long, and more often than a server may be silent.
#[test]
fn a_question_that_can_not_be_sent_is_no_silence() {
    let address = server(|_| Some(response(ALLOW)));
    let backend = Backend::open(settings()).unwrap();
    let long = "c".repeat(65_535);
    for body in [None, Some("{}")].into_iter().cycle().take(20) {
        let url = format!("http://{address}/{long}");
        assert_eq!(answer(&backend, url, body), "unusable");
    }
    assert!(backend.figures().is_up);
    assert_eq!(
        answer(&backend, format!("http://{address}/c"), None),
        "allow"
    );
}

#[test]
fn a_backend_that_hangs_costs_each_client_its_timeout_at_most() {
    let (hangs, connections) = (
        Arc::new(AtomicBool::new(true)),
        Arc::new(AtomicUsize::new(0)),
    );
    let address = server({
        let (hangs, connections) = (Arc::clone(&hangs), Arc::clone(&connections));
        move |_| {
            connections.fetch_add(1, Ordering::Relaxed);
            (!hangs.load(Ordering::Relaxed)).then(|| response(ALLOW))
        }
    });
    let backend = Backend::open(BackendSettings {
        timeout: Duration::from_millis(500),
        ..settings()
    });
    let backend = backend.unwrap();
    let url = format!("http://{address}/");
    let asked: Vec<_> = (0..1000)
        .map(|_| ask(&backend, url.clone(), None))
        .collect();
    let told: Vec<_> = asked.iter().map(|told| told.recv().unwrap()).collect();
    assert!(told.iter().all(|(answer, _)| *answer == "none"));
    // Two rounds of four threads are enough to see that nobody answers.
    let slowest = told.iter().map(|(_, time)| *time).max().unwrap();
    assert!(slowest < Duration::from_secs(4), "{slowest:?}");
    assert!(connections.load(Ordering::Relaxed) <= 12);
    assert!(!backend.figures().is_up && backend.figures().unasked > 900);
    // It is tried now and then, and is itself again.
    hangs.store(false, Ordering::Relaxed);
    let begin = Instant::now();
    while answer(&backend, url.clone(), None) != "allow" {
        assert!(
            begin.elapsed() < Duration::from_secs(20),
            "it answers again"
        );
        std::thread::yield_now();
    }
    assert!(backend.figures().is_up);
}

#[test]
fn what_lets_a_client_in_is_remembered_for_the_same_question() {
    let asked = Arc::new(AtomicUsize::new(0));
    let address = server({
        let asked = Arc::clone(&asked);
        move |request| {
            asked.fetch_add(1, Ordering::Relaxed);
            let until = r#"{"result": "allow", "expire_at": 99999999999}"#;
            Some(response(match request.split("\r\n\r\n").nth(1) {
                Some("right") => ALLOW,
                Some("for a while") => until,
                _ => DENY,
            }))
        }
    });
    let open = |cache_ttl, remembers_denials| {
        let settings = BackendSettings {
            cache_ttl,
            remembers_denials,
            ..settings()
        };
        Backend::open(settings).unwrap()
    };
    let hour = Duration::from_hours(1);
    for (backend, questions) in [
        (open(hour, false), 1 + 3 + 3),
        (open(hour, true), 1 + 1 + 3),
        (open(Duration::ZERO, true), 3 + 3 + 3),
        (open(Duration::from_nanos(1), true), 3 + 3 + 3),
    ] {
        asked.store(0, Ordering::Relaxed);
        for _ in 0..3 {
            let ask = |body| answer(&backend, format!("http://{address}/"), Some(body));
            assert_eq!(ask("right"), "allow");
            assert_eq!(ask("wrong"), "deny");
            assert_eq!(ask("for a while"), "allow");
        }
        assert_eq!(asked.load(Ordering::Relaxed), questions);
    }
    for (remembers_denials, questions) in [(false, 1), (true, 2)] {
        let backend = open(hour, remembers_denials);
        asked.store(0, Ordering::Relaxed);
        for _ in 0..2 {
            answer(&backend, format!("http://{address}/"), Some("right"));
            backend.forget_rights();
        }
        let is_right = asked.load(Ordering::Relaxed) == questions;
        assert!(is_right, "only what was said about rights is forgotten");
    }
}

type Made = rcgen::CertifiedKey<rcgen::KeyPair>;

fn certificate() -> Made {
    rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap()
}

/// Allows everything over TLS, to whoever has the certificate of `client` if there is any.
#[expect(
    deprecated,
    reason = "it lacks key exchange against quantum computers, which no test needs"
)]
fn secure_server(made: &Made, client: Option<&Made>) -> SocketAddr {
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = match client {
        None => config.with_no_client_auth(),
        Some(client) => {
            let mut known = RootCertStore::empty();
            known.add(client.cert.der().clone()).unwrap();
            let known = Arc::new(known);
            let verifier = WebPkiClientVerifier::builder_with_provider(known, provider);
            config.with_client_cert_verifier(verifier.build().unwrap())
        }
    };
    let config = config.with_single_cert(vec![made.cert.der().clone()], key);
    let config = Arc::new(config.unwrap());
    serve(Arc::new(|_: &str| Some(response(ALLOW))), move |stream| {
        let connection = ServerConnection::new(Arc::clone(&config)).unwrap();
        Box::new(StreamOwned::new(connection, stream))
    })
}

fn trusting(trust: Trust) -> Backend {
    let settings = BackendSettings {
        service: certified_by(trust),
        ..settings()
    };
    Backend::open(settings).unwrap()
}

#[test]
fn a_server_can_want_to_know_who_asks() {
    let [server, own, other] = [(); 3].map(|()| certificate());
    let address = secure_server(&server, Some(&own));
    let url = || format!("https://localhost:{}/", address.port());
    let trust = || Trust::parse(&server.cert.pem()).unwrap();
    let proving = |certificate: &Made, key: &Made| {
        let key = key.signing_key.serialize_pem().into();
        trust().proving(certificate.cert.pem(), key)
    };
    let known = trusting(proving(&own, &own).unwrap());
    assert_eq!(answer(&known, url(), None), "allow");
    let stranger = trusting(proving(&other, &other).unwrap());
    for unknown in [trusting(trust()), stranger] {
        assert_eq!(answer(&unknown, url(), None), "none");
    }
    assert_eq!(proving(&own, &other).unwrap_err(), TrustError::Identity);
    let nothing = trust().proving(String::new(), String::new().into());
    assert_eq!(nothing.unwrap_err(), TrustError::Identity);
}

#[test]
fn a_server_has_to_prove_that_it_is_the_backend() {
    let made = certificate();
    let address = secure_server(&made, None);
    let url = || format!("https://localhost:{}/", address.port());
    let known = trusting(Trust::parse(&made.cert.pem()).unwrap());
    assert_eq!(answer(&known, url(), None), "allow");
    let by_address = format!("https://{address}/");
    assert_eq!(
        answer(&known, by_address, None),
        "none",
        "it is not called so"
    );
    assert_eq!(answer(&trusting(Trust::default()), url(), None), "none");
    assert!(Trust::parse("no certificate").is_err());
}

/// Also when nobody asks any more, because there were no answers.
#[test]
fn published_keys_hold_while_nobody_answers() {
    let is_broken = Arc::new(AtomicBool::new(false));
    let address = server({
        let is_broken = Arc::clone(&is_broken);
        move |_| {
            Some(if is_broken.load(Ordering::Relaxed) {
                "HTTP/1.1 500 Broken\r\ncontent-length: 0\r\n\r\n".to_owned()
            } else {
                response(r#"{"keys": []}"#)
            })
        }
    });
    let settings = BackendSettings {
        cache_ttl: Duration::from_nanos(1),
        ..settings()
    };
    let backend = Backend::open(settings).unwrap();
    let keys = |is_urgent| {
        let request = HttpRequest {
            url: format!("http://{address}/"),
            headers: Vec::new(),
            body: None,
        };
        let told = put(&backend, Request::Keys(request, is_urgent));
        told.recv().unwrap().0
    };
    assert_eq!(keys(false), "keys");
    is_broken.store(true, Ordering::Relaxed);
    for number in 0..20 {
        assert_eq!(keys(number % 2 == 1), "keys", "{number}");
    }
    let figures = backend.figures();
    assert!(!figures.is_up && figures.unasked > 0, "{figures:?}");
}

/// As after a configuration that was read again.
#[test]
fn published_keys_go_over_to_another_backend() {
    let is_gone = Arc::new(AtomicBool::new(false));
    let address = server({
        let is_gone = Arc::clone(&is_gone);
        move |_| {
            let status = if is_gone.load(Ordering::Relaxed) {
                404
            } else {
                200
            };
            let keys = r#"{"keys": []}"#;
            Some(response(keys).replace("200", &status.to_string()))
        }
    });
    let keys = |backend: &Backend, path: &str| {
        let request = HttpRequest {
            url: format!("http://{address}{path}"),
            headers: Vec::new(),
            body: None,
        };
        put(backend, Request::Keys(request, false))
            .recv()
            .unwrap()
            .0
    };
    let former = Backend::open(settings()).unwrap();
    assert_eq!(keys(&former, "/"), "keys");
    is_gone.store(true, Ordering::Relaxed);
    let other = certified_by(Trust::parse(&certificate().cert.pem()).unwrap());
    for (service, inherits, path, expected) in [
        (settings().service, false, "/", "none"),
        (settings().service, true, "/", "keys"),
        (settings().service, true, "/other", "none"),
        // Somebody may have had a certificate that counts no longer.
        (other, true, "/", "none"),
    ] {
        let settings = BackendSettings {
            service,
            ..settings()
        };
        let backend = Backend::open(settings).unwrap();
        if inherits {
            backend.inherit_keys(&former);
        }
        assert_eq!(keys(&backend, path), expected, "{inherits} {path}");
    }
}

#[test]
fn who_is_not_there_has_no_answer() {
    let gone = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let backend = Backend::open(settings()).unwrap();
    assert_eq!(answer(&backend, format!("http://{gone}/"), None), "none");
}

/// A client is not the first to find out that a server is gone, nor that it is back.
#[test]
fn a_server_is_looked_after_while_nobody_asks() {
    let address = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let site = Site {
        root: format!("http://{address}/"),
        ..Site::default()
    };
    let backend = Backend::open(BackendSettings {
        service: Service::Http(site),
        ..settings()
    });
    let backend = backend.unwrap();
    let wait_until = |is_up| {
        let begun = Instant::now();
        while backend.figures().is_up != is_up {
            assert!(begun.elapsed() < Duration::from_mins(1), "up: {is_up}");
            std::thread::sleep(Duration::from_millis(20));
        }
    };
    wait_until(false);
    let listener = TcpListener::bind(address).unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            converse(Box::new(stream.unwrap()), &|head: &str| {
                assert!(head.starts_with("HEAD / "), "{head}");
                Some("HTTP/1.1 404 Not Found\r\ncontent-length: 9\r\n\r\n".to_owned())
            });
        }
    });
    wait_until(true);
    assert_eq!(backend.figures().answered, 0, "nobody has asked");
}
