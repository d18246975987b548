//! The HTTP backend against mock servers that respond, hang, send garbage or disappear.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "speaks HTTP over loopback, and fails if it can't"
)]

mod jwks;

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use broker_access::{Answer, HttpRequest, Request};
use broker_backends::{Backend, BackendRequest, BackendSettings, HttpServer, Service};
use broker_net::{Trust, TrustError};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};

const ALLOW: &str = r#"{"result": "allow"}"#;
const DENY: &str = r#"{"result": "deny"}"#;

/// Maps a raw request to a raw response, or to `None` to hang forever.
type Handler = dyn Fn(&str) -> Option<String> + Send + Sync;

fn response(body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}")
}

/// Serves until the test process ends.
fn server(handler: impl Fn(&str) -> Option<String> + Send + Sync + 'static) -> SocketAddr {
    serve(Arc::new(handler), |stream| Box::new(stream))
}

trait Stream: Read + Write + Send {}
impl<T: Read + Write + Send> Stream for T {}

fn serve(
    handler: Arc<Handler>,
    wrap: impl Fn(TcpStream) -> Box<dyn Stream> + Send + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let (stream, handler) = (wrap(stream.unwrap()), Arc::clone(&handler));
            std::thread::spawn(move || serve_connection(stream, &*handler));
        }
    });
    address
}

fn serve_connection(stream: Box<dyn Stream>, handler: &Handler) {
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
        let Some(answer) = handler(&text) else {
            loop {
                std::thread::park();
            }
        };
        if stream.get_mut().write_all(answer.as_bytes()).is_err() {
            return;
        }
    }
}

fn https_service(trust: Trust) -> Service {
    Service::Http(HttpServer {
        trust,
        ..HttpServer::default()
    })
}

fn settings() -> BackendSettings {
    BackendSettings {
        name: "test".into(),
        pool_size: NonZeroUsize::new(4).unwrap(),
        timeout: Duration::from_secs(20),
        cache_max: 100,
        cache_ttl: Duration::ZERO,
        caches_denials: false,
        sql_query: None,
        service: Service::Http(HttpServer::default()),
    }
}

/// Submits an HTTP request. The receiver yields the kind of answer and the latency.
fn ask(backend: &Backend, url: String, body: Option<&str>) -> Receiver<(&'static str, Duration)> {
    let request = HttpRequest {
        url,
        headers: vec![("x-who".into(), "c".to_owned())],
        body: body.map(ToOwned::to_owned),
    };
    submit(backend, Request::Http(request))
}

fn submit(backend: &Backend, request: Request) -> Receiver<(&'static str, Duration)> {
    let (sender, receiver) = channel();
    let begin = Instant::now();
    backend.submit(BackendRequest {
        request,
        deadline: begin + Duration::from_mins(1),
        callback: Box::new(move |answer| {
            let answer = match answer {
                Some(Answer::Allow(_)) => "allow",
                Some(Answer::Deny) => "deny",
                Some(Answer::ClientError(_) | Answer::Ignore) => "ignore",
                Some(Answer::Keys(_)) => "keys",
                Some(Answer::Unusable(_)) => "unusable",
                Some(Answer::ScramVerifier(..)) => "verifier",
                Some(Answer::Rules(_) | Answer::User(_)) | None => "none",
            };
            sender.send((answer, begin.elapsed())).unwrap();
        }),
    });
    receiver
}

fn answer(backend: &Backend, url: String, body: Option<&str>) -> &'static str {
    ask(backend, url, body).recv().unwrap().0
}

