//! Validates listener transports.

use super::Findings;
use crate::value::{TicketKeys, TlsVersion, Verify};
use crate::{Listener, ListenerKind, SslOptionsConfig};

/// Checks the PROXY, WebSocket, QUIC, UDP and TLS options of a listener.
pub(super) fn check(listener: &Listener, findings: &mut Findings<'_>) {
    let path = listener.path();
    if listener.config.proxy_protocol && listener.config.trusted_proxies.0.is_empty() {
        let trusted = format!("{path}.trusted_proxies");
        findings.add(
            &trusted,
            "must list the proxies that may send a PROXY header",
        );
    }
    if let Some(web_socket) = &listener.websocket
        && !web_socket.mqtt_path.starts_with('/')
        && web_socket.mqtt_path != "*"
    {
        findings.add(
            &format!("{path}.websocket.mqtt_path"),
            "must begin with `/`",
        );
    }
    if listener.kind == ListenerKind::Quic {
        quic(listener, findings);
    }
    if matches!(listener.kind, ListenerKind::Udp | ListenerKind::Dtls) {
        datagrams(listener, findings);
    }
    if let Some(tls) = &listener.ssl_options {
        tls_options(listener, tls, findings);
        alpn(listener, &tls.alpn_protocols.0, findings);
    }
}

fn alpn(listener: &Listener, protocols: &[String], findings: &mut Findings<'_>) {
    let is_disabled = protocols.iter().any(|it| it == "*");
    let problem = if protocols.iter().any(|it| !(1..=255).contains(&it.len())) {
        "must list names of 1 to 255 bytes"
    } else if listener.kind == ListenerKind::Dtls && !protocols.is_empty() {
        "is not supported with DTLS"
    } else if is_disabled && listener.kind == ListenerKind::Quic {
        "can't be `*`, because QUIC requires ALPN: list the protocols"
    } else if is_disabled && protocols.len() > 1 {
        "can't combine `*` with other protocols"
    } else {
        return;
    };
    findings.add(&format!("{}.alpn_protocols", listener.tls_path()), problem);
}

fn tls_options(listener: &Listener, tls: &SslOptionsConfig, findings: &mut Findings<'_>) {
    let prefix = listener.tls_path();
    let is_used = listener.config.enable;
    let mut needs = |is_needed: bool, key: &str, value: &str| {
        if is_used && is_needed && value.is_empty() {
            findings.add(&format!("{prefix}.{key}"), "is required");
        }
    };
    let uses_certificates = tls.psk_file.is_empty();
    needs(tls.uses_certfile(), "certfile", &tls.certfile);
    needs(tls.uses_certfile(), "keyfile", &tls.keyfile);
    let sm = &tls.sm;
    let needs_ca = tls.verify == Verify::Peer && (tls.uses_certfile() || sm.cacertfile.is_empty());
    needs(needs_ca, "cacertfile", &tls.cacertfile);
    needs(tls.has_sm(), "sm.sign_certfile", &sm.sign_certfile);
    needs(tls.has_sm(), "sm.sign_keyfile", &sm.sign_keyfile);
    needs(
        !sm.enc_keyfile.is_empty(),
        "sm.enc_certfile",
        &sm.enc_certfile,
    );
    needs(
        !sm.enc_certfile.is_empty(),
        "sm.enc_keyfile",
        &sm.enc_keyfile,
    );
    needs(
        tls.session_tickets == TicketKeys::KeyFile,
        "ticket_keyfile",
        &tls.ticket_keyfile,
    );
    for (index, sni) in tls.sni.iter().enumerate() {
        needs(true, &format!("sni[{index}].certfile"), &sni.certfile);
        needs(true, &format!("sni[{index}].keyfile"), &sni.keyfile);
    }
    if tls.enable_crl_check && tls.verify != Verify::Peer {
        let key = format!("{prefix}.enable_crl_check");
        findings.add(&key, "needs `verify = verify_peer`");
    }
    ocsp_stapling(tls, &prefix, findings);
    if !uses_certificates
        && (!tls.certfile.is_empty()
            || !tls.sni.is_empty()
            || tls.has_sm()
            || tls.verify == Verify::Peer)
    {
        let shared = format!("{prefix}.psk_file");
        findings.add(
            &shared,
            "can't be combined with certificates: use a separate listener for them",
        );
    }
    if tls.versions.0.is_empty() {
        let versions = format!("{prefix}.versions");
        findings.add(&versions, "must list at least one version");
    }
}

