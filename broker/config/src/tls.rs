//! TLS and certificate verification are never off by omission.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::node::{Content, Form, Node, Scalar};
use crate::protection::{Affected, Safeguard};
use crate::value::Verify;
use crate::{Config, DatabaseConfig, Document, Effective, LdapConfig, Origin};

/// The sections whose clients of other servers may have a switch for TLS. The others have only URLs.
const CLIENT_SECTIONS: [&str; 4] = ["authentication", "authorization", "connectors", "gateway"];

/// The objects that have the TLS files of such a client, each with the name of its switch.
const CLIENT_SWITCHES: [(&str, &str); 3] =
    [("database", "ssl"), ("ldap", "starttls"), ("ssl", "enable")];

/// The schemes that decide about TLS whatever the switch says.
const DECIDING_SCHEMES: [&str; 7] = ["http", "https", "ldaps", "mqtts", "quic", "ssl", "wss"];

/// The fields that may have a URL with one of those schemes.
const ADDRESS_FIELDS: [&str; 2] = ["server", "url"];

/// Writing this key as empty allows plain HTTP on a remote address.
pub(crate) const API_CERTIFICATE: &str = "api.ssl_options.certfile";

/// The key that turns on TLS between nodes.
pub(crate) const CLUSTER_AUTHORITY: &str = "cluster.tls.cacertfile";

/// Why an API is refused or warned about, after its `api.bind`.
pub(crate) const API_EXPOSED: &str = "is a remote address without HTTPS, so API keys and passwords travel in clear text; \
    set `api.ssl_options.certfile` and `keyfile`, or write `api.ssl_options.certfile = \"\"` if a proxy or the network protects them";

/// Turns TLS on for each client that has a CA file or a certificate, unless its switch is written.
///
/// It changes the tree, so that the API shows the switch as on, and a form that is sent back leaves it on.
pub(crate) fn imply_switches(tree: &mut Node) {
    if let Content::Object(sections) = &mut tree.content {
        for name in CLIENT_SECTIONS {
            if let Some(section) = sections.get_mut(name) {
                imply_below(name, section, false);
            }
        }
    }
}

/// `is_decided` tells whether the parent of `node` has a URL that decides about TLS.
fn imply_below(name: &str, node: &mut Node, is_decided: bool) {
    let fields = match &mut node.content {
        Content::List(items) => {
            for item in items {
                imply_below("", item, false);
            }
            return;
        }
        Content::Object(fields) => fields,
        Content::Scalar(_) => return,
    };
    let has_scheme = ADDRESS_FIELDS.iter().any(|it| decides(text(fields, it)));
    if let Some((_, switch)) = CLIENT_SWITCHES.iter().find(|it| it.0 == name)
        && !is_decided
        && !has_scheme
        && !(text(fields, "cacertfile").is_empty() && text(fields, "certfile").is_empty())
    {
        let on = Node {
            content: Content::Scalar(Scalar {
                raw: "true".to_owned(),
                form: Form::Boolean,
            }),
            origin: Origin::Default,
        };
        fields.entry((*switch).to_owned()).or_insert(on);
    }
    for (name, node) in fields {
        imply_below(name, node, has_scheme);
    }
}

/// The text of a field; empty if it has none.
fn text<'a>(fields: &'a BTreeMap<String, Node>, name: &str) -> &'a str {
    match fields.get(name).map(|it| &it.content) {
        Some(Content::Scalar(scalar)) if scalar.form != Form::Null => &scalar.raw,
        Some(_) | None => "",
    }
}

/// Whether the scheme of `address` decides about TLS.
fn decides(address: &str) -> bool {
    let parts = address.split_once("://");
    parts.is_some_and(|(scheme, _)| DECIDING_SCHEMES.contains(&scheme))
}

/// Whether `values` set `key` explicitly. It may be a list, or a field of a document.
pub(crate) fn is_written(values: &[Effective], key: &str) -> bool {
    let has_key = |value: &Effective| match key.strip_prefix(&value.path) {
        Some("") => true,
        Some(field) if field.starts_with('.') => {
            let document: Value = serde_json::from_str(&value.text).unwrap_or_default();
            let found = document.pointer(&field.replace('.', "/"));
            found.is_some_and(|it| !it.is_null())
        }
        // The items of a list stand for it.
        None => value
            .path
            .strip_prefix(key)
            .is_some_and(|it| it.starts_with('[')),
        Some(_) => false,
    };
    let mut written = values.iter().filter(|it| it.origin != Origin::Default);
    written.any(has_key)
}

