//! Refuses CA files that look like protection, but would not be used.

use super::Findings;
use crate::value::{AnonymousClients, Verify};
use crate::{Config, HttpConfig, Listener};

const UNUSED_BY_LISTENER: &str = "is not used, and the listener checks no passwords either, so any client could connect; \
    set `verify = verify_peer`, require authentication, or set it to `\"\"`";

pub(super) fn check(config: &Config, findings: &mut Findings<'_>) {
    for listener in config.listening() {
        let Some(tls) = &listener.ssl_options else {
            continue;
        };
        // Pre-shared keys authenticate every client.
        if tls.verify == Verify::Peer || !tls.psk_file.is_empty() {
            continue;
        }
        let files = [
            ("cacertfile", &tls.cacertfile),
            ("sm.cacertfile", &tls.sm.cacertfile),
        ];
        for (key, file) in files {
            if !file.is_empty() && !requires_credentials(config, listener) {
                let key = format!("{}.{key}", listener.tls_path());
                findings.add(&key, UNUSED_BY_LISTENER);
            }
        }
    }
    for (path, it) in config.authenticators().filter(|it| it.1.enable) {
        backend(&path, &it.http.url, &it.http, findings);
        backend(&path, &it.endpoint, &it.http, findings);
    }
    let sources = config.authorization.sources.iter().enumerate();
    for (index, it) in sources.filter(|it| it.1.enable) {
        let path = format!("authorization.sources[{index}]");
        backend(&path, &it.http.url, &it.http, findings);
    }
    let otlp = &config.opentelemetry;
    if otlp.metrics.enable || otlp.logs.enable || !otlp.trace_topics.0.is_empty() {
        let key = "opentelemetry.cacertfile";
        needs_https(key, &otlp.cacertfile, &otlp.endpoint, findings);
    }
}

/// Checks the TLS files of the authenticator or ACL source at `path`, which requests `url`.
fn backend(path: &str, url: &str, http: &HttpConfig, findings: &mut Findings<'_>) {
    for (name, file) in [
        ("cacertfile", &http.cacertfile),
        ("certfile", &http.certfile),
    ] {
        needs_https(&format!("{path}.http.{name}"), file, url, findings);
    }
}

fn needs_https(key: &str, file: &str, url: &str, findings: &mut Findings<'_>) {
    if !file.is_empty() && url.starts_with("http://") {
        findings.add(
            key,
            "needs an `https://` URL; without TLS, set it to `\"\"`",
        );
    }
}

/// Whether an authenticator or a hook can refuse a client of `listener` that has no certificate.
fn requires_credentials(config: &Config, listener: &Listener) -> bool {
    let name = listener.to_string();
    let has_hooks = !config.exhook.servers.0.is_empty() || !config.plugins.installed.0.is_empty();
    let has_chain = match config.authentication_settings.allow_anonymous {
        AnonymousClients::Auto | AnonymousClients::Loopback => !config.authentication.is_empty(),
        AnonymousClients::No => true,
        AnonymousClients::Yes => false,
    };
    listener.config.enable_authn
        && (has_chain || has_hooks || config.listeners_with_own_chain().any(|it| it == name))
}