/// Checks that each certificate has at most one source of OCSP responses: a file or a valid
/// responder.
fn ocsp_stapling(tls: &SslOptionsConfig, path: &str, findings: &mut Findings<'_>) {
    let own = (String::new(), &tls.ocsp_file, &tls.ocsp_responder);
    let others = tls.sni.iter().enumerate();
    let others = others.map(|(index, sni)| {
        let prefix = format!("sni[{index}].");
        (prefix, &sni.ocsp_file, &sni.ocsp_responder)
    });
    for (prefix, file, responder) in [own].into_iter().chain(others) {
        let key = format!("{path}.{prefix}ocsp_responder");
        if responder.is_empty() {
            continue;
        }
        if !file.is_empty() {
            findings.add(&key, "can't be combined with `ocsp_file`");
        }
        if responder != "auto" && !responder.starts_with("http://") {
            findings.add(&key, "must be `auto` or begin with `http://`");
        }
    }
}

/// Rejects options that QUIC does not support.
fn quic(listener: &Listener, findings: &mut Findings<'_>) {
    let path = listener.path();
    let mut refuse = |is_wrong: bool, key: &str, problem: &str| {
        if is_wrong {
            findings.add(&format!("{path}.{key}"), problem);
        }
    };
    let config = &listener.config;
    refuse(
        config.proxy_protocol,
        "proxy_protocol",
        "is not supported for QUIC",
    );
    refuse(
        config.bind.internet().is_none(),
        "bind",
        "must be an address with a port, because QUIC runs over UDP",
    );
    if let Some(options) = &listener.quic_options {
        refuse(
            options.server_id_bytes().is_none(),
            "quic_options.server_id",
            "must be 1 to 8 bytes in hexadecimal, such as `0a01`",
        );
    }
    if let Some(tls) = &listener.ssl_options {
        refuse(tls.has_sm(), "ssl_options.sm", "is not supported for QUIC");
        refuse(
            !tls.psk_file.is_empty(),
            "ssl_options.psk_file",
            "is not supported for QUIC, which requires certificates",
        );
        refuse(
            !tls.versions.0.is_empty() && !tls.versions.0.contains(&TlsVersion::Tls13),
            "ssl_options.versions",
            "must include `tlsv1.3`, which QUIC requires",
        );
    }
}

/// Rejects options that UDP and DTLS do not support.
fn datagrams(listener: &Listener, findings: &mut Findings<'_>) {
    let path = listener.path();
    if listener.config.proxy_protocol {
        findings.add(
            &format!("{path}.proxy_protocol"),
            "is not supported over UDP",
        );
    }
    if listener.config.bind.internet().is_none() {
        findings.add(&format!("{path}.bind"), "must be an address with a port");
    }
    let Some(tls) = &listener.ssl_options else {
        return;
    };
    for (key, is_empty) in [
        ("ciphers", tls.ciphers.0.is_empty()),
        ("ocsp_file", tls.ocsp_file.is_empty()),
        ("ocsp_responder", tls.ocsp_responder.is_empty()),
        ("sni", tls.sni.is_empty()),
        ("sslkeylogfile", tls.sslkeylogfile.is_empty()),
    ] {
        if !is_empty {
            findings.add(
                &format!("{}.{key}", listener.tls_path()),
                "is not supported with DTLS",
            );
        }
    }
}