/// Whether other machines can reach the API without TLS.
pub(crate) fn is_api_exposed(config: &Config) -> bool {
    let api = &config.api;
    let is_local = api.bind.0.ip().to_canonical().is_loopback();
    api.enable && !is_local && api.ssl_options.certfile.is_empty()
}

/// The settings that turn TLS or the verification of certificates on.
pub(crate) fn safeguards(config: &Config) -> Vec<Safeguard> {
    let has_authority = !config.cluster.tls.cacertfile.is_empty();
    let mut all = vec![
        switch(CLUSTER_AUTHORITY.to_owned(), has_authority, "\"\""),
        Safeguard {
            effect: "TLS ends for the API: `api.bind` is a remote address without HTTPS, so API keys and passwords travel in clear text".to_owned(),
            ..switch(API_CERTIFICATE.to_owned(), !is_api_exposed(config), "\"\"")
        },
    ];
    for listener in &config.listeners.0 {
        let Some(tls) = &listener.ssl_options else {
            continue;
        };
        let path = listener.tls_path();
        let switch = |name: &str, is_on, off| Safeguard {
            affected: Affected::Clients,
            ..switch(format!("{path}.{name}"), is_on, off)
        };
        let verifies = tls.verify == Verify::Peer;
        all.push(switch("verify", verifies, "verify_none"));
        if verifies {
            all.extend([
                switch("fail_if_no_peer_cert", tls.fail_if_no_peer_cert, "false"),
                switch("crlfiles", !tls.crlfiles.0.is_empty(), "[]"),
                switch("enable_crl_check", tls.enable_crl_check, "false"),
            ]);
        }
    }
    for (path, it) in config.authenticators() {
        let kind = it.backend.to_string();
        all.extend(of_backend(&path, &kind, &it.database, &it.ldap));
    }
    for (index, it) in config.authorization.sources.iter().enumerate() {
        let (path, kind) = (
            format!("authorization.sources[{index}]"),
            it.r#type.to_string(),
        );
        all.extend(of_backend(&path, &kind, &it.database, &it.ldap));
    }
    all.extend(config.connectors.0.values().map(|it| of_connector(it)));
    all
}

/// A safeguard whose key always stands for the same subject.
fn switch(key: String, is_on: bool, off: &'static str) -> Safeguard {
    Safeguard {
        subject: key.clone(),
        is_on,
        effect: format!("TLS or its verification ends: `{key}` is turned off"),
        affected: Affected::Others,
        part_of: None,
        key,
        off,
    }
}

/// The switches of the authenticator or ACL source at `path`.
fn of_backend(
    path: &str,
    kind: &str,
    database: &DatabaseConfig,
    ldap: &LdapConfig,
) -> [Safeguard; 2] {
    let list = path.split('[').next().unwrap_or_default();
    let switch = |name: &str, server: &str, is_on| Safeguard {
        subject: format!("{list} {kind} {name} {server}"),
        ..switch(format!("{path}.{name}"), is_on, "false")
    };
    let has_tls = ldap.starttls || decides(&ldap.url);
    [
        switch("database.ssl", &database.server, database.ssl),
        switch("ldap.starttls", &ldap.url, has_tls),
    ]
}

/// The switch of a connector, or its URL if that decides.
fn of_connector(Document { path, value, .. }: &Document) -> Safeguard {
    let subject = format!("{path} TLS");
    let address = |name: &&'static str| Some((*name, value[*name].as_str()?));
    let mut addresses = ADDRESS_FIELDS.iter().filter_map(address);
    if let Some((name, url)) = addresses.find(|(_, url)| decides(url)) {
        let key = format!("{path}.{name}");
        return Safeguard {
            subject,
            effect: format!("TLS ends: `{key}` is plain HTTP"),
            ..switch(key, !url.starts_with("http:"), "\"http://...\"")
        };
    }
    let (field, options) = if path.starts_with("connectors.s3.") {
        ("transport_options.ssl", &value["transport_options"])
    } else {
        ("ssl", value)
    };
    let enable = &options["ssl"]["enable"];
    let is_on = *enable == true || *enable == "true";
    Safeguard {
        subject,
        ..switch(format!("{path}.{field}.enable"), is_on, "false")
    }
}
