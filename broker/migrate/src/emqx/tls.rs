//! The TLS settings of EMQX's listeners and clients.

use std::path::Path;

use serde_json::Value;

use super::load::Paths;
use crate::certificates::complete_chain;
use crate::ciphers::{LEGACY_SUITES, TLS12_SUITES, TLS13_SUITES, note_legacy, supported};
use crate::draft::Draft;
use crate::section::{Section, flag, text, words};
use crate::table::Action::{Drop, Keep, Off};
use crate::table::{MISSING, NO_SETTING, Row, TUNING, apply};

#[rustfmt::skip]
pub(super) const TLS: &[Row] = &[
    ("certfile keyfile cacertfile verify fail_if_no_peer_cert depth enable_crl_check versions ciphers \
      password_file ocsp_responder psk_file psk_format session_tickets alpn_protocols", Keep),
    ("partial_chain verify_peer_ext_key_usage", Off("Skein can't check client certificates in this way")),
    ("client_renegotiation secure_renegotiate", Drop("Skein never renegotiates")),
    ("gc_after_handshake hibernate_after", TUNING),
    ("cacerts dhfile handshake_timeout honor_cipher_order log_level middlebox_comp_mode ocsp reuse_sessions \
      user_lookup_fun", MISSING),
];

/// `psk_authentication`.
pub(super) struct Psk {
    /// The file with the keys, if they are enabled.
    file: Option<String>,
    is_used: bool,
}

impl Psk {
    pub(super) fn new(mut section: Section, draft: &mut Draft) -> Self {
        let is_enabled = section.take_flag("enable") == Some(true);
        let file = is_enabled.then(|| section.take_text("init_file")).flatten();
        if is_enabled && section.take_text("separator").is_some_and(|it| it != ":") {
            draft.error(&section.key("separator"), "Skein's key files have only `:`");
        }
        let why = if is_enabled {
            NO_SETTING
        } else {
            "pre-shared keys are disabled"
        };
        draft.drop_rest(&section, why);
        Self {
            file,
            is_used: false,
        }
    }

    pub(super) fn finish(&self, draft: &mut Draft) {
        if self.file.is_some() && !self.is_used {
            draft.dropped("psk_authentication", "no listener has a PSK cipher suite");
        }
    }
}

/// Takes the TLS settings out of `listener`, and tells whether it verifies clients. `None`: the listener is dropped.
pub(super) fn translate(
    kind: &str,
    listener: &mut Section,
    psk: &mut Psk,
    paths: &Paths<'_>,
    draft: &mut Draft,
) -> Option<bool> {
    let is_dtls = kind == "dtls";
    let mut tls = listener.take_section(if is_dtls {
        "dtls_options"
    } else {
        "ssl_options"
    });
    // QUIC listeners also have these beside `ssl_options`.
    for name in ["certfile", "ciphers", "keyfile"] {
        if let Some(value) = listener.take(name) {
            tls.set_default(name, value);
        }
    }
    let verifies = tls.get("verify") == "verify_peer";
    let wants_psk = text(tls.get("ciphers")).contains("PSK");
    if let Some(file) = psk.file.clone().filter(|_| wants_psk && !verifies) {
        psk.is_used = true;
        let why = "the listener has pre-shared keys, with Skein's cipher suites; certificates need another listener";
        draft.drop_keys(&mut tls, "certfile ciphers keyfile", why);
        tls.insert("psk_file", file);
        tls.insert("psk_format", "text");
    } else if !certificate(&mut tls, &listener.name(), paths, draft) {
        return None;
    }
    complete_chain(&mut tls, "cacertfile", draft);
    if verifies {
        tls.set_default(
            "cacertfile",
            paths.resolve("${EMQX_ETC_DIR}/certs/cacert.pem"),
        );
        if !tls.has("fail_if_no_peer_cert") {
            let how = "not set, so a client without a certificate is refused; EMQX admits it: for that, write `false`";
            draft.differs(&tls.key("fail_if_no_peer_cert"), how);
        }
    } else {
        let names = "cacertfile depth fail_if_no_peer_cert";
        draft.drop_keys(&mut tls, names, "client certificates are not verified");
    }
    if is_dtls {
        let why = "Skein speaks DTLS 1.2 with its own cipher suites";
        draft.drop_keys(&mut tls, "ciphers versions", why);
    }
    protocol(&mut tls, kind, draft);
    if kind == "ssl" {
        // EMQX ignores what a client offers there.
        tls.insert("alpn_protocols", vec!["*"]);
    }
    let mut ocsp = tls.take_section("ocsp");
    if ocsp.take_flag("enable_ocsp_stapling") == Some(true) {
        let responder = ocsp.take_text("responder_url");
        tls.insert(
            "ocsp_responder",
            responder.unwrap_or_else(|| "auto".to_owned()),
        );
        let why = "the issuer's certificate must follow the server's in `certfile`";
        draft.drop_keys(&mut ocsp, "issuer_pem", why);
    }
    tls.set_default("ocsp", ocsp.fields);
    apply(TLS, &tls, &tls.name(), draft);
    Some(verifies)
}

