//! JWKS keys survive outages and reloads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_access::{HttpRequest, Request};
use broker_backends::{Backend, BackendSettings};
use broker_net::Trust;

use super::{certificate, https_service, response, server, settings, submit};

/// This also holds while the circuit breaker is open.
#[test]
fn stale_jwks_keys_are_used_during_an_outage() {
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
    let keys = |is_refetch| {
        let request = HttpRequest {
            url: format!("http://{address}/"),
            headers: Vec::new(),
            body: None,
        };
        let receiver = submit(&backend, Request::Keys(request, is_refetch));
        receiver.recv().unwrap().0
    };
    assert_eq!(keys(false), "keys");
    is_broken.store(true, Ordering::Relaxed);
    for number in 0..20 {
        assert_eq!(keys(number % 2 == 1), "keys", "{number}");
    }
    let metrics = backend.metrics();
    assert!(!metrics.is_up && metrics.skipped > 0, "{metrics:?}");
}

/// This happens when the configuration is reloaded.
#[test]
fn a_new_backend_inherits_jwks_keys() {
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
        submit(backend, Request::Keys(request, false))
            .recv()
            .unwrap()
            .0
    };
    let previous = Backend::open(settings()).unwrap();
    assert_eq!(keys(&previous, "/"), "keys");
    is_gone.store(true, Ordering::Relaxed);
    let other = https_service(Trust::parse(&certificate().cert.pem()).unwrap());
    for (service, inherits, path, expected) in [
        (settings().service, false, "/", "none"),
        (settings().service, true, "/", "keys"),
        (settings().service, true, "/other", "none"),
        // The keys may have come from a server that the new CAs do not trust.
        (other, true, "/", "none"),
    ] {
        let settings = BackendSettings {
            service,
            ..settings()
        };
        let backend = Backend::open(settings).unwrap();
        if inherits {
            backend.inherit_keys(&previous);
        }
        assert_eq!(keys(&backend, path), expected, "{inherits} {path}");
    }
}