#[test]
fn requests_are_sent_unchanged_and_responses_are_classified() {
    let (sender, receiver) = channel();
    let sender = Mutex::new(sender);
    let address = server(move |request| {
        sender.lock().unwrap().send(request.to_owned()).unwrap();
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
    let request = receiver.recv().unwrap();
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
        // A client may be able to provoke these, and must not bypass the backend that way.
        ("/away", "unusable"),
        ("/fault", "unusable"),
        ("/nonsense", "unusable"),
        ("/long", "unusable"),
        ("/broken", "none"),
        ("/busy", "none"),
    ] {
        assert_eq!(ask(path, None), expected, "{path}");
        assert!(receiver.recv().unwrap().starts_with("GET /"));
    }
    let metrics = backend.metrics();
    assert_eq!((metrics.answered, metrics.failed), (3, 6));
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
                serve_connection(Box::new(stream), &move |_: &str| {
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

/// The URL is too long, and the request is repeated more often than the circuit breaker tolerates outages.
#[test]
fn an_unsendable_request_is_not_an_outage() {
    let address = server(|_| Some(response(ALLOW)));
    let backend = Backend::open(settings()).unwrap();
    let long = "c".repeat(65_535);
    for body in [None, Some("{}")].into_iter().cycle().take(20) {
        let url = format!("http://{address}/{long}");
        assert_eq!(answer(&backend, url, body), "unusable");
    }
    assert!(backend.metrics().is_up);
    assert_eq!(
        answer(&backend, format!("http://{address}/c"), None),
        "allow"
    );
}

#[test]
fn a_backend_that_hangs_is_skipped_until_it_recovers() {
    hang_and_recover();
}

/// Returns the latency of the slowest request.
fn hang_and_recover() -> Duration {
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
    let requests: Vec<_> = (0..1000)
        .map(|_| ask(&backend, url.clone(), None))
        .collect();
    let results: Vec<_> = requests
        .iter()
        .map(|receiver| receiver.recv().unwrap())
        .collect();
    assert!(results.iter().all(|(answer, _)| *answer == "none"));
    // Two timeouts on each of the four workers open the circuit breaker.
    let slowest = results.iter().map(|(_, time)| *time).max().unwrap();
    assert!(connections.load(Ordering::Relaxed) <= 12);
    assert!(!backend.metrics().is_up && backend.metrics().skipped > 900);
    // Periodic probes close it again.
    hangs.store(false, Ordering::Relaxed);
    let begin = Instant::now();
    while answer(&backend, url.clone(), None) != "allow" {
        assert!(
            begin.elapsed() < Duration::from_secs(20),
            "the backend recovers"
        );
        std::thread::yield_now();
    }
    assert!(backend.metrics().is_up);
    slowest
}

#[test]
fn answers_are_cached_per_request() {
    let requests = Arc::new(AtomicUsize::new(0));
    let address = server({
        let requests = Arc::clone(&requests);
        move |request| {
            requests.fetch_add(1, Ordering::Relaxed);
            let until = r#"{"result": "allow", "expire_at": 99999999999}"#;
            Some(response(match request.split("\r\n\r\n").nth(1) {
                Some("right") => ALLOW,
                Some("for a while") => until,
                _ => DENY,
            }))
        }
    });
    let open = |cache_ttl, caches_denials| {
        let settings = BackendSettings {
            cache_ttl,
            caches_denials,
            ..settings()
        };
        Backend::open(settings).unwrap()
    };
    let hour = Duration::from_hours(1);
    for (backend, expected) in [
        (open(hour, false), 1 + 3 + 3),
        (open(hour, true), 1 + 1 + 3),
        (open(Duration::ZERO, true), 3 + 3 + 3),
        (open(Duration::from_nanos(1), true), 3 + 3 + 3),
    ] {
        requests.store(0, Ordering::Relaxed);
        for _ in 0..3 {
            let ask = |body| answer(&backend, format!("http://{address}/"), Some(body));
            assert_eq!(ask("right"), "allow");
            assert_eq!(ask("wrong"), "deny");
            assert_eq!(ask("for a while"), "allow");
        }
        assert_eq!(requests.load(Ordering::Relaxed), expected);
    }
    for (caches_denials, expected) in [(false, 1), (true, 2)] {
        let backend = open(hour, caches_denials);
        requests.store(0, Ordering::Relaxed);
        for _ in 0..2 {
            answer(&backend, format!("http://{address}/"), Some("right"));
            backend.clear_acl_cache();
        }
        let is_right = requests.load(Ordering::Relaxed) == expected;
        assert!(is_right, "only authorization answers are cleared");
    }
}

type Identity = rcgen::CertifiedKey<rcgen::KeyPair>;

fn certificate() -> Identity {
    rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap()
}

/// Starts an HTTPS server that allows every request. It requires the certificate of `client`, if one is given.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, which no test needs"
)]
fn https_server(identity: &Identity, client: Option<&Identity>) -> SocketAddr {
    let key = PrivateKeyDer::try_from(identity.signing_key.serialize_der()).unwrap();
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
    let config = config.with_single_cert(vec![identity.cert.der().clone()], key);
    let config = Arc::new(config.unwrap());
    serve(Arc::new(|_: &str| Some(response(ALLOW))), move |stream| {
        let connection = ServerConnection::new(Arc::clone(&config)).unwrap();
        Box::new(StreamOwned::new(connection, stream))
    })
}

fn backend_with_trust(trust: Trust) -> Backend {
    let settings = BackendSettings {
        service: https_service(trust),
        ..settings()
    };
    Backend::open(settings).unwrap()
}

#[test]
fn a_server_can_require_a_client_certificate() {
    let [server, own, other] = [(); 3].map(|()| certificate());
    let address = https_server(&server, Some(&own));
    let url = || format!("https://localhost:{}/", address.port());
    let trust = || Trust::parse(&server.cert.pem()).unwrap();
    let with_identity = |certificate: &Identity, key: &Identity| {
        let key = key.signing_key.serialize_pem().into();
        trust().with_identity(certificate.cert.pem(), key)
    };
    let known = backend_with_trust(with_identity(&own, &own).unwrap());
    assert_eq!(answer(&known, url(), None), "allow");
    let untrusted = backend_with_trust(with_identity(&other, &other).unwrap());
    for unknown in [backend_with_trust(trust()), untrusted] {
        assert_eq!(answer(&unknown, url(), None), "none");
    }
    assert_eq!(
        with_identity(&own, &other).unwrap_err(),
        TrustError::Identity
    );
    let nothing = trust().with_identity(String::new(), String::new().into());
    assert_eq!(nothing.unwrap_err(), TrustError::Identity);
}

#[test]
fn the_server_certificate_is_verified() {
    let identity = certificate();
    let address = https_server(&identity, None);
    let url = || format!("https://localhost:{}/", address.port());
    let known = backend_with_trust(Trust::parse(&identity.cert.pem()).unwrap());
    assert_eq!(answer(&known, url(), None), "allow");
    let by_address = format!("https://{address}/");
    assert_eq!(
        answer(&known, by_address, None),
        "none",
        "the certificate does not name the address"
    );
    assert_eq!(
        answer(&backend_with_trust(Trust::default()), url(), None),
        "none"
    );
    assert!(Trust::parse("no certificate").is_err());
}

#[test]
fn an_unreachable_server_gives_no_answer() {
    let gone = scripts_testkit::Port::reserve().keep();
    let backend = Backend::open(settings()).unwrap();
    assert_eq!(answer(&backend, format!("http://{gone}/"), None), "none");
}

#[test]
fn an_error_does_not_quote_the_url() {
    let address = server(|_| Some("What?\r\n\r\n".to_owned()));
    let url = format!("http://{address}/?password=hunter2");
    // Health checks must fail too, or one could clear the error before it is read.
    let service = Service::Http(HttpServer {
        root: url.clone(),
        ..HttpServer::default()
    });
    let backend = Backend::open(BackendSettings {
        service,
        ..settings()
    })
    .unwrap();
    assert_eq!(answer(&backend, url, None), "none");
    assert!(!backend.health().outage.unwrap().contains("hunter2"));
}

/// The pool needs two threads, and the server responds only when it has all requests.
#[test]
fn all_connections_of_a_large_pool_are_used_concurrently() {
    let pool_size = NonZeroUsize::new(40).unwrap();
    let barrier = std::sync::Barrier::new(pool_size.get());
    let address = server(move |_| {
        barrier.wait();
        Some(response(ALLOW))
    });
    let backend = Backend::open(BackendSettings {
        pool_size,
        ..settings()
    })
    .unwrap();
    let requests = (0..pool_size.get()).map(|_| ask(&backend, format!("http://{address}/"), None));
    for receiver in requests.collect::<Vec<_>>() {
        assert_eq!(receiver.recv().unwrap().0, "allow");
    }
}

/// Health checks detect both the outage and the recovery.
#[test]
fn an_idle_backend_runs_health_checks() {
    let address = scripts_testkit::Port::reserve().keep();
    let http = HttpServer {
        root: format!("http://{address}/"),
        ..HttpServer::default()
    };
    let backend = Backend::open(BackendSettings {
        service: Service::Http(http),
        ..settings()
    });
    let backend = backend.unwrap();
    let wait_until = |is_up| {
        let started = Instant::now();
        while backend.metrics().is_up != is_up {
            assert!(started.elapsed() < Duration::from_mins(1), "up: {is_up}");
            std::thread::sleep(Duration::from_millis(20));
        }
    };
    wait_until(false);
    let listener = TcpListener::bind(address).unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            serve_connection(Box::new(stream.unwrap()), &|head: &str| {
                assert!(head.starts_with("HEAD / "), "{head}");
                Some("HTTP/1.1 404 Not Found\r\ncontent-length: 9\r\n\r\n".to_owned())
            });
        }
    });
    wait_until(true);
    assert_eq!(
        backend.metrics().answered,
        0,
        "health checks are not counted"
    );
}

#[test]
fn a_configured_authorization_header_replaces_credentials_in_the_url() {
    let address = server(|request| {
        let headers = request
            .lines()
            .filter(|line| line.starts_with("authorization:"));
        Some(response(if headers.eq(["authorization: Bearer t"]) {
            ALLOW
        } else {
            DENY
        }))
    });
    let request = HttpRequest {
        url: format!("http://user:secret@{address}/"),
        headers: vec![("Authorization".into(), "Bearer t".to_owned())],
        body: None,
    };
    let backend = backend_with_trust(Trust::default());
    assert_eq!(
        submit(&backend, Request::Http(request)).recv().unwrap().0,
        "allow"
    );
}

mod timing {
    use std::time::Duration;

    #[test]
    #[ignore = "timing: runs alone in scripts/test --all"]
    fn a_backend_that_hangs_costs_each_client_its_timeout_at_most() {
        let slowest = super::hang_and_recover();
        assert!(slowest < Duration::from_secs(4), "{slowest:?}");
    }
}