/// Whether `client`, a backend or a connector, connects with TLS. Takes `enable` out of its `ssl`.
pub(super) fn has_client_tls(client: &Section, ssl: &mut Section, draft: &mut Draft) -> bool {
    let has_scheme = |scheme: &str| {
        let mut urls = ["endpoint", "url"].into_iter();
        urls.any(|name| text(client.get(name)).starts_with(scheme))
    };
    let enable = ssl.take_flag("enable");
    if enable == Some(true) || has_scheme("https:") {
        return true;
    }
    let mut files = ["cacertfile", "certfile"].into_iter();
    let has_files = files.any(|name| !text(ssl.get(name)).is_empty());
    let is_implied = enable.is_none() && has_files && !has_scheme("http:");
    if is_implied {
        let how = "not set, so the certificate files turn TLS on; EMQX connects without it: for that, write `false`";
        draft.differs(&ssl.key("enable"), how);
    }
    is_implied
}

/// Completes the server's certificate and key. False if it has only EMQX's default, and that is missing.
pub(super) fn certificate(
    tls: &mut Section,
    listener: &str,
    paths: &Paths<'_>,
    draft: &mut Draft,
) -> bool {
    let example = paths.resolve("${EMQX_ETC_DIR}/certs/cert.pem");
    tls.set_default("certfile", example.as_str());
    tls.set_default("keyfile", paths.resolve("${EMQX_ETC_DIR}/certs/key.pem"));
    if *tls.get("certfile") == example {
        if !Path::new(&example).exists() {
            let why = format!("its certificate is EMQX's default, {example}, which does not exist");
            draft.lost(listener, &why);
            return false;
        }
        let why = "if this is still EMQX's example certificate, replace it: its key is public";
        draft.note(&tls.key("certfile"), why);
    }
    if let Some(password) = tls.take_text("password") {
        match password.strip_prefix("file://") {
            Some(file) => tls.insert("password_file", paths.resolve(file)),
            None => draft.error(
                &tls.key("password"),
                "Skein reads it from a file: put it into one, and write `file://` and the path here",
            ),
        }
    }
    true
}

/// Reduces `versions` and `ciphers` to those that Skein has, and that fit each other.
fn protocol(tls: &mut Section, kind: &str, draft: &mut Draft) {
    let is_quic = kind == "quic";
    let has_legacy = matches!(kind, "ssl" | "wss") && !tls.has("psk_file");
    let mut list = |name: &str, known: &[&str]| {
        let wanted = words(&tls.take(name).unwrap_or_default(), ',');
        let is_written = !wanted.is_empty();
        (is_written, supported(wanted, known, &tls.key(name), draft))
    };
    let all = ["tlsv1.3", "tlsv1.2"];
    let (has_versions, mut versions) = list("versions", &all);
    let legacy: &[&str] = if has_legacy { &LEGACY_SUITES } else { &[] };
    let (has_ciphers, ciphers) = list(
        "ciphers",
        &[&TLS13_SUITES[..], &TLS12_SUITES, legacy].concat(),
    );
    if !has_versions {
        versions = all.map(str::to_owned).into();
    }
    if has_legacy && versions.iter().any(|it| it == "tlsv1.2") {
        note_legacy(&ciphers, !has_ciphers, &tls.key("ciphers"), draft);
    }
    let has_suite = |version: &str| {
        let is_new = |suite: &String| TLS13_SUITES.contains(&suite.as_str());
        ciphers
            .iter()
            .any(|it| is_new(it) == (version == "tlsv1.3"))
    };
    if !ciphers.is_empty() && (!is_quic || has_suite("tlsv1.3")) {
        versions.retain(|version| has_suite(version));
        tls.insert("ciphers", Value::from(ciphers));
    }
    if versions.len() < all.len() {
        tls.insert("versions", versions);
    }
    if flag(tls.get("reuse_sessions")) == Some(false) {
        tls.take("reuse_sessions");
        tls.insert("session_tickets", "disabled");
    }
}
